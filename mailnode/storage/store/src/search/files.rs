//! The words of attached files, which JMAP searches and IMAP does not. ADR 79.
//!
//! They form a second series of [segments](segment) in each folder of a tracked mailbox. Only background work reads
//! files. A segment also stores their text, from which phrases are verified and segments are merged, so a file is
//! read once.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumail_model::compression;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{
    FolderAddress,
    builder::Builder,
    folder::FolderIndex,
    segment::{self, Head, MAX_MESSAGES, Page, Series},
};
use crate::{
    FolderId, Store, StoreError, Uid,
    database::{index::Batch, records},
    derived::index_ahead,
    mailboxes::email_history,
};

/// A step reads no further message after this time.
const STEP_TIMEOUT: Duration = Duration::from_millis(100);
/// Bytes of text that are kept of all files of one message.
pub const MAX_FILE_TEXT: usize = 2 << 20;

/// An attached file, as far as a search sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FileText {
    /// Its name; may be empty.
    pub name: String,
    /// Its text on one line.
    pub text: String,
}

impl FileText {
    /// A file from its parts.
    pub fn new(name: String, text: String) -> Self {
        Self { name, text }
    }

    /// The page for the files of one message.
    pub(super) fn encode(files: &[Self]) -> Vec<u8> {
        let plain = records::encode(&files);
        match compression::compress(&plain) {
            Some(stored) => records::encode(&(Some(plain.len() as u32), &stored[..])),
            None => records::encode(&(None::<u32>, &plain[..])),
        }
    }

    pub(super) fn decode(page: &[u8]) -> Result<Vec<Self>, StoreError> {
        let (len, stored): (Option<u32>, Bytes) = records::decode(page)?;
        let plain = len.map_or(Ok(stored.clone()), |len| compression::decompress(&stored, len));
        records::decode(&plain.map_err(|_| segment::DAMAGED)?)
    }
}

/// Extracts the text of attached files.
pub trait FileReader: Send + Sync {
    /// The files of a message, with at most [`MAX_FILE_TEXT`] bytes of text. One that cannot be read has no text.
    /// Blocks for a bounded time.
    ///
    /// # Errors
    /// If no file can be read at the moment. The message is then tried again.
    fn read(&self, message: &[u8]) -> std::io::Result<Vec<FileText>>;
}

impl Store {
    /// Sets how the text of attached files is extracted, once. Until then it is not searched.
    pub fn read_files_with(&self, reader: Box<dyn FileReader>) {
        let _ = self.0.search.file_reader.set(reader);
    }

    /// Does a bounded step of indexing the attached files of a folder. Returns whether another step may find more to do.
    ///
    /// # Errors
    /// When the index or the [`FileReader`] fails, or with a [remote miss](StoreError::remote_miss).
    pub fn index_files(&self, address: FolderAddress) -> Result<bool, StoreError> {
        self.index_files_among(address, |index| Ok(index.unread()))
    }

    /// The first folder with messages of this mailbox, from this one on.
    pub fn next_filled_folder(&self, from: FolderAddress) -> Result<Option<FolderId>, StoreError> {
        let Some(view) = self.view(from.group)? else { return Ok(None) };
        Ok(index_ahead::next_folder(&view, from)?.map(|folder| folder.id))
    }

    /// [`Store::index_files`] for the [unread](FolderIndex::unread) messages that `choose` returns.
    pub(super) fn index_files_among(
        &self,
        address: FolderAddress,
        choose: impl FnOnce(&FolderIndex<'_>) -> Result<RoaringBitmap, StoreError>,
    ) -> Result<bool, StoreError> {
        let state = &self.0.search;
        let Some(reader) = state.file_reader.get().filter(|_| !self.is_indexing_paused()) else {
            return Ok(false);
        };
        let Some(view) = self.view(address.group)? else { return Ok(false) };
        if email_history::served_head(&view, address.mailbox)?.is_none() {
            return Ok(false);
        }
        // The writer's lock is not held meanwhile, because a search may need it.
        let _turn = state.reading_files.lock();
        let reading = self.0.readers.enter();
        let Some(seen) = FolderIndex::open_series(self, address, Series::Files)? else { return Ok(false) };
        let found = seen.read_files(&**reader, &choose(&seen)?)?;
        drop(reading);
        let needs_work = |head: &Head| seen.is_sparse(head) || seen.expunged_files(head).next().is_some();
        if found.is_empty() && !seen.segments.iter().any(|(_, head)| needs_work(head)) {
            return Ok(false);
        }
        let _writer = state.writer.lock();
        match FolderIndex::open_series(self, address, Series::Files)? {
            Some(index)
                if index.identity() == seen.identity() && !self.is_importing_segments(address.group) =>
            {
                index.add_files(found).map(|()| true)
            }
            _ => Ok(false),
        }
    }
}

impl FolderIndex<'_> {
    /// In the series of files: the messages whose files are yet to be read. Those with an outdated text segment wait
    /// for its renewal, so that an upgrade fetches no cold mail.
    pub(super) fn unread(&self) -> RoaringBitmap {
        self.unindexed() - &self.outdated
    }

