//! The full-text index, which answers substring searches in a folder exactly as a scan of its messages would.
//!
//! A folder's index is a set of immutable [segments](segment), each of up to 1,024 messages. It is derived data of this
//! replica: applying a command never touches it, and its keys lie outside the groups' spaces, so no fingerprint sees
//! them (see also [portable]). A search compares the segments with the folder as it is now. It ignores messages that
//! are gone, and indexes or scans those that no segment covers, so results never depend on the index being current.

mod builder;
pub(crate) mod copies;
mod evaluate;
mod file_query;
mod files;
mod folder;
mod pairs;
mod portable;
mod query;
mod rebuild;
mod segment;
mod signature;

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;

use self::folder::FolderIndex;
pub use self::{
    file_query::{FileHits, FileQuery, SearchGaps},
    files::{FileReader, FileText, MAX_FILE_TEXT},
    query::SearchQuery,
};
pub(crate) use self::{
    portable::{PortableSegment, SegmentImport},
    query::bitmap,
};
use crate::{
    FolderId, IndexStep, MailboxId, Store, StoreError, database::index::Batch, derived::index_ahead, keys,
};

/// Unindexed messages from which a folder is indexed without anybody searching it.
const BACKGROUND_FROM: u64 = 512;

/// A folder among all that a node holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FolderAddress {
    /// The partition.
    pub group: u32,
    /// The mailbox in it.
    pub mailbox: MailboxId,
    /// The folder in that.
    pub folder: FolderId,
}

/// What the full-text index has done since the store was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SearchTotals {
    /// Messages written into segments, including those written again by a merge.
    pub indexed_messages: u64,
    /// Size of those segments.
    pub written_bytes: u64,
    /// Messages that searches read because the index did not decide them.
    pub scanned_messages: u64,
}

#[derive(Default)]
pub(crate) struct SearchState {
    /// Held while segments are built or removed, which also bounds the memory for building.
    writer: Mutex<()>,
    paused: AtomicBool,
    file_reader: OnceLock<Box<dyn FileReader>>,
    /// Held while files are read, so that one is read at a time.
    reading_files: Mutex<()>,
    /// Follows [`keys::ROOT_SEARCH_REBUILD`].
    is_rebuilding: OnceLock<AtomicBool>,
    /// The group of each [`SegmentImport`].
    importing: Mutex<Vec<u32>>,
    indexed_messages: AtomicU64,
    written_bytes: AtomicU64,
    scanned_messages: AtomicU64,
}

impl FolderAddress {
    /// The prefix of the folder's keys under [`keys::ROOT_SEGMENT`] or [`keys::ROOT_SEGMENT_PAGE`].
    fn prefix(self, tag: u8) -> Vec<u8> {
        let mut key = keys::in_space(keys::ROOT, &[tag]);
        key.extend(self.group.to_be_bytes());
        key.extend(self.mailbox.0.to_be_bytes());
        key.extend(self.folder.0.to_be_bytes());
        key
    }

    fn of_key(key: &[u8]) -> Option<Self> {
        let (group, rest) = key.get(5..)?.split_first_chunk()?;
        let (mailbox, rest) = rest.split_first_chunk()?;
        Some(Self {
            group: u32::from_be_bytes(*group),
            mailbox: MailboxId(u64::from_be_bytes(*mailbox)),
            folder: FolderId(u64::from_be_bytes(*rest.first_chunk()?)),
        })
    }
}

impl Store {
    /// Does a bounded step of background work on a folder's full-text index: removes obsolete segments, and builds one
    /// if many messages are unindexed, or else renews an outdated one. Returns whether another step may find more
    /// to do.
    pub fn maintain_search_index(&self, address: FolderAddress) -> Result<bool, StoreError> {
        let _writer = self.0.search.writer.lock();
        if self.is_importing_segments(address.group) {
            return Ok(false);
        }
        let _reading = self.0.readers.enter();
        let Some(mut index) = FolderIndex::open(self, address)? else {
            return self.remove_segments(address, None);
        };
        if index.remove_obsolete()? {
            return Ok(true);
        }
        if self.is_indexing_paused() {
            return Ok(false);
        }
        let unindexed = index.unindexed();
        if unindexed.len() < BACKGROUND_FROM {
            return index.renew();
        }
        index.build(unindexed, None)?;
        Ok(true)
    }

