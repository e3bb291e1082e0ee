//! Two caches in front of the index on disk: the records that every command reads, and *columns*, which hold the
//! values of 256 consecutive UIDs, or a 256th of a mailbox's emails, in one buffer. ADR 49.
//!
//! Nothing is ever invalidated. Batches are numbered, and before a batch is written, its number becomes the *stamp* of
//! each record and column that it changes. An entry is valid while its stamp is the current one, and only for readers
//! that see that batch. Keys share stamps by their hash, which costs a miss at worst.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use fjall::UserValue;
use parking_lot::Mutex;
use quick_cache::{Weighter, unsync::Cache};

use crate::{StoreError, database::counts::Counts, keys};

/// The table of the email index that has columns, one for each first byte of an id.
pub(crate) const EMAIL_TABLE: u8 = 4;
const STAMPS: usize = 1 << 16;
/// Bytes of an entry besides its key and its value.
const ENTRY_OVERHEAD: usize = 128;
/// Larger records are not cached.
const MAX_RECORD_BYTES: usize = 512;
/// A column ends with the value that reaches this size.
const MAX_COLUMN_BYTES: usize = 256 << 10;

/// The values of the keys with one prefix. Each comes with the next byte of its key, and begins with any further ones.
#[derive(Default)]
pub(crate) struct Column {
    /// That byte of each key, and the end of its value.
    ends: Vec<(u8, u32)>,
    values: Vec<u8>,
}

impl Column {
    /// Adds the next key, and returns whether there is room for another.
    pub(crate) fn push(&mut self, byte: u8, rest_of_key: &[u8], value: &[u8]) -> bool {
        self.values.extend_from_slice(rest_of_key);
        self.values.extend_from_slice(value);
        self.ends.push((byte, self.values.len() as u32));
        self.values.len() < MAX_COLUMN_BYTES
    }

    /// The byte of the last key, if later ones may have been left out.
    pub(crate) fn truncated_after(&self) -> Option<u8> {
        self.ends.last().filter(|_| self.values.len() >= MAX_COLUMN_BYTES).map(|(byte, _)| *byte)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u8, &[u8])> {
        let mut start = 0;
        self.ends.iter().map(move |&(byte, end)| {
            (byte, &self.values[std::mem::replace(&mut start, end as usize)..end as usize])
        })
    }
}

struct Entry<T> {
    stamp: u64,
    bytes: usize,
    value: T,
}

#[derive(Clone)]
struct BySize;

impl<T> Weighter<Vec<u8>, Entry<T>> for BySize {
    fn weight(&self, key: &Vec<u8>, entry: &Entry<T>) -> u64 {
        (ENTRY_OVERHEAD + key.len() + entry.bytes) as u64
    }
}

struct Entries<T>(Mutex<Cache<Vec<u8>, Entry<T>, BySize>>);

impl<T: Clone> Entries<T> {
    fn new(capacity: u64) -> Self {
        Self(Mutex::new(Cache::with_weighter(capacity, BySize)))
    }

    fn get(&self, key: &[u8], stamp: u64) -> Option<T> {
        self.0.lock().get(key).filter(|entry| entry.stamp == stamp).map(|entry| entry.value.clone())
    }
}

pub(crate) struct IndexCache {
    hasher: RandomState,
    stamps: Box<[AtomicU64]>,
    /// The number of the last batch that has been written.
    written: AtomicU64,
    records: Entries<Option<UserValue>>,
    columns: Entries<Arc<Column>>,
    pub(crate) counts: Counts,
}

/// Whether a key, with its space, is of a kind that most commands or queries of a mailbox read.
pub(crate) fn is_cached_record(key: &[u8]) -> bool {
    use keys::{DEMOTION, DESK_RECORD, EMAIL_HISTORY, FOLDER, FOLDER_NAME, HEAD, PROPOSER, RESIDENCE};
    matches!(
        key.get(4),
        Some(&(HEAD | FOLDER | FOLDER_NAME | RESIDENCE | EMAIL_HISTORY | DESK_RECORD | DEMOTION | PROPOSER))
    ) || key.strip_prefix(&keys::ROOT.to_be_bytes()).is_some_and(|key| key.first() == Some(&keys::ROOT_GROUP))
}

