//! The Raft log of one group, kept in the node's journal.
//!
//! In memory is an index (term and journal position of every entry that has not been purged) and the most recent
//! entries themselves, so that replication and apply do not read the disk in the normal case. Everything else is in the
//! journal. `append` returns at once: entries are readable from memory before they are on disk, and the journal's
//! writer thread notifies the engine once they are durable.

use std::cell::Cell;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use quorumail_journal::mutation::{self, Mutation};
use quorumail_journal::{Journal, Position, ReadError, Record, StreamId};
use tokio::time::Instant;

use crate::machine::GroupId;
use crate::runtime::offload;
use crate::storage::contents::{Contents, Contradiction, Trust, cached_size};
use crate::storage::record::{self, SkipMark};
use crate::storage::terms::Terms;
use crate::storage::tip::{Role, Synced, Tip};
use crate::types::{Entry, LogId, Payload, TypeConfig, Vote, log_id};

/// Commands in one append request or one step of applying, in bytes. One larger command still goes alone.
pub(crate) const BATCH_BYTES: u64 = 4 << 20;
/// Entries in one step of applying.
const BATCH_ENTRIES: u64 = 1024;
/// Above this many bytes waiting for the disk, appends of the group are held back so that memory stays bounded.
const MAX_JOURNAL_BACKLOG: u64 = 128 << 20;
const BACKLOG_PAUSE: Duration = Duration::from_millis(1);

tokio::task_local! {
    /// Whether the entries that this task was about to replicate had been purged. The engine purges nothing that it is
    /// sending, but a sender that it has cancelled may read once more before it notices. The engine treats a failed
    /// read as a disk failure, and would stop the group on this node.
    pub(crate) static PURGED: Cell<bool>;
}

struct Shared {
    group: GroupId,
    journal: Journal,
    cache_limit: AtomicU64,
    contents: Mutex<Contents>,
    /// Log index after the last entry known to be on disk.
    durable: tokio::sync::watch::Sender<u64>,
    /// The term of the last vote that is on disk.
    durable_term: AtomicU64,
    /// Counts truncations, so that the completion of an append that has since been truncated is not credited to
    /// another.
    truncations: AtomicU64,
    disk_reads: AtomicU64,
}

/// The log of one group. Clones share it.
#[derive(Clone)]
pub(crate) struct GroupLog(Arc<Shared>);

/// An entry in the cache, or its position on disk.
enum EntrySource {
    Cached(Entry),
    OnDisk(LogId, Position),
}

impl GroupLog {
    pub(crate) fn new(
        group: GroupId,
        journal: Journal,
        cache_limit: u64,
        mut contents: Contents,
    ) -> GroupLog {
        // From here on there is a replica again.
        contents.forgotten = false;
        let durable = tokio::sync::watch::Sender::new(contents.next());
        GroupLog(Arc::new(Shared {
            group,
            journal,
            cache_limit: AtomicU64::new(cache_limit),
            durable_term: AtomicU64::new(contents.term()),
            contents: Mutex::new(contents),
            durable,
            truncations: AtomicU64::new(0),
            disk_reads: AtomicU64::new(0),
        }))
    }

    /// Sets how many bytes of recent entries stay in memory.
    pub(crate) fn limit_cache(&self, bytes: u64) {
        self.0.cache_limit.store(bytes, Ordering::Relaxed);
        self.0.contents.lock().shrink_cache(bytes);
    }

    /// Drops old committed entries from memory. Appends do that too, so this is for a group that gets none.
    pub(crate) fn expire_cache(&self) {
        self.0.contents.lock().expire_cache(Instant::now());
    }

    /// Whether anything of the group has ever been stored here.
    pub(crate) fn is_initialised(&self) -> bool {
        self.0.contents.lock().last().is_some()
    }

    /// Whether this replica may vote: it has every entry that was committed with its help before it lost its disk.
    pub(crate) fn is_proven(&self) -> bool {
        self.0.contents.lock().is_proven()
    }

