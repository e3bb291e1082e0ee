//! Composes the mail that Quorumail itself writes, on mail-builder. RFC 5322, RFC 2045 to 2047.
//!
//! No field value can add a field, and no content can end its part. There is no clock and no randomness, so a retry
//! with the same input gives the same bytes. Field names and media types are trusted. Signing is left to the caller.

use std::{borrow::Cow, fmt::Display};

use mail_builder::{
    headers::{Header, address::Address, date::Date, raw::Raw, text::Text},
    mime::{BodyPart, MimePart},
};

/// Octets of a line, without CRLF. RFC 5322 2.1.1.
const MAX_LINE: usize = 998;
/// Octets of a word that still fits on a line after a field name.
const MAX_WORD: usize = 900;
/// Reserved for the fields and boundaries of the parts, so that a large part is copied only once.
const MIME_OVERHEAD: usize = 1024;

/// The header of a message. Fields appear in the order of the calls; control characters in them become spaces.
#[derive(Debug, Default)]
#[must_use]
pub struct Message(Vec<u8>);

impl Message {
    /// An automatic message from the postmaster that is stored directly in a mailbox.
    pub fn notice(name: &str, host: impl Display, to: impl Display, id: impl Display) -> Self {
        Self::default()
            .field("Return-Path", "<>")
            .sent_by_service(name, format!("postmaster@{host}"))
            .to([to])
            .message_id(format!("{id}@{host}"))
            .auto_generated()
    }

    /// Like [`from`](Self::from), but a name of plain words is not quoted.
    pub fn sent_by_service(self, name: &str, address: impl Display) -> Self {
        if name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b' ') {
            self.field("From", format!("{name} <{address}>"))
        } else {
            self.from(name, address)
        }
    }

    /// The author. `name` may be empty.
    pub fn from(self, name: &str, address: impl Display) -> Self {
        let name = Some(field_text(name)).filter(|name| !name.is_empty());
        self.write("From", &Address::new_address(name, field_text(address)))
    }

    /// The recipients.
    pub fn to(self, addresses: impl IntoIterator<Item = impl Display>) -> Self {
        self.addresses("To", addresses)
    }

    /// A field with a list of addresses. It is left out if there are none.
    pub fn addresses(self, name: &str, addresses: impl IntoIterator<Item = impl Display>) -> Self {
        let list: Vec<_> = addresses.into_iter().map(field_text).map(Address::from).collect();
        if list.is_empty() { self } else { self.write(name, &Address::new_list(list)) }
    }

    /// The subject.
    pub fn subject(self, text: impl Display) -> Self {
        self.text_field("Subject", text)
    }

    /// The Message-ID, given without angle brackets.
    pub fn message_id(self, id: impl Display) -> Self {
        self.field("Message-ID", format!("<{id}>"))
    }

    /// Asks other programs not to reply. RFC 3834 5.
    pub fn auto_generated(self) -> Self {
        self.field("Auto-Submitted", "auto-generated")
    }

    /// A structured field, which is folded but never encoded.
    pub fn field(self, name: &str, value: impl Display) -> Self {
        self.write(name, &Raw::new(field_text(value)))
    }

    /// An unstructured field. ASCII is encoded only if it cannot be folded, because programs read some subjects (RFC
    /// 7489 7.2.1.1).
    pub fn text_field(self, name: &str, text: impl Display) -> Self {
        let text = field_text(text);
        if text.is_ascii() && text.split(' ').all(|word| word.len() <= MAX_WORD) {
            self.write(name, &Raw::new(text))
        } else {
            self.write(name, &Text::new(text))
        }
    }

    /// The fields so far, for a message that exists already.
    pub fn into_fields(self) -> Vec<u8> {
        self.0
    }

    /// Adds the date (Unix milliseconds) and the body, and returns the message with CRLF line ends.
    pub fn finish(self, now_millis: i64, body: Part<'_>) -> Vec<u8> {
        let date = Date::new(now_millis.div_euclid(1000));
        let Self(mut bytes) = self.write("Date", &date).field("MIME-Version", "1.0");
        bytes.reserve(body.0.size() + MIME_OVERHEAD);
        body.0.write_part(&mut bytes);
        if !bytes.ends_with(b"\r\n") {
            bytes.extend_from_slice(b"\r\n");
        }
        bytes
    }

    fn write(mut self, name: &str, value: &impl Header) -> Self {
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b": ");
        value.write_header(&mut self.0, name.len() + 2);
        self
    }
}

/// The body of a message, or a part of it.
#[derive(Debug)]
#[must_use]
pub struct Part<'a>(MimePart<'a>);

impl<'a> Part<'a> {
    /// Plain text. It is encoded only if a line is too long for SMTP, so links and addresses stay whole in the source.
    pub fn text(text: &str) -> Self {
        let text = with_crlf(text);
        if text.lines().any(|line| line.len() > MAX_LINE) {
            return Self(MimePart::new("text/plain", text));
        }
        Self::verbatim("text/plain; charset=utf-8", text.into_bytes())
    }

    /// Text that is encoded as necessary to give short ASCII lines.
    pub fn encoded_text(media_type: &'static str, text: &str) -> Self {
        Self(MimePart::new(media_type, with_crlf(text)))
    }

