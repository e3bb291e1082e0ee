//! Tracks how far the message bodies of the replicas and the backup have been read, and keeps that in the cluster, so
//! that the next verification continues there. ADR 54.
//!
//! Body ids ascend with time, so one cursor for each copy of a group is enough: new mail is always above it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorumail_client::{
    admin::AdminClient,
    proofs::{CopyKind, CopyProof},
    readings::ReadingProgress,
};
use serde::{Deserialize, Serialize};
use tokio::{sync::Notify, time::timeout};

/// The most work that an interruption loses.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// The record of one copy.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Reading {
    #[serde(flatten)]
    progress: ReadingProgress,
    /// When the verification that stored it began.
    continued_at: Timestamp,
    /// For a backup: the id of the repository.
    pub(super) repository_id: String,
    /// For a backup: when the newest pack of the first backup that it read was written, in milliseconds. A body below
    /// the cursor that is in a later pack has been uploaded again.
    pub(super) newest_pack: i64,
    /// By group and node, which is 0 for a backup: all bodies with lower ids were read and found right.
    cursors: BTreeMap<u32, BTreeMap<usize, u64>>,
}

impl Reading {
    pub(super) fn new(mut progress: ReadingProgress, is_full: bool) -> Self {
        progress.is_full = is_full;
        let continued_at = progress.began_at;
        Self {
            progress,
            continued_at,
            repository_id: String::new(),
            newest_pack: 0,
            cursors: BTreeMap::new(),
        }
    }

    /// Takes over the position of `stored`, as far as it is still valid.
    fn resume(&mut self, stored: &Self, previous: &[CopyProof]) {
        if !stored.progress.is_current(&self.progress.cluster, self.continued_at)
            || stored.repository_id != self.repository_id
            // The backup that it read has been deleted, and an older one has other packs.
            || stored.newest_pack > self.newest_pack
        {
            return;
        }
        self.progress.began_at = stored.progress.began_at;
        self.progress.groups_read = stored.progress.groups_read;
        (self.newest_pack, self.cursors) = (stored.newest_pack, stored.cursors.clone());
        // Another verification may have found corruption below a cursor.
        for proof in previous {
            if proof.copy == self.progress.copy && proof.checked_at != stored.continued_at {
                self.cursors.retain(|group, _| !proof.corrupt_groups.contains(group));
            }
        }
    }
}

/// A reading that this verification works on.
struct OpenReading {
    reading: Reading,
    /// The groups that this verification has read to their end.
    finished: BTreeSet<u32>,
    is_stored: bool,
    is_changed: bool,
}

impl OpenReading {
    fn is_finished(&self) -> bool {
        (0..self.reading.progress.groups).all(|group| self.finished.contains(&group))
    }
}

#[derive(Default)]
struct State {
    open: BTreeMap<CopyKind, OpenReading>,
    spent: Duration,
    is_out_of_time: bool,
}

/// The readings of one verification.
pub(super) struct Readings {
    /// What the cluster has stored; `None` if nothing may be stored.
    stored: Option<Vec<Reading>>,
    limit: Duration,
    state: Mutex<State>,
}

impl Readings {
    /// Without `records`, every reading starts at the beginning and is not stored.
    pub(super) fn new(records: Option<Vec<Vec<u8>>>, limit: Option<Duration>) -> Self {
        let stored = records.map(|records| {
            records.iter().filter_map(|record| serde_json::from_slice::<Reading>(record).ok()).collect()
        });
        Self { stored, limit: limit.unwrap_or(Duration::MAX), state: Mutex::default() }
    }

    /// Begins a reading, or continues the stored one of its kind. Returns its [`Reading::newest_pack`].
    pub(super) fn begin(&self, mut reading: Reading, previous: &[CopyProof]) -> i64 {
        let key = reading.progress.key();
        let stored = self.stored.iter().flatten().find(|stored| stored.progress.key() == key);
        if let Some(stored) = stored.filter(|stored| self.may_continue(&stored.progress)) {
            reading.resume(stored, previous);
        }
        let (copy, newest_pack) = (reading.progress.copy, reading.newest_pack);
        let open = OpenReading {
            reading,
            finished: BTreeSet::new(),
            is_stored: stored.is_some(),
            is_changed: false,
        };
        self.state.lock().open.insert(copy, open);
        newest_pack
    }

    /// A finished reading is kept only for the sake of the other copy's. Without that, the caller wants a new one.
    fn may_continue(&self, stored: &ReadingProgress) -> bool {
        let is_of_replicas = |other: &Reading| {
            other.progress.copy == CopyKind::Replicas && other.progress.is_full == stored.is_full
        };
        stored.groups_read < stored.groups
            || match stored.copy {
                // The backup's reading begins first.
                CopyKind::Replicas => self.state.lock().open.values().any(|open| open.is_stored),
                _ => self.stored.iter().flatten().any(is_of_replicas),
            }
    }

