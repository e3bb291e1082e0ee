//! Keeps a replica from being overwritten by another history, and from electing a log that lacks committed entries.

use std::sync::Arc;
use std::time::Duration;

use quorumail_journal::mutation::{MemoryMutation, is_memory};

use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::storage::contents::Contradiction;
use crate::storage::tip::Tip;
use crate::transport::wire::SnapshotHead;
use crate::types::{AppendRequest, LogId, Vote};

/// Why an append or a snapshot is refused.
pub(crate) const OTHER_HISTORY: &str = "this replica has entries of another history, and keeps them";

/// How long after its start a node prefers the most recent log. That replica may be unable to lead.
const FIRST_CHANCE: Duration = Duration::from_secs(5);

/// Whether the engine may see the request. The leader has compared the logs first, unless it runs a version before
/// 0.6.0 or its session is older than the fork.
pub(crate) async fn admits_append(core: &Core, group: &Group, request: &AppendRequest) -> bool {
    let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
    match group.log.contradiction(&request.vote, ids) {
        Some(contradiction) => tolerates(core, group, &request.vote, contradiction).await,
        None => true,
    }
}

/// Like [`admits_append`]. A snapshot may replace any entry that is not committed.
pub(crate) async fn admits_snapshot(core: &Core, group: &Group, head: &SnapshotHead) -> bool {
    let leader = core.links.get(head.vote.leader_id.voted_for);
    let contradiction = group.log.contradiction(&head.vote, head.meta.last_log_id.into_iter());
    match contradiction.or(group.log.has_uncommitted().then_some(Contradiction::Tail)) {
        _ if leader.is_some_and(|link| link.clearance.has_conflict(group.id)) => false,
        Some(contradiction) => tolerates(core, group, &head.vote, contradiction).await,
        None => true,
    }
}

async fn tolerates(core: &Core, group: &Group, leader: &Vote, contradiction: Contradiction) -> bool {
    if is_memory(MemoryMutation::IgnoreForks) || (contradiction == Contradiction::Tail && !is_outvoted(core))
    {
        return true;
    }
    let Some(link) = core.links.get(leader.leader_id.voted_for) else { return false };
    link.clearance.wanted.notify_one();
    if contradiction == Contradiction::Leader && !is_outvoted(core) {
        // Until the term ends, this replica could follow nobody.
        group.raise_term(leader.leader_id.term + 1).await;
    }
    false
}

/// Whether this node has a conflict in a group, and knows of no majority on its side there. It then keeps even its
/// uncommitted entries in all groups: they may have been acknowledged with the disk that has forgotten.
pub(crate) fn is_outvoted(core: &Core) -> bool {
    let conflicts = core.links.all().into_iter().filter(|link| link.is_compared());
    let conflicts: Vec<GroupId> =
        conflicts.flat_map(|link| link.clearance.last.lock().conflicts.clone()).collect();
    let lacks_majority = |group: Arc<Group>| {
        let voters: Vec<NodeId> = group.membership().voter_ids().collect();
        let agrees =
            |node: &&NodeId| **node == core.config.node || agreeing_tip(core, **node, group.id).is_some();
        voters.iter().filter(agrees).count() <= voters.len() / 2
    };
    !abandoned(core).is_empty()
        || conflicts.into_iter().filter_map(|group| core.group(group)).any(lacks_majority)
}

/// The groups that have gone on without this node's history.
pub(crate) fn abandoned(core: &Core) -> Vec<GroupId> {
    core.groups().iter().filter(|group| group.log.is_abandoned()).map(|group| group.id).collect()
}

/// Whether a peer that answers has a log that must continue instead of the candidate's, which ends at `last`.
///
/// Only disks that have forgotten would elect a log that lacks a committed entry. After a restore from snapshots, no
/// node may know of the last commits, so the most recent log also gets the first chance after a start.
pub(crate) fn knows_better_log(core: &Core, group: &Group, last: Option<LogId>) -> bool {
    let is_starting = core.started.elapsed() < FIRST_CHANCE && !group.heard_within(FIRST_CHANCE);
    let is_better = |node: NodeId| {
        let tip = agreeing_tip(core, node, group.id).filter(|tip| tip.synced.is_some());
        tip.is_some_and(|tip| {
            tip.committed > last || (is_starting && tip.last > last && group.is_voter(node))
        })
    };
    !is_memory(MemoryMutation::TrustOwnDisk) && core.topology().ids().into_iter().any(is_better)
}

/// The peer's log, if a current comparison has found no conflict with it.
pub(crate) fn agreeing_tip(core: &Core, peer: NodeId, group: GroupId) -> Option<Tip> {
    let link = core.links.get(peer).filter(|link| link.is_clear(group))?;
    link.clearance.last.lock().tips.as_ref()?.get(&group).cloned()
}