    /// An entry that the log had not passed before it was emptied or lost data, until the replica has caught up.
    pub(crate) fn former_end(&self) -> Option<LogId> {
        let contents = self.0.contents.lock();
        contents.former_end.filter(|_| !contents.is_proven() && contents.trust != Trust::Abandoned)
    }

    pub(crate) fn set_former_end(&self, end: Option<LogId>) {
        self.0.contents.lock().former_end = end;
    }

    /// Withdraws the right to vote until [`GroupLog::prove`]. An empty replica without it rejoins as before.
    pub(crate) fn doubt(&self) {
        let mut contents = self.0.contents.lock();
        contents.former_end = None;
        if contents.trust == Trust::Intact && (contents.proven || contents.last().is_some()) {
            contents.trust = Trust::InDoubt;
        }
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.0.contents.lock().trust == Trust::InDoubt
    }

    /// Withdraws the right to vote for the rest of the process.
    pub(crate) fn abandon(&self) {
        self.0.contents.lock().trust = Trust::Abandoned;
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.contents.lock().trust == Trust::Abandoned
    }

    pub(crate) fn contradiction(
        &self,
        leader: &Vote,
        ids: impl Iterator<Item = LogId>,
    ) -> Option<Contradiction> {
        self.0.contents.lock().contradiction(leader, ids)
    }

    /// Whether the log has entries that are not known to be committed.
    pub(crate) fn has_uncommitted(&self) -> bool {
        let contents = self.0.contents.lock();
        contents.known_committed() < contents.last()
    }

    /// What a later start of this replica must find, given the entry that it has applied. `None` if it may not vote.
    pub(crate) fn synced(&self, applied: Option<LogId>) -> Option<Synced> {
        // A snapshot is applied before the log records it.
        let entry = applied.filter(|applied| applied.index < *self.0.durable.borrow());
        self.is_proven().then(|| Synced { term: self.0.durable_term.load(Ordering::Acquire), entry })
    }

    /// The log of a follower that has applied this entry.
    pub(crate) fn tip(&self, applied: Option<LogId>) -> Tip {
        let synced = self.synced(applied);
        let contents = self.0.contents.lock();
        let (committed, last) = (contents.known_committed(), contents.last());
        Tip {
            term: contents.term(),
            role: Role::Follower,
            committed,
            last,
            terms: contents.terms.clone(),
            synced,
        }
    }

    pub(crate) fn committed_terms(&self) -> Terms {
        let contents = self.0.contents.lock();
        let mut terms = contents.terms.clone();
        terms.truncate(contents.known_committed().map_or(0, |committed| committed.index + 1));
        terms
    }

    /// The index of the last entry, durable or not, and whether the replica may vote, both at the same instant.
    pub(crate) fn reach(&self) -> (Option<u64>, bool) {
        let contents = self.0.contents.lock();
        (contents.last().map(|last| last.index), contents.is_proven())
    }

    /// The term of this replica's latest vote.
    pub(crate) fn term(&self) -> u64 {
        self.0.contents.lock().term()
    }

