//! The ordered map below the state machine, with atomic batches, snapshots and a point up to which it is durable.
//!
//! It has two implementations with the same guarantees: fjall on disk, and, for simulation, maps in memory
//! (`memory.rs`). Batches are atomic and ordered. A committed batch is durable after the next [`Index::checkpoint`]; a
//! crash keeps everything up to the last one and some prefix of the batches after it.

use std::{
    borrow::Cow,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use fjall::{AbstractTree as _, Database, Keyspace, PersistMode, Readable, UserKey, UserValue};
use parking_lot::{Mutex, RwLock};

#[cfg(feature = "simulation")]
use crate::database::memory::{self, MemoryIndex};
use crate::{
    StoreError,
    database::{
        counts::Counts,
        faults::Faults,
        index_cache::{self, Column, IndexCache},
        keyspaces,
        range_stamps::RangeStamps,
        recovery,
        write_back::WriteBack,
    },
    keys,
};

/// A value of the index: bytes that are cheap to clone.
pub(crate) type Value = UserValue;

/// The index of a node.
pub(crate) struct Index(Form);

enum Form {
    Disk(Disk),
    #[cfg(feature = "simulation")]
    Memory(memory::Opened),
}

struct Disk {
    database: Database,
    /// The keyspace that was in use at the start.
    opened: Keyspace,
    /// Replaces it after [`Index::compress`]. Set while `latest` is locked, so that readers get a matching pair.
    compressed: OnceLock<Keyspace>,
    dir: PathBuf,
    /// Number of the last checkpoint.
    checkpoint: Mutex<u64>,
    /// Held while a batch is committed.
    committing: Mutex<()>,
    /// The snapshot after the last batch, with that batch's number. All reads of more than one key use it.
    ///
    /// A snapshot that fjall takes during a commit may contain part of the batch, and gain the rest while it is read:
    /// the end of a flush or a compaction makes all earlier sequence numbers visible, including that of a batch which
    /// is still being inserted.
    latest: RwLock<(fjall::Snapshot, u64)>,
    /// The sequence number up to which old versions have been released.
    released: AtomicU64,
    cache: Arc<IndexCache>,
    ranges: RangeStamps,
    faults: Arc<Faults>,
    write_back: WriteBack,
}

/// Writes that take effect together.
#[derive(Debug, Clone, Default)]
pub(crate) struct Batch(pub(crate) Vec<(Vec<u8>, Option<Value>)>);

/// The index as it was at one instant.
#[derive(Clone)]
pub(crate) struct Snapshot<'a>(SnapshotForm<'a>);

#[derive(Clone)]
enum SnapshotForm<'a> {
    Disk(Cow<'a, Keyspace>, (fjall::Snapshot, u64), Arc<IndexCache>, Arc<Faults>),
    #[cfg(feature = "simulation")]
    Memory(memory::Snapshot),
}

/// Pairs of a range in ascending order, as they were when the range was requested.
pub(crate) struct Iter(IterForm);

enum IterForm {
    Disk(fjall::Iter, Arc<Faults>),
    #[cfg(feature = "simulation")]
    Memory(memory::Iter),
}

impl Batch {
    pub(crate) fn put(&mut self, key: Vec<u8>, value: impl Into<Value>) {
        self.0.push((key, Some(value.into())));
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.0.push((key, None));
    }
}

impl Index {
    /// Opens or creates the index on disk.
    pub(crate) fn open(dir: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        let cache = Arc::new(IndexCache::new(cache_bytes / 2));
        let recovery::Opened { database, keyspace, checkpoint } = recovery::open(dir, cache_bytes / 2)?;
        let checkpoint = Mutex::new(checkpoint);
        let faults = Arc::new(Faults::load(dir, &keyspace));
        let write_back = WriteBack::start(dir.to_owned()).map_err(fjall::Error::from)?;
        let (committing, latest) = (Mutex::default(), RwLock::new((database.snapshot(), 0)));
        let dir = dir.to_owned();
        Ok(Self(Form::Disk(Disk {
            database,
            opened: keyspace,
            compressed: OnceLock::new(),
            dir,
            checkpoint,
            committing,
            latest,
            released: AtomicU64::new(0),
            cache,
            ranges: RangeStamps::default(),
            faults,
            write_back,
        })))
    }

