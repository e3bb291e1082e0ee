//! The query for a search in [attached files](super::files), its reply, and one step of that search.

use bytes::Bytes;
use quorumail_text::{Scope, TextKey, fold};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{
    FileText, FolderAddress, bitmap,
    folder::FolderIndex,
    segment::{Head, Lookup, Members, Series},
};
use crate::{FolderId, MailboxId, Store, StoreError, database::records, query_kind::QueryKind};

/// First byte of the query and of its reply.
const FORMAT: u8 = QueryKind::Files as u8;
/// The work after which a step ends, in bytes of text verified. A byte of a page is [`PAGE_DISCOUNT`] times cheaper.
const STEP_WORK: usize = 24 << 20;
const PAGE_DISCOUNT: usize = 16;
/// A passage is found within windows of twice this size, so that it holds a phrase of this size.
const PASSAGE_STEP: usize = 1024;
/// Most passages in one reply.
const MAX_PASSAGES: usize = 128;

/// Asks for one bounded step of a search in the files of a folder's messages. It reads no message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FileQuery {
    mailbox: MailboxId,
    folder: FolderId,
    /// Each ignores accents. One with [`Scope::Field`] looks at the names of the files, any other at their text.
    keys: Vec<TextKey>,
    #[serde(with = "bitmap")]
    uids: RoaringBitmap,
    /// Whether the reply has [`FileHits::passages`].
    pub wants_passages: bool,
}

/// The messages that a search could not look at completely.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SearchGaps {
    /// Their files are yet to be read.
    pub unread: u64,
    /// They were indexed by an earlier release: with their markup, and without their files.
    pub outdated: u64,
}

impl std::ops::AddAssign for SearchGaps {
    fn add_assign(&mut self, other: Self) {
        self.unread += other.unread;
        self.outdated += other.outdated;
    }
}

/// The reply to a [`FileQuery`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FileHits {
    /// Pairs of a key's position and the UID of a message that matches it.
    pub matching: Vec<(usize, u32)>,
    /// By UID: the first file that matches, with only the text around the match.
    pub passages: Vec<(u32, FileText)>,
    /// Messages that this step did not get to; ask again for them.
    #[serde(with = "bitmap")]
    pub remaining: RoaringBitmap,
    /// Among the other messages.
    pub gaps: SearchGaps,
}

impl FileQuery {
    /// A search for each key among these messages.
    pub fn new(mailbox: MailboxId, folder: FolderId, keys: Vec<TextKey>, uids: RoaringBitmap) -> Self {
        Self { mailbox, folder, keys, uids, wants_passages: false }
    }

    /// The bytes for [`Store::query_bytes`].
    pub fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let query: Self = postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()?;
        Some(Self { keys: query.keys.iter().cloned().map(TextKey::ignoring_accents).collect(), ..query })
    }

    /// Reads the reply. If the node failed or does not support the query, all messages count as unread.
    pub fn hits(&self, reply: &[u8]) -> FileHits {
        let decoded = reply.strip_prefix(&[FORMAT]).and_then(|reply| postcard::from_bytes(reply).ok());
        let gaps = SearchGaps { unread: self.uids.len(), outdated: 0 };
        decoded.unwrap_or(FileHits { gaps, ..FileHits::default() })
    }
}

impl Store {
    /// The encoded [`FileHits`].
    pub(crate) fn search_files(&self, group: u32, query: &FileQuery) -> Result<Bytes, StoreError> {
        let address = FolderAddress { group, mailbox: query.mailbox, folder: query.folder };
        self.answer_if_served(group, query.mailbox, || {
            let index = FolderIndex::open_series(self, address, Series::Files)?;
            match index.map_or_else(|| Ok(FileHits::default()), |index| search(&index, query)) {
                Ok(hits) => Ok(records::encode(&(FORMAT, hits)).into()),
                Err(error) => {
                    self.discard_failed_index(address, &error);
                    Err(error)
                }
            }
        })
    }
}

