//! The sender and subject by which a list identifies a message.

use quorumail_authentication::from;
use quorumail_locale::translate;
use quorumail_message::{headers, mime};

use crate::portal::format;

/// Bytes of a message that are read for its heading.
pub(super) const PREFIX_BYTES: u32 = 16 << 10;
const MAX_CHARS: usize = 200;

/// Plain text on one line. The sender chose it.
pub(super) struct Heading {
    pub(super) from: String,
    pub(super) subject: String,
}

impl Heading {
    /// From the first bytes of a message.
    pub(super) fn of(start: &[u8]) -> Self {
        let header = headers::header_section(start);
        let subject = mime::field(header, "Subject").map(|raw| quorumail_text::decode_header(&raw));
        let author = from::authors(header).ok().and_then(|authors| authors.into_iter().next());
        let shown = |text: Option<String>, missing: String| {
            let line = text.map(|text| format::one_line(&text, MAX_CHARS));
            line.filter(|line| !line.is_empty()).unwrap_or(missing)
        };
        let locale = crate::locale::current();
        Self {
            from: shown(author, translate!(locale, "(no sender)")),
            subject: shown(subject, translate!(locale, "(no subject)")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heading_is_decoded_and_exists_for_any_bytes() {
        let heading =
            Heading::of(b"From: A <a@x.org>\r\nSubject: =?utf-8?q?=C3=9Cber_uns?=\r\n\r\nSubject: no");
        assert_eq!((heading.from.as_str(), heading.subject.as_str()), ("a@x.org", "\u{dc}ber uns"));
        for start in [b"".as_slice(), b"\xff\x00no header", b"Subject:", b"From: \r\n\r\n"] {
            let heading = Heading::of(start);
            assert_eq!((heading.from.as_str(), heading.subject.as_str()), ("(no sender)", "(no subject)"));
        }
    }
}