    /// The lowest body id that has yet to be read.
    pub(super) fn cursor(&self, copy: CopyKind, group: u32, node: usize) -> u64 {
        let state = self.state.lock();
        let nodes = state.open.get(&copy).and_then(|open| open.reading.cursors.get(&group));
        nodes.and_then(|nodes| nodes.get(&node)).copied().unwrap_or(0)
    }

    /// Records that all bodies with ids below `next` were found right.
    pub(super) fn advance(&self, copy: CopyKind, group: u32, node: usize, next: u64) {
        if next > self.cursor(copy, group, node)
            && let Some(open) = self.state.lock().open.get_mut(&copy)
        {
            open.reading.cursors.entry(group).or_default().insert(node, next);
            open.is_changed = true;
        }
    }

    /// Records that no body of a group is left to read, whatever was found.
    pub(super) fn finish_group(&self, copy: CopyKind, group: u32) {
        if let Some(open) = self.state.lock().open.get_mut(&copy) {
            open.finished.insert(group);
            let finished = u32::try_from(open.finished.len()).unwrap_or(u32::MAX);
            open.reading.progress.groups_read = open.reading.progress.groups_read.max(finished);
            open.is_changed = true;
        }
    }

    /// The instant since which every body of the copy has been read; `None` if some have not.
    pub(super) fn fully_read_at(&self, copy: CopyKind) -> Option<Timestamp> {
        let state = self.state.lock();
        let open =
            state.open.get(&copy).filter(|open| open.reading.progress.is_full && open.is_finished())?;
        Some(open.reading.progress.began_at)
    }

    /// `None` once the time for reading is used up. The first step is always allowed.
    pub(super) fn time_left(&self) -> Option<Duration> {
        self.limit.checked_sub(self.state.lock().spent)
    }

    pub(super) fn spend(&self, time: Duration) {
        let mut state = self.state.lock();
        state.spent = state.spent.saturating_add(time);
    }

    /// Records that bodies stay unread for lack of time.
    pub(super) fn run_out_of_time(&self) {
        self.state.lock().is_out_of_time = true;
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.state.lock().is_out_of_time
    }

    /// Stores the progress periodically while `work` runs.
    pub(super) async fn save_during<T>(&self, admin: &AdminClient, work: impl Future<Output = T>) -> T {
        let done = Notify::new();
        let work = async {
            let result = work.await;
            done.notify_one();
            result
        };
        // A write is never abandoned, because it could then arrive after the removal of its record.
        let saving = async {
            while timeout(SAVE_INTERVAL, done.notified()).await.is_err() {
                self.write(admin, self.records(false)).await;
            }
        };
        futures::future::join(work, saving).await.0
    }

    /// Stores the readings that the next verification continues, and returns them. All are kept until all are finished
    /// and the result is recorded: one that started again would use the time that the other needs.
    pub(super) async fn end(&self, admin: &AdminClient, is_recorded: bool) -> Vec<ReadingProgress> {
        let (records, unfinished) = self.last_records(is_recorded);
        self.write(admin, records).await;
        unfinished
    }

    fn last_records(&self, is_recorded: bool) -> (Vec<Record>, Vec<ReadingProgress>) {
        let state = self.state.lock();
        let stored = state.open.values().filter(|open| open.is_stored);
        let removals: Vec<Record> = stored.map(|open| (open.reading.progress.key(), None)).collect();
        let is_finished = is_recorded && state.open.values().all(OpenReading::is_finished);
        // A short verification that has failed is repeated as a whole.
        if is_finished || (removals.is_empty() && !state.is_out_of_time) {
            return (removals, Vec::new());
        }
        drop(state);
        let records = self.records(true);
        let unfinished = self.state.lock().open.values().map(|open| open.reading.progress.clone()).collect();
        (records, unfinished)
    }

    /// The records of the readings that have changed, or of `all`.
    fn records(&self, all: bool) -> Vec<Record> {
        let (mut state, mut records) = (self.state.lock(), Vec::new());
        for open in state.open.values_mut().filter(|open| all || open.is_changed) {
            (open.is_stored, open.is_changed) = (true, false);
            open.reading.progress.saved_at = Timestamp::now();
            let value = serde_json::to_vec(&open.reading).expect("a reading can always be encoded");
            records.push((open.reading.progress.key(), Some(value)));
        }
        records
    }

    /// A failure only costs work: an older record is still true.
    async fn write(&self, admin: &AdminClient, records: Vec<Record>) {
        if self.stored.is_none() {
            return;
        }
        for (key, value) in records {
            if let Err(error) = admin.record_reading(key, value).await {
                tracing::warn!(%error, "failed to store the progress of the verification");
            }
        }
    }
}

