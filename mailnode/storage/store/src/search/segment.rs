//! The format of a segment, and lookups in it.
//!
//! A segment numbers its messages from 0 in the order of their UIDs. Each *section* maps terms to the messages that
//! have them: the words of bodies, the words of headers, and the whole values of each indexed field. A section is cut
//! into pages. A page of terms is plain text with a line feed around each term, so one substring search finds all terms
//! that contain a needle; the page of postings beside it is read only on a hit.
//!
//! Terms keep their accents. A lookup that ignores accents converts the page to its search form before it searches it.

use std::{
    borrow::Cow,
    ops::{BitAndAssign, BitOrAssign, Not},
};

use memchr::memmem::Finder;
use quorumail_text::{INDEXED_FIELDS, Scope, TextKey, search_form};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{FileText, FolderAddress, pairs, signature};
use crate::{
    StoreError, UidValidity,
    database::{
        index::{Snapshot, Value},
        records,
    },
    keys,
};

/// Raise it when [`quorumail_text::Searchable`] changes. Segments of a lower one are used until they are rebuilt.
pub(super) const REVISION: u8 = 1;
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

pub(super) const DAMAGED: StoreError =
    StoreError::Damaged("a page of the full-text index is missing or malformed");

/// What a page holds.
#[derive(Clone, Copy)]
pub(super) enum Page {
    Terms = 0,
    Postings = 1,
    /// Pairs of message number and [signature], in section 0.
    Signatures = 2,
    /// Likewise with a filter of [pairs]. A message need not have one.
    Pairs = 3,
    /// The [files](FileText) of one message, under its number.
    Files = 4,
}

/// What a segment indexes, and the first byte of its head. A release removes the segments of a byte that it lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Series {
    /// The headers and the text of messages.
    #[default]
    Text = 1,
    /// Their [attached files](super::files), as words of the body.
    Files = 2,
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
    /// Whether its signatures and pair filters also hold the words without their accents. It is stored after the other
    /// fields, where older releases neither write nor read it.
    #[serde(skip)]
    pub(super) has_unaccented_filters: bool,
    /// This field and the next are stored after that one.
    #[serde(skip)]
    pub(super) revision: u8,
    /// The messages that have a page of [files](Page::Files), ascending.
    #[serde(skip)]
    pub(super) with_files: Vec<u16>,
    #[serde(skip)]
    pub(super) series: Series,
}

impl Head {
    pub(super) fn encode(&self) -> Vec<u8> {
        // Older releases remove accents in another way, so they must not trust the filters of a later revision.
        let for_older = self.has_unaccented_filters && self.revision == 0;
        records::encode(&(self.series as u8, self, for_older, self.revision, &self.with_files))
    }

    /// `None` if it is of an unknown series or malformed.
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let (first, value) = value.split_first()?;
        let series = [Series::Text, Series::Files].into_iter().find(|series| *series as u8 == *first)?;
        let (head, rest): (Self, _) = postcard::take_from_bytes(value).ok()?;
        let (revision, with_files) =
            postcard::from_bytes(rest.get(1..).unwrap_or_default()).unwrap_or_default();
        let has_unaccented_filters = rest.first() == Some(&1) || revision > 0;
        let head = Self { has_unaccented_filters, revision, with_files, series, ..head };
        (head.uids.len() <= MAX_MESSAGES as u64).then_some(head)
    }

    /// Whether an earlier release has read its messages.
    pub(super) fn is_outdated(&self) -> bool {
        self.revision < REVISION
    }

    /// Whether it has filters that may rule out a message which matches only without its accents.
    pub(super) fn has_outdated_filters(&self) -> bool {
        !self.has_unaccented_filters && (self.signature_pages > 0 || self.pair_pages > 0)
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
    ignores_accents: bool,
    /// The lookup for the needle with its accents, if it has some that are ignored.
    as_typed: Option<Box<Lookup>>,
}

