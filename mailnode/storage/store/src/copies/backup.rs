//! A group's state for backups: read pair by pair and body by body, and loaded with bodies that are stored elsewhere.
//!
//! A backup stores bodies apart from the state that refers to them, so that it can skip those that it already has. To
//! read a backup, its pairs are loaded into a store whose [`Bodies`](crate::Bodies) read from the backup's repository.

use std::{any::Any, ops::RangeInclusive, sync::Arc};

use bytes::Bytes;

use crate::{
    Base, BodyHash, BodyId, BodyRef, Store, StoreError,
    body_store::body_table::{BodyEntry, BodyState},
    database::{
        index::{Batch, Iter},
        range_stamps::Notes,
        txn::{Pairs, SnapshotView, View},
    },
    derived::{DerivedExport, DerivedRecord},
    keys,
};

/// Pairs that reach the index at once while a backup is loaded.
const LOAD_BATCH: usize = 4096;

/// The kinds of key-value pairs that a backup distinguishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PairKind {
    /// The head of a mailbox: one for each that has mail.
    Mailbox,
    /// A message in a folder.
    Message,
    /// The body table's entry for a body without parts, with its length in bytes. The value contains no location.
    Body(BodyId, u32),
    /// Anything else.
    Other,
}

/// A pair of a group's replicated state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatePair {
    /// The key without its space. Pairs are read in ascending order of keys.
    pub key: Vec<u8>,
    /// The replicated value.
    pub value: Vec<u8>,
    /// The kind of record.
    pub kind: PairKind,
}

/// A body that has no parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredBody {
    /// The body's id.
    pub id: BodyId,
    /// Length in bytes.
    pub len: u32,
    place: Option<BodyRef>,
    hash: Option<BodyHash>,
}

impl StoredBody {
    /// The hash that it was accepted with, if it has one.
    pub fn hash(&self) -> Option<BodyHash> {
        self.hash
    }

    /// Whether it must be read from the [base](BackupReader::base).
    pub fn is_remote(&self) -> bool {
        self.place.is_none()
    }
}

/// Reads a consistent snapshot of a group's state. Blocks on disk.
pub struct BackupReader {
    store: Store,
    group: u32,
    /// A reader ticket: the segments of its bodies are not recycled until it is released.
    ticket: u64,
    position: Vec<u8>,
    /// `None` if the group holds nothing.
    view: Option<SnapshotView<'static>>,
    /// What an earlier reader has left.
    notes: Option<Notes>,
    pairs: Option<Pairs>,
    bodies: Option<Iter>,
    base: Option<Base>,
    derived: Option<DerivedExport>,
}

/// Puts a group's state into a store. Dropped before [`StateLoader::finish`], it leaves the group as it was.
pub struct StateLoader {
    store: Store,
    group: u32,
    space: u32,
    batch: Batch,
    finished: bool,
}

impl Store {
    /// The group's state at this instant, for a backup.
    pub fn backup(&self, group: u32) -> Result<BackupReader, StoreError> {
        let ticket = self.0.readers.take();
        let mut reader = BackupReader {
            store: self.clone(),
            group,
            ticket,
            position: Vec::new(),
            view: None,
            notes: None,
            pairs: None,
            bodies: None,
            base: None,
            derived: None,
        };
        if let Some(view) = self.view(group)? {
            reader.position = view.get(&[keys::POSITION])?.map(|value| value.to_vec()).unwrap_or_default();
            let range = |prefix: &[u8]| {
                let start = keys::in_space(view.space, prefix);
                view.snapshot.range(start.clone()..keys::after(&start))
            };
            reader.base = crate::cold_storage::base::get(&view)?;
            reader.pairs = Some(view.replicated());
            reader.bodies = Some(range(&[keys::BODY]));
            reader.notes = self.0.index.range_stamps().and_then(|stamps| stamps.track(view.space));
            reader.view =
                Some(SnapshotView { snapshot: view.snapshot.clone().into_owned(), space: view.space });
            reader.derived = DerivedExport::open(view, group)?;
        }
        Ok(reader)
    }

    /// Drops the group's [notes](BackupReader::notes), so that its next backup from this replica reads all records.
    pub fn forget_backup_notes(&self, group: u32) -> Result<(), StoreError> {
        if let (Some(stamps), Some(view)) = (self.0.index.range_stamps(), self.view(group)?) {
            stamps.forget_notes(view.space);
        }
        Ok(())
    }

    /// Starts to replace the group's state with one from a backup.
    pub fn load(&self, group: u32) -> StateLoader {
        let space = self.new_space();
        StateLoader { store: self.clone(), group, space, batch: Batch::default(), finished: false }
    }
}

