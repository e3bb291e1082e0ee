//! Changes whether this replica holds a body or leaves it to the base. No replicated state changes.

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed};

use bytes::Bytes;

use crate::{
    Base, BodyId, BodyRef, Store, StoreError,
    body_store::{
        body_table::{self, BodyEntry},
        compressed::Stored,
        live::LiveChange,
    },
    cold_storage::base,
    database::txn::Txn,
    keys,
};

/// Entries that one page examines.
const PAGE_ENTRIES: usize = 4096;
/// Most bodies in a page.
const PAGE_BODIES: usize = 1024;

/// A page of a group's remote bodies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemotePage {
    /// Ids and lengths, newest first. May be empty before the last page.
    pub bodies: Vec<(BodyId, u32)>,
    /// The `below` of the next page, if there is one.
    pub next: Option<BodyId>,
}

impl Store {
    /// The remote bodies with ids below this one. The page ends once they have `max_bytes`.
    pub fn remote_bodies(&self, group: u32, below: BodyId, max_bytes: u64) -> Result<RemotePage, StoreError> {
        let (mut page, mut bytes) = (RemotePage::default(), 0);
        let Some(view) = self.view(group)? else { return Ok(page) };
        let range = keys::in_space(view.space, &[keys::BODY])..keys::in_space(view.space, &keys::body(below));
        for (examined, pair) in view.snapshot.range(range).rev().enumerate() {
            let (key, value) = pair?;
            let id = keys::body_of(&key[4..]).ok_or(StoreError::Damaged("a body key is invalid"))?;
            let entry = BodyEntry::decode(&value)?;
            if entry.is_remote() {
                page.bodies.push((id, entry.state.len));
                bytes += u64::from(entry.state.len);
            }
            if examined >= PAGE_ENTRIES || page.bodies.len() >= PAGE_BODIES || bytes >= max_bytes {
                page.next = Some(id);
                break;
            }
        }
        Ok(page)
    }

    /// The groups that have a base, with it.
    pub fn bases(&self) -> Result<Vec<(u32, Base)>, StoreError> {
        let mut bases = Vec::new();
        for group in self.groups() {
            bases.extend(self.base(group.number)?.map(|base| (group.number, base)));
        }
        Ok(bases)
    }

    /// Counts the snapshots and backups that have replaced a group's state, each of which may bring remote bodies.
    pub fn replaced_states(&self) -> u64 {
        self.0.remote.replaced.load(Relaxed)
    }

    /// Writes fetched bodies to the journal, and points the table to those that are still remote. A crash before the
    /// next checkpoint may leave them remote. Fails if one does not [match its hash](Store::matches_hash).
    pub fn keep_remote(&self, group: u32, bodies: Vec<(BodyId, Bytes)>) -> Result<(), StoreError> {
        if bodies.is_empty() {
            return Ok(());
        }
        let mut stored = Vec::with_capacity(bodies.len());
        for (id, bytes) in bodies {
            let matches = self.matches_hash(group, id, &bytes)?;
            if matches == Some(false) {
                return Err(StoreError::Bodies(format!("body {id} has other bytes in the base")));
            }
            stored.push((id, Stored::of(bytes, matches.is_some())));
        }
        let mut pinned = BTreeSet::new();
        let placed = self.keep_bodies(group, &mut pinned, &stored).and_then(|kept| {
            self.edit_places(group, |txn| {
                stored.iter().zip(kept).try_for_each(|((id, _), at)| place(txn, *id, at))
            })
        });
        self.0.pins.release(&pinned);
        placed
    }

    /// Makes bodies remote, and returns their bytes; compaction frees the space. The caller has verified them in
    /// `base`. Nothing changes if the group has another base by now.
    pub fn forget_places(&self, group: u32, base: &Base, ids: &[BodyId]) -> Result<u64, StoreError> {
        let mut bytes = 0;
        self.edit_places(group, |txn| {
            let is_same = |now: &Base| now.repository == base.repository && now.backup == base.backup;
            let Some(current) = base::get(txn)?.filter(is_same) else { return Ok(()) };
            for &id in ids.iter().filter(|id| id.0 <= current.index) {
                if let Some(BodyEntry { state, place: Some(place) }) = body_table::find(txn, id)? {
                    txn.put(keys::body(id), state.encode());
                    txn.effects.bodies.push(LiveChange { record: place.record, is_added: false });
                    bytes += u64::from(place.len);
                }
            }
            Ok(())
        })?;
        Ok(bytes)
    }

    /// Commits an edit of the table of bodies, unless the group was removed. Its commands wait meanwhile.
    fn edit_places(
        &self,
        group: u32,
        edit: impl FnOnce(&mut Txn<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let Some(held) = self.known_group(group) else { return Ok(()) };
        let space = held.space.lock();
        let mut txn = Txn::new(&self.0.index, *space);
        edit(&mut txn)?;
        let (batch, effects) = txn.into_batch();
        self.0.index.commit(batch)?;
        self.committed();
        self.track_live(&held, effects.bodies);
        Ok(())
    }
}

fn place(txn: &mut Txn<'_>, id: BodyId, place: BodyRef) -> Result<(), StoreError> {
    let Some(entry) = body_table::find(txn, id)?.filter(BodyEntry::is_remote) else { return Ok(()) };
    if place.len != entry.state.len {
        return Err(StoreError::Bodies(format!("body {id} has another length in the base")));
    }
    txn.put(keys::body(id), BodyEntry { place: Some(place), ..entry }.encode());
    txn.effects.bodies.push(LiveChange { record: place.record, is_added: true });
    Ok(())
}
