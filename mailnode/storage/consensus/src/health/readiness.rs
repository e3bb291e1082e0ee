//! Whether this node should get clients.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::config::CAUGHT_UP_LAG;
use crate::health::problems::ProblemKind;
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::Group;

/// A leader that has been silent this long is reported as absent. With a majority present, a successor is elected far
/// sooner.
const LEADER_SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether enough groups have a leader, given the number of those without one and the number of all.
pub(crate) type LeaderRule = fn(usize, usize) -> bool;

pub(crate) fn every_group_has_leader(leaderless: usize, _all: usize) -> bool {
    leaderless == 0
}

pub(crate) fn some_group_has_leader(leaderless: usize, all: usize) -> bool {
    leaderless < all
}

/// Why the node should get no clients.
pub(crate) fn of_node(core: &Core, is_enough: LeaderRule) -> Result<(), String> {
    core.fitness.unfit().map_or_else(|| of_replicas(core, is_enough), Err)
}

/// Why the replicas of this node cannot serve.
pub(crate) fn of_replicas(core: &Core, is_enough: LeaderRule) -> Result<(), String> {
    if core.group(GroupId(0)).is_none() {
        return Err("this node has not joined the cluster yet".into());
    }
    let mut groups = core.active_groups();
    groups.retain(|group| !group.is_joining());
    let faults = [
        (groups.iter().any(|group| group.log.is_abandoned()), ProblemKind::ForkedHistory),
        (groups.iter().any(|group| group.log.is_in_doubt()), ProblemKind::LostWrites),
    ];
    if let Some(reason) =
        faults.iter().filter(|fault| fault.0).find_map(|fault| core.problems.message(fault.1))
    {
        return Err(reason);
    }
    // Before the engine's metrics are borrowed: see `api::status::status_of`.
    let mut silent = groups.iter().filter(|group| heard_leader(core, group).is_none()).peekable();
    if let Some(first) = silent.peek().map(|group| group.id.0)
        && !is_enough(silent.count(), groups.len())
    {
        return Err(format!("group {first} has no leader"));
    }
    groups.iter().try_for_each(|group| {
        let metrics = group.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.cluster_committed.map_or(0, |id| id.index);
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        if applied + CAUGHT_UP_LAG < committed {
            return Err(format!("group {} has applied {applied} of {committed}", group.id.0));
        }
        // A rolling restart relies on this node's vote when it stops the next node.
        if !group.log.is_proven() {
            return Err(format!("the replica of group {} may not vote yet", group.id.0));
        }
        Ok(())
    })
}

/// The leader of a group, unless it has fallen silent. An engine reports the last leader until there is a new one,
/// which never happens without a majority.
pub(crate) fn heard_leader(core: &Core, group: &Group) -> Option<NodeId> {
    let leader = group.leader.borrow().node?;
    let is_there = if leader == core.config.node {
        group.leads(LEADER_SILENCE_TIMEOUT)
    } else {
        // A quiet group sends no heartbeats; the pulses of its leader's process count instead.
        group.heard_within(LEADER_SILENCE_TIMEOUT)
            || core.links.get(leader).is_some_and(|link| link.pulse.is_fresh(LEADER_SILENCE_TIMEOUT))
    };
    is_there.then_some(leader)
}
