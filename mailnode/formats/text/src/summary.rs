//! The properties of a message that JMAP sorts and filters by. RFC 8621 4.1.4, 4.4.2.

use mail_parser::DateTime;
use quorumail_message::mime::{self, Content, Part};
use serde::{Deserialize, Serialize};

use crate::{People, base_subject, decode_header, header_in_utf8, sort_key};

/// Texts are compared by this many bytes of their sort key.
const MAX_KEY_BYTES: usize = 64;
/// The start of an address field in which its first address is looked for, in bytes.
const MAX_ADDRESS_BYTES: usize = 2048;

/// The sort keys of a message, and whether it has an attachment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The Date field in Unix seconds; `None` if it is missing or invalid.
    pub sent: Option<i64>,
    /// The [`sort_key`] of the first author's name, or else address.
    pub from: String,
    /// The same for the first recipient.
    pub to: String,
    /// The [`sort_key`] of the [`base_subject`].
    pub subject: String,
    /// Whether there is a file to offer for download, as opposed to embedded images and signatures.
    pub has_attachment: bool,
}

impl Summary {
    /// Summarises a whole message.
    pub fn of(message: &[u8]) -> Self {
        let root = mime::walk(message);
        let header = header_in_utf8(&message[root.header.clone()]);
        let field = |name: &str| mime::field(&header, name).unwrap_or_default();
        let date = DateTime::parse_rfc822(&format!("{}\r\n", String::from_utf8_lossy(&field("Date"))));
        Self {
            sent: date.filter(DateTime::is_valid).map(|date| date.to_timestamp()),
            from: short_key(&first_address(field("From"))),
            to: short_key(&first_address(field("To"))),
            subject: short_key(&base_subject(&decode_header(&field("Subject"))).text),
            has_attachment: has_attachment(message, &root),
        }
    }
}

fn short_key(text: &str) -> String {
    let mut key = sort_key(text);
    key.truncate((0..=MAX_KEY_BYTES).rev().find(|end| key.is_char_boundary(*end)).unwrap_or(0));
    key
}

fn first_address(value: Vec<u8>) -> String {
    let field = [b"To:", &value[..value.len().min(MAX_ADDRESS_BYTES)]].concat();
    let first = People::of_fields([field.as_slice()]).into_iter().flat_map(|people| people.members).next();
    first.map(|first| if first.name.is_empty() { first.address } else { first.name }).unwrap_or_default()
}

/// The depth is bounded by [`mime::MAX_DEPTH`].
fn has_attachment(message: &[u8], part: &Part) -> bool {
    if let Content::Multipart(parts) = &part.content {
        return parts.iter().any(|part| has_attachment(message, part));
    }
    let (header, media) = (&message[part.header.clone()], &part.content_type);
    if media.subtype.to_ascii_lowercase().ends_with(b"-signature") {
        return false;
    }
    let disposition =
        mime::field(header, "Content-Disposition").and_then(|value| mime::parse_disposition(&value));
    if disposition.as_ref().is_some_and(|found| found.kind.eq_ignore_ascii_case(b"attachment")) {
        return true;
    }
    if media.is("text", "plain") || media.is("text", "html") {
        let names_file = disposition.is_some_and(|found| found.parameter("filename").is_some());
        return part.header.start > 0 && (names_file || media.parameter("name").is_some());
    }
    let is_media =
        ["image", "audio", "video"].iter().any(|kind| media.kind.eq_ignore_ascii_case(kind.as_bytes()));
    !is_media || mime::field(header, "Content-ID").is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_sort_by_name_and_subjects_without_their_prefix() {
        let summary = Summary::of(
            b"From: =?utf-8?q?Alice?= <z@example.org>\r\nTo: bob@example.org, a@example.org\r\n\
              Subject: Re: plans\r\nDate: Thu, 1 Jan 1970 01:01:00 +0100\r\n\r\nHello",
        );
        assert_eq!([summary.from, summary.to, summary.subject], ["ALICE", "BOB@EXAMPLE.ORG", "PLANS"]);
        assert_eq!((summary.sent, summary.has_attachment), (Some(60), false));
        assert_eq!(Summary::of(b""), Summary::default());
    }

    #[test]
    fn embedded_images_and_signatures_are_no_attachments() {
        for (part, expected) in [
            ("Content-Type: application/pdf", true),
            ("Content-Type: image/png", true),
            ("Content-Type: text/plain; name=notes.txt", true),
            ("Content-Type: image/png\r\nContent-ID: <a>\r\nContent-Disposition: attachment", true),
            ("Content-Type: image/png\r\nContent-ID: <a>", false),
            ("Content-Type: application/pgp-signature", false),
            ("Content-Type: text/html", false),
        ] {
            let message = format!(
                "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\ntext\r\n--b\r\n{part}\r\n\r\nx\r\n--b--\r\n"
            );
            assert_eq!(Summary::of(message.as_bytes()).has_attachment, expected, "{part}");
        }
    }
}