impl Drop for BackupReader {
    fn drop(&mut self) {
        self.store.0.readers.release_ticket(self.ticket);
    }
}

impl BackupReader {
    /// The `position` that was stored with this state; empty when the group holds nothing.
    pub fn position(&self) -> &[u8] {
        &self.position
    }

    /// The group's base in this state.
    pub fn base(&self) -> Option<&Base> {
        self.base.as_ref()
    }

    /// The next pair of the state, in ascending order of keys.
    pub fn next_pair(&mut self) -> Result<Option<StatePair>, StoreError> {
        let Some(pair) = self.pairs.as_mut().and_then(Iterator::next) else { return Ok(None) };
        let (key, value) = pair?;
        let (key, value) = (&key[4..], &value[..]);
        let (kind, value) = match key.first() {
            Some(&keys::HEAD) => (PairKind::Mailbox, value),
            Some(&keys::MESSAGE) => (PairKind::Message, value),
            Some(&keys::BODY) => {
                let (state, place) = BodyState::split(value)?;
                let kind = body_kind(key, &state)?;
                (kind, &value[..value.len() - place.len()])
            }
            _ => (PairKind::Other, value),
        };
        self.count_record();
        Ok(Some(StatePair { key: key.to_vec(), value: value.to_vec(), kind }))
    }

    /// The next record of this replica's digests and indexes, if the group has a base. Keys start with byte 255.
    pub fn next_derived(&mut self) -> Result<Option<DerivedRecord>, StoreError> {
        self.derived.as_mut().map_or(Ok(None), DerivedExport::next_record)
    }

    /// The next body that has no parts, local or remote, in ascending order of ids.
    pub fn next_body(&mut self) -> Result<Option<StoredBody>, StoreError> {
        let Some(bodies) = &mut self.bodies else { return Ok(None) };
        for pair in bodies {
            let (key, value) = pair?;
            let BodyEntry { state, place } = BodyEntry::decode(&value)?;
            if state.parts.is_empty() {
                self.count_record();
                return Ok(Some(StoredBody {
                    id: body_of(&key[4..])?,
                    len: state.len,
                    place,
                    hash: state.hash,
                }));
            }
        }
        Ok(None)
    }

    fn count_record(&self) {
        if let Some(counts) = self.store.0.index.counts() {
            counts.backup_record();
        }
    }

    /// The bytes of a body that this reader returned. A corrupt one is repaired from another replica.
    pub fn read(&self, body: &StoredBody) -> Result<Bytes, StoreError> {
        let place = body.place.ok_or_else(|| StoreError::remote_miss("it has no local place"))?;
        let read = self.store.checked_reads(self.group).read_hashed(body.id, place, body.hash, None);
        let bytes = read.map_err(StoreError::Bodies)?;
        if bytes.len() != body.len as usize {
            let reason = format!("a body has {} bytes instead of {}", bytes.len(), body.len);
            return Err(StoreError::Bodies(reason));
        }
        Ok(bytes)
    }

    /// Whether no other replica has a body that [`BackupReader::read`] has failed to read.
    pub fn is_lost_everywhere(&self, body: &StoredBody) -> bool {
        body.place.is_some_and(|place| self.store.reads(self.group).is_lost_everywhere(body.id, place))
    }
}

/// Skipping what has not changed since an earlier backup. ADR 72.
impl BackupReader {
    /// What an earlier reader of this replica has [kept](BackupReader::keep_notes), if it is still in memory.
    pub fn notes<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        Arc::clone(&self.notes.as_ref()?.content).downcast::<T>().ok()
    }

    /// Leaves notes about this state, which take `bytes` of memory, for later readers. Changes are tracked separately
    /// for the ranges that begin at the keys in `starts`.
    pub fn keep_notes<T: Any + Send + Sync>(&self, notes: T, bytes: usize, starts: Vec<Vec<u8>>) {
        if let (Some(stamps), Some(view)) = (self.store.0.index.range_stamps(), &self.view)
            && let Some(seen) = view.snapshot.last_batch()
        {
            stamps.keep(view.space, starts, Notes { seen, content: Arc::new(notes) }, bytes);
        }
    }

    /// Whether the pairs from `start` on and before `end` are certainly the same as in the state of the notes.
    pub fn are_pairs_unchanged(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let (Some(stamps), Some(view), Some(notes)) =
            (self.store.0.index.range_stamps(), &self.view, &self.notes)
        else {
            return false;
        };
        // A concurrent backup may have left notes of a later state than this one.
        let seen = view.snapshot.last_batch().map(|seen| seen.min(notes.seen));
        seen.is_some_and(|seen| stamps.is_unchanged(view.space, seen, start, end))
    }

    /// The same for the bodies with these ids.
    pub fn are_bodies_unchanged(&self, ids: RangeInclusive<BodyId>) -> bool {
        let end = keys::after(&keys::body(*ids.end()));
        self.are_pairs_unchanged(&keys::body(*ids.start()), Some(end.as_slice()))
    }

    /// Makes [`BackupReader::next_pair`] continue at a key, or with `None` at the end.
    pub fn skip_pairs_to(&mut self, key: Option<&[u8]>) {
        self.pairs = self.view.as_ref().zip(key).map(|(view, key)| view.replicated_from(key));
    }

    /// Makes [`BackupReader::next_body`] continue after an id.
    pub fn skip_bodies_through(&mut self, last: BodyId) {
        self.bodies = self.view.as_ref().map(|view| {
            let start = keys::after(&keys::in_space(view.space, &keys::body(last)));
            view.snapshot.range(start..keys::after(&keys::in_space(view.space, &[keys::BODY])))
        });
    }
}

