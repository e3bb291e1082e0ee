//! Fast failover: when a leader's process is known to be gone, the survivors elect a new leader without waiting for the
//! lease to expire.
//!
//! Every survivor releases its own lease of the lost leader so that it can grant votes, and all agree on which of them
//! campaigns first. The campaign starts with a pre-vote. A voter that still hears the leader has not released its lease
//! and rejects the pre-vote, so a false alarm on a minority changes nothing. Reads are confirmed by a majority and do
//! not depend on clocks, so releasing a lease does not endanger them.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use crate::machine::NodeId;
use crate::node_core::Core;
use crate::replica::group::{Group, Leader};
use crate::replica::quiescence;
use crate::types::{NO_NODE, Vote};

/// The first survivor in line campaigns at once, and each further one this much later than the one before it.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(60);
/// The interval between pre-votes; the other voters may notice the loss a little later.
const PRE_VOTE_INTERVAL: Duration = Duration::from_millis(20);
/// How long a campaign may take to produce a leader; longer than a slow disk takes to write a vote. Simultaneous
/// candidates split the vote, and a late one deposes a leader that was just elected. After the timeout the first in
/// line campaigns again, and each further one this much later than the one before it.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(250);
/// The most pre-votes that one survivor starts. After that, the engine's own timeouts take over.
const ATTEMPTS: usize = 10;

/// A process has ended: the groups that it led need another leader.
pub(crate) fn process_lost(core: &Arc<Core>, peer: NodeId, reason: &str) {
    core.counters.process_lost();
    tracing::warn!(peer, reason, "lost the process of a peer");
    for group in core.groups() {
        let leader = *group.leader.borrow();
        if leader.node == Some(peer) {
            core.run(succeed(core.clone(), group.clone(), leader));
        } else if leader.node == Some(core.config.node) && group.quiet.is_asleep() {
            let (core, group) = (core.clone(), group.clone());
            core.clone().run(async move { quiescence::wake(&core, &group).await });
        }
    }
}

/// Releases the lease of the lost leader and, in turn, tries to become its successor.
async fn succeed(core: Arc<Core>, group: Arc<Group>, lost: Leader) {
    let Some(vote) = vote_of(&group, lost) else { return };
    group.release_lease(lost.term);
    group.wake().await;
    // A transfer to no node only releases the lease.
    let release = TransferLeaderRequest::new(vote, NO_NODE, None);
    if group.raft.handle_transfer_leader(release).await.is_err() {
        return;
    }
    let Some(turn) = turn(&core, &group, lost) else { return };
    let mut leader = group.leader.subscribe();
    let mut replaced = async |within: Duration| {
        if tokio::time::timeout(within, leader.wait_for(|now| *now != lost)).await.is_err() {
            return false;
        }
        tokio::time::sleep(ELECTION_TIMEOUT * (turn + 1)).await;
        leader.borrow().node.is_some()
    };
    if turn > 0 && replaced(CAMPAIGN_STAGGER * turn).await {
        return;
    }
    for _ in 0..ATTEMPTS {
        if core.availability.is_leaving()
            || group.elections.abstains()
            || !group.log.is_proven()
            || group.raft.trigger().elect(true).await.is_err()
        {
            return;
        }
        if replaced(PRE_VOTE_INTERVAL).await {
            return;
        }
    }
}

/// The lost leader's vote as this replica holds it; `None` if it has a newer one.
fn vote_of(group: &Group, lost: Leader) -> Option<Vote> {
    let metrics = group.raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let vote = metrics.vote;
    let is_its = metrics.current_leader == lost.node && vote.committed && vote.leader_id.term == lost.term;
    is_its.then_some(vote)
}

/// The number of survivors that campaign before this node; `None` if it is not a voter. Voters whose pulse has stopped
/// are skipped.
fn turn(core: &Core, group: &Group, lost: Leader) -> Option<u32> {
    let metrics = group.raft.server_metrics();
    let mut voters: Vec<NodeId> = metrics.borrow_watched().membership_config.voter_ids().collect();
    let preferred = *group.preferred.lock();
    let cluster = core.fitness.cluster();
    let health = |voter: NodeId| (cluster.handicap(voter), core.has_slow_disk(voter));
    voters.sort_by_key(|voter| (health(*voter), Some(*voter) != preferred, *voter));
    let lives = |voter: &NodeId| {
        let pulse = core.links.get(*voter).map(|link| link.pulse.is_fresh(core.config.lease()));
        *voter == core.config.node || pulse.unwrap_or(false)
    };
    voters.retain(|voter| Some(*voter) != lost.node && lives(voter));
    let turn = voters.iter().position(|voter| *voter == core.config.node)?;
    Some(u32::try_from(turn).unwrap_or(u32::MAX))
}