    /// Opens the in-memory index as the last crash left it.
    #[cfg(feature = "simulation")]
    pub(crate) fn in_memory(index: &MemoryIndex) -> Self {
        Self(Form::Memory(index.open()))
    }

    /// `None` for an index in memory, which has none.
    pub(crate) fn faults(&self) -> Option<&Faults> {
        match &self.0 {
            Form::Disk(disk) => Some(&*disk.faults),
            #[cfg(feature = "simulation")]
            Form::Memory(_) => None,
        }
    }

    /// `None` for an index in memory.
    pub(crate) fn range_stamps(&self) -> Option<&RangeStamps> {
        match &self.0 {
            Form::Disk(disk) => Some(&disk.ranges),
            #[cfg(feature = "simulation")]
            Form::Memory(_) => None,
        }
    }

    /// `None` for an index in memory.
    pub(crate) fn counts(&self) -> Option<&Counts> {
        match &self.0 {
            Form::Disk(disk) => Some(&disk.cache.counts),
            #[cfg(feature = "simulation")]
            Form::Memory(_) => None,
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        match &self.0 {
            Form::Disk(disk) => {
                disk.faults.read(disk.cache.record(key, disk.cache.written(), || disk.keyspace().get(key)))
            }
            #[cfg(feature = "simulation")]
            Form::Memory(memory) => Ok(memory.get(key)),
        }
    }

    pub(crate) fn range(&self, range: Range<Vec<u8>>) -> Iter {
        match &self.0 {
            Form::Disk(disk) => {
                disk.cache.counts.read();
                let (keyspace, (snapshot, _)) = disk.latest();
                Iter(IterForm::Disk(snapshot.range(keyspace, range), Arc::clone(&disk.faults)))
            }
            #[cfg(feature = "simulation")]
            Form::Memory(memory) => Iter(IterForm::Memory(memory.snapshot().range(range))),
        }
    }

    pub(crate) fn snapshot(&self) -> Snapshot<'_> {
        match &self.0 {
            Form::Disk(disk) => {
                let (keyspace, latest) = disk.latest();
                let (cache, faults) = (Arc::clone(&disk.cache), Arc::clone(&disk.faults));
                Snapshot(SnapshotForm::Disk(Cow::Borrowed(keyspace), latest, cache, faults))
            }
            #[cfg(feature = "simulation")]
            Form::Memory(memory) => Snapshot(SnapshotForm::Memory(memory.snapshot())),
        }
    }

    pub(crate) fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        match &self.0 {
            Form::Disk(disk) => disk.faults.written(disk.commit(batch)),
            #[cfg(feature = "simulation")]
            Form::Memory(memory) => memory.commit(batch),
        }
    }

    /// Makes everything committed so far durable.
    pub(crate) fn checkpoint(&self) -> Result<(), StoreError> {
        match &self.0 {
            Form::Disk(disk) => disk.faults.written(disk.checkpoint()),
            #[cfg(feature = "simulation")]
            Form::Memory(memory) => memory.persist(),
        }
    }

    /// Moves a small index into a [compressed keyspace](keyspaces), durably. May be repeated.
    pub(crate) fn compress(&self) -> Result<(), StoreError> {
        match &self.0 {
            Form::Disk(disk) => disk.faults.written(disk.compress()),
            #[cfg(feature = "simulation")]
            Form::Memory(_) => Ok(()),
        }
    }
}