impl Lookup {
    /// `None` if the index does not hold what the key asks for.
    pub(super) fn new(key: &TextKey) -> Option<Self> {
        let typed = Self::of(key, key.needle(), false)?;
        let Some(plain) = key.unaccented_needle() else { return Some(typed) };
        Some(Self {
            as_typed: (plain != key.needle()).then(|| Box::new(typed)),
            ..Self::of(key, plain, true)?
        })
    }

    fn of(key: &TextKey, needle: &str, ignores_accents: bool) -> Option<Self> {
        let needle = needle.as_bytes();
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
                    ignores_accents,
                    as_typed: None,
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
        Some(Self { sections, patterns, pairs, is_exact: separators == 0, ignores_accents, as_typed: None })
    }
}

/// Reads one segment.
pub(super) struct Reader<'a> {
    snapshot: &'a Snapshot<'a>,
    head: &'a Head,
    prefix: Vec<u8>,
    /// The pages of each section, with and without accents.
    terms: [[Option<Vec<Value>>; 2]; SECTIONS],
    /// Whether lookups that ignore accents do without the filters, so that more messages are uncertain.
    pub(super) skips_filters: bool,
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
        Self { snapshot, head, prefix, terms: Default::default(), skips_filters: false, searched: 0 }
    }

    /// The messages that match. Adds those that only may match to `uncertain`.
    pub(super) fn find(&mut self, lookup: &Lookup, uncertain: &mut Members) -> Result<Members, StoreError> {
        let mut found = Members::default();
        for &section in &lookup.sections {
            let mut with_all = Members::ALL;
            for pattern in &lookup.patterns {
                if !with_all.is_empty() {
                    with_all &= self.with_term(section, pattern, lookup.ignores_accents)?;
                }
            }
            found |= with_all;
        }
        let skips_filters = self.skips_filters && lookup.ignores_accents;
        if !skips_filters && !lookup.pairs.is_empty() && !found.is_empty() {
            let lacks_pair =
                |filter: &[u8]| !lookup.pairs.iter().all(|pair| pairs::may_contain(filter, *pair));
            found &= !self.with_filter(Page::Pairs, self.head.pair_pages, lacks_pair)?;
        }
        if lookup.sections.contains(&BODY_WORDS) && !lookup.patterns.is_empty() {
            let has_pieces = |filter: &[u8]| {
                skips_filters
                    || lookup
                        .patterns
                        .iter()
                        .all(|piece| signature::may_contain(filter, piece.needle().trim_ascii()))
            };
            *uncertain |= self.with_filter(Page::Signatures, self.head.signature_pages, has_pieces)?;
        }
        if !lookup.is_exact {
            *uncertain |= std::mem::take(&mut found);
        }
        // Outdated terms and filters must not rule out what a search for the needle as it was typed finds.
        if let Some(typed) = lookup.as_typed.as_deref().filter(|_| self.head.is_outdated()) {
            found |= self.find(typed, uncertain)?;
        }
        Ok(found)
    }

    /// The files of one of its messages.
    pub(super) fn files(&self, uid: u32) -> Result<Vec<FileText>, StoreError> {
        let message = self.head.uids.rank(uid).saturating_sub(1) as u16;
        match self.head.with_files.binary_search(&message) {
            Ok(_) => FileText::decode(&self.page(Page::Files, 0, message.into())?),
            Err(_) => Ok(Vec::new()),
        }
    }

    fn page(&self, kind: Page, section: usize, page: u32) -> Result<Value, StoreError> {
        self.snapshot.get(&page_key(&self.prefix, kind, section, page))?.ok_or(DAMAGED)
    }

    fn pages(&self, kind: Page, section: usize, count: u32) -> Result<Vec<Value>, StoreError> {
        (0..count).map(|page| self.page(kind, section, page)).collect()
    }

    /// The messages with a term that contains the pattern.
    fn with_term(
        &mut self,
        section: usize,
        pattern: &Finder<'_>,
        ignores_accents: bool,
    ) -> Result<Members, StoreError> {
        let form = usize::from(ignores_accents);
        if self.terms[section][form].is_none() {
            let mut pages = self.pages(Page::Terms, section, self.head.pages[section])?;
            if ignores_accents {
                for page in &mut pages {
                    self.searched += page.len();
                    remove_accents(page)?;
                }
            }
            self.terms[section][form] = Some(pages);
        }
        let mut found = Members::default();
        for (page, terms) in (0..).zip(self.terms[section][form].iter().flatten()) {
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

/// Each term of the page keeps its position.
fn remove_accents(page: &mut Value) -> Result<(), StoreError> {
    let plain = match search_form(str::from_utf8(&page[..]).map_err(|_| DAMAGED)?) {
        Cow::Borrowed(_) => return Ok(()),
        Cow::Owned(plain) => plain.into_bytes(),
    };
    *page = plain.into();
    Ok(())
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
    use crate::{
        FolderId, MailboxId,
        database::{
            index::{Batch, Index},
            recovery,
        },
    };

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

    /// Message 0 is "maría garcía", with its words and a pair filter. Message 1 has a signature of "garcía".
    fn older_segment(index: &Index, address: FolderAddress) -> Head {
        let (maria, garcia) = ("mari\u{301}a", "garci\u{301}a");
        let mut signed = vec![0u8; 4096];
        // A word that is not UTF-8 is added only as it is, as older releases added every word.
        signature::insert(&mut signed, &[&[0xff_u8][..], garcia.as_bytes()].concat());
        let paired = pairs::filter(1 << 16, &[pairs::hash(maria.as_bytes(), garcia.as_bytes()); 4096]);
        let mut batch = Batch::default();
        for (kind, value) in [
            (Page::Terms, format!("\n{garcia}\n{maria}\n").into_bytes()),
            (Page::Postings, vec![1, 0, 1, 0]),
            (Page::Pairs, records::encode(&(0u16, paired))),
            (Page::Signatures, records::encode(&(1u16, signed))),
        ] {
            batch.put(page_key(&pages_prefix(address, 0), kind, BODY_WORDS, 0), value);
        }
        index.commit(batch).unwrap();
        let head = Head {
            space: 1,
            uid_validity: UidValidity(1),
            uids: RoaringBitmap::from([1, 2]),
            opaque: Vec::new(),
            is_full: false,
            pages: std::array::from_fn(|section| u32::from(section == BODY_WORDS)),
            signature_pages: 1,
            pair_pages: 1,
            has_unaccented_filters: true,
            revision: 0,
            with_files: Vec::new(),
            series: Series::Text,
        };
        assert!(!Head::decode(&head.encode()).unwrap().has_outdated_filters());
        Head::decode(&records::encode(&(Series::Text as u8, &head))).unwrap()
    }

    #[test]
    fn a_segment_of_an_older_release_answers_searches_that_ignore_accents() {
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), recovery::DEFAULT_INDEX_CACHE).unwrap();
        let address = FolderAddress { group: 1, mailbox: MailboxId(1), folder: FolderId(1) };
        let head = older_segment(&index, address);
        assert!(head.has_outdated_filters());
        let snapshot = index.snapshot();
        // Whether message 0 matches, and whether each of the two must be read.
        for (needle, skips_filters, expected) in [
            ("garcia", true, [true, false, true]),
            ("maria garcia", true, [false, true, true]),
            ("garcia", false, [true, false, false]),
            ("garcía", false, [true, false, true]),
            ("maría garcía", false, [false, true, false]),
        ] {
            let lookup = Lookup::new(&TextKey::new(Scope::Body, needle).ignoring_accents()).unwrap();
            let (mut reader, mut uncertain) = (Reader::new(&snapshot, address, 0, &head), Members::default());
            reader.skips_filters = skips_filters;
            let found = reader.find(&lookup, &mut uncertain).unwrap();
            assert_eq!(
                [found.contains(0), uncertain.contains(0), uncertain.contains(1)],
                expected,
                "{needle}"
            );
        }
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
