//! The text that searches look at. RFC 9051 6.4.4.
//!
//! The scan and the full-text index both use it, which is why their results agree. When its output changes for some
//! message, raise the revision of the index.

use std::{borrow::Cow, ops::ControlFlow};

use quorumail_message::mime::{self, Content};

use crate::{
    Piece, body::is_text, decode_header, fold, fold::fold_into, header_in_utf8, read_pieces,
    search_form::push_unwrapped, unwrapped,
};

/// A message decoded and [folded](fold()).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Searchable {
    /// One line `name: value` for each field of the message and of its MIME parts, and one for each file name.
    pub headers: String,
    /// The visible text of each text part and delivery report on one line, with the addresses of its links. Attached
    /// messages add their headers, and wrappers the names of their files.
    pub body: String,
}

impl Searchable {
    /// Decodes a whole message.
    pub fn of(message: &[u8]) -> Self {
        let mut text = Self::default();
        read_pieces(message, |piece| {
            text.push(piece);
            ControlFlow::<()>::Continue(())
        });
        text
    }

    /// The octets of the headers and text parts of a message, found without decoding or copying them.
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
        contains(&self.body, &unwrapped(needle))
    }

    /// Whether the headers or the body contain a folded needle (TEXT).
    pub fn contains(&self, needle: &str) -> bool {
        contains(&self.headers, &squeeze(needle)) || self.body_contains(needle)
    }

    fn push(&mut self, piece: &Piece<'_>) {
        if piece.is_message && piece.is_forwarded {
            push_header(piece.header(), &mut self.body);
        } else if !piece.is_unwrapped {
            push_header(piece.header(), &mut self.headers);
        }
        for name in piece.file_names() {
            let out = if piece.is_unwrapped { &mut self.body } else { &mut self.headers };
            out.extend([&squeeze(&fold(&name)), "\n"]);
        }
        let Some(visible) = piece.visible(usize::MAX) else { return };
        for text in [visible.text, visible.extras].iter().filter(|text| !text.is_empty()) {
            push_unwrapped(&fold(text), &mut self.body);
            self.body.push('\n');
        }
    }
}

fn contains(text: &str, needle: &str) -> bool {
    memchr::memmem::find(text.as_bytes(), needle.as_bytes()).is_some()
}

fn push_header(header: &[u8], out: &mut String) {
    for (name, whole) in mime::fields(&header_in_utf8(header)) {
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
    fn invitations_and_messages_in_files_are_read_as_they_are_displayed() {
        let text = multipart(&[
            "Content-Type: text/calendar\r\n\r\nLOCATION:Room 4\\, An\r\n nex",
            "Content-Type: application/octet-stream; name=fw.eml\r\n\r\nSubject: x\r\n\r\nforwarded",
        ]);
        assert!(text.body_contains("room 4, annex") && text.body_contains("forwarded"));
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

    #[test]
    fn html_is_searched_as_it_is_displayed() {
        let text = multipart(&[
            "Content-Type: text/html\r\n\r\n<td align=\"center\">M&uuml;ller R&amp;D order&nbsp;<b>4711</b>, \
             delivery\r\n date <a href=\"https://shop.example/x\">here</a>",
            "Content-Type: text/plain; format=flowed; delsp=yes\r\n\r\n> Donau \r\n> dampfer",
        ]);
        for needle in ["Müller R&D order 4711", "delivery date", "shop.example/x", "Donaudampfer"] {
            assert!(text.body_contains(&fold(needle)), "{needle}");
        }
        assert!(!text.contains("center") && !text.contains("nbsp"));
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
