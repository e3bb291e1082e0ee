//! The one reading of a message that search, previews, Sieve and the desk share: its parts with their text and file
//! names, including those of attached messages, of `winmail.dat` and of opaque signatures.

use std::{borrow::Cow, ops::ControlFlow};

use quorumail_message::mime::{self, Content, ContentType, Part};
use quorumail_sanitize::{Visible, join_split_words};

use crate::{
    body::{decode, is_text, transfer_encoding},
    decode_parameter, decode_transfer, unwrap_message,
};

/// Levels of wrappers and of attached messages with a transfer encoding (RFC 2046 5.2.1 forbids one) that are opened.
const MAX_OPENED_DEPTH: usize = 3;
/// Nothing more is opened once the contents have three times the size of the message, plus this.
const FREE_OPENED_BYTES: usize = 4 << 20;

/// A part of a message, or the message itself.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Piece<'a> {
    /// The octets that the offsets of `part` refer to.
    pub source: &'a [u8],
    /// The part.
    pub part: &'a Part,
    /// Whether its header is that of a message.
    pub is_message: bool,
    /// Whether it is, or lies in, an attached message.
    pub is_forwarded: bool,
    /// Whether it is, or lies in, the content of a wrapper.
    pub is_unwrapped: bool,
    opened_depth: usize,
}

/// Visits all parts in the order of the message, each before those that it contains, until `visit` breaks.
pub fn read_pieces<T>(message: &[u8], mut visit: impl FnMut(&Piece<'_>) -> ControlFlow<T>) -> Option<T> {
    let part = &mime::walk(message);
    let root = Piece {
        source: message,
        part,
        is_message: true,
        is_forwarded: false,
        is_unwrapped: false,
        opened_depth: 0,
    };
    root.walk(&mut (3 * message.len() + FREE_OPENED_BYTES), &mut visit).break_value()
}

impl<'a> Piece<'a> {
    /// The recursion is bounded by [`mime::MAX_DEPTH`] and [`MAX_OPENED_DEPTH`].
    fn walk<T>(
        &self,
        room: &mut usize,
        visit: &mut dyn FnMut(&Piece<'_>) -> ControlFlow<T>,
    ) -> ControlFlow<T> {
        visit(self)?;
        let may_open = self.opened_depth < MAX_OPENED_DEPTH && *room > 0;
        let (opened, is_wrapper) = match &self.part.content {
            Content::Multipart(parts) if !parts.is_empty() => {
                return parts
                    .iter()
                    .try_for_each(|part| Piece { part, is_message: false, ..*self }.walk(room, visit));
            }
            Content::Message(part) => match self.content() {
                Cow::Owned(decoded) => (may_open.then_some(decoded), false),
                _ => return Piece { part, is_message: true, is_forwarded: true, ..*self }.walk(room, visit),
            },
            _ if self.is_message_file() => (may_open.then(|| self.content().into_owned()), false),
            _ => ((may_open && self.is_wrapper()).then(|| unwrap_message(&self.content())).flatten(), true),
        };
        let Some(source) = &opened else { return ControlFlow::Continue(()) };
        *room = room.saturating_sub(source.len());
        let inner = Piece {
            source,
            part: &mime::walk(source),
            is_message: !is_wrapper,
            is_forwarded: self.is_forwarded || !is_wrapper,
            is_unwrapped: self.is_unwrapped || is_wrapper,
            opened_depth: self.opened_depth + 1,
        };
        inner.walk(room, visit)
    }

    /// Its raw header.
    pub fn header(&self) -> &'a [u8] {
        &self.source[self.part.header.clone()]
    }

    /// Whether it has no MIME parts of its own.
    pub fn is_leaf(&self) -> bool {
        match &self.part.content {
            Content::Multipart(parts) => parts.is_empty(),
            Content::Message(_) => false,
            Content::Leaf => true,
        }
    }

    /// Whether its type or name says that it is `winmail.dat` or an opaque signature.
    pub fn is_wrapper(&self) -> bool {
        let media = &self.part.content_type;
        let is_known =
            |name: String| ["winmail.dat", "smime.p7m"].iter().any(|one| name.eq_ignore_ascii_case(one));
        ["ms-tnef", "vnd.ms-tnef", "pkcs7-mime", "x-pkcs7-mime"]
            .iter()
            .any(|name| media.is("application", name))
            || (!is_text(self.part) && self.file_name().is_some_and(is_known))
    }

    /// Whether it is an attached message by its name alone.
    fn is_message_file(&self) -> bool {
        !is_text(self.part)
            && self.file_name().is_some_and(|name| name.to_ascii_lowercase().ends_with(".eml"))
    }

    /// Whether it is HTML.
    pub fn is_html(&self) -> bool {
        self.part.content_type.is("text", "html")
    }

    /// Whether it is plain text or HTML that is displayed, and not offered as a file.
    pub fn is_body(&self) -> bool {
        let media = &self.part.content_type;
        // A multipart without parts is malformed, but its content is usually readable.
        (self.is_html() || media.is("text", "plain") || media.kind.eq_ignore_ascii_case(b"multipart"))
            && self.is_leaf()
            && !self.disposition().is_some_and(|field| field.kind.eq_ignore_ascii_case(b"attachment"))
    }

    fn disposition(&self) -> Option<ContentType> {
        mime::parse_disposition(&mime::field(self.header(), "Content-Disposition")?)
    }

    /// Its file name by Content-Disposition and by Content-Type.
    pub fn file_names(&self) -> impl Iterator<Item = String> {
        let preferred = self.disposition().and_then(|field| decode_parameter(&field, "filename"));
        preferred
            .into_iter()
            .chain(decode_parameter(&self.part.content_type, "name"))
            .filter(|name| !name.is_empty())
    }

    /// The file name that is displayed.
    pub fn file_name(&self) -> Option<String> {
        self.file_names().next()
    }

    /// Its content without the transfer encoding. With an unknown encoding it stays as it is.
    pub fn content(&self) -> Cow<'a, [u8]> {
        let raw = &self.source[self.part.body.clone()];
        decode_transfer(&transfer_encoding(self.source, self.part), raw).unwrap_or(Cow::Borrowed(raw))
    }

    /// The text of at most `limit` stored octets, with its markup; `None` unless it is a text part or a report.
    pub fn source_text(&self, limit: usize) -> Option<Cow<'a, str>> {
        let raw = &self.source[self.part.body.clone()];
        (self.is_leaf() && is_text(self.part))
            .then(|| decode(self.source, self.part, &raw[..raw.len().min(limit)]))
    }

    /// Like [`Piece::source_text`], as a person sees it.
    pub fn visible(&self, limit: usize) -> Option<Visible> {
        let source = self.source_text(limit)?;
        if self.is_html() {
            return Some(Visible::of(&source));
        }
        let has = |name, value: &str| {
            self.part
                .content_type
                .parameter(name)
                .is_some_and(|found| found.eq_ignore_ascii_case(value.as_bytes()))
        };
        let mut visible = Visible::default();
        visible.text = if has("format", "flowed") && has("delsp", "yes") {
            join_split_words(&source)
        } else if ["calendar", "vcard", "x-vcard"]
            .iter()
            .any(|subtype| self.part.content_type.is("text", subtype))
        {
            // RFC 5545 3.1, 3.3.11.
            let pairs =
                [("\r\n ", ""), ("\r\n\t", ""), ("\n ", ""), ("\\,", ","), ("\\;", ";"), ("\\n", "\n")];
            pairs.iter().fold(source.into_owned(), |text, (written, meant)| text.replace(written, meant))
        } else {
            source.into_owned()
        };
        Some(visible)
    }
}
