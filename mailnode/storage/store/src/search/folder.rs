//! A folder and its segments at one instant, and the changes to those segments.

use std::{sync::atomic::Ordering::Relaxed, time::Instant};

use bytes::Bytes;
use roaring::RoaringBitmap;

use super::{
    FolderAddress,
    builder::Builder,
    segment::{self, Head, MAX_MESSAGES, Reader, Series},
};
use crate::{
    Store, StoreError, Uid, UidValidity,
    body_store::{
        body_table::{self, Body},
        repair::Reads,
    },
    cold_storage::remote::AHEAD_INDEX_BYTES,
    database::{
        index::Batch,
        records::{self, Message},
        txn::{SnapshotView, View},
    },
    keys,
    mailboxes::folders,
    queries::answers,
};

pub(super) struct FolderIndex<'a> {
    pub(super) store: &'a Store,
    pub(super) view: SnapshotView<'a>,
    pub(super) address: FolderAddress,
    uid_validity: UidValidity,
    /// The UIDs of the folder's messages.
    pub(super) live: RoaringBitmap,
    /// Those of one series, by number. No two share a UID.
    pub(super) segments: Vec<(u64, Head)>,
    /// The UIDs in outdated segments of any series.
    pub(super) outdated: RoaringBitmap,
    /// Segments of another version, UIDVALIDITY or state of the group.
    invalid: Vec<u64>,
    next_number: u64,
}

impl<'a> FolderIndex<'a> {
    /// `None` if the folder does not exist on this node, or its mailbox is arriving or has left. To read bodies, enter
    /// the store's readers first; to change segments, take the writer's lock first.
    pub(super) fn open(store: &'a Store, address: FolderAddress) -> Result<Option<Self>, StoreError> {
        Self::open_series(store, address, Series::Text)
    }

    pub(super) fn open_series(
        store: &'a Store,
        address: FolderAddress,
        series: Series,
    ) -> Result<Option<Self>, StoreError> {
        let Some(view) = store.view(address.group)? else { return Ok(None) };
        if !crate::moves::serves(&view, address.mailbox)? {
            return Ok(None);
        }
        let Some(folder) = folders::folder_by_id(&view, address.mailbox, address.folder)? else {
            return Ok(None);
        };
        let mut live = RoaringBitmap::new();
        for (first, last) in answers::uids_from(&view, address.mailbox, &folder, Uid(0))?.ranges()? {
            live.insert_range(first.0..=last.0);
        }
        let uid_validity = folder.state.uid_validity;
        let (mut segments, mut invalid, mut next_number) = (Vec::new(), Vec::new(), 0);
        let (prefix, mut outdated) = (address.prefix(keys::ROOT_SEGMENT), RoaringBitmap::new());
        for pair in view.snapshot.range(prefix.clone()..keys::after(&prefix)) {
            let (key, value) = pair?;
            let number = segment::number_of(&key)?;
            match Head::decode(&value)
                .filter(|head| (head.space, head.uid_validity) == (view.space, uid_validity))
            {
                Some(head) => {
                    if head.is_outdated() {
                        outdated |= &head.uids;
                    }
                    segments.extend((head.series == series).then_some((number, head)));
                }
                None => invalid.push(number),
            }
            next_number = number + 1;
        }
        Ok(Some(Self { store, view, address, uid_validity, live, segments, outdated, invalid, next_number }))
    }

    /// While it stays the same, a UID means the same message.
    pub(super) fn identity(&self) -> (u32, UidValidity) {
        (self.view.space, self.uid_validity)
    }

    pub(super) fn reader<'s>(&'s self, number: u64, head: &'s Head) -> Reader<'s> {
        Reader::new(&self.view.snapshot, self.address, number, head)
    }

    /// Whether a segment has lost more than half of its messages.
    pub(super) fn is_sparse(&self, head: &Head) -> bool {
        head.uids.intersection_len(&self.live) * 2 < head.uids.len()
    }

    /// After a remote miss, has these messages fetched along with it.
    pub(super) fn read_ahead(&self, uids: impl Iterator<Item = u32>) -> Result<(), StoreError> {
        let next = uids.filter_map(|uid| Some(self.body(uid).ok()?.id));
        self.store.reads(self.address.group).read_ahead(&self.view, next, u32::MAX, AHEAD_INDEX_BYTES)
    }

    /// The messages that no segment covers.
    pub(super) fn unindexed(&self) -> RoaringBitmap {
        let mut unindexed = self.live.clone();
        self.segments.iter().for_each(|(_, head)| unindexed -= &head.uids);
        unindexed
    }

    pub(super) fn body(&self, uid: u32) -> Result<Body, StoreError> {
        let value = self.view.get(&keys::message(self.address.mailbox, self.address.folder, Uid(uid)))?;
        let value = value.ok_or(StoreError::Damaged("a UID in use has no message"))?;
        Ok(records::decode::<Message>(&value)?.body)
    }