impl Disk {
    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        self.cache.counts.wrote(batch.0.len());
        let stamps: Vec<_> = batch.0.iter().filter_map(|(key, _)| self.cache.stamp_of(key)).collect();
        let keyspace = self.keyspace();
        let mut writes = self.writes(keyspace, &batch);
        let number = {
            let _turn = self.committing.lock();
            if keyspace.id() != self.keyspace().id() {
                writes = self.writes(self.keyspace(), &batch);
            }
            self.ranges.stamp(self.cache.written() + 1, batch.0.iter().map(|(key, _)| key.as_slice()));
            let number = self.cache.write(&stamps, || writes.commit())?;
            let latest = self.database.snapshot();
            *self.latest.write() = (latest, number);
            number
        };
        // Snapshots read the cache already, so it gets only the last of several values for one key.
        let mut records = batch.0;
        records.retain(|(key, _)| index_cache::is_cached_record(key));
        records.sort_by(|a, b| a.0.cmp(&b.0));
        let mut records = records.into_iter().peekable();
        while let Some((key, value)) = records.next() {
            if records.peek().is_none_or(|next| next.0 != key) {
                self.cache.keep_record(key, value.as_deref(), number);
            }
        }
        self.write_back.committed();
        if self.released.load(Relaxed) < self.watermark() {
            self.release_old_versions();
        }
        Ok(())
    }

    fn writes(&self, keyspace: &Keyspace, batch: &Batch) -> fjall::OwnedWriteBatch {
        let mut writes = self.database.batch();
        for (key, value) in &batch.0 {
            match value {
                Some(value) => writes.insert(keyspace, key.as_slice(), value.clone()),
                None => writes.remove(keyspace, key.as_slice()),
            }
        }
        writes
    }

    fn keyspace(&self) -> &Keyspace {
        self.compressed.get().unwrap_or(&self.opened)
    }

    fn latest(&self) -> (&Keyspace, (fjall::Snapshot, u64)) {
        let latest = self.latest.read();
        (self.keyspace(), latest.clone())
    }

    fn compress(&self) -> Result<(), StoreError> {
        let mut checkpoint = self.checkpoint.lock();
        let turn = self.committing.lock();
        if let Some(copy) = keyspaces::copy_if_small(&self.database, self.keyspace(), *checkpoint)? {
            let mut latest = self.latest.write();
            self.compressed.get_or_init(|| copy);
            latest.0 = self.database.snapshot();
        }
        drop(turn);
        if keyspaces::is_compressed(self.keyspace()) && keyspaces::has_plain(&self.database) {
            self.write_checkpoint(&mut checkpoint)?;
            keyspaces::delete_plain(&self.database)?;
        }
        Ok(())
    }

    fn checkpoint(&self) -> Result<(), StoreError> {
        self.write_checkpoint(&mut self.checkpoint.lock())
    }

    fn write_checkpoint(&self, number: &mut u64) -> Result<(), StoreError> {
        let next = *number + 1;
        self.keyspace().insert(recovery::checkpoint_key(), next.to_be_bytes())?;
        self.database.persist(PersistMode::SyncAll)?;
        recovery::write_checkpoint(&self.dir, next)?;
        *number = next;
        self.release_old_versions();
        Ok(())
    }

    /// No snapshot reads below this sequence number. fjall advances it whenever 10,000 snapshots have been closed.
    fn watermark(&self) -> u64 {
        self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// Frees the memtables that have been written out, unless a snapshot still reads them.
    ///
    /// fjall does the same only when it rotates, flushes or compacts (`Keyspace::inner_rotate_memtable`). A flush is
    /// too early to free its own memtable, which would therefore stay in memory until the next one is full.
    fn release_old_versions(&self) {
        let watermark = self.watermark();
        self.released.fetch_max(watermark, Relaxed);
        let keyspace = self.keyspace();
        let released = keyspace.tree.get_version_history_lock().maintenance(keyspace.path(), watermark);
        if let Err(error) = released {
            tracing::warn!(%error, "failed to release old versions of the index; will retry");
        }
    }
}

