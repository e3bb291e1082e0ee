//! Checks that reads are linearizable, with a counter in each partition: the number of messages in a mailbox.
//!
//! A client waits for each answer, so it rarely reads at a deposed leader after writing at the new one. Here the calls
//! overlap, and all nodes are read at once. A read must return at least what was acknowledged or read before it began,
//! and at most what was proposed before it ended.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorumail_consensus::GroupId;
use quorumail_store::{Command, CommandId, MailboxId, Op, Query, Quota, Reply, decode_outcome};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::mailbox::flags;
use crate::node::Node;
use crate::random::Random;
use crate::world::World;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Above the numbers of all clients and their mailboxes.
const FIRST_ID: u64 = 50_000;

/// Whether a run has counters. Most do not, so that their groups are sometimes idle.
pub(crate) fn is_enabled(seed: u64) -> bool {
    Random::of(seed, FIRST_ID).chance(250)
}

struct Counter {
    world: Arc<World>,
    group: GroupId,
    mailbox: MailboxId,
    proposed: AtomicU64,
    acknowledged: AtomicU64,
    highest_read: AtomicU64,
}

/// Increments and reads a partition's counter until the run closes.
pub(crate) async fn check(world: Arc<World>, group: GroupId) {
    let id = FIRST_ID + u64::from(group.0);
    let mut random = Random::of(world.seed, id);
    let counter = Arc::new(Counter {
        world: world.clone(),
        group,
        mailbox: MailboxId(id),
        proposed: AtomicU64::new(0),
        acknowledged: AtomicU64::new(0),
        highest_read: AtomicU64::new(0),
    });
    let mut calls = JoinSet::new();
    while !world.closing.load(Relaxed) {
        sleep(Duration::from_millis(random.within(20..300))).await;
        for node in world.running() {
            if random.chance(400) {
                calls.spawn(counter.clone().increment(node.clone()));
            }
            calls.spawn(counter.clone().read(node));
        }
    }
    calls.join_all().await;
}

impl Counter {
    async fn increment(self: Arc<Self>, node: Arc<Node>) {
        let id =
            CommandId(u128::from(self.mailbox.0) << 64 | u128::from(self.proposed.fetch_add(1, Relaxed)));
        self.world.checker.sent(id);
        let at = self.world.clock();
        let op = Op::Append {
            mailbox: self.mailbox,
            folder: "INBOX".to_owned(),
            flags: flags(&[]),
            internal_date: at,
            quota: Quota::default(),
        };
        let command = Command { id, at, op, body: "\r\n+1\r\n".into() }.encode_at(node.consensus.level());
        let call = node.consensus.propose(self.group, command, CALL_TIMEOUT);
        let Some(Ok(answer)) = node.down.run_until_cancelled(call).await else { return };
        match decode_outcome(&answer) {
            Ok(Ok(_)) => _ = self.acknowledged.fetch_add(1, Relaxed),
            other => self.world.trace.violation(format!("an increment is answered with {other:?}")),
        }
    }

    async fn read(self: Arc<Self>, node: Arc<Node>) {
        let least = self.acknowledged.load(Relaxed).max(self.highest_read.load(Relaxed));
        let call = node.consensus.query(self.group, Query::Usage(vec![self.mailbox]).encode(), CALL_TIMEOUT);
        let Some(Ok(answer)) = node.down.run_until_cancelled(call).await else { return };
        let value = match Reply::decode(&answer) {
            Ok(Reply::Usage(usage)) => usage.first().map_or(0, |usage| usage.messages),
            other => return self.world.trace.violation(format!("a read is answered with {other:?}")),
        };
        self.world.trace.mark((node.id, self.group.0, value));
        self.world.answered.fetch_add(1, Relaxed);
        self.highest_read.fetch_max(value, Relaxed);
        let allowed = least..=self.proposed.load(Relaxed);
        if !allowed.contains(&value) {
            self.world.trace.violation(format!(
                "a read is not linearizable: node {} returns {value} in group {}, expected {allowed:?}",
                node.id, self.group.0
            ));
        }
    }
}
