//! Partitions that are added while faults strike. Each gets a client as soon as any node counts it, so the checks of
//! the clients and of `check` notice a partition that is used too early or founded twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorumail_consensus::{GROWTH_LEVEL, GroupId, GrowError};
use tokio::time::sleep;

use crate::client::Client;
use crate::random::Random;
use crate::world::World;

/// Runs in a thousand in which partitions are added.
const GROWTH_CHANCE: u64 = 350;
/// A run grows at most this often.
const MAX_REQUESTS: usize = 2;
/// The clients of added partitions are numbered from here, above the others.
const FIRST_CLIENT: u64 = 50;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The growth of one run.
pub(crate) struct Growth {
    is_enabled: bool,
    /// Partitions that have been added and are in use.
    added: AtomicU32,
}

impl Growth {
    pub(crate) fn new(seed: u64) -> Growth {
        Growth { is_enabled: Random::of(seed, 40).chance(GROWTH_CHANCE), added: AtomicU32::new(0) }
    }

    /// Of a cluster that inherits added partitions.
    pub(crate) fn finished(added: u32) -> Growth {
        Growth { is_enabled: false, added: AtomicU32::new(added) }
    }

    pub(crate) fn added(&self) -> u32 {
        self.added.load(Ordering::Relaxed)
    }
}

/// Whether the cluster is at the format level that the run's growth needs.
pub(crate) fn is_ready(world: &World) -> bool {
    !world.growth.is_enabled || world.running().iter().all(|node| node.consensus.level() >= GROWTH_LEVEL)
}

/// Adds partitions until the run closes. Returns when all that were requested are in use and their clients are done.
pub(crate) async fn administer(world: Arc<World>) {
    let mut random = Random::of(world.seed, 41);
    let mut clients = Vec::new();
    for _ in 0..MAX_REQUESTS {
        if !world.growth.is_enabled || world.closing.load(Ordering::Relaxed) {
            break;
        }
        sleep(Duration::from_millis(random.within(0..1_500))).await;
        let before = world.shape.partitions + world.growth.added();
        let target = before + random.pick(&[1, 2]).unwrap_or(1);
        world.trace.event(format!("{target} partitions are requested"));
        request(&world, &mut random, target).await;
        let counted = || world.running().iter().map(|node| node.consensus.partitions()).max().unwrap_or(0);
        while counted() < target {
            if world.trace.is_bad() {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
        world.trace.event(format!("{target} partitions are in use"));
        world.growth.added.store(target - world.shape.partitions, Ordering::Relaxed);
        world.note(|reached| reached.added_partitions += u64::from(target - before));
        for partition in before + 1..=target {
            let number = FIRST_CLIENT + u64::from(partition);
            clients.push(tokio::spawn(Client::of_partition(world.clone(), number, GroupId(partition)).run()));
        }
    }
    for client in clients {
        // A panic has been recorded as a violation.
        let _ = client.await;
    }
}

/// Repeats the request through any node until one confirms it.
async fn request(world: &World, random: &mut Random, target: u32) {
    loop {
        if let Some(node) = random.pick(&world.ids()).and_then(|id| world.node(id)) {
            let outcome = tokio::select! {
                biased;
                () = node.down.cancelled() => None,
                outcome = node.consensus.grow(target, ATTEMPT_TIMEOUT) => Some(outcome),
            };
            match outcome {
                Some(Ok(())) => return,
                None | Some(Err(GrowError::Unavailable(_))) => {}
                Some(Err(error)) => return world.trace.violation(format!("node {}: {error}", node.id)),
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