impl Snapshot<'_> {
    /// The values of the keys that start with `prefix`. Their kind must have columns.
    pub(crate) fn column(&self, prefix: &[u8]) -> Result<Arc<Column>, StoreError> {
        let read = || {
            let mut column = Column::default();
            for pair in self.range(prefix.to_vec()..keys::after(prefix)) {
                let (key, value) = pair?;
                let [byte, rest @ ..] = &key[prefix.len()..] else {
                    return Err(StoreError::Damaged("a message key has the wrong length"));
                };
                if !column.push(*byte, rest, &value) {
                    break;
                }
            }
            Ok(column)
        };
        match &self.0 {
            SnapshotForm::Disk(_, (_, seen), cache, _) => cache.column(prefix, *seen, read),
            #[cfg(feature = "simulation")]
            SnapshotForm::Memory(_) => read().map(Arc::new),
        }
    }

    /// The number of the last batch that it contains; `None` for an index in memory.
    pub(crate) fn last_batch(&self) -> Option<u64> {
        match &self.0 {
            SnapshotForm::Disk(_, (_, seen), _, _) => Some(*seen),
            #[cfg(feature = "simulation")]
            SnapshotForm::Memory(_) => None,
        }
    }

    pub(crate) fn into_owned(self) -> Snapshot<'static> {
        Snapshot(match self.0 {
            SnapshotForm::Disk(keyspace, snapshot, cache, faults) => {
                SnapshotForm::Disk(Cow::Owned(keyspace.into_owned()), snapshot, cache, faults)
            }
            #[cfg(feature = "simulation")]
            SnapshotForm::Memory(snapshot) => SnapshotForm::Memory(snapshot),
        })
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        match &self.0 {
            SnapshotForm::Disk(keyspace, (snapshot, seen), cache, faults) => {
                faults.read(cache.record(key, *seen, || snapshot.get(&**keyspace, key)))
            }
            #[cfg(feature = "simulation")]
            SnapshotForm::Memory(snapshot) => Ok(snapshot.get(key)),
        }
    }

    pub(crate) fn range(&self, range: Range<Vec<u8>>) -> Iter {
        match &self.0 {
            SnapshotForm::Disk(keyspace, (snapshot, _), cache, faults) => {
                cache.counts.read();
                Iter(IterForm::Disk(snapshot.range(&**keyspace, range), Arc::clone(faults)))
            }
            #[cfg(feature = "simulation")]
            SnapshotForm::Memory(snapshot) => Iter(IterForm::Memory(snapshot.range(range))),
        }
    }
}

impl Iterator for Iter {
    type Item = Result<(UserKey, Value), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            IterForm::Disk(iter, faults) => iter.next().map(|guard| faults.read(guard.into_inner())),
            #[cfg(feature = "simulation")]
            IterForm::Memory(iter) => iter.next().map(Ok),
        }
    }
}

