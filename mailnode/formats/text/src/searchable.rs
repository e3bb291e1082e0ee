//! The text that searches look at. RFC 9051 6.4.4.
//!
//! The scan and the full-text index both use it, which is why their results agree. When its output changes for some
//! message, raise the version of the index.

use std::borrow::Cow;

use quorumail_message::mime::{self, Content, Part};

use crate::{
    body::{is_text, transfer_encoding},
    decode_header, decode_parameter, decode_transfer, fold,
    fold::fold_into,
    part_text,
};

/// Levels of attached messages that are unpacked although they have a transfer encoding (RFC 2046 5.2.1 forbids one).
const MAX_ENCODED_DEPTH: usize = 2;

/// A message decoded and [folded](fold()).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Searchable {
    /// One line `name: value` for each field of the message and of its MIME parts, and one for each file name.
    pub headers: String,
    /// All text parts, delivery reports, and attached messages with their headers.
    pub body: String,
}

impl Searchable {
    /// Decodes a whole message.
    pub fn of(message: &[u8]) -> Self {
        let mut text = Self::default();
        let root = mime::walk(message);
        push_header(&message[root.header.clone()], &mut text.headers);
        text.push_content(message, &root, 0);
        text
    }

    /// The octets of a message that [`Searchable::of`] would decode, found without decoding or copying them.
    pub fn source_len(message: &[u8]) -> usize {
        let root = mime::walk(message);
        let (mut len, mut open) = (0, vec![&root]);
        while let Some(part) = open.pop() {
            len += part.header.len();
            match &part.content {
                Content::Multipart(parts) if !parts.is_empty() => open.extend(parts),
                Content::Message(inner) => open.push(inner),
                _ if is_text(part) => len += part.body.len(),
                _ => {}
            }
        }
        len
    }

    /// Whether the body contains a folded needle (BODY).
    pub fn body_contains(&self, needle: &str) -> bool {
        contains(&self.body, needle)
    }

    /// Whether the headers or the body contain a folded needle (TEXT).
    pub fn contains(&self, needle: &str) -> bool {
        contains(&self.headers, &squeeze(needle)) || self.body_contains(needle)
    }

    /// The recursion is bounded by [`mime::MAX_DEPTH`] and [`MAX_ENCODED_DEPTH`].
    fn push_content(&mut self, message: &[u8], part: &Part, encoded_depth: usize) {
        self.push_file_names(message, part);
        match &part.content {
            Content::Multipart(parts) if !parts.is_empty() => {
                for child in parts {
                    push_header(&message[child.header.clone()], &mut self.headers);
                    self.push_content(message, child, encoded_depth);
                }
            }
            Content::Message(inner) => {
                match decode_transfer(&transfer_encoding(message, part), &message[part.body.clone()]) {
                    Some(Cow::Owned(decoded)) if encoded_depth < MAX_ENCODED_DEPTH => {
                        self.push_attached(&decoded, &mime::walk(&decoded), encoded_depth + 1);
                    }
                    Some(Cow::Owned(_)) => {}
                    _ => self.push_attached(message, inner, encoded_depth),
                }
            }
            _ if is_text(part) => {
                fold_into(&part_text(message, part), &mut self.body);
                self.body.push('\n');
            }
            _ => {}
        }
    }

    fn push_attached(&mut self, message: &[u8], root: &Part, encoded_depth: usize) {
        push_header(&message[root.header.clone()], &mut self.body);
        self.push_content(message, root, encoded_depth);
    }

    fn push_file_names(&mut self, message: &[u8], part: &Part) {
        let disposition = mime::field(&message[part.header.clone()], "Content-Disposition")
            .and_then(|value| mime::parse_disposition(&value));
        let file_name = disposition.and_then(|field| decode_parameter(&field, "filename"));
        for name in [file_name, decode_parameter(&part.content_type, "name")].into_iter().flatten() {
            self.headers.push_str(&squeeze(&fold(&name)));
            self.headers.push('\n');
        }
    }
}

fn contains(text: &str, needle: &str) -> bool {
    memchr::memmem::find(text.as_bytes(), needle.as_bytes()).is_some()
}

fn push_header(header: &[u8], out: &mut String) {
    for (name, whole) in mime::fields(header) {
        fold_into(&String::from_utf8_lossy(name), out);
        out.push_str(": ");
        out.push_str(&searchable_field(whole));
        out.push('\n');
    }
}

