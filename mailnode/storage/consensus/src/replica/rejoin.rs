//! What a replica that has lost its disk, or data on it, must learn before it follows a leader again.
//!
//! An empty replica no longer knows what it acknowledged, or to whom. Withholding its vote (`Group::may_vote_for`) is
//! not enough. A leader that was deposed during a partition, and does not know it, could commit with the help of the
//! empty replica at an index where that replica and others have committed something else under a newer leader.
//!
//! So before it accepts anything from a leader, the replica asks all nodes for their terms. It proceeds once a majority
//! of the group's voters, excluding itself, has responded. That majority shares a member with every majority that the
//! replica was ever part of, and that member has kept its state. Hence no leader that the replica ever acknowledged has
//! a term above the highest reported one, and the replica rejects leaders with lower terms.
//!
//! The voters can change in the meantime. The replica that has applied the most determines who they are. For each of
//! them, the respondents must include a majority of the voters that it knows, and during a joint membership also a
//! majority of the old voters. Any later membership was committed by a majority of both sets, so a respondent would
//! have reported it.
//!
//! A replica that is created for a group moving to this node goes through the same steps, because the node may have
//! held a replica of that group before.
//!
//! A replica in doubt has a log, but may have lost its end (ADR 74). The same respondents also report where their logs
//! end. The most recent of those has every committed entry, so it serves as the replica's former end: the replica votes
//! for candidates that have reached it, and is proven once it has itself. If so many replicas have lost data that there
//! are too few respondents, it waits for all voters. The most recent log then continues, but may lack entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorumail_journal::NoteWrite;
use quorumail_proto::peer::Standing;
use tokio::time::sleep;

use crate::machine::NodeId;
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::transport::handshake::Handshake;
use crate::types::LogId;
use crate::witness::fork;

/// The interval between rounds of Hello.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a replica in doubt cannot have passed before its loss.
struct Bound {
    term: u64,
    /// `None` if a respondent runs a version before 0.6.0. The replica then waits for a leader, as an empty one does.
    end: Option<LogId>,
    /// Whether the respondents have every committed entry.
    is_certain: bool,
}

/// Gives the replica its right to vote, whenever it lacks it.
pub(crate) async fn run(core: Arc<Core>, handshake: Arc<Handshake>, group: Arc<Group>) {
    loop {
        let rejoin = async {
            if group.log.is_in_doubt() {
                resolve_doubt(&core, &handshake, &group).await;
            } else {
                let proving = async {
                    group.prove_when_caught_up().await;
                    core.let_elect(&group);
                };
                tokio::join!(learn_lowest_term(&core, &handshake, &group), proving);
            }
            core.let_elect(&group);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = group.doubted.notified() => {}
            () = rejoin => {}
        }
    }
}

