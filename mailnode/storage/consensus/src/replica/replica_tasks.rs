//! The background tasks of one replica: they track the group's leader, send heartbeats, let a new replica rejoin, and
//! let a stopped one resume.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;

use crate::machine::NodeId;
use crate::node_core::Core;
use crate::replica::group::{Group, current_leader};
use crate::replica::{quiescence, rejoin, stopped};
use crate::transport::handshake::Handshake;

/// Spawns the tasks of a replica; they end when it stops.
pub(crate) fn spawn(core: &Arc<Core>, handshake: &Arc<Handshake>, group: &Arc<Group>) {
    core.run_until(group.stop.clone(), watch_leader(core.clone(), group.clone()));
    core.run_until(group.stop.clone(), send_heartbeats(core.clone(), group.clone()));
    core.run_until(group.stop.clone(), quiescence::resume_elections(core.clone(), group.clone()));
    core.run_until(group.stop.clone(), stopped::recover(core.clone(), group.clone()));
    core.run_until(group.stop.clone(), rejoin::run(core.clone(), handshake.clone(), group.clone()));
    core.let_elect(group);
}

async fn watch_leader(core: Arc<Core>, group: Arc<Group>) {
    let mut metrics = group.raft.server_metrics();
    loop {
        let leader = current_leader(&group.raft);
        let before = group.leader.send_replace(leader);
        if before != leader {
            group.wake().await;
            let me = Some(core.config.node);
            let (group, term) = (group.id.0, leader.term);
            match (before.node == me, leader.node == me) {
                (false, true) => {
                    core.counters.leadership_won();
                    tracing::info!(group, term, "this node is now the leader of the group");
                }
                (true, false) => {
                    core.counters.leadership_lost();
                    tracing::info!(group, term, leader = ?leader.node, "this node is no longer the leader of the group");
                }
                _ if before.node != leader.node => {
                    tracing::debug!(group, term, leader = ?leader.node, "the group's leader has changed");
                }
                _ => {}
            }
            core.publish_leadership();
        }
        if metrics.changed().await.is_err() {
            // A shutdown cancels `stop` first. Otherwise the engine has failed, and gives no reason.
            if !core.stop.is_cancelled() {
                core.fatal.report(format!("the Raft engine of group {} has stopped", group.id.0));
            }
            return;
        }
    }
}

/// Sends heartbeats while this node leads the group and the group is not quiet. Appends serve as heartbeats while
/// they flow, so a follower hears from its leader at least every one and a half intervals.
async fn send_heartbeats(core: Arc<Core>, group: Arc<Group>) {
    let mut leader = group.leader.subscribe();
    while leader.wait_for(|leader| leader.node == Some(core.config.node)).await.is_ok() {
        group.quiet.is_over().await;
        let is_redundant = all_followers_responded(&group, core.config.heartbeat / 2);
        if !is_redundant && group.raft.trigger().heartbeat().await.is_err() {
            return;
        }
        // All groups use the same instants, so that their heartbeats share a batch.
        let interval = core.config.heartbeat;
        let past = core.started.elapsed().as_nanos() % interval.as_nanos().max(1);
        tokio::time::sleep(interval - Duration::from_nanos(u64::try_from(past).unwrap_or(0))).await;
    }
}

/// Whether the group has followers, and each has responded to a request that was sent within the given time.
fn all_followers_responded(group: &Group, within: Duration) -> bool {
    let metrics = group.raft.metrics();
    let metrics = metrics.borrow_watched();
    let responded = |node: &NodeId| {
        let sent = metrics.heartbeat.as_ref().and_then(|all| all.get(node).copied().flatten());
        sent.is_some_and(|sent| sent.into_inner().elapsed() < within)
    };
    let nodes = metrics.membership_config.membership().nodes().map(|(node, _)| node);
    let mut followers = nodes.filter(|node| **node != metrics.id).peekable();
    followers.peek().is_some() && followers.all(responded)
}
