//! The format of a segment, and lookups in it.
//!
//! A segment numbers its messages from 0 in the order of their UIDs. Each *section* maps terms to the messages that
//! have them: the words of bodies, the words of headers, and the whole values of each indexed field. A section is cut
//! into pages. A page of terms is plain text with a line feed around each term, so one substring search finds all terms
//! that contain a needle; the page of postings beside it is read only on a hit.

use std::ops::{BitAndAssign, BitOrAssign, Not};

use memchr::memmem::Finder;
use quorumail_text::{INDEXED_FIELDS, Scope, TextKey};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{FolderAddress, pairs, signature};
use crate::{
    StoreError, UidValidity,
    database::{
        index::{Snapshot, Value},
        records,
    },
    keys,
};

/// Raise it when this format or [`quorumail_text::Searchable`] changes; segments of other versions are rebuilt.
const VERSION: u8 = 1;
/// Most messages of a segment.
pub(super) const MAX_MESSAGES: usize = 1024;
/// Length of a posting list in the form of a bitmap. Shorter ones are gaps in LEB128.
const BITMAP_LEN: usize = MAX_MESSAGES / 8;
/// Words of a needle that are looked up, longest first. Candidates are verified anyway.
const MAX_PIECES: usize = 4;

pub(super) const BODY_WORDS: usize = 0;
pub(super) const HEADER_WORDS: usize = 1;
pub(super) const FIRST_FIELD: usize = 2;
pub(super) const SECTIONS: usize = FIRST_FIELD + INDEXED_FIELDS.len();

const DAMAGED: StoreError = StoreError::Damaged("a page of the full-text index is missing or malformed");

/// What a page holds.
#[derive(Clone, Copy)]
pub(super) enum Page {
    Terms = 0,
    Postings = 1,
    /// Pairs of message number and [signature], in section 0.
    Signatures = 2,
    /// Likewise with a filter of [pairs]. A message need not have one.
    Pairs = 3,
}

/// The description of a segment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Head {
    /// The state of the group that it was built from; a snapshot replaces that.
    pub(super) space: u32,
    /// Within one UIDVALIDITY a UID always means the same message.
    pub(super) uid_validity: UidValidity,
    #[serde(with = "super::query::bitmap")]
    pub(super) uids: RoaringBitmap,
    /// Messages that could not be indexed and are always candidates.
    pub(super) opaque: Vec<u16>,
    /// Whether it ended at a limit, so that merging it gains nothing.
    pub(super) is_full: bool,
    pub(super) pages: [u32; SECTIONS],
    pub(super) signature_pages: u32,
    pub(super) pair_pages: u32,
}

impl Head {
    pub(super) fn encode(&self) -> Vec<u8> {
        records::encode(&(VERSION, self))
    }

    /// `None` if it is of another version or malformed.
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let head: Self = records::decode(value.strip_prefix(&[VERSION])?).ok()?;
        (head.uids.len() <= MAX_MESSAGES as u64).then_some(head)
    }
}

pub(super) fn head_key(address: FolderAddress, number: u64) -> Vec<u8> {
    [&address.prefix(keys::ROOT_SEGMENT)[..], &number.to_be_bytes()].concat()
}

pub(super) fn number_of(head_key: &[u8]) -> Result<u64, StoreError> {
    head_key.last_chunk().map(|number| u64::from_be_bytes(*number)).ok_or(DAMAGED)
}

pub(super) fn pages_prefix(address: FolderAddress, number: u64) -> Vec<u8> {
    [&address.prefix(keys::ROOT_SEGMENT_PAGE)[..], &number.to_be_bytes()].concat()
}

pub(super) fn page_key(pages_prefix: &[u8], kind: Page, section: usize, page: u32) -> Vec<u8> {
    [pages_prefix, &[kind as u8, section as u8], &page.to_be_bytes()].concat()
}

/// Words consist of ASCII letters and digits and of all other characters than ASCII.
fn is_separator(octet: &u8) -> bool {
    octet.is_ascii() && !octet.is_ascii_alphanumeric()
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &[u8]> {
    text.as_bytes().split(is_separator).filter(|word| !word.is_empty())
}

/// A set of a segment's messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Members([u64; MAX_MESSAGES / 64]);

impl Members {
    const ALL: Self = Self([u64::MAX; MAX_MESSAGES / 64]);

    pub(super) fn insert(&mut self, message: usize) {
        if let Some(word) = self.0.get_mut(message / 64) {
            *word |= 1 << (message % 64);
        }
    }

    pub(super) fn contains(&self, message: usize) -> bool {
        self.0.get(message / 64).is_some_and(|word| word & (1 << (message % 64)) != 0)
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn add_postings(&mut self, list: &[u8]) {
        if list.len() == BITMAP_LEN {
            for (word, octets) in self.0.iter_mut().zip(list.as_chunks::<8>().0) {
                *word |= u64::from_le_bytes(*octets);
            }
            return;
        }
        let (mut message, mut shift) = (0, 0);
        for octet in list {
            message += usize::from(octet & 0x7f) << shift;
            shift = if octet & 0x80 == 0 { 0 } else { 7 };
            if shift == 0 {
                self.insert(message);
            }
        }
    }
}

impl BitOrAssign for Members {
    fn bitor_assign(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(word, other)| *word |= other);
    }
}

impl Not for Members {
    type Output = Self;

    fn not(self) -> Self {
        Self(self.0.map(|word| !word))
    }
}

impl BitAndAssign for Members {
    fn bitand_assign(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(word, other)| *word &= other);
    }
}

