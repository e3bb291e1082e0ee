//! Reading and writing one group's keys. A [`Txn`] gathers the writes of a batch of commands: later commands see those
//! of earlier ones, a refused command's are rolled back, and all reach the index in one atomic batch.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range, RangeInclusive},
};

use bytes::Bytes;

use crate::{
    KNOWN_LEVELS, MailboxId, StoreError,
    body_store::live::LiveChange,
    database::{
        columns::{self, VisitUid, uid_of},
        index::{Batch, Index, Iter, Snapshot, Value},
        index_cache::has_columns,
    },
    delivery::queue::QueueChange,
    directory::view::DirectoryChange,
    keys::{after, in_space, is_local, with_space},
    store::Change,
};

/// Called with keys (without the space) and values.
pub(crate) type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StoreError> + 'v;

/// From this many UIDs on, a scan reads columns.
const COLUMNS_FROM: u32 = 48;
/// The writes of a usual command, and the bytes of their keys.
const USUAL_WRITES: usize = 16;
const USUAL_KEY_BYTES: usize = 512;

/// A readable state: a snapshot, or a transaction in progress.
pub(crate) trait View {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError>;

    /// Visits the keys from `from` on that start with `prefix`, ascending.
    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError>;

    /// A snapshot and the space in it in which the keys with this prefix are the same as here.
    fn snapshot_for(&self, _prefix: &[u8]) -> Option<(Snapshot<'_>, u32)> {
        None
    }

