//! Reads at a leader that was deposed without learning it, and that can still reach one other replica.
//!
//! Random faults rarely get there: a deposed leader usually has entries that it cannot apply, and then refuses reads
//! for that reason alone. So this runs on the directory, before any client has started.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorumail_consensus::{GroupId, NodeId};
use quorumail_message::Domain;
use quorumail_store::{Command, CommandId, DomainRecord, Op};
use tokio::time::{Instant, sleep};

use crate::random::Random;
use crate::world::World;

const DIRECTORY: GroupId = GroupId(0);
/// The part of the seed that is used here, and the id of the only command.
const PART: u64 = 60_000;
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough for a node with an empty disk to start and to be heard.
const READING_TIME: Duration = Duration::from_secs(4);
const READ_TIMEOUT: Duration = Duration::from_millis(300);

/// In one run of ten, deposes the leader of the directory and reads on its side of the network.
pub(crate) async fn check(world: &Arc<World>) {
    let mut random = Random::of(world.seed, PART);
    if !random.chance(100) || world.inheritance.is_some() {
        return;
    }
    let Some(leader) =
        world.running().iter().find(|node| node.consensus.leads(DIRECTORY)).map(|node| node.id)
    else {
        return;
    };
    let others: Vec<NodeId> = world.ids().into_iter().filter(|id| *id != leader).collect();
    let Some(companion) = random.pick(&others) else { return };
    // Two of five are a minority. Of three, the companion takes part in the write and then forgets it.
    let is_minority = others.len() > 2;
    let aside = if is_minority { vec![leader, companion] } else { vec![leader] };
    separate(world, &aside);
    let domain: Domain = "deposed.example".parse().expect("this is a domain");
    if write(world, &aside, &domain).await {
        if !is_minority {
            world.crash(companion, false);
            world.wipe(companion);
            separate(world, &[leader, companion]);
        }
        read(world, &[leader, companion], &domain).await;
    }
    world.trace.event("the network is whole".to_owned());
    world.network.heal();
}

/// Lets these nodes reach each other and no one else.
fn separate(world: &World, aside: &[NodeId]) {
    world.trace.event(format!("nodes {aside:?} are cut off"));
    world.network.heal();
    for other in world.ids().into_iter().filter(|id| !aside.contains(id)) {
        for one in aside {
            world.network.cut(*one, other);
            world.network.cut(other, *one);
        }
    }
}

/// Adds the domain through a node of the majority; whether that was acknowledged.
async fn write(world: &World, aside: &[NodeId], domain: &Domain) -> bool {
    let Some(node) = world.running().into_iter().find(|node| !aside.contains(&node.id)) else { return false };
    let id = CommandId(u128::from(PART) << 64);
    world.checker.sent(id);
    let op = Op::PutDomain(DomainRecord {
        domain: domain.clone(),
        aliases: Vec::new(),
        catch_all: None,
        revision: "1".to_owned(),
        filters: Default::default(),
    });
    let command = Command { id, at: world.clock(), op, body: Bytes::new() }.encode_at(node.consensus.level());
    node.consensus.propose(DIRECTORY, command, ELECTION_TIMEOUT).await.is_ok()
}

async fn read(world: &World, readers: &[NodeId], domain: &Domain) {
    let until = Instant::now() + READING_TIME;
    while Instant::now() < until {
        for node in readers.iter().filter_map(|id| world.node(*id)) {
            let is_current = node.consensus.catch_up(DIRECTORY, READ_TIMEOUT).await.is_ok();
            if is_current && node.store.directory().domain(domain).is_none() {
                return world.trace.violation(format!("node {} confirms a stale directory", node.id));
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
}
