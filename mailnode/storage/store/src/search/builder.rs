//! Builds a [segment](super::segment) in bounded memory and time.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap, HashSet},
};

use quorumail_message::mime;
use quorumail_text::{
    INDEXED_FIELDS, Searchable, fold, header_in_utf8, is_typographic, search_form, searchable_field,
};

use super::{
    FileText, pairs,
    segment::{
        self, BODY_WORDS, FIRST_FIELD, HEADER_WORDS, Head, MAX_MESSAGES, Page, REVISION, SECTIONS, Series,
    },
    signature,
};
use crate::{
    UidValidity,
    database::{index::Batch, records},
};

/// A segment ends when it has this much text, was built from this much mail, or has this many terms.
const MAX_TEXT: usize = 12 << 20;
const MAX_READ: usize = 64 << 20;
const MAX_TERMS: usize = 150_000;
/// A message with more text than this gets a signature instead of terms.
const MAX_TEXT_AS_TERMS: usize = 512 << 10;
/// A message with more text than this, or with longer indexed fields, is not indexed.
const MAX_MESSAGE_TEXT: usize = 4 << 20;
const MAX_FIELDS: usize = 64 << 10;
/// The share of the mail's size that words may take. Beyond it, the most expensive messages get signatures instead.
const WORD_BUDGET: f64 = 0.26;
/// The share of the mail's size up to which a segment also keeps its pair filters.
const PAIR_BUDGET: f64 = 0.28;
/// Bytes of words that any message may have, however small it is.
const FREE_WORD_BYTES: f64 = 200.0;
/// Replacing some messages makes shared words more expensive for the rest, so it is repeated up to this often.
const BUDGET_ROUNDS: usize = 4;
/// A page ends when one of its values is this long.
const PAGE_BYTES: usize = 48 << 10;

type Terms = HashMap<Box<[u8]>, Vec<u16>>;

#[derive(Default)]
pub(super) struct Builder {
    series: Series,
    uids: Vec<u32>,
    /// Of each message.
    sizes: Vec<usize>,
    sections: [Terms; SECTIONS],
    signatures: BTreeMap<u16, Vec<u8>>,
    pairs: BTreeMap<u16, Vec<u8>>,
    opaque: Vec<u16>,
    /// The pages of files.
    files: BTreeMap<u16, Vec<u8>>,
    text: usize,
    read: usize,
}