/// A key with its new value; `None` removes it.
type Record = (String, Option<Vec<u8>>);

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    const REPLICAS: CopyKind = CopyKind::Replicas;

    fn full(copy: CopyKind, began: Timestamp) -> Reading {
        Reading::new(ReadingProgress::new(copy, "c", "", 2, began), true)
    }

    /// The verification after one that began at `began`, and ran out of time in the second of two groups.
    fn after_one(began: Timestamp) -> Readings {
        let first = Readings::new(Some(Vec::new()), None);
        first.begin(Reading { newest_pack: 5, ..full(REPLICAS, began) }, &[]);
        first.advance(REPLICAS, 0, 2, 40);
        first.finish_group(REPLICAS, 0);
        first.advance(REPLICAS, 1, 2, 70);
        first.run_out_of_time();
        assert_eq!(first.fully_read_at(REPLICAS), None);
        let (records, unfinished) = first.last_records(true);
        assert_eq!((unfinished[0].groups_read, unfinished[0].groups), (1, 2));
        Readings::new(Some(records.into_iter().filter_map(|record| record.1).collect()), None)
    }

    #[test]
    fn a_continued_reading_counts_from_its_beginning_and_only_once_every_group_has_ended_again() {
        let (began, hour) = (Timestamp::now(), SignedDuration::from_hours(1));
        let next = after_one(began);

        assert_eq!(next.begin(Reading { newest_pack: 9, ..full(REPLICAS, began + hour) }, &[]), 5);

        assert_eq!([next.cursor(REPLICAS, 1, 2), next.cursor(REPLICAS, 1, 3)], [70, 0]);
        next.finish_group(REPLICAS, 1);
        assert_eq!(next.fully_read_at(REPLICAS), None, "the first group may have new mail");
        next.finish_group(REPLICAS, 0);
        assert_eq!(next.fully_read_at(REPLICAS), Some(began));
        assert_eq!(next.last_records(false).1.len(), 1, "the result was not recorded");
        assert_eq!(next.last_records(true), (vec![(full(REPLICAS, began).progress.key(), None)], Vec::new()));
        next.begin(full(CopyKind::Backup, began + hour), &[]);
        assert_eq!(next.last_records(true).1.len(), 2, "the backup is not finished");
    }

    #[test]
    fn a_finished_reading_is_continued_only_together_with_that_of_the_other_copy() {
        let (began, backup) = (Timestamp::now(), CopyKind::Backup);
        for (finished, other) in [(REPLICAS, backup), (backup, REPLICAS)] {
            let first = Readings::new(Some(Vec::new()), None);
            for copy in [backup, REPLICAS] {
                first.begin(full(copy, began), &[]);
                first.advance(copy, 0, 0, 40);
            }
            (0..2).for_each(|group| first.finish_group(finished, group));
            let records = first.records(true);
            let cursor = |copies: &[CopyKind]| {
                let is_kept = |key: &str| copies.iter().any(|copy| full(*copy, began).progress.key() == key);
                let kept =
                    records.iter().filter(|(key, _)| is_kept(key)).filter_map(|record| record.1.clone());
                let next = Readings::new(Some(kept.collect()), None);
                for copy in [backup, REPLICAS].into_iter().filter(|copy| copies.contains(copy)) {
                    next.begin(full(copy, began), &[]);
                }
                next.cursor(finished, 0, 0)
            };
            assert_eq!([cursor(&[finished, other]), cursor(&[finished])], [40, 0], "{finished:?}");
        }
    }

    #[test]
    fn a_reading_starts_again_if_it_is_old_or_of_something_else() {
        let began = Timestamp::now();
        let changes: [fn(&mut Reading); 5] = [
            |reading| reading.progress.cluster = "fork".to_owned(),
            |reading| reading.progress.is_full = false,
            |reading| reading.continued_at += SignedDuration::from_hours(8 * 24),
            |reading| reading.repository_id = "recreated".to_owned(),
            |reading| reading.newest_pack = 4,
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let (next, mut reading) = (after_one(began), Reading { newest_pack: 5, ..full(REPLICAS, began) });
            change(&mut reading);
            next.begin(reading, &[]);
            assert_eq!(next.cursor(REPLICAS, 1, 2), 0, "{number}");
        }
    }

    #[test]
    fn a_group_in_which_another_verification_found_corruption_is_read_again() {
        let began = Timestamp::now();
        for (checked_at, cursors) in [(began, [40, 70]), (began + SignedDuration::from_hours(1), [40, 0])] {
            let (next, mut proof) = (after_one(began), CopyProof::new(REPLICAS, "c", "", checked_at));
            proof.corrupt_groups = vec![1];
            next.begin(Reading { newest_pack: 5, ..full(REPLICAS, checked_at) }, &[proof]);
            assert_eq!([0, 1].map(|group| next.cursor(REPLICAS, group, 2)), cursors);
        }
    }
}
