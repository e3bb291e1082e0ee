//! Searches for text, in the terms that protocols, the mailbox API and the full-text index share.

use std::borrow::Cow;

use quorumail_message::mime;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::{Searchable, fold, header_in_utf8, search_form, searchable_field, squeeze, unwrapped};

/// Header fields whose values the full-text index holds. Positions are part of the index's format.
pub const INDEXED_FIELDS: [&str; 6] = ["subject", "from", "to", "cc", "bcc", "message-id"];

/// Where a needle is looked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// In the values of the message's header fields of this name, in any case.
    Field(String),
    /// In [`Searchable::body`].
    Body,
    /// In [`Searchable::headers`] and the body.
    Text,
}

/// A search for a substring, without regard to case and composition. RFC 9051 6.4.4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextKey {
    scope: Scope,
    needle: String,
    /// The needle without its accents, if they are ignored. The serialised form, which older releases read, lacks it.
    #[serde(skip)]
    unaccented: Option<String>,
}

impl TextKey {
    /// An empty needle matches every message, or with [`Scope::Field`] every message that has the field.
    pub fn new(scope: Scope, needle: &str) -> Self {
        let needle = fold(needle);
        let needle =
            if matches!(scope, Scope::Field(_)) { squeeze(&needle).into_owned() } else { unwrapped(&needle) };
        Self { scope, needle, unaccented: None }
    }

    /// The same search without regard to accents and typography, in the [`search_form`].
    pub fn ignoring_accents(self) -> Self {
        let plain = search_form(&self.needle).into_owned();
        Self { unaccented: (!plain.is_empty()).then_some(plain), ..self }
    }

    /// The needle in its [`search_form`], if the search ignores accents.
    pub fn unaccented_needle(&self) -> Option<&str> {
        self.unaccented.as_deref()
    }

    /// Whether a [folded](fold()) text contains the needle.
    pub fn is_in(&self, folded: &str) -> bool {
        let (text, needle) = self.comparable(folded);
        memchr::memmem::find(text.as_bytes(), needle.as_bytes()).is_some()
    }

    /// A user's phrase also continues past the marks of a quoted line.
    fn is_in_body(&self, body: &str) -> bool {
        let (text, needle) = self.comparable(body);
        let is_in = |text: &str| memchr::memmem::find(text.as_bytes(), needle.as_bytes()).is_some();
        let unquoted = || {
            let words = text.split_inclusive(' ').map(|word| word.trim_start_matches('>'));
            words.filter(|word| *word != " ").collect::<String>()
        };
        is_in(&text)
            || (self.unaccented.is_some()
                && needle.contains(' ')
                && text.contains(" >")
                && is_in(&unquoted()))
    }

    /// A folded text and the needle, both in the form in which they are compared.
    fn comparable<'a>(&'a self, folded: &'a str) -> (Cow<'a, str>, &'a str) {
        match &self.unaccented {
            Some(needle) => (search_form(folded), needle.as_str()),
            None => (Cow::Borrowed(folded), self.needle.as_str()),
        }
    }

    /// Where it looks.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The folded needle.
    pub fn needle(&self) -> &str {
        &self.needle
    }

    /// Whether the header alone cannot decide it.
    pub fn needs_body(&self) -> bool {
        !matches!(self.scope, Scope::Field(_))
    }

    /// The position of its field in [`INDEXED_FIELDS`].
    pub fn indexed_field(&self) -> Option<usize> {
        let Scope::Field(name) = &self.scope else { return None };
        INDEXED_FIELDS.iter().position(|field| field.eq_ignore_ascii_case(name))
    }

    /// Whether the full-text index can answer it.
    pub fn is_indexed(&self) -> bool {
        self.needs_body() || self.indexed_field().is_some()
    }

    /// Whether a message with this raw header matches; `None` if that takes its `text` and none is given.
    pub fn matches(&self, header: &[u8], text: Option<&Searchable>) -> Option<bool> {
        match &self.scope {
            Scope::Field(name) => Some(
                fields_named(&header_in_utf8(header), name.as_bytes())
                    .any(|whole| self.is_in(&searchable_field(whole))),
            ),
            Scope::Body => text.map(|text| self.is_in_body(&text.body)),
            Scope::Text => text.map(|text| {
                let (headers, needle) = self.comparable(&text.headers);
                memchr::memmem::find(headers.as_bytes(), squeeze(needle).as_bytes()).is_some()
                    || self.is_in_body(&text.body)
            }),
        }
    }
}