    /// The bytes of a file, encoded.
    pub fn binary(media_type: &str, content: &'a [u8]) -> Self {
        Self(MimePart::new(media_type.to_owned(), content))
    }

    /// Content that must not be encoded, such as a message (RFC 2045 6.4).
    pub fn verbatim(media_type: &str, content: impl Into<Cow<'a, [u8]>>) -> Self {
        let content: Cow<'a, [u8]> = content.into();
        let encoding = if content.is_ascii() { "7bit" } else { "8bit" };
        let part = MimePart::raw(BodyPart::Binary(content));
        Self(part.header("Content-Type", Raw::new(media_type.to_owned())).transfer_encoding(encoding))
    }

    /// A complete entity: content fields that the caller has checked, an empty line, and the content.
    pub fn entity(entity: String) -> Self {
        Self(MimePart::raw(entity))
    }

    /// `multipart/SUBTYPE`; the subtype may have parameters. The boundary is a hash of the content, which therefore
    /// cannot contain it.
    pub fn multipart(subtype: &str, parts: impl IntoIterator<Item = Self>) -> Self {
        let content = BodyPart::Multipart(parts.into_iter().map(|part| part.0).collect());
        let media_type = format!("multipart/{subtype}; boundary=\"=_{}\"", &hash(&content).to_hex()[..32]);
        Self(MimePart::raw(content).header("Content-Type", Raw::new(media_type)))
    }

    /// Marks the part as an attached file.
    pub fn attached_as(self, file_name: impl Display) -> Self {
        Self(self.0.attachment(field_text(file_name)))
    }
}

/// The text with CRLF after every line, and without NUL. RFC 2045 2.7.
pub fn with_crlf(text: &str) -> String {
    let text = text.replace("\r\n", "\n").replace('\r', "\n").replace('\0', "");
    text.lines().flat_map(|line| [line, "\r\n"]).collect()
}

/// Replaces each control character with a space, so that the text can neither start another line or header field nor
/// hold a terminal escape. Unicode's line separators and bidirectional controls are not control characters, and stay.
pub fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn field_text(text: impl Display) -> String {
    one_line(&text.to_string()).trim().to_owned()
}

fn hash(content: &BodyPart<'_>) -> blake3::Hash {
    match content {
        BodyPart::Text(text) => blake3::hash(text.as_bytes()),
        BodyPart::Binary(bytes) => blake3::hash(bytes),
        BodyPart::Multipart(parts) => {
            let hashes: Vec<u8> = parts.iter().flat_map(|part| *hash(&part.contents).as_bytes()).collect();
            blake3::hash(&hashes)
        }
    }
}

#[cfg(test)]
mod tests {
    use mail_parser::MessageParser;

    use super::*;

    #[test]
    fn each_control_character_becomes_a_space() {
        assert_eq!(one_line(" a\r\nb\t\0\x1b[2J\x7f\u{85}\u{fc} "), " a  b   [2J  \u{fc} ");
    }

    #[test]
    fn no_value_adds_a_field() {
        for text in ["a\r\nBcc: e@example.net", "a\n\nb", "ü\rBcc: e\0"] {
            let header = Message::default().from(text, text).to([text]).subject(text).message_id(text);
            let bytes = header.field("X-Loop", text).finish(0, Part::text("body").attached_as(text));
            let message = String::from_utf8(bytes).unwrap();
            let (header, body) = message.split_once("\r\n\r\n").unwrap();
            assert_eq!(header.lines().filter(|line| !line.starts_with(' ')).count(), 10, "{header}");
            assert!(!header.replace("\r\n", "").contains(char::is_control), "{header}");
            assert_eq!(body, "body\r\n");
        }
    }

    #[test]
    fn text_is_read_back_and_no_line_is_too_long() {
        for text in ["Grüße, 世界".to_owned(), "x".repeat(2000), "word ".repeat(400) + "end"] {
            let bytes = Message::default().subject(&text).finish(0, Part::text(&text));
            assert!(bytes.split(|byte| *byte == b'\n').all(|line| line.len() < MAX_LINE));
            let message = MessageParser::default().parse(&bytes).unwrap();
            assert!(message.headers().get("Subject").unwrap().raw_value().is_ascii());
            assert_eq!(message.subject(), Some(text.as_str()));
            assert_eq!(message.body_text(0).unwrap().trim_end(), text);
        }
    }

    #[test]
    fn a_long_link_stays_whole() {
        let text = format!("Grüße\r\nhttps://example.org/?token={}\r\n", "a".repeat(200));
        assert!(Message::default().finish(0, Part::text(&text)).ends_with(text.as_bytes()));
    }

    #[test]
    fn a_boundary_is_repeatable_but_knowing_it_does_not_end_a_part() {
        let wrap = |content: &[u8]| {
            Message::default().finish(0, Part::multipart("mixed", [Part::verbatim("text/plain", content)]))
        };
        let inner = wrap(b"x");
        assert_eq!(inner, wrap(b"x"));
        let outer = wrap(&inner);
        let message = MessageParser::default().parse(&outer).unwrap();
        assert_eq!((message.root().parts().count(), &*message.part(1).unwrap().decoded()), (2, &inner[..]));
    }
}
