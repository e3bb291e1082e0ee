//! Checkpoints the state machine, purges the logs that the checkpoint covers, and advances the floor of the journal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use quorumail_journal::mutation::{self, Mutation};
use tokio::sync::watch;

use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::replica::replicas::Replicas;
use crate::runtime::offload;
use crate::storage::log;
use crate::witness;

/// The most entries of a group that are kept beyond the retention for snapshot receivers; about 40 MB of memory.
const MAX_RETAINED_FOR_RECEIVERS: u64 = 1_000_000;
/// How long the engine may take to record the applied position. After that, the purge waits for the next checkpoint.
const SNAPSHOT_MARK_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest interval between checkpoints while the disk is short of space.
const DISK_PRESSURE_INTERVAL: Duration = Duration::from_secs(5);

/// The first entry of each log that an archiver still needs.
#[derive(Debug, Default)]
pub(crate) struct Wanted(Mutex<BTreeMap<GroupId, u64>>);

impl Wanted {
    /// Returns `None` if no archiver needs the group's log.
    fn from(&self, group: GroupId) -> Option<u64> {
        self.0.lock().get(&group).copied()
    }

    pub(crate) fn set(&self, group: GroupId, from: Option<u64>) {
        let mut wanted = self.0.lock();
        match from {
            Some(from) => wanted.insert(group, from),
            None => wanted.remove(&group),
        };
    }
}

/// Decides how much of each log to keep, and releases the rest.
pub(crate) struct Checkpointer {
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    pub(crate) wanted: Wanted,
    /// Whether the disk is short of space.
    pub(crate) disk_pressure: watch::Sender<bool>,
}

impl Checkpointer {
    pub(crate) fn new(core: Arc<Core>, replicas: Arc<Replicas>) -> Checkpointer {
        Checkpointer { core, replicas, wanted: Wanted::default(), disk_pressure: watch::Sender::new(false) }
    }