/// The value of a whole header field: decoded, folded and [squeezed](squeeze). An address that is written with comments
/// or white space inside it follows in its plain form, on a line of its own.
pub fn searchable_field(whole: &[u8]) -> String {
    let (name, value) = whole.split_at(memchr::memchr(b':', whole).map_or(0, |colon| colon + 1));
    let plain = str::from_utf8(value.trim_ascii()).ok();
    let plain = plain.filter(|text| text.bytes().all(|octet| matches!(octet, b' '..=b'~') && octet != b'='));
    let folded = plain.map_or_else(|| fold(&decode_header(value)), str::to_ascii_lowercase);
    let mut text = match squeeze(&folded) {
        Cow::Borrowed(_) => folded,
        Cow::Owned(squeezed) => squeezed,
    };
    let has_addresses =
        ["from:", "to:", "cc:", "bcc:"].iter().any(|field| name.eq_ignore_ascii_case(field.as_bytes()));
    if has_addresses && [" @", "@ ", ")@", "@("].iter().any(|gap| text.contains(gap)) {
        let plain = without_comments(&text);
        text.push('\n');
        text.push_str(&plain);
    }
    text
}

/// RFC 5322 4.4 allows comments and white space around the `@` of an address.
fn without_comments(addresses: &str) -> String {
    let (mut out, mut depth) = (String::new(), 0usize);
    for c in addresses.chars() {
        match c {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ if depth > 0 => {}
            ' ' if out.ends_with(['@', ' ']) => {}
            '@' => {
                out.truncate(out.trim_end().len());
                out.push(c);
            }
            _ => out.push(c),
        }
    }
    out
}

/// Replaces each run of white space with one space. Headers are compared in this form, so it does not matter how the
/// sender folded them.
pub fn squeeze(text: &str) -> Cow<'_, str> {
    if !text.contains("  ") && !text.bytes().any(|octet| octet != b' ' && octet.is_ascii_whitespace()) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if !c.is_ascii_whitespace() {
            out.push(c);
        } else if !out.ends_with(' ') {
            out.push(' ');
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn multipart(parts: &[&str]) -> Searchable {
        let parts: String = parts.iter().map(|part| format!("--b\r\n{part}\r\n")).collect();
        let header = "Subject: Quarterly\r\n\t  report\r\nContent-Type: multipart/mixed; boundary=b";
        Searchable::of(format!("{header}\r\n\r\n{parts}--b--\r\n").as_bytes())
    }

    #[test]
    fn file_names_are_found_and_binary_content_is_not() {
        let text = multipart(&["Content-Type: application/pdf\r\n\
            Content-Disposition: attachment; filename*0*=utf-8''M%C3%A4; filename*1=rz.pdf\r\n\r\nsecret"]);
        assert!(text.contains(&fold("MÄRZ.pdf")) && text.contains("quarterly report"));
        assert!(!text.contains("secret") && !text.body_contains("quarterly"));
    }

    #[test]
    fn reports_and_attached_messages_are_body() {
        let text = multipart(&[
            "Content-Type: message/delivery-status\r\n\r\nFinal-Recipient: rfc822; Gone@example.org",
            "Content-Type: message/rfc822\r\n\r\nSubject: =?utf-8?q?in_ner?=\r\n\r\nforwarded",
            "Content-Type: message/rfc822\r\nContent-Transfer-Encoding: base64\r\n\r\nDQpoZWxsbw==",
        ]);
        for needle in ["gone@example.org", "subject: in ner", "forwarded", "hello"] {
            assert!(text.body_contains(needle), "{needle}");
        }
    }

    #[test]
    fn broken_mime_is_searched_as_far_as_it_can_be_read() {
        let text = multipart(&[
            "Content-Transfer-Encoding: base64\r\n\r\nS8O2bG4=\r\n____\r\nList footer",
            "Content-Transfer-Encoding: x-unknown\r\n\r\nunknown",
            "Content-Type: multipart/alternative; boundary=missing\r\n\r\nno parts",
        ]);
        for needle in ["köln", "list footer", "unknown", "no parts"] {
            assert!(text.body_contains(&fold(needle)), "{needle}");
        }
    }

    #[test]
    fn an_address_with_comments_is_found_in_its_plain_form() {
        assert!(searchable_field(b"From: A <user (comment)@ (c) domain>\r\n").contains("<user@domain>"));
        assert_eq!(searchable_field(b"From: A (B) <user@domain>\r\n"), "a (b) <user@domain>");
    }

    proptest! {
        #[test]
        fn any_input_can_be_decoded(
            octets: Vec<u8>,
            words in "(=\\?(utf-8|utf-16|utf-7|x)\\?[QqBb]\\?[A-Za-z0-9=_ ]{0,9}\\?=?[ ä]?){0,4}",
            encoding in "base64|quoted-printable|8bit",
        ) {
            let header = format!("Subject: {words}\r\nContent-Transfer-Encoding: {encoding}\r\n\r\n");
            let message = [header.as_bytes(), &octets].concat();
            prop_assert!(Searchable::of(&message).contains("subject:"));
            prop_assert!(crate::preview(&octets).chars().count() <= crate::MAX_PREVIEW_CHARS);
        }
    }
}