/// Parses only the lines that begin with the name.
fn fields_named<'a>(header: &'a [u8], name: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let starts = std::iter::once(0).chain(memchr::memchr_iter(b'\n', header).map(|end| end + 1));
    starts.filter_map(move |start| {
        let line = &header[start..];
        line.get(..name.len()).filter(|found| {
            found.first().is_some_and(u8::is_ascii_graphic) && found.eq_ignore_ascii_case(name)
        })?;
        // Ends the field, so that a malformed line does not have the rest of the header parsed.
        let mut ends = memchr::memchr_iter(b'\n', line).map(|end| end + 1);
        let end = ends.find(|end| !matches!(line.get(*end), Some(b' ' | b'\t'))).unwrap_or(line.len());
        let (found, whole) = mime::fields(&line[..end]).next()?;
        (found.len() == name.len()).then_some(whole)
    })
}

/// One step of a search for several keys among a set of UIDs. A UID in neither `undecided` nor `remaining` is decided
/// for all keys.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TextHits {
    /// For each key, the decided messages that match it.
    pub matching: Vec<RoaringBitmap>,
    /// Messages that the caller must read and check with [`TextKey::matches`].
    pub undecided: RoaringBitmap,
    /// Messages that this step did not get to; ask again for them.
    pub remaining: RoaringBitmap,
}

impl TextHits {
    /// A step that decided nothing and leaves all messages to the caller.
    pub fn all_undecided(keys: usize, uids: RoaringBitmap) -> Self {
        Self { matching: vec![RoaringBitmap::new(); keys], undecided: uids, remaining: RoaringBitmap::new() }
    }

    /// Adds the next step, which was asked for the remaining messages.
    pub fn extend(&mut self, next: Self) {
        self.matching.resize(next.matching.len(), RoaringBitmap::new());
        for (matching, more) in self.matching.iter_mut().zip(next.matching) {
            *matching |= more;
        }
        self.undecided |= next.undecided;
        self.remaining = next.remaining;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accents_count_unless_the_key_ignores_them() {
        let message = "From: García <g@example.org>\r\n\r\nMaría García, cafe\r\n".as_bytes();
        let text = Searchable::of(message);
        for (scope, needle) in [
            (Scope::Field("from".to_owned()), "garcia"),
            (Scope::Text, "from:  garcia"),
            (Scope::Body, "maria garcia"),
            (Scope::Body, "CAFÉ"),
        ] {
            let key = TextKey::new(scope, needle);
            assert_eq!(key.matches(message, Some(&text)), Some(false), "{needle}");
            assert_eq!(key.ignoring_accents().matches(message, Some(&text)), Some(true), "{needle}");
        }
        assert!(!TextKey::new(Scope::Body, "\u{301}").ignoring_accents().is_in("plain"));
    }

    #[test]
    fn a_phrase_is_found_across_the_ends_of_lines() {
        let message = b"\r\nthe delivery\r\ndate\r\n> > as we\r\n>> agreed\r\n";
        let (text, key) = (Searchable::of(message), |needle| TextKey::new(Scope::Body, needle));
        for key in [key("delivery date"), key("delivery\r\ndate"), key("we agreed").ignoring_accents()] {
            assert_eq!(key.matches(message, Some(&text)), Some(true), "{key:?}");
        }
    }

    #[test]
    fn fields_are_found_by_name_as_a_full_parse_finds_them() {
        let header = b"To: a\r\n to: b\r\nTO : c\nTo-Do: d\r\nto\r\nX: e\r\nto\r\n : f\r\n: g\r\nto:h";
        for name in ["to", "to-do", "t", "x", "", " to", "to:", "to "].map(str::as_bytes) {
            let parsed = mime::fields(header).filter(|(found, _)| found.eq_ignore_ascii_case(name));
            assert!(fields_named(header, name).eq(parsed.map(|(_, whole)| whole)), "{name:?}");
        }
    }
}