/// Appends the length and the encoding of an ascending posting list.
pub(super) fn put_postings(messages: &[u16], out: &mut Vec<u8>) {
    let start = out.len() + 1;
    out.push(0);
    let mut previous = 0;
    for &message in messages.iter().take(BITMAP_LEN) {
        match message - previous {
            gap @ ..0x80 => out.push(gap as u8),
            gap => out.extend([gap as u8 | 0x80, (gap >> 7) as u8]),
        }
        previous = message;
    }
    if out.len() - start >= BITMAP_LEN {
        let mut members = Members::default();
        messages.iter().for_each(|&message| members.insert(message.into()));
        out.truncate(start);
        out.extend(members.0.iter().flat_map(|word| word.to_le_bytes()));
    }
    out[start - 1] = (out.len() - start) as u8;
}

/// A key prepared for lookups.
pub(super) struct Lookup {
    sections: Vec<usize>,
    /// What the terms of a matching message contain, with a line feed where a term must begin or end.
    patterns: Vec<Finder<'static>>,
    /// Adjacent words that a matching message has.
    pairs: Vec<u64>,
    /// Whether a message with such terms is certain to match.
    is_exact: bool,
}

impl Lookup {
    /// `None` if the index does not hold what the key asks for.
    pub(super) fn new(key: &TextKey) -> Option<Self> {
        let needle = key.needle().as_bytes();
        let finder = |pattern: &[u8]| Finder::new(pattern).into_owned();
        let sections = match key.scope() {
            Scope::Body => vec![BODY_WORDS],
            Scope::Text => vec![BODY_WORDS, HEADER_WORDS],
            Scope::Field(_) => {
                let patterns = vec![finder(if needle.is_empty() { b"\n" } else { needle })];
                return Some(Self {
                    sections: vec![FIRST_FIELD + key.indexed_field()?],
                    patterns,
                    pairs: Vec::new(),
                    is_exact: true,
                });
            }
        };
        let separators = needle.iter().filter(|octet| is_separator(octet)).count();
        let mut pieces: Vec<(usize, &[u8])> =
            needle.split(is_separator).enumerate().filter(|(_, piece)| !piece.is_empty()).collect();
        // The first and the last piece may be parts of longer words, so they must be as long as a pair needs.
        let pairs = pieces
            .iter()
            .zip(pieces.iter().skip(1))
            .filter(|((at, first), _)| *at > 0 || first.len() >= pairs::EDGE)
            .filter(|(_, (at, second))| *at < separators || second.len() >= pairs::EDGE)
            .map(|((_, first), (_, second))| pairs::hash(first, second))
            .take(MAX_PIECES)
            .collect();
        pieces.sort_by_key(|(_, piece)| std::cmp::Reverse(piece.len()));
        let boundary = |is_there: bool| &b"\n"[..usize::from(is_there)];
        let patterns = pieces
            .into_iter()
            .take(MAX_PIECES)
            .map(|(at, piece)| finder(&[boundary(at > 0), piece, boundary(at < separators)].concat()))
            .collect();
        Some(Self { sections, patterns, pairs, is_exact: separators == 0 })
    }
}