impl DoubleEndedIterator for Iter {
    fn next_back(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            IterForm::Disk(iter, faults) => iter.next_back().map(|guard| faults.read(guard.into_inner())),
            #[cfg(feature = "simulation")]
            IterForm::Memory(iter) => iter.next_back().map(Ok),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicBool, Ordering},
        thread,
    };

    use super::*;

    /// Each batch gives this many keys the same value, which is large enough to cause several flushes during the test.
    const KEYS: u8 = 50;
    const BATCHES: u64 = 800;
    const VALUE_BYTES: usize = 8 << 10;

    #[test]
    fn a_snapshot_gets_a_cached_record_only_as_it_was_then() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), recovery::DEFAULT_INDEX_CACHE).unwrap();
        let key = keys::in_space(1, &[keys::HEAD, 7]);
        let mut snapshots = vec![(index.snapshot(), None)];
        for value in [Some(Value::from("one")), Some(Value::from("two")), None, Some(Value::from("three"))] {
            index.commit(Batch(vec![(key.clone(), value.clone())])).unwrap();
            snapshots.push((index.snapshot(), value.clone()));
            for (snapshot, expected) in &snapshots {
                assert_eq!(snapshot.get(&key).unwrap(), *expected);
                assert_eq!(index.get(&key).unwrap(), value);
            }
        }
    }

    #[test]
    fn no_snapshot_sees_a_value_that_its_own_batch_has_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), recovery::DEFAULT_INDEX_CACHE).unwrap();
        let key = |number: u8| keys::in_space(1, &[keys::HEAD, number]);
        let replaced = Some(Value::from("replaced"));
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                // The second length is too large for the cache.
                for len in [1, 1000].into_iter().cycle().take(200) {
                    let last = Some(Value::from(vec![0_u8; len]));
                    let mut writes: Vec<_> =
                        (0..KEYS).map(|number| (key(number), replaced.clone())).collect();
                    writes.push((key(0), last.clone()));
                    index.commit(Batch(writes)).unwrap();
                    assert_eq!(index.snapshot().get(&key(0)).unwrap(), last);
                }
            });
            while !writer.is_finished() {
                assert_ne!(index.snapshot().get(&key(0)).unwrap(), replaced);
            }
        });
    }

    #[test]
    fn a_value_that_was_replaced_while_it_was_read_is_not_cached() {
        let cache = IndexCache::new(1 << 20);
        let key = keys::in_space(1, &[keys::HEAD, 7]);
        let stamps = [cache.stamp_of(&key).unwrap()];
        let overtaken = cache.record(&key, 0, || {
            cache.write(&stamps, || Ok(())).unwrap();
            Ok(Some(Value::from("new")))
        });
        assert_eq!(overtaken.unwrap(), Some(Value::from("new")));

        // What a snapshot has loaded just before that batch.
        stamps[0].store(0, Ordering::SeqCst);

        assert_eq!(cache.record(&key, 0, || Ok(None)).unwrap(), None);
    }

    #[test]
    fn a_checkpoint_frees_a_flushed_memtable_once_no_snapshot_reads_it() {
        frees_a_flushed_memtable(|index| index.checkpoint().unwrap());
    }

    #[test]
    fn a_commit_frees_a_flushed_memtable_once_no_snapshot_reads_it() {
        frees_a_flushed_memtable(|index| index.commit(Batch(vec![(vec![2], None)])).unwrap());
    }

    fn frees_a_flushed_memtable(step: impl Fn(&Index)) {
        const BYTES: usize = 1 << 20;
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), recovery::DEFAULT_INDEX_CACHE).unwrap();
        let keyspace = match &index.0 {
            Form::Disk(disk) => disk.keyspace(),
            #[cfg(feature = "simulation")]
            Form::Memory(_) => unreachable!("the index is on disk"),
        };
        let put = |value: Vec<u8>| {
            let mut batch = Batch::default();
            batch.put(vec![1], value);
            index.commit(batch).unwrap();
        };
        let memtable_bytes_after_use = || {
            (0..3).for_each(|byte| put(vec![byte]));
            // fjall advances its watermark whenever this many snapshots have been closed.
            (0..10_000).for_each(|_| drop(index.snapshot()));
            step(&index);
            keyspace.tree.get_version_history_lock().memtable_size_sum()
        };
        put(vec![7; BYTES]);
        let snapshot = index.snapshot();
        keyspace.rotate_memtable_and_wait().unwrap();

        assert!(memtable_bytes_after_use() >= BYTES as u64);
        assert_eq!(snapshot.get(&[1]).unwrap().unwrap().len(), BYTES);
        drop(snapshot);
        assert!(memtable_bytes_after_use() < BYTES as u64);
    }

    #[test]
    fn who_reads_while_batches_are_committed_and_tables_are_written_sees_whole_batches() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), recovery::DEFAULT_INDEX_CACHE).unwrap();
        let (index, has_ended) = (&index, &AtomicBool::new(false));
        let commit = |number: u64| {
            let mut batch = Batch::default();
            let value = Value::from([&number.to_be_bytes()[..], &[0; VALUE_BYTES]].concat());
            (0..KEYS).for_each(|key| batch.put(vec![key], value.clone()));
            index.commit(batch).unwrap();
        };
        let number = |value: &Value| u64::from_be_bytes(value[..8].try_into().unwrap());
        let all = || vec![0]..vec![KEYS];
        commit(0);
        thread::scope(|scope| {
            scope.spawn(|| {
                (1..=BATCHES).for_each(commit);
                has_ended.store(true, Ordering::Relaxed);
            });
            let mut last = 0;
            while !has_ended.load(Ordering::Relaxed) {
                let snapshot = index.snapshot();
                let seen: Vec<u64> =
                    (0..KEYS).map(|key| number(&snapshot.get(&[key]).unwrap().unwrap())).collect();
                let again = snapshot.range(all()).map(|pair| number(&pair.unwrap().1));
                assert!(again.eq(seen.iter().copied()), "a snapshot changed while it was read");
                let ranged: Vec<u64> = index.range(all()).map(|pair| number(&pair.unwrap().1)).collect();
                for seen in [seen, ranged] {
                    assert!(seen.iter().all(|one| *one == seen[0]), "part of a batch: {seen:?}");
                    assert!(seen[0] >= last, "{} after {last}", seen[0]);
                    last = seen[0];
                }
            }
        });
        assert_eq!(number(&index.snapshot().get(&[0]).unwrap().unwrap()), BATCHES);
    }
}
