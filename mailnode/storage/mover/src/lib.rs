//! Drives the moves of mailboxes between partitions, each from its request to its end (ADR 34).
//!
//! The driver keeps no state of its own: it may be dropped at any point, and another one continues from the directory
//! and the two partitions. It reaches them only through [`Cluster`], so the server and the simulation run the same code.
//!
//! [`MailboxCopies`] finds a moving mailbox in a backup, and [`takeover`] settles the moves that a failover interrupted.

mod copy;
mod driver;
mod locate;
mod pace;
pub mod takeover;

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use quorumail_polling::poll_pause;
use quorumail_store::{Directory, MovePhase, Op, Outcome, PartitionId};
use tokio::time::timeout;

pub use crate::locate::{Gap, MailboxCopies};
use crate::{driver::Driver, pace::Pace};

/// How often the directory is checked for moves.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The cluster, as one node reaches it.
pub trait Cluster: Sync {
    /// Proposes a command with a new id, at format level 3. The body has at most 1 MiB. After an error the command may
    /// have been applied, or may still be.
    fn propose(
        &self,
        group: u32,
        op: Op,
        body: Bytes,
        within: Duration,
    ) -> impl Future<Output = Result<Outcome, String>> + Send;

    /// What [`Store::query_bytes`](quorumail_store::Store::query_bytes) returns on a current replica.
    fn query(
        &self,
        group: u32,
        query: Bytes,
        within: Duration,
    ) -> impl Future<Output = Result<Bytes, String>> + Send;

    /// The replies to several queries, in order. They may share one confirmation that the replica is current.
    fn query_all(
        &self,
        group: u32,
        queries: Vec<Bytes>,
        within: Duration,
    ) -> impl Future<Output = Result<Vec<Bytes>, String>> + Send {
        futures::future::try_join_all(queries.into_iter().map(move |query| self.query(group, query, within)))
    }

    /// This node's replica of the directory. It may lag.
    fn directory(&self) -> Directory;

    /// Whether this node should drive the moves. Several drivers at a time only waste work.
    fn is_driver(&self) -> bool;

    /// Random bits, for the id of an upload.
    fn random(&self) -> u128;

    /// False if a disk of the partition is known to be nearly full.
    fn has_room(&self, _partition: PartitionId) -> bool {
        true
    }

    /// For metrics.
    fn observe(&self, _event: Event) {}
}

/// What a driver has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// It copied this many bytes of bodies.
    Copied(u64),
    /// It ended a freeze after this time, by opening the target or by thawing the source.
    Paused(Duration),
    /// It finished a move.
    Done,
    /// It finished undoing a move.
    Undone,
}

/// The limits of a driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Mailboxes that are copied at a time.
    pub concurrency: usize,
    /// The rate of all moves together. Commands and keys count as a fixed number of bytes each.
    pub bytes_per_second: u64,
    /// Most keys in one command, up to 1,000.
    pub page_records: u32,
    /// How long the first freeze of a move may wait for its last changes to be copied. Each further one may take that
    /// much longer, up to four times as long.
    pub freeze_timeout: Duration,
    /// A move that makes no progress for this long before its switch is undone.
    pub stall_timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            concurrency: 2,
            bytes_per_second: 64 << 20,
            page_records: 1000,
            freeze_timeout: Duration::from_millis(700),
            stall_timeout: Duration::from_secs(120),
        }
    }
}

/// Drives all unfinished moves whenever this node is the driver. Never returns.
pub async fn run<C: Cluster>(cluster: &C, settings: &Settings) {
    let pace = Pace::new(settings.bytes_per_second);
    loop {
        drive_all(cluster, settings, &pace).await;
        poll_pause(POLL_INTERVAL).await;
    }
}

/// Returns when there is nothing to do, or this node is no longer the driver.
async fn drive_all<C: Cluster>(cluster: &C, settings: &Settings, pace: &Pace) {
    let mut running = BTreeSet::new();
    let mut drivers = FuturesUnordered::new();
    while cluster.is_driver() {
        let moves = cluster.directory().unfinished_moves();
        let mut copying = moves
            .iter()
            .filter(|record| match record.phase {
                MovePhase::Queued => running.contains(&record.mailbox),
                phase => phase == MovePhase::Copying,
            })
            .count();
        for record in moves {
            // A move that has begun never waits for a slot: its mailbox may be frozen.
            let is_queued = record.phase == MovePhase::Queued;
            if (!is_queued || copying < settings.concurrency) && running.insert(record.mailbox) {
                copying += usize::from(is_queued);
                drivers.push(Driver::new(cluster, settings, pace, record).run());
            }
        }
        match timeout(POLL_INTERVAL, drivers.next()).await {
            Ok(Some(mailbox)) => {
                running.remove(&mailbox);
            }
            Ok(None) => return,
            Err(_) => {}
        }
    }
}
