//! Spawns the background tasks of a node, and spreads the topology to its peers.

use std::sync::Arc;
use std::time::Duration;

use quorumail_polling::poll_pause;

use crate::components::Components;
use crate::node_core::Core;
use crate::replica::bootstrap::bootstrap;
use crate::transport::handshake::Handshake;
use crate::{
    health::{fitness, leadership, liveness, probes, slow_disk, step_down},
    replica::{quiescence, replica_tasks, stopped},
    witness,
};

/// How often the other nodes are asked for a newer topology.
const TOPOLOGY_INTERVAL: Duration = Duration::from_secs(3);

/// Spawns all tasks; they end when the node stops. `incarnation` distinguishes this process from earlier ones.
pub(crate) fn spawn(node: &Components, incarnation: u64, may_found: bool) {
    let Components { core, handshake, checkpointer, coordinator, growth, .. } = node;
    for group in core.groups() {
        replica_tasks::spawn(core, handshake, &group);
        let founder = core.founding.get(&group.id).map(|placed| placed.voters[0]);
        if may_found && founder == Some(core.config.node) && !group.log.is_initialised() {
            core.run_until(group.stop.clone(), bootstrap(core.clone(), handshake.clone(), group.clone()));
        }
    }
    core.run(quiescence::run(core.clone()));
    core.run(slow_disk::watch(core.clone(), handshake.clone()));
    core.run(fitness::watch(core.clone()));
    core.run(step_down::watch(core.clone()));
    core.run(stopped::report_problems(core.clone()));
    core.run(witness::watch::run(core.clone()));
    core.run(checkpointer.clone().run());
    core.run(leadership::supervise(core.clone(), handshake.clone()));
    core.run(spread_topology(core.clone(), handshake.clone(), incarnation));
    core.run(coordinator.clone().run());
    core.run(growth.clone().follow());
    core.run(growth.clone().found_replicas());
    core.run(crate::health::clock::watch(core.clone()));
}

/// Starts sending pulses, probes and comparisons to every peer that does not receive them yet.
fn start_pulses(core: &Arc<Core>, incarnation: u64) {
    for link in core.links.all().into_iter().filter(|link| link.begin_pulse()) {
        core.run_until(link.stop.clone(), liveness::keep(core.clone(), incarnation, link.clone()));
        core.run_until(link.stop.clone(), probes::run(core.clone(), link.clone()));
        core.run_until(link.stop.clone(), witness::exchange::run(core.clone(), link.clone()));
    }
}

/// Sends the topology to all nodes when it changes, and polls for theirs, so that a node that was down learns of
/// changes.
async fn spread_topology(core: Arc<Core>, handshake: Arc<Handshake>, incarnation: u64) {
    let mut changes = core.topology.subscribe();
    loop {
        start_pulses(&core, incarnation);
        let topology = changes.borrow_and_update().clone();
        let others = topology.ids().into_iter().filter(|other| *other != core.config.node);
        futures::future::join_all(others.map(|other| handshake.hello(other))).await;
        tokio::select! {
            changed = changes.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = poll_pause(TOPOLOGY_INTERVAL) => {}
        }
    }
}