/// Asks until it is known which leaders the replica may follow.
async fn learn_lowest_term(core: &Core, handshake: &Handshake, group: &Group) {
    while !group.log.is_proven() {
        let replies = standings(handshake, group).await.into_iter();
        let reported = replies.filter_map(|(node, standing)| Some((node, standing?))).collect();
        if let Some(term) = lowest_term(core.config.node, &reported) {
            tracing::debug!(group = group.id.0, term, "following leaders from this term on");
            group.follow_from(term);
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn resolve_doubt(core: &Core, handshake: &Handshake, group: &Group) {
    let bound = loop {
        if let Some(bound) = survey(core, handshake, group).await {
            break bound;
        }
        sleep(POLL_INTERVAL).await;
    };
    if !bound.is_certain {
        tracing::error!(group = group.id.0, "most disks have lost data; the most recent log continues");
        core.memory.state.lock().note_possible_loss();
        while core.memory.save(&core.journal, NoteWrite::Unsynced).await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
    }
    // It may have voted in any term up to this one.
    while !group.raise_term(bound.term).await {
        sleep(POLL_INTERVAL).await;
    }
    group.follow_from(bound.term);
    group.log.set_former_end(bound.end);
    if bound.end.is_none() {
        group.prove_when_caught_up().await;
        return;
    }
    while group.log.last() < bound.end {
        sleep(POLL_INTERVAL).await;
    }
    group.log.prove().await;
    tracing::info!(group = group.id.0, "the replica has all that it can have lost, and may vote");
}

/// `None` if too few nodes have responded.
async fn survey(core: &Core, handshake: &Handshake, group: &Group) -> Option<Bound> {
    let replies = standings(handshake, group).await;
    let links: Vec<_> = replies.keys().filter_map(|node| core.links.get(*node)).collect();
    // The second comparison begins after the reply to Hello.
    for _ in 0..2 {
        join_all(links.iter().map(|link| link.clearance.next_attempt())).await;
    }
    let (mut reported, mut ends) = (BTreeMap::new(), vec![Some(group.log.last())]);
    for link in &links {
        let node = link.peer.id;
        if link.clearance.has_conflict(group.id) {
            // It has nothing of this replica's history, and reports the fork itself.
            reported.insert(node, Standing { proven: true, term: 0, ..group.standing(false) });
        } else if link.is_compared() {
            let standing = replies[&node].clone();
            ends.extend(
                standing.as_ref().map(|_| fork::agreeing_tip(core, node, group.id).map(|tip| tip.last)),
            );
            reported.insert(node, standing.unwrap_or_default());
        }
    }
    let end = ends.into_iter().collect::<Option<Vec<_>>>().and_then(|ends| ends.into_iter().max()?);
    if let Some(term) = lowest_term(core.config.node, &reported) {
        return Some(Bound { term, end, is_certain: true });
    }
    reported.insert(core.config.node, group.standing(false));
    highest_term_of_all(&reported).map(|term| Bound { term, end, is_certain: false })
}

/// The replies to one round of Hello. A node without a replica has no standing.
async fn standings(handshake: &Handshake, group: &Group) -> BTreeMap<NodeId, Option<Standing>> {
    let standing = |standings: &[Standing]| standings.iter().find(|one| one.group == group.id.0).cloned();
    handshake.hello_all().await.iter().map(|reply| (reply.node, standing(&reply.standings))).collect()
}

/// The highest term, if every voter has responded. The replica that has applied the most determines who they are.
fn highest_term_of_all(reported: &BTreeMap<NodeId, Standing>) -> Option<u64> {
    let best = reported.values().max_by_key(|one| (!one.voters.is_empty(), one.committed, one.term))?;
    let votes = |node: &NodeId| best.voters.contains(node) || best.old_voters.contains(node);
    let known = reported.iter().filter(|(node, _)| votes(node)).map(|(_, standing)| standing).chain([best]);
    let mut voters = known.flat_map(|standing| standing.voters.iter().chain(&standing.old_voters));
    let has_all = !best.voters.is_empty() && voters.all(|voter| reported.contains_key(voter));
    has_all.then(|| reported.values().map(|standing| standing.term).max()).flatten()
}

/// The lowest term whose leader the empty replica on `me` may follow; `None` if too few nodes have responded.
///
/// Other replicas that have lost their state do not count, except while the group is being founded: then no replica has
/// state that could be lost.
fn lowest_term(me: NodeId, reported: &BTreeMap<NodeId, Standing>) -> Option<u64> {
    let remembering = || reported.iter().filter(|(_, standing)| standing.proven);
    let best = remembering().map(|(_, standing)| standing).max_by_key(|one| (one.committed, one.term))?;
    let founding = best.committed == 0;
    let counts = |node: &NodeId| reported.get(node).is_some_and(|standing| standing.proven || founding);
    let answered = |voters: &[NodeId]| {
        let others = voters.iter().filter(|voter| **voter != me);
        let needed = (voters.len() / 2 + 1).min(others.clone().count());
        others.filter(|other| counts(other)).count() >= needed
    };
    let known = |standing: &Standing| {
        !standing.voters.is_empty() && answered(&standing.voters) && answered(&standing.old_voters)
    };
    // A removed voter that has not learnt of its removal would wait for outdated voters.
    let votes = |node: &NodeId| best.voters.contains(node) || best.old_voters.contains(node);
    let asked = remembering().filter(|(node, _)| votes(node)).map(|(_, standing)| standing);
    let all_known = known(best) && asked.into_iter().all(known);
    all_known.then(|| reported.values().map(|standing| standing.term).max()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(standings: &[(NodeId, u64, bool, u64)]) -> BTreeMap<NodeId, Standing> {
        let standing = |(node, term, proven, committed): &(NodeId, u64, bool, u64)| {
            let (term, proven, committed) = (*term, *proven, *committed);
            let voters = vec![0, 1, 2];
            (*node, Standing { group: 1, term, proven, committed, voters, ..Standing::default() })
        };
        standings.iter().map(standing).collect()
    }

    #[test]
    fn the_highest_term_of_a_majority_without_the_forgetful_counts() {
        assert_eq!(lowest_term(0, &reported(&[(1, 2, true, 9), (2, 3, true, 12)])), Some(3));
        assert_eq!(
            lowest_term(0, &reported(&[(1, 2, true, 9)])),
            None,
            "the other may know of a later leader"
        );
        assert_eq!(lowest_term(0, &reported(&[])), None);
        assert_eq!(lowest_term(3, &reported(&[(1, 2, true, 9), (0, 3, true, 12)])), Some(3), "a learner");
    }

    #[test]
    fn who_has_forgotten_as_well_does_not_count_but_at_the_founding() {
        assert_eq!(lowest_term(0, &reported(&[(1, 2, true, 9), (2, 0, false, 0)])), None);
        assert_eq!(lowest_term(0, &reported(&[(1, 1, true, 0), (2, 1, false, 0)])), Some(1));
        assert_eq!(
            lowest_term(0, &reported(&[(1, 0, false, 0), (2, 0, false, 0)])),
            None,
            "it is not founded yet"
        );
    }

    #[test]
    fn if_most_replicas_are_in_doubt_all_voters_must_answer() {
        assert_eq!(highest_term_of_all(&reported(&[(0, 2, false, 9), (1, 3, false, 7)])), None);
        let all = reported(&[(0, 2, false, 9), (1, 3, false, 7), (2, 4, true, 12)]);
        assert_eq!(highest_term_of_all(&all), Some(4));
    }

    #[test]
    fn while_voters_change_a_majority_of_both_must_answer() {
        let mut growing = reported(&[(2, 4, true, 9), (3, 4, true, 9), (4, 4, true, 9)]);
        for standing in growing.values_mut() {
            (standing.old_voters, standing.voters) = (vec![0, 1, 2], vec![0, 1, 2, 3, 4]);
        }
        assert_eq!(lowest_term(0, &growing), None, "of the voters before the change one only has answered");
        growing.insert(1, Standing { term: 5, ..growing[&2].clone() });
        assert_eq!(lowest_term(0, &growing), Some(5));
    }

    #[test]
    fn one_that_votes_no_more_is_not_asked_who_votes() {
        let mut moved = reported(&[(1, 4, true, 9), (2, 4, true, 9), (5, 3, true, 7)]);
        if let Some(gone) = moved.get_mut(&5) {
            gone.voters = vec![3, 4, 5];
        }
        assert_eq!(lowest_term(0, &moved), Some(4));
    }

    #[test]
    fn two_voters_of_whom_one_has_forgotten_need_the_other() {
        let mut other = reported(&[(1, 4, true, 9)]);
        if let Some(standing) = other.get_mut(&1) {
            standing.voters = vec![0, 1];
        }
        assert_eq!(lowest_term(0, &other), Some(4));
    }
}