    /// Checkpoints the state machine and purges the logs at every interval.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(self.core.config.checkpoint_interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        ticks.tick().await;
        loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => {}
                () = self.wait_under_pressure() => {}
            }
            // The checkpoint is certain to cover only the entries that were applied before it began.
            let applied = |group: &Arc<Group>| {
                let applied = group.applied.borrow().last.map(|id| id.index);
                applied.map(|applied| (group.clone(), applied))
            };
            let covered: Vec<(Arc<Group>, u64)> = self.core.groups().iter().filter_map(applied).collect();
            if mutation::is(Mutation::PurgeBeforeCheckpoint) {
                for (group, applied) in covered {
                    self.purge(&group, applied).await;
                }
                continue;
            }
            let machine = self.core.machine.clone();
            match offload(move || machine.checkpoint()).await {
                Ok(Ok(())) => self.core.counters.checkpointed(),
                Ok(Err(error)) => return self.core.fatal.report(error.to_string()),
                Err(error) => return self.core.fatal.report(format!("checkpoint did not finish: {error}")),
            }
            witness::watch::checkpoint(&self.core).await;
            for (group, applied) in covered {
                group.log.expire_cache();
                self.purge(&group, applied).await;
            }
            self.move_floor().await;
        }
    }

    /// Waits until the disk is short of space, and then for the shorter interval.
    async fn wait_under_pressure(&self) {
        let mut pressure = self.disk_pressure.subscribe();
        // This cannot fail while `self` holds the sender.
        let _ = pressure.wait_for(|is_short| *is_short).await;
        tokio::time::sleep(DISK_PRESSURE_INTERVAL).await;
    }

    /// Raises the journal's floor to the oldest segment that any group's log needs. First each group, including those
    /// whose replica was removed, writes a base record that summarises its records below the new floor.
    pub(crate) async fn move_floor(&self) {
        // No replica may be created or removed meanwhile: one that is in neither of the two maps below would lose its
        // vote.
        let _turn = self.replicas.changing.lock().await;
        let newest = self.core.journal.last_of_log(0);
        let groups = self.core.groups();
        let oldest = groups.iter().filter_map(|group| group.log.oldest_segment());
        let floor = oldest.min().unwrap_or(newest).min(newest);
        if floor <= self.core.journal.stats().floor {
            return;
        }
        // Written concurrently, so that they share a sync. The last votes of removed replicas must be carried over too.
        let removed: Vec<_> =
            self.replicas.forgotten.lock().iter().map(|(group, vote)| (*group, *vote)).collect();
        let removed =
            removed.into_iter().map(|(group, vote)| log::write_forgotten(&self.core.journal, group, vote));
        let held = groups.iter().map(|group| group.log.write_base());
        let (removed, held) =
            tokio::join!(futures::future::join_all(removed), futures::future::join_all(held));
        let bases = removed.into_iter().chain(held);
        let Some(needed) = bases.collect::<Option<Vec<u64>>>() else { return };
        let floor = needed.into_iter().fold(floor, u64::min);
        let journal = self.core.journal.clone();
        match offload(move || journal.set_floor(floor)).await {
            Ok(Ok(())) => tracing::debug!(floor, "advanced the journal floor"),
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::StorageFull => {
                tracing::warn!("the disk is too full to advance the journal floor");
            }
            Ok(Err(error)) => self.core.fatal.report(format!("failed to advance the journal floor: {error}")),
            Err(error) => {
                self.core.fatal.report(format!("advancing the journal floor did not finish: {error}"))
            }
        }
    }

    /// Purges the applied and checkpointed log that is beyond the retention.
    async fn purge(&self, group: &Group, applied: u64) {
        let retention = self.core.config.log_retention;
        // The open segment is always kept: it occupies its full size anyway.
        let bytes = if *self.disk_pressure.borrow() { 0 } else { retention.bytes };
        let oldest = self.core.journal.last_of_log(bytes);
        let Some(mut upto) = group.log.purge_point(applied, retention.entries, oldest) else { return };
        if !self.core.availability.is_read_only()
            && let Some(wanted) = self.wanted.from(group.id)
        {
            // Entries beyond the larger bound are purged even if an archiver needs them.
            let most = self.core.config.wanted_log;
            let beyond =
                group.log.purge_point(applied, most.entries, self.core.journal.last_of_log(most.bytes));
            let kept_from = wanted.max(beyond.map_or(0, |beyond| beyond + 1));
            let Some(before) = kept_from.checked_sub(1) else { return };
            upto = upto.min(before);
        }
        // Disk space has priority: a snapshot receiver whose log is purged gets another snapshot.
        if !self.core.availability.is_read_only()
            && let Some(not_needed) = not_needed(&self.core, group)
        {
            upto = upto.min(not_needed.max(applied.saturating_sub(MAX_RETAINED_FOR_RECEIVERS)));
        }
        if group.raft.metrics().borrow_watched().purged.is_some_and(|purged| purged.index >= upto) {
            return;
        }
        purge_upto(group, upto).await;
    }
}

/// Purges the log up to an entry that is applied and checkpointed.
pub(crate) async fn purge_upto(group: &Group, upto: u64) {
    // The engine purges only what it knows to be in a snapshot; the state machine is one.
    let marked = async {
        group.raft.trigger().snapshot().await.ok()?;
        let mut metrics = group.raft.metrics();
        while metrics.borrow_watched().snapshot.is_none_or(|id| id.index < upto) {
            metrics.changed().await.ok()?;
        }
        group.raft.trigger().purge_log(upto).await.ok()
    };
    match tokio::time::timeout(SNAPSHOT_MARK_TIMEOUT, marked).await {
        Ok(Some(())) => tracing::debug!(group = group.id.0, upto, "purging the log"),
        Ok(None) => {}
        Err(_) => tracing::warn!(group = group.id.0, upto, "timed out purging the log"),
    }
}

/// The last index that no receiver of a snapshot from this node needs; `None` if there are no receivers or this node is
/// not the leader. Another leader would send them a new snapshot.
fn not_needed(core: &Core, group: &Group) -> Option<u64> {
    let metrics = group.raft.metrics();
    let metrics = metrics.borrow_watched();
    let replication = metrics.replication.as_ref()?;
    let has = |node: NodeId| replication.get(&node).copied().flatten().map_or(0, |id| id.index);
    let (last, retention) = (metrics.last_log_index.unwrap_or(0), core.config.log_retention.entries);
    core.links.sending.not_needed(group.id, last, retention, has)
}