/// Whether keys of this kind, which end with a UID, may be read in columns.
pub(crate) fn has_columns(tag: u8) -> bool {
    matches!(tag, keys::MESSAGE | keys::DIGESTS | keys::DIGEST_FAMILY)
}

impl IndexCache {
    pub(crate) fn new(bytes: u64) -> Self {
        Self {
            hasher: RandomState::new(),
            stamps: (0..STAMPS).map(|_| AtomicU64::new(0)).collect(),
            written: AtomicU64::new(0),
            records: Entries::new(bytes / 8),
            columns: Entries::new(bytes - bytes / 8),
            counts: Counts::default(),
        }
    }

    /// The stamp that a write of this key changes, for [`IndexCache::write`].
    pub(crate) fn stamp_of(&self, key: &[u8]) -> Option<&AtomicU64> {
        if has_columns(*key.get(4)?) {
            return Some(self.stamp(&key[..key.len() - 1]));
        }
        if let Some((prefix, _)) = key.split_last_chunk::<15>()
            && let [_, _, _, _, keys::EMAIL_INDEX, _, _, _, _, _, _, _, _, EMAIL_TABLE, _] = *prefix
        {
            return Some(self.stamp(prefix));
        }
        is_cached_record(key).then(|| self.stamp(key))
    }

    fn stamp(&self, key: &[u8]) -> &AtomicU64 {
        &self.stamps[self.hasher.hash_one(key) as usize % STAMPS]
    }

    /// Runs the commit of a batch, and returns its number. Calls must not overlap.
    pub(crate) fn write(
        &self,
        stamps: &[&AtomicU64],
        commit: impl FnOnce() -> fjall::Result<()>,
    ) -> Result<u64, StoreError> {
        let number = self.written.load(SeqCst) + 1;
        stamps.iter().for_each(|stamp| stamp.store(number, SeqCst));
        commit()?;
        self.written.store(number, SeqCst);
        Ok(number)
    }

    /// Caches a record as it was after the batch with this number.
    pub(crate) fn keep_record(&self, key: Vec<u8>, value: Option<&[u8]>, stamp: u64) {
        let bytes = value.map_or(0, <[u8]>::len);
        if bytes <= MAX_RECORD_BYTES {
            // A copy, because a value that was read keeps its whole block in memory.
            self.records.0.lock().insert(key, Entry { stamp, bytes, value: value.map(UserValue::from) });
        }
    }

    /// The number of the last batch that has been written.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(SeqCst)
    }

    /// The value of a key, for a reader that sees at least the batches up to `seen`.
    pub(crate) fn record(
        &self,
        key: &[u8],
        seen: u64,
        read: impl FnOnce() -> fjall::Result<Option<UserValue>>,
    ) -> Result<Option<UserValue>, StoreError> {
        let stamp =
            is_cached_record(key).then(|| self.stamp(key).load(SeqCst)).filter(|stamp| *stamp <= seen);
        if let Some(value) = stamp.and_then(|stamp| self.records.get(key, stamp)) {
            self.counts.cached_read();
            return Ok(value);
        }
        self.counts.read();
        let value = read()?;
        // If the stamp has changed, the value may be that of a later batch, which older snapshots must not see.
        if let Some(stamp) = stamp.filter(|stamp| *stamp == self.stamp(key).load(SeqCst)) {
            self.keep_record(key.to_vec(), value.as_deref(), stamp);
        }
        Ok(value)
    }

    /// The column with this prefix, in a snapshot that was taken after batch `seen`.
    pub(crate) fn column(
        &self,
        prefix: &[u8],
        seen: u64,
        read: impl FnOnce() -> Result<Column, StoreError>,
    ) -> Result<Arc<Column>, StoreError> {
        let stamp = self.stamp(prefix).load(SeqCst);
        if stamp > seen {
            return read().map(Arc::new);
        }
        if let Some(column) = self.columns.get(prefix, stamp) {
            return Ok(column);
        }
        let mut column = read()?;
        column.values = column.values.as_slice().to_vec();
        let bytes = column.values.len() + column.ends.capacity() * size_of::<(u8, u32)>();
        let column = Arc::new(column);
        self.columns.0.lock().insert(prefix.to_vec(), Entry { stamp, bytes, value: Arc::clone(&column) });
        Ok(column)
    }
}