impl Builder {
    pub(super) fn of(series: Series) -> Self {
        Self { series, ..Self::default() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.uids.len() >= MAX_MESSAGES
            || self.text >= MAX_TEXT
            || self.read >= MAX_READ
            || self.sections.iter().map(HashMap::len).sum::<usize>() >= MAX_TERMS
    }

    /// Adds a message with a higher UID than all before; `None` for one that cannot be read.
    pub(super) fn add(&mut self, uid: u32, octets: Option<&[u8]>) {
        let size = octets.map_or(0, <[u8]>::len);
        let message = self.start(uid, size);
        let fits =
            |octets: &&[u8]| size <= MAX_MESSAGE_TEXT || Searchable::source_len(octets) <= MAX_MESSAGE_TEXT;
        let Some((octets, fields)) = octets.filter(fits).and_then(|octets| Some((octets, fields(octets)?)))
        else {
            self.opaque.push(message);
            return;
        };
        for (field, value) in fields {
            for line in value.split('\n') {
                add_term(&mut self.sections[FIRST_FIELD + field], line.as_bytes(), message);
            }
        }
        self.add_words(message, size, Searchable::of(octets));
    }

    /// Like [`Builder::add`], for the files of a message of `size` octets.
    pub(super) fn add_files(&mut self, uid: u32, size: usize, files: &[FileText]) {
        let message = self.start(uid, size);
        if !files.is_empty() {
            self.files.insert(message, FileText::encode(files));
            let body = files
                .iter()
                .flat_map(|file| [&file.name, &file.text])
                .map(|text| fold(text) + "\n")
                .collect();
            self.add_words(message, size, Searchable { headers: String::new(), body });
        }
    }

    /// Returns the message's number.
    fn start(&mut self, uid: u32, size: usize) -> u16 {
        self.uids.push(uid);
        self.sizes.push(size);
        self.read += size;
        self.uids.len() as u16 - 1
    }

    fn add_words(&mut self, message: u16, size: usize, Searchable { headers, body }: Searchable) {
        let text = headers.len() + body.len();
        self.text += text;
        if text > MAX_TEXT_AS_TERMS {
            let mut filter = signature::empty(size, text);
            segment::words(&headers)
                .chain(segment::words(&body))
                .for_each(|word| signature::insert(&mut filter, word));
            self.signatures.insert(message, filter);
            return;
        }
        let mut adjacent = Vec::new();
        for (section, text) in [(HEADER_WORDS, &headers), (BODY_WORDS, &body)] {
            let mut previous = None;
            for word in segment::words(text) {
                add_term(&mut self.sections[section], word, message);
                typographic_pieces(word)
                    .for_each(|piece| add_term(&mut self.sections[section], piece, message));
                if let Some(previous) = previous.replace(word) {
                    adjacent.push(pairs::hash(previous, word));
                }
            }
        }
        for text in [&headers, &body] {
            add_unaccented_pairs(text, &mut adjacent);
        }
        self.pairs.insert(message, pairs::filter(size, &adjacent));
    }

    /// Puts the pages into an empty `batch`, under `prefix`.
    pub(super) fn finish(
        mut self,
        space: u32,
        uid_validity: UidValidity,
        prefix: &[u8],
        batch: &mut Batch,
    ) -> Head {
        let is_full = self.is_full();
        for _ in 0..BUDGET_ROUNDS {
            if !self.replace_expensive_words() {
                break;
            }
        }
        let mut pages = [0; SECTIONS];
        for (section, terms) in self.sections.into_iter().enumerate() {
            pages[section] = put_section(terms, section, prefix, batch);
        }
        self.pairs.retain(|message, _| !self.signatures.contains_key(message));
        let signature_pages = put_filters(self.signatures, Page::Signatures, prefix, batch);
        let used: usize =
            batch.0.iter().filter_map(|(_, value)| value.as_ref()).map(|value| value.len()).sum();
        if (used + self.pairs.values().map(Vec::len).sum::<usize>()) as f64 > self.read as f64 * PAIR_BUDGET {
            self.pairs.clear();
        }
        let pair_pages = put_filters(self.pairs, Page::Pairs, prefix, batch);
        let with_files = self.files.keys().copied().collect();
        for (message, page) in self.files {
            batch.put(segment::page_key(prefix, Page::Files, 0, message.into()), page);
        }
        let mut uids: roaring::RoaringBitmap = self.uids.into_iter().collect();
        uids.optimize();
        Head {
            space,
            uid_validity,
            uids,
            opaque: self.opaque,
            is_full,
            pages,
            signature_pages,
            pair_pages,
            has_unaccented_filters: true,
            revision: REVISION,
            with_files,
            series: self.series,
        }
    }

    /// If the words exceed their budget, gives signatures to the messages that exceed their part of it. Returns whether
    /// there were any.
    fn replace_expensive_words(&mut self) -> bool {
        let words = &mut self.sections[..FIRST_FIELD];
        let (mut costs, mut word_octets) = (vec![0.0; self.sizes.len()], vec![0; self.sizes.len()]);
        let mut encoded = Vec::new();
        for (term, messages) in words.iter().flatten() {
            encoded.clear();
            segment::put_postings(messages, &mut encoded);
            let share = (term.len() + 1 + encoded.len()) as f64 / messages.len() as f64;
            for &message in messages {
                costs[usize::from(message)] += share;
                word_octets[usize::from(message)] += term.len();
            }
        }
        let budget = |size: usize| (size as f64 * WORD_BUDGET).max(FREE_WORD_BYTES);
        let used = costs.iter().sum::<f64>() + self.signatures.values().map(Vec::len).sum::<usize>() as f64;
        if used <= self.sizes.iter().copied().map(budget).sum::<f64>() {
            return false;
        }
        let mut filters: Vec<Option<Vec<u8>>> = (self.sizes.iter().zip(costs).zip(word_octets))
            .map(|((&size, cost), octets)| (cost > budget(size)).then(|| signature::empty(size, octets)))
            .collect();
        for terms in words {
            terms.retain(|term, messages| {
                messages.retain(|&message| {
                    let Some(filter) = &mut filters[usize::from(message)] else { return true };
                    signature::insert(filter, term);
                    false
                });
                !messages.is_empty()
            });
        }
        let before = self.signatures.len();
        self.signatures.extend((0..).zip(filters).filter_map(|(message, filter)| Some((message, filter?))));
        self.signatures.len() > before
    }
}

/// The values of the indexed fields, each with its position in [`INDEXED_FIELDS`]; `None` if they are too long.
fn fields(octets: &[u8]) -> Option<Vec<(usize, String)>> {
    let header = header_in_utf8(&octets[..mime::header_end(octets).unwrap_or(octets.len())]);
    let (mut found, mut len) = (Vec::new(), 0);
    for (name, whole) in mime::fields(&header) {
        if let Some(field) =
            INDEXED_FIELDS.iter().position(|field| name.eq_ignore_ascii_case(field.as_bytes()))
        {
            len += whole.len();
            if len > MAX_FIELDS {
                return None;
            }
            found.push((field, searchable_field(whole)));
        }
    }
    Some(found)
}

/// The words that a word such as `o’brien` is in its search form, if they are several or shorter.
fn typographic_pieces(word: &[u8]) -> impl Iterator<Item = &[u8]> {
    let text = (!word.is_ascii()).then(|| str::from_utf8(word).ok()).flatten();
    let pieces = text
        .filter(|text| text.contains(is_typographic))
        .into_iter()
        .flat_map(|text| text.split(is_typographic));
    pieces.filter(|piece| !piece.is_empty()).map(str::as_bytes)
}

/// Adds the pairs that a text has only in its search form.
fn add_unaccented_pairs(text: &str, adjacent: &mut Vec<u64>) {
    let Cow::Owned(plain) = search_form(text) else { return };
    let known: HashSet<u64> = adjacent.iter().copied().collect();
    let neighbours = segment::words(&plain).zip(segment::words(&plain).skip(1));
    adjacent.extend(
        neighbours.map(|(first, second)| pairs::hash(first, second)).filter(|pair| !known.contains(pair)),
    );
}

fn add_term(terms: &mut Terms, term: &[u8], message: u16) {
    match terms.get_mut(term) {
        Some(messages) if messages.last() == Some(&message) => {}
        Some(messages) => messages.push(message),
        None => drop(terms.insert(term.into(), vec![message])),
    }
}

/// Returns the number of pages.
fn put_filters(mut filters: BTreeMap<u16, Vec<u8>>, kind: Page, prefix: &[u8], batch: &mut Batch) -> u32 {
    let (mut page, mut pages) = (Vec::new(), 0);
    while let Some(entry) = filters.pop_first() {
        page.extend(records::encode(&entry));
        if page.len() >= PAGE_BYTES || filters.is_empty() {
            batch.put(segment::page_key(prefix, kind, 0, pages), std::mem::take(&mut page));
            pages += 1;
        }
    }
    pages
}

/// Returns the number of pages. Terms are sorted, so that those with a common prefix share a page of postings.
fn put_section(terms: Terms, section: usize, prefix: &[u8], batch: &mut Batch) -> u32 {
    let mut sorted: Vec<_> = terms.into_iter().collect();
    sorted.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    let (mut text, mut postings, mut pages) = (vec![b'\n'], Vec::new(), 0);
    for (at, (term, messages)) in sorted.iter().enumerate() {
        text.extend_from_slice(term);
        text.push(b'\n');
        segment::put_postings(messages, &mut postings);
        if text.len().max(postings.len()) >= PAGE_BYTES || at + 1 == sorted.len() {
            batch.put(
                segment::page_key(prefix, Page::Terms, section, pages),
                std::mem::replace(&mut text, vec![b'\n']),
            );
            batch.put(
                segment::page_key(prefix, Page::Postings, section, pages),
                std::mem::take(&mut postings),
            );
            pages += 1;
        }
    }
    pages
}