    /// Visits the keys that consist of `prefix` and one of `uids`, ascending.
    fn scan_uids(
        &self,
        prefix: &[u8],
        uids: RangeInclusive<u32>,
        visit: &mut VisitUid<'_>,
    ) -> Result<(), StoreError> {
        let (first, last) = (*uids.start(), *uids.end());
        if last.saturating_sub(first) >= COLUMNS_FROM
            && has_columns(prefix[0])
            && let Some((snapshot, space)) = self.snapshot_for(prefix)
        {
            return columns::scan(&snapshot, &in_space(space, prefix), uids, visit);
        }
        // The longest prefix of the range, so that the search for a missing last UID does not cross all tombstones
        // that follow it.
        let from = [prefix, &first.to_be_bytes()].concat();
        let shared = prefix.len() + (first ^ last).leading_zeros() as usize / 8;
        self.scan(&from[..shared], &from, &mut |key, value| {
            let uid = uid_of(key)?;
            let ends = uid.0 > last || visit(uid, value)?.is_break() || uid.0 == last;
            Ok(if ends { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })
    }

    /// The keys that start with `prefix`.
    fn keys(&self, prefix: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut found = Vec::new();
        self.scan(prefix, prefix, &mut |key, _| {
            found.push(key.to_vec());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }
}

/// A group as it was at one instant.
pub(crate) struct SnapshotView<'a> {
    pub(crate) snapshot: Snapshot<'a>,
    pub(crate) space: u32,
}

/// Pairs of several ranges, with the space in front of their keys.
pub(crate) type Pairs = std::iter::Flatten<std::vec::IntoIter<Iter>>;

impl SnapshotView<'_> {
    /// The replicated state, ascending. It seeks past the local keys, which may be most of the space.
    pub(crate) fn replicated(&self) -> Pairs {
        self.replicated_from(&[])
    }

    /// [`SnapshotView::replicated`], from a key on.
    pub(crate) fn replicated_from(&self, from: &[u8]) -> Pairs {
        let (mut ranges, mut start) = (Vec::new(), in_space(self.space, from));
        let end = after(&in_space(self.space, &[]));
        for tag in (0..u8::MAX).filter(|tag| is_local(&[*tag])) {
            let local = in_space(self.space, &[tag]);
            let next = after(&local);
            if start < local {
                ranges.push(self.snapshot.range(start.clone()..local));
            }
            start = start.max(next);
        }
        ranges.push(self.snapshot.range(start..end));
        ranges.into_iter().flatten()
    }
}

impl View for BTreeMap<Vec<u8>, Value> {
    fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        for (key, value) in self.range(from.to_vec()..after(prefix)) {
            if visit(key, value)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl View for SnapshotView<'_> {
    fn snapshot_for(&self, _: &[u8]) -> Option<(Snapshot<'_>, u32)> {
        Some((self.snapshot.clone(), self.space))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        with_space(self.space, key, |key| self.snapshot.get(key))
    }

    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let range = in_space(self.space, from)..after(&in_space(self.space, prefix));
        for pair in self.snapshot.range(range) {
            let (key, value) = pair?;
            if visit(&key[4..], &value)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// The side effects to publish outside the index once a batch is committed.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) changes: Vec<Change>,
    pub(crate) directory: Vec<DirectoryChange>,
    pub(crate) queue: Vec<QueueChange>,
    /// Journal records that gained or lost a referenced body.
    pub(crate) bodies: Vec<LiveChange>,
    /// The number of deleted messages that each mailbox dropped before their retention ended.
    pub(crate) dropped_early: Vec<(MailboxId, u64)>,
    /// The numbers of the large drafts that entered a vault.
    pub(crate) deleted_drafts: Vec<(MailboxId, u64)>,
}

/// Uncommitted writes on top of the index.
pub(crate) struct Txn<'a> {
    index: &'a Index,
    space: u32,
    /// The format level at which the current command was committed.
    pub(crate) level: u32,
    /// The body of the current command, if its level has hashes.
    pub(crate) body: Option<Bytes>,
    /// Caches the proposers that have an [epoch](crate::lineage::history::Epoch).
    pub(crate) proposers: Vec<u64>,
    /// The id of the mark that the current command is.
    pub(crate) mark_id: Option<u128>,
    /// Caches [`is_sealed`](crate::lineage::demotion::is_sealed).
    pub(crate) is_sealed: Option<bool>,
    writes: BTreeMap<Vec<u8>, Option<Value>>,
    pub(crate) effects: Effects,
    /// For each write since the mark: its key, as a range of `undo_keys`, and what `writes` had before.
    undo: Vec<(Range<usize>, Option<Option<Value>>)>,
    undo_keys: Vec<u8>,
    marks: [usize; 6],
}

impl<'a> Txn<'a> {
    pub(crate) fn new(index: &'a Index, space: u32) -> Self {
        Self {
            index,
            space,
            level: *KNOWN_LEVELS.start(),
            body: None,
            proposers: Vec::new(),
            mark_id: None,
            is_sealed: None,
            writes: BTreeMap::new(),
            effects: Effects::default(),
            undo: Vec::with_capacity(USUAL_WRITES),
            undo_keys: Vec::with_capacity(USUAL_KEY_BYTES),
            marks: [0; 6],
        }
    }

    /// Starts a command: [`Txn::roll_back`] returns to this point.
    pub(crate) fn mark(&mut self) {
        self.undo.clear();
        self.undo_keys.clear();
        let Effects { changes, directory, queue, bodies, dropped_early, deleted_drafts } = &self.effects;
        self.marks = [
            changes.len(),
            directory.len(),
            queue.len(),
            bodies.len(),
            dropped_early.len(),
            deleted_drafts.len(),
        ];
    }

    /// Undoes everything since [`Txn::mark`].
    pub(crate) fn roll_back(&mut self) {
        while let Some((key, before)) = self.undo.pop() {
            let key = &self.undo_keys[key];
            match before {
                Some(value) => self.writes.insert(key.to_vec(), value),
                None => self.writes.remove(key),
            };
        }
        self.effects.changes.truncate(self.marks[0]);
        self.effects.directory.truncate(self.marks[1]);
        self.effects.queue.truncate(self.marks[2]);
        self.effects.bodies.truncate(self.marks[3]);
        self.effects.dropped_early.truncate(self.marks[4]);
        self.effects.deleted_drafts.truncate(self.marks[5]);
    }

    /// The keys written since [`Txn::mark`], possibly more than once each.
    pub(crate) fn written_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.undo.iter().map(|(key, _)| &self.undo_keys[key.clone()])
    }

    pub(crate) fn put(&mut self, key: Vec<u8>, value: impl Into<Value>) {
        self.write(key, Some(value.into()));
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.write(key, None);
    }

    fn write(&mut self, key: Vec<u8>, value: Option<Value>) {
        let start = self.undo_keys.len();
        self.undo_keys.extend_from_slice(&key);
        let before = self.writes.insert(key, value);
        self.undo.push((start..self.undo_keys.len(), before));
    }

    /// The first key from `from` on with this prefix that the transaction has written, unless it was removed.
    pub(crate) fn first_written(&self, prefix: &[u8], from: &[u8]) -> Option<(&[u8], &[u8])> {
        let (key, value) = self.writes.range(from.to_vec()..after(prefix)).next()?;
        Some((key.as_slice(), value.as_deref()?))
    }

    /// The state as it is now, for a reader that outlives the batch.
    pub(crate) fn freeze(&self) -> (SnapshotView<'static>, BTreeMap<Vec<u8>, Option<Value>>) {
        (
            SnapshotView { snapshot: self.index.snapshot().into_owned(), space: self.space },
            self.writes.clone(),
        )
    }

    /// The written values, instead of committing them.
    pub(crate) fn into_map(self) -> BTreeMap<Vec<u8>, Value> {
        self.writes.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// The writes as one batch of the index, and the effects to publish once it is committed.
    pub(crate) fn into_batch(self) -> (Batch, Effects) {
        let writes = self.writes.into_iter().map(|(key, value)| (in_space(self.space, &key), value));
        (Batch(writes.collect()), self.effects)
    }
}

impl View for Txn<'_> {
    fn snapshot_for(&self, prefix: &[u8]) -> Option<(Snapshot<'_>, u32)> {
        let is_unchanged = self.writes.range(prefix.to_vec()..after(prefix)).next().is_none();
        is_unchanged.then(|| (self.index.snapshot(), self.space))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        match self.writes.get(key) {
            Some(value) => Ok(value.clone()),
            None => with_space(self.space, key, |key| self.index.get(key)),
        }
    }

    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let mut pending = self.writes.range(from.to_vec()..after(prefix)).peekable();
        let mut start = in_space(self.space, from);
        // To yield a key, fjall walks all its versions, of which a key that every batch rewrites has many. A scan that
        // ends at the first written key therefore leaves that key out of the range.
        if let Some((first, Some(written))) = pending.next_if(|(_, value)| value.is_some()) {
            let mut bound = in_space(self.space, first);
            if start < bound {
                for pair in self.index.range(start..bound.clone()) {
                    let (key, value) = pair?;
                    if visit(&key[4..], &value)?.is_break() {
                        return Ok(());
                    }
                }
            }
            if visit(first, written)?.is_break() {
                return Ok(());
            }
            bound.push(0);
            start = bound;
        }
        for pair in self.index.range(start..after(&in_space(self.space, prefix))) {
            let (key, value) = pair?;
            let key = &key[4..];
            while let Some((newer, value)) = pending.next_if(|(newer, _)| newer.as_slice() < key) {
                if let Some(value) = value
                    && visit(newer, value)?.is_break()
                {
                    return Ok(());
                }
            }
            let flow = match pending.next_if(|(newer, _)| newer.as_slice() == key) {
                Some((_, None)) => continue,
                Some((newer, Some(value))) => visit(newer, value)?,
                None => visit(key, &value)?,
            };
            if flow.is_break() {
                return Ok(());
            }
        }
        for (key, value) in pending {
            if let Some(value) = value
                && visit(key, value)?.is_break()
            {
                return Ok(());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of three keys is stored or not, and is untouched, written or removed.
    #[test]
    fn a_scan_sees_the_writes_on_top_of_the_index() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), crate::DEFAULT_INDEX_CACHE).unwrap();
        for case in 0..6u32.pow(3) {
            let (mut stored, mut txn) = (Txn::new(&index, case + 1), Txn::new(&index, case + 1));
            let mut expected = BTreeMap::new();
            for number in 0..3u8 {
                let (key, state) = (vec![7, 2 * number], case / 6u32.pow(number.into()) % 6);
                if state >= 3 {
                    stored.put(key.clone(), vec![0u8]);
                    expected.insert(key.clone(), 0u8);
                }
                if state % 3 == 1 {
                    txn.put(key.clone(), vec![1u8]);
                    expected.insert(key, 1);
                } else if state % 3 == 2 {
                    expected.remove(&key);
                    txn.remove(key);
                }
            }
            index.commit(stored.into_batch().0).unwrap();
            for (from, limit) in (0..6u8).flat_map(|from| (1..=3usize).map(move |limit| (from, limit))) {
                let mut found = Vec::new();
                txn.scan(&[7], &[7, from], &mut |key, value| {
                    found.push((key.to_vec(), value[0]));
                    Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
                })
                .unwrap();
                let wanted = expected.range(vec![7, from]..).take(limit);
                let wanted: Vec<_> = wanted.map(|(key, value)| (key.clone(), *value)).collect();
                assert_eq!(found, wanted, "case {case}, from {from}");
            }
        }
    }
}