impl StateLoader {
    /// The kind of a pair that a [`BackupReader`] returned. Arbitrary bytes give an error or some kind.
    ///
    /// # Errors
    /// [`StoreError::UnknownKind`] for a record of a later version, and damage.
    pub fn kind(key: &[u8], value: &[u8]) -> Result<PairKind, StoreError> {
        match key.first() {
            Some(&keys::HEAD) => Ok(PairKind::Mailbox),
            Some(&keys::MESSAGE) => Ok(PairKind::Message),
            Some(&keys::BODY) => match BodyState::split(value)? {
                (state, []) => body_kind(key, &state),
                _ => Err(StoreError::Damaged("a body entry in a backup is not valid replicated state")),
            },
            Some(tag) if !keys::is_known(*tag) => Err(StoreError::UnknownKind(*tag)),
            _ => Ok(PairKind::Other),
        }
    }

    /// The hash in the value of a pair of kind [`PairKind::Body`].
    pub fn body_hash(value: &[u8]) -> Result<Option<BodyHash>, StoreError> {
        Ok(BodyState::split(value)?.0.hash)
    }

    /// Puts a pair, of any kind but [`PairKind::Body`].
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        if key.is_empty() || keys::is_local(key) {
            return Err(StoreError::Damaged("a backup contains replica-local data"));
        }
        if matches!(Self::kind(key, value)?, PairKind::Body(..)) {
            return Err(StoreError::Damaged("a body in a backup has no location"));
        }
        self.stage(key, value.to_vec())
    }

    /// Puts a pair of kind [`PairKind::Body`], and where the store's [`Bodies`](crate::Bodies) find it.
    pub fn put_body(&mut self, key: &[u8], value: &[u8], place: BodyRef) -> Result<(), StoreError> {
        let PairKind::Body(_, len) = Self::kind(key, value)? else {
            return Err(StoreError::Damaged("an entry that is not a body has a location"));
        };
        if place.len != len {
            return Err(StoreError::Damaged(
                "the length of a body in a backup does not match the recorded length",
            ));
        }
        let (state, _) = BodyState::split(value)?;
        self.stage(key, BodyEntry { state, place: Some(place) }.encode())
    }

    /// Puts a pair of kind [`PairKind::Body`] as a remote body. To read it, [adopt](Store::adopt_base) a base.
    pub fn put_remote(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        if !matches!(Self::kind(key, value)?, PairKind::Body(..)) {
            return Err(StoreError::Damaged("an entry that is not a body cannot be remote"));
        }
        self.stage(key, value.to_vec())
    }

    fn stage(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), StoreError> {
        self.batch.put(keys::in_space(self.space, key), value);
        if self.batch.0.len() < LOAD_BATCH {
            return Ok(());
        }
        self.store.0.index.commit(std::mem::take(&mut self.batch))
    }

    /// Replaces the group's state, durably, together with `position`.
    pub fn finish(mut self, position: &[u8]) -> Result<(), StoreError> {
        self.store.0.index.commit(std::mem::take(&mut self.batch))?;
        self.store.take_over(self.group, self.space, position, || self.finished = true)
    }
}

impl Drop for StateLoader {
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = self.store.clear_space(self.space)
        {
            // The next start clears it.
            tracing::warn!(group = self.group, %error, "an unfinished load could not be removed");
        }
    }
}

fn body_kind(key: &[u8], state: &BodyState) -> Result<PairKind, StoreError> {
    let id = body_of(key)?;
    Ok(if state.parts.is_empty() { PairKind::Body(id, state.len) } else { PairKind::Other })
}

fn body_of(key: &[u8]) -> Result<BodyId, StoreError> {
    keys::body_of(key).ok_or(StoreError::Damaged("a body key is invalid"))
}
