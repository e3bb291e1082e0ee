//! The rebuild of outdated segments whose mail is cold. It fetches that mail, so only an administrator starts it.

use std::sync::atomic::Ordering::Relaxed;

use super::{FolderAddress, folder::FolderIndex};
use crate::{FolderId, IndexStep, MailboxId, Store, StoreError, database::index::Batch, keys};

impl Store {
    /// Starts or stops the rebuild on this node. The choice outlasts a restart.
    pub fn set_search_rebuild(&self, is_on: bool) -> Result<(), StoreError> {
        let (mut batch, key) = (Batch::default(), keys::in_space(keys::ROOT, &[keys::ROOT_SEARCH_REBUILD]));
        if is_on {
            batch.put(key, Vec::new());
        } else {
            batch.remove(key);
        }
        self.0.index.commit(batch)?;
        self.committed();
        self.0.search.is_rebuilding.get_or_init(Default::default).store(is_on, Relaxed);
        Ok(())
    }

    /// Whether the rebuild has been started, and has neither ended nor been stopped.
    pub fn is_rebuilding_search(&self) -> bool {
        let stored = || self.0.index.get(&keys::in_space(keys::ROOT, &[keys::ROOT_SEARCH_REBUILD]));
        let flag =
            self.0.search.is_rebuilding.get_or_init(|| stored().is_ok_and(|value| value.is_some()).into());
        flag.load(Relaxed)
    }

    /// The messages on this node that were indexed by an earlier release. Reads the description of every segment.
    pub fn outdated_search_messages(&self) -> Result<u64, StoreError> {
        let (mut from, mut count) =
            (FolderAddress { group: 0, mailbox: MailboxId(0), folder: FolderId(0) }, 0);
        while let Some(address) = self.next_indexed_folder(from)? {
            let index = FolderIndex::open(self, address)?;
            count += index.map_or(0, |index| index.outdated.intersection_len(&index.live));
            from = FolderAddress { folder: FolderId(address.folder.0 + 1), ..address };
        }
        Ok(count)
    }

    /// Does one step of the rebuild in a folder. Searches use each outdated segment until its turn.
    ///
    /// # Errors
    /// When the index fails, or with a [remote miss](StoreError::remote_miss).
    pub fn rebuild_search_index(&self, address: FolderAddress) -> Result<IndexStep, StoreError> {
        if self.is_indexing_paused() {
            return Ok(IndexStep::Postponed);
        }
        // The files follow each part of the text at once, while its bodies are still cached.
        let Some(unindexed) = FolderIndex::open(self, address)?.map(|index| index.unindexed()) else {
            return Ok(IndexStep::Done);
        };
        if self.index_files_among(address, |index| Ok(index.unread() - &unindexed))? {
            return Ok(IndexStep::Continue(address.folder));
        }
        let _writer = self.0.search.writer.lock();
        if self.is_importing_segments(address.group) {
            return Ok(IndexStep::Postponed);
        }
        let _reading = self.0.readers.enter();
        let Some(index) = FolderIndex::open(self, address)? else { return Ok(IndexStep::Done) };
        let unindexed = index.unindexed();
        if index.has_remote(&unindexed)? {
            index.build(unindexed, None)?;
        } else if let Some((number, _)) = index.segments.iter().find(|(_, head)| head.is_outdated()) {
            self.remove_segments(address, Some(&[*number][..]))?;
        } else if unindexed.is_empty() {
            return Ok(IndexStep::Done);
        } else {
            index.build(unindexed, None)?;
        }
        Ok(IndexStep::Continue(address.folder))
    }
}