    /// The last entry, durable or not.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.0.contents.lock().last()
    }

    /// Records durably that this replica may vote.
    pub(crate) async fn prove(&self) {
        let on_disk = {
            let _contents = self.0.contents.lock();
            self.append_now(record::encode_proven()).1
        };
        // See `save_vote` for why the error is ignored.
        let _ = on_disk.await;
        let mut contents = self.0.contents.lock();
        contents.proven = true;
        if contents.trust == Trust::InDoubt {
            contents.trust = Trust::Intact;
        }
    }

    /// How far this replica is in skipping an entry; `None` if no administrator has asked for that.
    pub(crate) fn skip_mark(&self, index: u64) -> Option<SkipMark> {
        self.0.contents.lock().skips.get(&index).copied()
    }

    /// Records a step in skipping an entry. It takes effect once it is durable, and never goes back.
    pub(crate) async fn mark_skip(&self, index: u64, mark: SkipMark) {
        let on_disk = {
            let _contents = self.0.contents.lock();
            self.append_now(record::encode_skip(index, mark)).1
        };
        if on_disk.await.is_ok() {
            self.0.contents.lock().mark_skip(index, mark);
        }
    }

    /// Log index of the first entry that is here, or that would be next.
    pub(crate) fn first(&self) -> u64 {
        self.0.contents.lock().first
    }

    /// The segment of the journal that holds the oldest entry; `None` if there are no entries.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.0.contents.lock().slots.front().map(|slot| slot.position.segment)
    }

    /// Writes a base record that replaces all earlier marks. Once it is durable, returns the oldest journal segment
    /// that the log still needs; `None` if the journal was closed meanwhile.
    pub(crate) async fn write_base(&self) -> Option<u64> {
        let (oldest, on_disk) = {
            let contents = self.0.contents.lock();
            let (position, on_disk) = self.append_now(record::encode_base(&contents.base()));
            let first = contents.slots.front().map_or(position.segment, |slot| slot.position.segment);
            (first.min(position.segment), on_disk)
        };
        on_disk.await.ok().map(|()| oldest)
    }

    /// Records durably that the replica was removed, and returns its last vote. Its engine must have stopped.
    pub(crate) async fn forget(&self) -> Option<Vote> {
        let (vote, on_disk) = {
            let mut contents = self.0.contents.lock();
            let on_disk = self.append_now(record::encode_forgotten()).1;
            let vote = contents.vote;
            *contents = Contents::forgotten(vote);
            (vote, on_disk)
        };
        // See `save_vote` for why the error is ignored.
        let _ = on_disk.await;
        vote
    }

    /// The journal position of an entry.
    pub(crate) fn position(&self, index: u64) -> Option<Position> {
        self.0.contents.lock().entry(index).map(|(_, position)| position)
    }

    /// How often entries had to be read from the journal because they had left the cache.
    pub(crate) fn disk_reads(&self) -> u64 {
        self.0.disk_reads.load(Ordering::Relaxed)
    }

    /// Waits until the entry is on this node's own disk.
    pub(crate) async fn wait_durable(&self, index: u64) {
        let mut durable = self.0.durable.subscribe();
        // The sender lives as long as self, so waiting cannot fail.
        let _ = durable.wait_for(|next| *next > index).await;
    }

    /// The last entry to purge so that no more than `entries` remain and none that lies before segment `oldest` of the
    /// journal, among those up to `upto`.
    pub(crate) fn purge_point(&self, upto: u64, entries: u64, oldest: u64) -> Option<u64> {
        let contents = self.0.contents.lock();
        let mut remaining = contents.slots.len() as u64;
        let mut point = None;
        for (slot, index) in contents.slots.iter().zip(contents.first..=upto) {
            if remaining <= entries && slot.position.segment >= oldest {
                break;
            }
            remaining -= 1;
            point = Some(index);
        }
        point
    }

    fn record(&self, payload: Vec<Bytes>) -> Record {
        Record { stream: StreamId(self.0.group.0), payload }
    }

    /// Appends a mark, and returns a receiver that resolves when it is durable. The caller must hold the lock on the
    /// contents, so that the journal's order matches the order of the changes.
    fn append_now(&self, payload: Vec<Bytes>) -> (Position, tokio::sync::oneshot::Receiver<()>) {
        let (done, on_disk) = tokio::sync::oneshot::channel();
        let positions = self.0.journal.append(vec![self.record(payload)], move || {
            // The receiver is gone if the node is stopping.
            let _ = done.send(());
        });
        (positions[0], on_disk)
    }

    /// Entries from `start` to before `end`, at least one if there is one, at most about `max_bytes`.
    pub(crate) async fn read(
        &self,
        start: u64,
        end: u64,
        max_entries: u64,
        max_bytes: u64,
    ) -> io::Result<Vec<Entry>> {
        let found = self.find(start, end, max_entries, max_bytes)?;
        let mut entries = Vec::with_capacity(found.len());
        let mut on_disk = Vec::new();
        for item in found {
            match item {
                EntrySource::Cached(entry) => entries.push(entry),
                EntrySource::OnDisk(id, position) => on_disk.push((id, position)),
            }
        }
        if on_disk.is_empty() {
            return Ok(self.blank_skipped(entries));
        }
        self.0.disk_reads.fetch_add(on_disk.len() as u64, Ordering::Relaxed);
        let log = self.clone();
        let read = move || {
            let read = on_disk.into_iter().map(|(id, position)| log.read_one(id, position));
            read.collect::<io::Result<Vec<Entry>>>()
        };
        let mut read = offload(read).await.map_err(io::Error::other)??;
        // The cache holds the newest entries, so those from disk come first.
        read.append(&mut entries);
        Ok(self.blank_skipped(read))
    }

    /// Hides skipped commands from all readers: the replay at start, new replicas and the archive.
    fn blank_skipped(&self, mut entries: Vec<Entry>) -> Vec<Entry> {
        let contents = self.0.contents.lock();
        for entry in &mut entries {
            if contents.skips.get(&entry.log_id.index) == Some(&SkipMark::Skipped) {
                entry.payload = Payload::Blank;
            }
        }
        entries
    }

    fn read_one(&self, id: LogId, position: Position) -> io::Result<Entry> {
        let payload = self.0.journal.read(position).map_err(|error| {
            // The node stops for this, and would meet the record again at every start.
            if matches!(error, ReadError::Damaged { .. })
                && let Err(error) = self.0.journal.record_damage(position)
            {
                tracing::error!(%error, "failed to record the damage of the log");
            }
            io::Error::other(error)
        })?;
        let entry = record::decode_entry(&payload).map_err(io::Error::other)?;
        if entry.log_id != id {
            return Err(io::Error::other(format!("found log entry {} where {id} should be", entry.log_id)));
        }
        Ok(entry)
    }

    fn find(&self, start: u64, end: u64, max_entries: u64, max_bytes: u64) -> io::Result<Vec<EntrySource>> {
        let contents = self.0.contents.lock();
        let end = end.min(contents.next());
        if start >= end {
            return Ok(Vec::new());
        }
        if start < contents.first {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("log entry {start} of group {} has been purged", self.0.group.0),
            ));
        }
        let cached_from = contents.next() - contents.cache.len() as u64;
        let mut found = Vec::new();
        let mut bytes = 0u64;
        for index in start..end {
            let slot = contents.slots[(index - contents.first) as usize];
            bytes += u64::from(slot.position.len);
            if !found.is_empty() && (bytes > max_bytes || found.len() as u64 >= max_entries) {
                break;
            }
            found.push(match index.checked_sub(cached_from) {
                Some(cached) => EntrySource::Cached(contents.cache[cached as usize].0.clone()),
                None => EntrySource::OnDisk(log_id(slot.term, index), slot.position),
            });
        }
        Ok(found)
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

