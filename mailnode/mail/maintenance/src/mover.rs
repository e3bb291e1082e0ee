//! Moves of mailboxes between partitions: requesting and cancelling them, and their driver on the directory's leader.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use quorumail_access::{
    disk::Disk,
    groups::{self, CommandFailure, DIRECTORY, Groups},
};
use quorumail_consensus::GroupId;
use quorumail_mover::{Cluster, Event, Settings};
use quorumail_polling::coarse_sleep;
use quorumail_store::{
    Applied, Directory, MAILBOX_DATA_LEVEL, MailboxId, MoveChange, MoveId, MovePhase, MoveQuery, MoveRecord,
    MoveReply, Op, Outcome, PartitionId, Refusal, Residence, ResidenceState, Store, Timestamp, Usage,
};
use tokio_util::sync::CancellationToken;

use crate::metrics::MoveMetrics;

/// For a request, a cancellation, and a read of the progress.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Bodies that are read at a time from another node or from the bucket.
const CONCURRENT_QUERIES: usize = 24;
/// How often the unfinished moves are counted for their metric.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

/// Queues the move of a mailbox. The caller checks that the target has room for it.
pub async fn request(groups: &Groups, mailbox: MailboxId, to: PartitionId) -> Result<MoveId, CommandFailure> {
    if groups.consensus.level() < MAILBOX_DATA_LEVEL {
        let reason = format!("moving a mailbox needs format level {MAILBOX_DATA_LEVEL}; finish the upgrade");
        return Err(CommandFailure::Unavailable(reason));
    }
    // The target may have been added a moment ago.
    refresh(groups).await?;
    match change(groups, mailbox, MoveChange::Request { to, partitions: groups.partition_count() }).await? {
        Applied::MoveRequested(id) => Ok(id),
        other => Err(CommandFailure::Unavailable(format!("the directory answered {other:?}"))),
    }
}

/// Has the mailbox's latest move undone. Refused once that move is past its switch.
pub async fn cancel(groups: &Groups, mailbox: MailboxId, reason: &str) -> Result<(), CommandFailure> {
    refresh(groups).await?;
    let record = groups.directory().mailbox_move(mailbox);
    let record = record.ok_or_else(|| Refusal::NotFound("a move of this mailbox".to_owned()))?;
    let reason = if reason.is_empty() { "cancelled by an administrator" } else { reason };
    change(groups, mailbox, MoveChange::Cancel { id: record.id, reason: reason.to_owned() }).await?;
    Ok(())
}

/// How much the target has of the mailbox; the bytes include deleted and quarantined mail. `None` unless the mailbox is
/// arriving there and the target answers.
pub async fn progress(groups: &Groups, record: &MoveRecord) -> Option<Usage> {
    let query = MoveQuery::Residence(record.mailbox).encode();
    let reply = groups.query_bytes(Groups::group(record.to), query, TIMEOUT).await.ok()?;
    match MoveReply::decode(&reply) {
        MoveReply::Residence(Some(Residence {
            id,
            state: ResidenceState::Arriving { messages, bytes, .. },
        })) if id == record.id => Some(Usage { bytes, messages }),
        _ => None,
    }
}

async fn refresh(groups: &Groups) -> Result<(), CommandFailure> {
    groups.directory_is_current().await.map_err(|error| CommandFailure::Unavailable(error.to_string()))
}

async fn change(groups: &Groups, mailbox: MailboxId, change: MoveChange) -> Result<Applied, CommandFailure> {
    let op = Op::ChangeMove { mailbox, change };
    groups.propose_in(DIRECTORY, groups::random_command(), op, Bytes::new(), TIMEOUT).await
}

/// Drives the moves whenever this node leads the directory, until cancelled.
pub async fn run(groups: Arc<Groups>, disk: Arc<Disk>, metrics: MoveMetrics, stop: CancellationToken) {
    let (node, settings) =
        (LocalNode { groups, disk, metrics, activity: Mutex::default() }, Settings::default());
    tokio::select! {
        () = quorumail_mover::run(&node, &settings) => {}
        () = node.count_unfinished() => {}
        () = stop.cancelled() => {}
    }
}

struct LocalNode {
    groups: Arc<Groups>,
    disk: Arc<Disk>,
    metrics: MoveMetrics,
    activity: Mutex<Activity>,
}

/// When this node's driver last advanced within a phase. Other steps prove nothing: they succeed again on each retry.
#[derive(Default)]
struct Activity {
    copied: Option<Timestamp>,
    /// By group.
    cleaned: BTreeMap<u32, Timestamp>,
}