    /// The messages of a segment that are gone, and whose text it still stores.
    fn expunged_files<'s>(&'s self, head: &'s Head) -> impl Iterator<Item = u16> + 's {
        let is_gone =
            |message: &u16| head.uids.select((*message).into()).is_none_or(|uid| !self.live.contains(uid));
        head.with_files.iter().copied().filter(is_gone)
    }

    /// Removes that text, which must not stay on the disk or in backups.
    fn forget_expunged(&self, number: u64, mut head: Head, batch: &mut Batch) {
        let (gone, prefix): (Vec<u16>, _) =
            (self.expunged_files(&head).collect(), segment::pages_prefix(self.address, number));
        for &message in &gone {
            batch.remove(segment::page_key(&prefix, Page::Files, 0, message.into()));
        }
        if !gone.is_empty() {
            head.with_files.retain(|message| gone.binary_search(message).is_err());
            batch.put(segment::head_key(self.address, number), head.encode());
        }
    }

    /// Reads the newest of these messages.
    fn read_files(
        &self,
        reader: &dyn FileReader,
        uids: &RoaringBitmap,
    ) -> Result<Vec<(u32, Vec<FileText>)>, StoreError> {
        let (mut found, deadline) = (Vec::new(), Instant::now() + STEP_TIMEOUT);
        for uid in uids.iter().rev().take(MAX_MESSAGES) {
            let octets = match self.read(self.body(uid)?) {
                Err(error) if error.is_remote_miss() && !found.is_empty() => break,
                Err(error) if error.is_remote_miss() && self.store.missed_lost_body() => None,
                Err(error) if error.is_remote_miss() => {
                    self.read_ahead(uids.iter().rev())?;
                    return Err(error);
                }
                octets => octets?,
            };
            let files = octets.as_deref().map(|octets| reader.read(octets)).transpose();
            let files =
                files.map_err(|error| StoreError::Bodies(format!("files cannot be read: {error}")))?;
            found.push((uid, files.unwrap_or_default()));
            // Nothing else replaces the older digests of a remote body.
            if let Some(octets) = octets
                && self.has_remote(&RoaringBitmap::from([uid]))?
            {
                self.store.renew_digests(&self.view, self.address, Uid(uid), &octets)?;
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        Ok(found)
    }

    /// Writes these messages, together with those of one sparse segment and of segments of similar or smaller size.
    fn add_files(mut self, found: Vec<(u32, Vec<FileText>)>) -> Result<(), StoreError> {
        let mut found: std::collections::BTreeMap<_, _> = found.into_iter().collect();
        let mut uids = found.keys().copied().collect::<RoaringBitmap>() & self.unindexed();
        let mut segments = std::mem::take(&mut self.segments);
        segments.sort_by_key(|(_, head)| (!self.is_sparse(head), head.uids.len()));
        let (mut merged, mut batch) = (Vec::<(u64, Head)>::new(), Batch::default());
        for (number, head) in segments {
            let is_small = !head.is_full
                && head.uids.len() <= uids.len() * 2
                && head.uids.len() + uids.len() <= MAX_MESSAGES as u64;
            if is_small || (merged.is_empty() && self.is_sparse(&head)) {
                uids |= &head.uids & &self.live;
                merged.push((number, head));
            } else {
                self.forget_expunged(number, head, &mut batch);
            }
        }
        let numbers: Vec<u64> = merged.iter().map(|(number, _)| *number).collect();
        batch.0.extend(self.store.removal(self.address, Some(&numbers))?.0);
        let mut builder = Builder::of(Series::Files);
        for uid in &uids {
            let files = match merged.iter().find(|(_, head)| head.uids.contains(uid)) {
                Some((number, head)) => self.reader(*number, head).files(uid)?,
                None => found.remove(&uid).unwrap_or_default(),
            };
            let size = if files.is_empty() { 0 } else { self.body(uid)?.len as usize };
            builder.add_files(uid, size, &files);
            if builder.is_full() || Some(uid) == uids.max() {
                let full = std::mem::replace(&mut builder, Builder::of(Series::Files));
                self.put_segment(full, false, &mut batch);
            }
        }
        self.commit(batch)
    }
}