/// Rewrites the removal of a replica with its last vote, so that earlier records are no longer needed. Once it is
/// durable, returns its segment; `None` if the journal was closed meanwhile.
pub(crate) async fn write_forgotten(journal: &Journal, group: GroupId, vote: Option<Vote>) -> Option<u64> {
    let payload = record::encode_base(&Contents::forgotten(vote).base());
    let (done, on_disk) = tokio::sync::oneshot::channel();
    let positions = journal.append(vec![Record { stream: StreamId(group.0), payload }], move || {
        // The receiver is gone if the node is stopping.
        let _ = done.send(());
    });
    on_disk.await.ok().map(|()| positions[0].segment)
}

impl RaftLogReader<TypeConfig> for GroupLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        // The engine asks for ranges of bounded length here (membership scan, re-apply, single ids).
        let start = start.max(self.0.contents.lock().first);
        self.read(start, end, u64::MAX, u64::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.0.contents.lock().vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let read = self.read(start, end, u64::MAX, BATCH_BYTES).await;
        let purged = || start < self.0.contents.lock().first;
        if read.is_err() && purged() && PURGED.try_with(|purged| purged.set(true)).is_ok() {
            return Ok(Vec::new());
        }
        read
    }

    /// For applying: read in steps, so that a long catch-up does not have to fit into memory.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = bounds(&range);
        let log = self.clone();
        let steps = futures::stream::try_unfold(start, move |start| {
            let log = log.clone();
            async move {
                if start >= end {
                    return Ok::<_, io::Error>(None);
                }
                let entries = log.read(start, end, BATCH_ENTRIES, BATCH_BYTES).await?;
                if entries.is_empty() {
                    return Err(io::Error::other(format!(
                        "log entry {start} is due to be applied but is missing"
                    )));
                }
                let next = start + entries.len() as u64;
                Ok(Some((futures::stream::iter(entries.into_iter().map(Ok)), next)))
            }
        });
        Box::pin(futures::TryStreamExt::try_flatten(steps))
    }

    /// The last entry of every term, straight from the index: the default would read the disk for it.
    async fn get_key_log_ids(
        &mut self,
        range: std::ops::RangeInclusive<LogId>,
    ) -> Result<Vec<LogId>, io::Error> {
        let (first, last) = (range.start().index, range.end().index);
        self.0.contents.lock().ends_of_terms(first, last).ok_or_else(|| {
            io::Error::other(format!("log entries {first} to {last} are not all in the index"))
        })
    }
}

