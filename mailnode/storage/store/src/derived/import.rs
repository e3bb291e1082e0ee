//! Adds another replica's derived data to a state that is at least as recent.

use std::mem;

use super::{
    COMPLETE, DIGESTS, DerivedRecord, EMAIL_PAIR, EMAIL_START, MALFORMED, MARK, SEGMENT_HEAD, SEGMENT_PAGE,
    export::served_uid_validity, folder_of, mailbox_of,
};
use crate::{
    FolderAddress, Store, StoreError,
    database::{
        index::Batch,
        txn::{SnapshotView, View},
    },
    emails::IndexImport,
    keys,
    mailboxes::message_reader::uid_of,
    search::{PortableSegment, SegmentImport},
};

/// Records in one batch. The group's commands wait while it is checked and committed.
const BATCH_RECORDS: usize = 256;
/// Pages of one text segment that are buffered, far more than a segment has.
const MAX_PAGES: usize = 2048;

/// Imports the records of [`BackupReader::next_derived`](crate::BackupReader::next_derived), in their order. It may be
/// dropped at any point and repeated. Blocks on disk.
pub struct DerivedImport {
    store: Store,
    group: u32,
    space: u32,
    /// Whether the space is that of a snapshot being installed, which nothing else writes.
    is_staged: bool,
    segments: SegmentImport,
    segment: PortableSegment,
    email_index: Option<IndexImport>,
    /// Unchecked digest records.
    digests: Vec<DerivedRecord>,
    /// Other writes.
    batch: Batch,
}

impl Store {
    /// Whether the replica has a base whose derived data it has yet to import.
    pub fn lacks_derived(&self, group: u32) -> Result<bool, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(false) };
        Ok(view.get(&[keys::BASE])?.is_some() && view.get(&[keys::DERIVED_LOADED])?.is_none())
    }

    /// Starts an import from a backup whose position the replica has passed. `None` if there is no replica.
    pub fn import_derived(&self, group: u32) -> Result<Option<DerivedImport>, StoreError> {
        Ok(self.view(group)?.map(|view| DerivedImport::new(self, group, view.space, false)))
    }
}

impl DerivedImport {
    pub(crate) fn new(store: &Store, group: u32, space: u32, is_staged: bool) -> Self {
        Self {
            store: store.clone(),
            group,
            space,
            is_staged,
            segments: SegmentImport::start(store, group),
            segment: PortableSegment::default(),
            email_index: None,
            digests: Vec::new(),
            batch: Batch::default(),
        }
    }

    /// Takes the next record. Kinds of a later version are ignored.
    ///
    /// # Errors
    /// When the index fails, the record is malformed, or the replica has been replaced or removed.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let [MARK, kind, key @ ..] = key else { return Err(MALFORMED) };
        match (*kind, key.first().copied()) {
            (DIGESTS, Some(keys::DIGESTS | keys::DIGEST_FAMILY)) => {
                self.digests.push((key.to_vec(), value.to_vec()))
            }
            (EMAIL_START, _) => self.start_email_index(key, value)?,
            (EMAIL_PAIR, Some(keys::EMAIL_INDEX)) => self.put_email_pair(key, value)?,
            (SEGMENT_PAGE, _) if self.segment.pages.len() < MAX_PAGES => {
                self.segment.pages.push((*key.last_chunk().ok_or(MALFORMED)?, value.to_vec()));
            }
            (SEGMENT_HEAD, _) => self.put_segment(key, value)?,
            (COMPLETE, _) => self.mark_loaded(),
            _ => {}
        }
        if self.digests.len() + self.batch.0.len() >= BATCH_RECORDS {
            self.flush()?;
        }
        Ok(())
    }

    /// Notes that records were lost. The email index or text segment that they interrupt is rebuilt from the bodies.
    pub fn skip(&mut self) -> Result<(), StoreError> {
        self.flush()?;
        self.email_index = None;
        self.segment = PortableSegment::default();
        Ok(())
    }

    /// Ends the import, after which [`Store::lacks_derived`] is false.
    pub fn finish(mut self) -> Result<(), StoreError> {
        self.mark_loaded();
        self.flush()
    }

    fn mark_loaded(&mut self) {
        self.batch.put(keys::in_space(self.space, &[keys::DERIVED_LOADED]), Vec::new());
    }

    fn view(&self) -> SnapshotView<'_> {
        SnapshotView { snapshot: self.store.0.index.snapshot(), space: self.space }
    }

    fn start_email_index(&mut self, key: &[u8], residence: &[u8]) -> Result<(), StoreError> {
        self.skip()?;
        let mailbox = mailbox_of(key)?;
        // The index names bodies by id, and a mailbox that has left and returned has other ids.
        let current = self.view().get(&keys::mailbox(keys::RESIDENCE, mailbox))?;
        if current.as_deref().unwrap_or_default() == residence {
            let commit = |batch: Batch| self.commit(batch, &[]);
            self.email_index = IndexImport::start(&self.store, self.space, mailbox, &commit)?;
        }
        Ok(())
    }

    fn put_email_pair(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let Some(index) = self.email_index.as_ref().filter(|index| index.contains(key)) else {
            return Ok(());
        };
        self.batch.put(keys::in_space(self.space, key), value);
        if index.ends_with(key) {
            self.flush()?;
            self.email_index = None;
        }
        Ok(())
    }

    fn put_segment(&mut self, key: &[u8], head: &[u8]) -> Result<(), StoreError> {
        let segment = PortableSegment { head: head.to_vec(), pages: mem::take(&mut self.segment.pages) };
        let (mailbox, folder) = folder_of(key)?;
        let Some(uid_validity) = served_uid_validity(&self.view(), (mailbox, folder))? else { return Ok(()) };
        self.segments.add(
            FolderAddress { group: self.group, mailbox, folder },
            (self.space, uid_validity),
            segment,
        )
    }

    pub(crate) fn flush(&mut self) -> Result<(), StoreError> {
        let (batch, digests) = (mem::take(&mut self.batch), mem::take(&mut self.digests));
        if batch.0.is_empty() && digests.is_empty() { Ok(()) } else { self.commit(batch, &digests) }
    }

    /// Holds off the group's commands, so that no digest outlives its message.
    fn commit(&self, mut batch: Batch, digests: &[DerivedRecord]) -> Result<(), StoreError> {
        let group = self.store.known_group(self.group).filter(|_| !self.is_staged);
        let _applying = group.as_ref().map(|group| group.space.lock());
        if !self.is_staged && self.store.view(self.group)?.is_none_or(|view| view.space != self.space) {
            return Err(StoreError::Bodies(
                "the replica was replaced while its indexes were loaded".to_owned(),
            ));
        }
        let view = self.view();
        for run in digests.chunk_by(|a, b| folder_of(&a.0).ok() == folder_of(&b.0).ok()) {
            let (mailbox, folder) = folder_of(&run[0].0)?;
            let Some(uid_validity) = served_uid_validity(&view, (mailbox, folder))? else { continue };
            for (key, value) in run {
                let Some(value) = value.strip_prefix(&uid_validity.0.to_be_bytes()[..]) else { continue };
                if self.is_staged
                    || (view.get(&keys::message(mailbox, folder, uid_of(key)?))?.is_some()
                        && view.get(key)?.is_none_or(|own| crate::derived::digests::supersedes(value, &own)))
                {
                    batch.put(keys::in_space(self.space, key), value);
                }
            }
        }
        self.store.0.index.commit(batch)?;
        self.store.committed();
        Ok(())
    }
}