    /// Does one step of indexing the text, and then the files, of the messages whose bodies arrived up to a log index.
    pub(crate) fn index_words_ahead(
        &self,
        address: FolderAddress,
        up_to: u64,
    ) -> Result<IndexStep, StoreError> {
        let step = self.index_text_ahead(address, up_to)?;
        let oldest = |index: &FolderIndex<'_>| {
            index_ahead::first_up_to(&index.view, address, &index.unread(), up_to, segment::MAX_MESSAGES)
        };
        let has_more = step == IndexStep::Done && self.index_files_among(address, oldest)?;
        Ok(if has_more { IndexStep::Continue(address.folder) } else { step })
    }

    /// Builds one segment of those messages, however few they are, or else renews an outdated one.
    fn index_text_ahead(&self, address: FolderAddress, up_to: u64) -> Result<IndexStep, StoreError> {
        let _writer = self.0.search.writer.lock();
        if self.is_importing_segments(address.group) {
            return Ok(IndexStep::Postponed);
        }
        let _reading = self.0.readers.enter();
        let Some(mut index) = FolderIndex::open(self, address)? else { return Ok(IndexStep::Done) };
        index.remove_obsolete()?;
        let pending =
            index_ahead::first_up_to(&index.view, address, &index.unindexed(), up_to, segment::MAX_MESSAGES)?;
        if pending.is_empty() {
            let has_renewed = !self.is_indexing_paused() && index.renew()?;
            return Ok(if has_renewed { IndexStep::Continue(address.folder) } else { IndexStep::Done });
        }
        if self.is_indexing_paused() {
            return Ok(IndexStep::Postponed);
        }
        index.build(pending, None)?;
        Ok(IndexStep::Continue(address.folder))
    }

    /// The caller holds the writer's lock.
    fn is_importing_segments(&self, group: u32) -> bool {
        self.0.search.importing.lock().contains(&group)
    }

    /// Removes a folder's full-text index. Searches rebuild it.
    pub fn discard_search_index(&self, address: FolderAddress) -> Result<(), StoreError> {
        let _writer = self.0.search.writer.lock();
        while self.remove_segments(address, None)? {}
        Ok(())
    }

    /// The first folder from this one on that has a full-text index. The folder may no longer exist.
    pub fn next_indexed_folder(&self, from: FolderAddress) -> Result<Option<FolderAddress>, StoreError> {
        let end = keys::after(&keys::in_space(keys::ROOT, &[keys::ROOT_SEGMENT]));
        let first = self.0.index.range(from.prefix(keys::ROOT_SEGMENT)..end).next().transpose()?;
        Ok(first.and_then(|(key, _)| FolderAddress::of_key(&key)))
    }

    /// While paused, the full-text index does not grow, and searches scan what it lacks.
    pub fn pause_search_indexing(&self, paused: bool) {
        self.0.search.paused.store(paused, Relaxed);
    }

    pub(crate) fn is_indexing_paused(&self) -> bool {
        self.0.search.paused.load(Relaxed)
    }

    /// Counters for metrics.
    pub fn search_totals(&self) -> SearchTotals {
        let state = &self.0.search;
        SearchTotals {
            indexed_messages: state.indexed_messages.load(Relaxed),
            written_bytes: state.written_bytes.load(Relaxed),
            scanned_messages: state.scanned_messages.load(Relaxed),
        }
    }

    /// Removes the given segments or, without any, the folder's first few. Returns whether there were any. The caller
    /// holds the writer's lock.
    fn remove_segments(&self, address: FolderAddress, numbers: Option<&[u64]>) -> Result<bool, StoreError> {
        let batch = self.removal(address, numbers)?;
        let has_any = !batch.0.is_empty();
        if has_any {
            self.0.index.commit(batch)?;
        }
        Ok(has_any)
    }

    /// The writes of [`Store::remove_segments`].
    fn removal(&self, address: FolderAddress, numbers: Option<&[u64]>) -> Result<Batch, StoreError> {
        const AT_ONCE: usize = 32;
        let keys_from = |prefix: Vec<u8>| {
            let end = keys::after(&prefix);
            self.0.index.range(prefix..end).map(|pair| pair.map(|(key, _)| key.to_vec()))
        };
        let heads: Vec<Vec<u8>> = match numbers {
            Some(numbers) => numbers.iter().map(|number| segment::head_key(address, *number)).collect(),
            None => keys_from(address.prefix(keys::ROOT_SEGMENT)).take(AT_ONCE).collect::<Result<_, _>>()?,
        };
        let mut batch = Batch::default();
        for head in heads {
            for page in keys_from(segment::pages_prefix(address, segment::number_of(&head)?)) {
                batch.remove(page?);
            }
            batch.remove(head);
        }
        Ok(batch)
    }
}
