//! What a replica that has lost its disk must learn before it follows a leader again.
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

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorumail_proto::peer::Standing;

use crate::machine::NodeId;
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::transport::handshake::Handshake;

/// The interval between rounds of Hello.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Asks until it is known which leaders the replica may follow.
pub(crate) async fn learn_lowest_term(core: Arc<Core>, handshake: Arc<Handshake>, group: Arc<Group>) {
    while !group.log.is_proven() {
        let replies = handshake.hello_all().await;
        let reported: BTreeMap<NodeId, Standing> = replies
            .iter()
            .filter_map(|reply| {
                let standing = reply.standings.iter().find(|standing| standing.group == group.id.0)?;
                Some((reply.node, standing.clone()))
            })
            .collect();
        if let Some(term) = lowest_term(core.config.node, &reported) {
            tracing::debug!(group = group.id.0, term, "following leaders from this term on");
            group.follow_from(term);
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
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