    /// `None` if it is corrupt. Repairing it is left to the reader that it is then handed to.
    pub(super) fn read(&self, body: Body) -> Result<Option<Bytes>, StoreError> {
        let reads = Reads { repair: None, skips_lost: true, ..self.store.reads(self.address.group) };
        Ok(body_table::read(&self.view, &reads, body.id, None)?.ok())
    }

    /// Whether this replica lacks a part of the first segment's worth of these messages.
    pub(super) fn has_remote(&self, uids: &RoaringBitmap) -> Result<bool, StoreError> {
        if crate::cold_storage::base::get(&self.view)?.is_none() {
            return Ok(false);
        }
        for uid in (uids & &self.live).iter().take(MAX_MESSAGES) {
            if body_table::has_remote_part(&self.view, self.body(uid)?.id)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the segments that are invalid or have lost more than half of their messages, unless the rest would have
    /// to be fetched. Returns whether there were any.
    pub(super) fn remove_obsolete(&mut self) -> Result<bool, StoreError> {
        let mut obsolete = std::mem::take(&mut self.invalid);
        for (number, head) in std::mem::take(&mut self.segments) {
            if self.is_sparse(&head) && !self.has_remote(&head.uids)? {
                obsolete.push(number);
            } else {
                self.segments.push((number, head));
            }
        }
        self.store.remove_segments(self.address, Some(&obsolete))
    }

    /// Builds one [outdated](Head::is_outdated) segment again, unless its messages would have to be fetched. Returns
    /// whether there was one.
    pub(super) fn renew(mut self) -> Result<bool, StoreError> {
        while let Some(position) = self.segments.iter().position(|(_, head)| head.is_outdated()) {
            let (number, head) = self.segments.remove(position);
            let uids = &head.uids & &self.live;
            if !uids.is_empty() && !self.has_remote(&uids)? {
                self.store.remove_segments(self.address, Some(&[number][..]))?;
                self.build(uids, None)?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Builds one segment of the first of these unindexed messages. Segments of similar or smaller size are merged into
    /// it, so that a message is indexed only a few times and a folder has few small segments. At the `deadline` or
    /// a remote miss the segment ends early. Remote messages take part in no merge, which would fetch them again.
    pub(super) fn build(
        mut self,
        mut uids: RoaringBitmap,
        deadline: Option<Instant>,
    ) -> Result<(), StoreError> {
        let merges = !self.has_remote(&uids)?;
        self.segments.retain(|(_, head)| merges && !head.is_full);
        self.segments.sort_by_key(|(_, head)| head.uids.len());
        let mut merged = Vec::new();
        for (number, head) in &self.segments {
            if head.uids.len() > uids.len() * 2 || head.uids.len() + uids.len() > MAX_MESSAGES as u64 {
                break;
            }
            if self.has_remote(&head.uids)? {
                continue;
            }
            uids |= &head.uids & &self.live;
            merged.push(*number);
        }
        let mut builder = Builder::default();
        let mut is_late = false;
        for uid in &uids {
            match self.read(self.body(uid)?) {
                Err(error) if error.is_remote_miss() && Some(uid) != uids.min() => break,
                Err(error) if error.is_remote_miss() => {
                    self.read_ahead(uids.iter())?;
                    return Err(error);
                }
                octets => builder.add(uid, octets?.as_deref()),
            }
            is_late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
            if builder.is_full() || is_late {
                break;
            }
        }
        let mut batch = self.store.removal(self.address, Some(&merged))?;
        self.put_segment(builder, is_late, &mut batch);
        self.commit(batch)
    }

    /// Adds a segment to a batch. One that `is_late` counts as full.
    pub(super) fn put_segment(&mut self, builder: Builder, is_late: bool, batch: &mut Batch) {
        let (mut pages, prefix) = (Batch::default(), segment::pages_prefix(self.address, self.next_number));
        let mut head = builder.finish(self.view.space, self.uid_validity, &prefix, &mut pages);
        head.is_full |= is_late;
        pages.put(segment::head_key(self.address, self.next_number), head.encode());
        self.next_number += 1;
        let bytes =
            pages.0.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, |value| value.len()));
        let state = &self.store.0.search;
        state.written_bytes.fetch_add(bytes.sum::<usize>() as u64, Relaxed);
        if head.series == Series::Text {
            state.indexed_messages.fetch_add(head.uids.len(), Relaxed);
        }
        batch.0.extend(pages.0);
    }

    /// Commits changes to the segments.
    pub(super) fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        self.store.0.index.commit(batch)?;
        self.store.committed();
        Ok(())
    }
}