fn search(index: &FolderIndex<'_>, query: &FileQuery) -> Result<FileHits, StoreError> {
    let wanted = &index.live & &query.uids;
    let in_text = |key: &TextKey| Lookup::new(&TextKey::new(Scope::Body, key.needle()).ignoring_accents());
    let lookups = query.keys.iter().filter_map(in_text).collect();
    let mut step = Step { index, query, lookups, hits: FileHits::default(), work: 0 };
    for (number, head) in index.segments.iter().filter(|(_, head)| !head.with_files.is_empty()) {
        step.search_segment(*number, head, &head.uids & &wanted)?;
    }
    let searched = wanted - &step.hits.remaining;
    let reads_files = index.store.0.search.file_reader.get().is_some();
    step.hits.gaps = SearchGaps {
        unread: if reads_files { index.unread().intersection_len(&searched) } else { 0 },
        outdated: index.outdated.intersection_len(&searched),
    };
    Ok(step.hits)
}

struct Step<'a> {
    index: &'a FolderIndex<'a>,
    query: &'a FileQuery,
    /// One for each key.
    lookups: Vec<Lookup>,
    hits: FileHits,
    work: usize,
}

impl Step<'_> {
    fn is_exhausted(&self) -> bool {
        self.work >= STEP_WORK || self.hits.passages.len() >= MAX_PASSAGES
    }

    fn search_segment(&mut self, number: u64, head: &Head, wanted: RoaringBitmap) -> Result<(), StoreError> {
        if wanted.is_empty() || self.is_exhausted() {
            self.hits.remaining |= wanted;
            return Ok(());
        }
        let (mut reader, mut uncertain) = (self.index.reader(number, head), Members::default());
        let found = self.lookups.iter().map(|lookup| reader.find(lookup, &mut uncertain));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        // The index does not tell a name from the text.
        for (key, found) in self.query.keys.iter().zip(&found) {
            if self.query.wants_passages || !key.needs_body() {
                uncertain |= *found;
            }
        }
        for &message in &head.with_files {
            let Some(uid) = head.uids.select(message.into()).filter(|uid| wanted.contains(*uid)) else {
                continue;
            };
            if !uncertain.contains(message.into()) {
                let keys = (0..found.len()).filter(|key| found[*key].contains(message.into()));
                self.hits.matching.extend(keys.map(|key| (key, uid)));
            } else if self.is_exhausted() {
                self.hits.remaining.insert(uid);
            } else {
                self.verify(uid, &reader.files(uid)?);
            }
        }
        // Counted last, so that a step always gets to at least one message.
        self.work += reader.searched / PAGE_DISCOUNT;
        Ok(())
    }

    fn verify(&mut self, uid: u32, files: &[FileText]) {
        let folded: Vec<_> = files.iter().map(|file| (fold(&file.name), fold(&file.text))).collect();
        let mut first = None;
        for (position, key) in self.query.keys.iter().enumerate() {
            let has =
                |(name, text): &(String, String)| key.is_in(name) || (key.needs_body() && key.is_in(text));
            if let Some(file) = folded.iter().position(has) {
                self.hits.matching.push((position, uid));
                first = first.or(Some((&files[file], key)));
            }
        }
        self.work += folded.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>();
        if let Some((file, key)) = first.filter(|_| self.query.wants_passages) {
            self.hits
                .passages
                .push((uid, FileText::new(file.name.clone(), passage(&file.text, key).to_owned())));
        }
    }
}

fn passage<'a>(text: &'a str, key: &TextKey) -> &'a str {
    let window =
        |start| &text[text.ceil_char_boundary(start)..text.ceil_char_boundary(start + 2 * PASSAGE_STEP)];
    (0..text.len())
        .step_by(PASSAGE_STEP)
        .map(window)
        .find(|window| key.is_in(&fold(window)))
        .unwrap_or_default()
}
