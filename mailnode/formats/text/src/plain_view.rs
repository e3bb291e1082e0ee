//! A plain-text view of an untrusted message, for those who decide on quarantined mail and held list posts.

use std::ops::ControlFlow;

use quorumail_message::mime::Content;

use crate::{plain_text, read_pieces};

/// Bytes from the start of a message that a preview covers. This also bounds the nesting of its parts.
pub const PREVIEW_BYTES: u32 = 64 << 10;

/// Hexadecimal digits in a row that may be part of a link's signature, which has 64 and may be wrapped over lines.
const SIGNATURE_DIGITS: usize = 20;

/// The start of a message as text, without control characters and bidirectional overrides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preview {
    /// The header section, undecoded.
    pub header: String,
    /// The first text part. HTML is converted to text, and signed links are made unusable.
    pub text: String,
    /// The file names of the attachments.
    pub attachments: Vec<String>,
    /// Whether the message goes on beyond [`PREVIEW_BYTES`].
    pub truncated: bool,
}

impl Preview {
    /// The preview of a message of `size` bytes that begins with `start`.
    pub fn of(start: &[u8], size: u64) -> Self {
        let start = &start[..start.len().min(PREVIEW_BYTES as usize)];
        let raw = String::from_utf8_lossy(start);
        let header: Vec<&str> = raw.lines().take_while(|line| !line.is_empty()).collect();
        let mut preview = Self {
            header: printable(&header.join("\n")),
            truncated: size > start.len() as u64,
            ..Self::default()
        };
        read_pieces(start, |piece| {
            let name = piece.file_name();
            if piece.is_body() && (piece.is_message || name.is_none()) {
                if preview.text.is_empty() && !piece.is_forwarded {
                    let source = piece.source_text(usize::MAX).unwrap_or_default();
                    let text = if piece.is_html() { plain_text(&source).into() } else { source };
                    preview.text = without_signatures(&printable(text.trim()));
                }
            } else if piece.is_leaf() || matches!(piece.part.content, Content::Message(_)) {
                preview.attachments.push(printable(name.as_deref().unwrap_or("(no name)")));
            }
            ControlFlow::<()>::Continue(())
        });
        preview
    }
}

/// Held mail may carry an approver's link, which its readers must not be able to use.
fn without_signatures(text: &str) -> String {
    let hide = |piece: &str| {
        let rest = piece.trim_start_matches(|c: char| c.is_ascii_hexdigit());
        if piece.len() - rest.len() >= SIGNATURE_DIGITS {
            format!("[hidden]{rest}")
        } else {
            piece.to_owned()
        }
    };
    text.split_inclusive(|c: char| !c.is_ascii_hexdigit()).map(hide).collect()
}

/// Replaces what could disguise text, such as a right-to-left override in a file name (Unicode UAX 9, section 2).
fn printable(text: &str) -> String {
    let replace = |c: char| match c {
        '\n' | '\t' => c,
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => char::REPLACEMENT_CHARACTER,
        c if c.is_control() => char::REPLACEMENT_CHARACTER,
        c => c,
    };
    text.chars().filter(|c| *c != '\r').map(replace).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_becomes_text_and_a_file_name_cannot_be_disguised() {
        let message = "Subject: a\x1b[2J\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
            Content-Type: text/html\r\n\r\n<p>Pay <b>now</b></p>\r\n--b\r\nContent-Type: application/x\r\n\
            Content-Disposition: attachment; filename=\"bill\u{202e}fdp.exe\"\r\n\r\nMZ\r\n--b--\r\n";
        let preview = Preview::of(message.as_bytes(), message.len() as u64);
        assert_eq!((preview.text.as_str(), preview.truncated), ("Pay now", false));
        assert_eq!(preview.attachments, ["bill\u{fffd}fdp.exe"]);
        assert!(
            preview.header.starts_with("Subject: a\u{fffd}[2J\nContent-Type")
                && !preview.header.contains("Pay")
        );
    }

    #[test]
    fn a_signed_link_cannot_be_taken_from_a_preview() {
        let half = "0123456789abcdef".repeat(2);
        let message =
            format!("\r\nOpen /approve/Zm9v.17.{half}{half} or\r\n> 17.{half}\r\n> {half}, café 2026");
        let text = Preview::of(format!("Subject: s\r\n{message}").as_bytes(), 0).text;
        assert_eq!(text, "Open /approve/Zm9v.17.[hidden] or\n> 17.[hidden]\n> [hidden], café 2026");
    }

    #[test]
    fn deeply_nested_and_empty_messages_have_a_preview() {
        let nested = "Content-Type:message/rfc822\n\n".repeat(100_000);
        assert!(Preview::of(nested.as_bytes(), nested.len() as u64).truncated);
        assert_eq!(Preview::of(b"", 0), Preview::default());
    }
}