impl RaftLogStorage<TypeConfig> for GroupLog {
    type LogReader = GroupLog;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let contents = self.0.contents.lock();
        Ok(LogState { last_purged_log_id: contents.purged, last_log_id: contents.last() })
    }

    async fn get_log_reader(&mut self) -> GroupLog {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let on_disk = {
            let mut contents = self.0.contents.lock();
            assert!(contents.vote.is_none_or(|known| *vote >= known), "a vote is never taken back");
            contents.vote = Some(*vote);
            if mutation::is(Mutation::VoteBeforeSync) {
                self.0.journal.append_unsynced(vec![self.record(record::encode_vote(vote))]);
                return Ok(());
            }
            self.append_now(record::encode_vote(vote)).1
        };
        // The journal either calls back or stops the process, except when it is closed under us at shutdown.
        if on_disk.await.is_ok() {
            self.0.durable_term.store(vote.leader_id.term, Ordering::Release);
        }
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut contents = self.0.contents.lock();
        self.0.journal.append_unsynced(vec![self.record(record::encode_committed(&committed))]);
        contents.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let contents = self.0.contents.lock();
        Ok(contents.committed.min(contents.last()))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let Some(last) = entries.last().map(|entry| entry.log_id.index) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        while self.0.journal.pending_bytes() > MAX_JOURNAL_BACKLOG {
            tokio::time::sleep(BACKLOG_PAUSE).await;
        }
        let records: Vec<Record> =
            entries.iter().map(|entry| self.record(record::encode_entry(entry))).collect();
        let digest = |record: &Record| record::command_digest(record.payload.iter().map(|piece| &piece[..]));
        let digests: Vec<Option<u32>> = records.iter().map(digest).collect();
        let shared = self.0.clone();
        let truncations = shared.truncations.load(Ordering::Acquire);
        let mut contents = self.0.contents.lock();
        let positions = self.0.journal.append(records, move || {
            shared.durable.send_if_modified(|next| {
                if shared.truncations.load(Ordering::Acquire) != truncations {
                    return false;
                }
                let advanced = *next < last + 1;
                *next = (*next).max(last + 1);
                advanced
            });
            callback.io_completed(Ok(()));
        });
        assert_eq!(positions.len(), entries.len(), "the journal gives one position a record");
        let now = Instant::now();
        contents.expire_cache(now);
        for ((entry, position), digest) in entries.into_iter().zip(positions).zip(digests) {
            contents.push(entry.log_id, position, digest).map_err(io::Error::other)?;
            contents.cache_bytes += cached_size(&entry);
            contents.cache.push_back((entry, now));
        }
        let limit = self.0.cache_limit.load(Ordering::Relaxed);
        contents.shrink_cache(limit);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let (next, on_disk) = {
            let mut contents = self.0.contents.lock();
            let on_disk = (!mutation::is(Mutation::ForgetTruncation))
                .then(|| self.append_now(record::encode_truncate(&last)).1);
            self.0.truncations.fetch_add(1, Ordering::AcqRel);
            contents.truncate_after(last);
            (contents.next(), on_disk)
        };
        self.0.durable.send_if_modified(|durable| {
            *durable = (*durable).min(next);
            false
        });
        // openraft may install a snapshot next, with no append that would sync this record. It refuses to start from a
        // snapshot beside a log that conflicts with it (`StorageHelper::get_initial_state`).
        if let Some(on_disk) = on_disk {
            // See `save_vote` for why the error is ignored.
            let _ = on_disk.await;
        }
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let (next, on_disk) = {
            let mut contents = self.0.contents.lock();
            // After a snapshot, this record alone says how far the log reaches.
            let on_disk = if upto.index >= *self.0.durable.borrow() {
                Some(self.append_now(record::encode_purge(&upto)).1)
            } else {
                self.0.journal.append_unsynced(vec![self.record(record::encode_purge(&upto))]);
                None
            };
            contents.purge(upto);
            (contents.next(), on_disk)
        };
        if let Some(on_disk) = on_disk {
            // See `save_vote` for why the error is ignored.
            let _ = on_disk.await;
        }
        self.0.durable.send_if_modified(|durable| {
            *durable = (*durable).max(next.min(upto.index + 1));
            true
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::contents::tests::{entry, filled};

    #[tokio::test]
    async fn a_sender_that_is_behind_what_was_purged_is_told_so_and_everyone_else_gets_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(quorumail_journal::Options::new(dir.path()), |_, _, _| {}).unwrap();
        let mut contents = filled(10);
        contents.purge(log_id(1, 3));
        let mut log = GroupLog::new(GroupId(1), journal, 0, contents);
        let told = |mut log: GroupLog, start| {
            PURGED.scope(Cell::new(false), async move {
                let read = log.limited_get_log_entries(start, 10).await;
                (read.map(|entries| entries.len()).ok(), PURGED.with(Cell::take))
            })
        };
        assert_eq!(told(log.clone(), 3).await, (Some(0), true));
        // An unreadable entry that was not purged counts as a disk failure: the records of this test were never
        // written.
        assert_eq!(told(log.clone(), 4).await, (None, false));
        assert_eq!(told(log.clone(), 10).await, (Some(0), false));
        assert!(log.limited_get_log_entries(3, 10).await.is_err());
    }

    /// The engine installs a snapshot next, and refuses to start if the conflicting entries return beside it.
    #[tokio::test]
    async fn a_truncation_is_on_disk_when_it_returns() {
        let open = |disk: &quorumail_journal::SimDisk| {
            let (mut contents, options) = (Contents::default(), quorumail_journal::Options::new(""));
            let options = quorumail_journal::Options { segment_bytes: 4096, ..options };
            let replay = |position, _, head: &[u8]| contents.replay(position, head).unwrap();
            let (journal, pump) = Journal::open_on(Arc::new(disk.clone()), &options, replay).unwrap();
            (GroupLog::new(GroupId(1), journal, 0, contents), pump)
        };
        let disk = quorumail_journal::SimDisk::new(1);
        let (log, mut pump) = open(&disk);
        log.0.journal.append((0..5).map(|index| log.record(vec![entry(index).into()])).collect(), || {});
        pump.step().unwrap();
        let disk = disk.crash();
        let (mut log, mut pump) = open(&disk);

        let mut truncation = std::pin::pin!(log.truncate_after(Some(log_id(1, 2))));
        while futures::poll!(&mut truncation).is_pending() {
            assert!(pump.step().unwrap(), "it waits for something other than the disk");
        }

        let state = open(&disk.crash()).0.get_log_state().await.unwrap();
        assert_eq!(state.last_log_id, Some(log_id(1, 2)));
    }
}