/// Reads one segment.
pub(super) struct Reader<'a> {
    snapshot: &'a Snapshot<'a>,
    head: &'a Head,
    prefix: Vec<u8>,
    terms: [Option<Vec<Value>>; SECTIONS],
    /// Octets of pages searched so far.
    pub(super) searched: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot<'a>,
        address: FolderAddress,
        number: u64,
        head: &'a Head,
    ) -> Self {
        let prefix = pages_prefix(address, number);
        Self { snapshot, head, prefix, terms: Default::default(), searched: 0 }
    }

    /// The messages that match. Adds those that only may match to `uncertain`.
    pub(super) fn find(&mut self, lookup: &Lookup, uncertain: &mut Members) -> Result<Members, StoreError> {
        let mut found = Members::default();
        for &section in &lookup.sections {
            let mut with_all = Members::ALL;
            for pattern in &lookup.patterns {
                if !with_all.is_empty() {
                    with_all &= self.with_term(section, pattern)?;
                }
            }
            found |= with_all;
        }
        if !lookup.pairs.is_empty() && !found.is_empty() {
            let lacks_pair =
                |filter: &[u8]| !lookup.pairs.iter().all(|pair| pairs::may_contain(filter, *pair));
            found &= !self.with_filter(Page::Pairs, self.head.pair_pages, lacks_pair)?;
        }
        if lookup.sections.contains(&BODY_WORDS) && !lookup.patterns.is_empty() {
            let has_pieces = |filter: &[u8]| {
                lookup
                    .patterns
                    .iter()
                    .all(|piece| signature::may_contain(filter, piece.needle().trim_ascii()))
            };
            *uncertain |= self.with_filter(Page::Signatures, self.head.signature_pages, has_pieces)?;
        }
        if !lookup.is_exact {
            *uncertain |= std::mem::take(&mut found);
        }
        Ok(found)
    }

    fn page(&self, kind: Page, section: usize, page: u32) -> Result<Value, StoreError> {
        self.snapshot.get(&page_key(&self.prefix, kind, section, page))?.ok_or(DAMAGED)
    }

    fn pages(&self, kind: Page, section: usize, count: u32) -> Result<Vec<Value>, StoreError> {
        (0..count).map(|page| self.page(kind, section, page)).collect()
    }

    /// The messages with a term that contains the pattern.
    fn with_term(&mut self, section: usize, pattern: &Finder<'_>) -> Result<Members, StoreError> {
        if self.terms[section].is_none() {
            self.terms[section] = Some(self.pages(Page::Terms, section, self.head.pages[section])?);
        }
        let mut found = Members::default();
        for (page, terms) in (0..).zip(self.terms[section].iter().flatten()) {
            self.searched += terms.len();
            let hits = matching_terms(terms, pattern);
            if hits.is_empty() {
                continue;
            }
            let postings = self.page(Page::Postings, section, page)?;
            self.searched += postings.len();
            let (mut rest, mut next) = (&postings[..], 0);
            for hit in hits {
                let mut list: &[u8] = &[];
                for _ in next..=hit {
                    let (len, tail) = rest.split_first().ok_or(DAMAGED)?;
                    (list, rest) = tail.split_at_checked(usize::from(*len)).ok_or(DAMAGED)?;
                }
                found.add_postings(list);
                next = hit + 1;
            }
        }
        Ok(found)
    }

    /// The messages that have a filter of this kind which passes the test.
    fn with_filter(
        &mut self,
        kind: Page,
        pages: u32,
        test: impl Fn(&[u8]) -> bool,
    ) -> Result<Members, StoreError> {
        let mut found = Members::default();
        for number in 0..pages {
            let page = self.page(kind, 0, number)?;
            self.searched += page.len();
            let mut rest = &page[..];
            while !rest.is_empty() {
                let ((message, filter), tail): ((u16, &[u8]), _) =
                    postcard::take_from_bytes(rest).map_err(|_| DAMAGED)?;
                if test(filter) {
                    found.insert(message.into());
                }
                rest = tail;
            }
        }
        Ok(found)
    }
}

/// The positions of the terms on a page that contain the pattern, ascending.
fn matching_terms(page: &[u8], pattern: &Finder<'_>) -> Vec<usize> {
    let skipped = usize::from(pattern.needle().starts_with(b"\n"));
    // `at` is the line feed in front of the term at `position`.
    let (mut hits, mut at, mut position) = (Vec::new(), 0, 0);
    while let Some(found) = pattern.find(&page[at..]) {
        let inside = at + found + skipped;
        let Some(end) = memchr::memchr(b'\n', &page[inside..]) else { break };
        position += memchr::memchr_iter(b'\n', &page[at..inside]).count();
        hits.push(position.saturating_sub(1));
        at = inside + end;
    }
    hits
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_set, prelude::*};

    use super::*;

    #[test]
    fn terms_are_found_by_substring_prefix_and_suffix() {
        let find = |pattern: &str| matching_terms(b"\n\nab\nabab\nb\nba\n", &Finder::new(pattern));
        assert_eq!(find("ab"), [1, 2]);
        assert_eq!(find("\nb"), [3, 4]);
        assert_eq!(find("b\n"), [1, 2, 3]);
        assert_eq!(find("\nb\n"), [3]);
        assert_eq!(find("\n"), [0, 1, 2, 3, 4]);
        assert!(find("bb").is_empty());
    }

    proptest! {
        #[test]
        fn postings_are_read_as_written(messages in btree_set(0..MAX_MESSAGES as u16, 1..200)) {
            let (mut encoded, mut read) = (Vec::new(), Members::default());
            put_postings(&messages.iter().copied().collect::<Vec<_>>(), &mut encoded);
            prop_assert_eq!(usize::from(encoded[0]), encoded.len() - 1);
            read.add_postings(&encoded[1..]);
            prop_assert!((0..MAX_MESSAGES as u16).filter(|message| read.contains((*message).into())).eq(messages));
        }
    }
}