impl Activity {
    /// The longest time for which one of the moves has not advanced. Waiting for other moves does not count.
    fn stalled_seconds(&self, moves: &[MoveRecord], now: Timestamp) -> i64 {
        let has_active = moves.iter().any(|record| record.phase != MovePhase::Queued);
        let stalled = |record: &MoveRecord| {
            let advanced = match record.phase {
                MovePhase::Queued => has_active.then_some(now),
                MovePhase::Copying => self.copied,
                _ => self.cleaned.get(&record.from.0).max(self.cleaned.get(&record.to.0)).copied(),
            };
            (now.0 - advanced.map_or(record.changed, |at| at.max(record.changed)).0) / 1000
        };
        moves.iter().map(stalled).fold(0, i64::max)
    }
}

impl LocalNode {
    async fn count_unfinished(&self) {
        loop {
            let moves = if self.is_driver() { self.directory().unfinished_moves() } else { Vec::new() };
            self.metrics.set_unfinished(moves.len());
            self.metrics.set_stalled(self.activity.lock().stalled_seconds(&moves, groups::now()));
            coarse_sleep(COUNT_INTERVAL).await;
        }
    }
}

impl Cluster for LocalNode {
    async fn propose(&self, group: u32, op: Op, body: Bytes, within: Duration) -> Result<Outcome, String> {
        match self.groups.propose_in(GroupId(group), groups::random_command(), op, body, within).await {
            Ok(applied) => {
                if applied == Applied::More {
                    self.activity.lock().cleaned.insert(group, groups::now());
                }
                Ok(Ok(applied))
            }
            Err(CommandFailure::Refused(refusal)) => Ok(Err(refusal)),
            Err(CommandFailure::Unavailable(reason)) => Err(reason),
        }
    }

    async fn query(&self, group: u32, query: Bytes, within: Duration) -> Result<Bytes, String> {
        self.groups.query_bytes(GroupId(group), query, within).await.map_err(|error| error.to_string())
    }

    async fn query_all(
        &self,
        group: u32,
        queries: Vec<Bytes>,
        within: Duration,
    ) -> Result<Vec<Bytes>, String> {
        let asked = queries.clone();
        let read = move |store: &Store| -> Result<Vec<Bytes>, _> {
            asked.into_iter().map(|query| store.try_query_bytes(group, query)).collect()
        };
        let local = self.groups.read_local(GroupId(group), within, read).await;
        match local.map_err(|error| error.to_string())? {
            Some(Ok(replies))
                if replies.iter().all(|reply| quorumail_store::RemoteMiss::in_encoded(reply).is_none()) =>
            {
                Ok(replies)
            }
            // The replica is on another node, or it must fetch bodies.
            _ => {
                let replies = stream::iter(queries).map(|query| self.query(group, query, within));
                replies.buffered(CONCURRENT_QUERIES).try_collect().await
            }
        }
    }

    fn directory(&self) -> Directory {
        self.groups.directory()
    }

    fn is_driver(&self) -> bool {
        self.groups.consensus.leads(DIRECTORY)
    }

    fn random(&self) -> u128 {
        groups::random_command().0
    }

    fn has_room(&self, partition: PartitionId) -> bool {
        let (consensus, group) = (&self.groups.consensus, Groups::group(partition));
        !(consensus.lacks_room(group) || (self.disk.is_nearly_full() && consensus.holds(group)))
    }

    fn observe(&self, event: Event) {
        if matches!(event, Event::Copied(_)) {
            self.activity.lock().copied = Some(groups::now());
        }
        self.metrics.observe(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_move_shows_even_while_another_one_advances() {
        let record = |phase| MoveRecord {
            mailbox: MailboxId(1),
            id: MoveId(1),
            from: PartitionId(1),
            to: PartitionId(2),
            phase,
            attempt: 0,
            requested: Timestamp(0),
            changed: Timestamp(0),
            reason: String::new(),
            home: PartitionId(1),
        };
        let moves = [MovePhase::Queued, MovePhase::Copying, MovePhase::Switched].map(record);
        let mut activity = Activity { copied: Some(Timestamp(59_000)), cleaned: BTreeMap::new() };
        let now = Timestamp(60_000);

        assert_eq!([0, 1, 2, 3].map(|count| activity.stalled_seconds(&moves[..count], now)), [0, 60, 1, 60]);

        activity.cleaned.insert(1, Timestamp(55_000));
        assert_eq!(activity.stalled_seconds(&moves, now), 5);
    }
}
