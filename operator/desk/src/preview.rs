//! A plain-text view of an untrusted message, for staff who decide on quarantined mail and held list posts.

use mail_parser::{MessageParser, MimeHeaders as _};

/// Bytes from the start of a message that a preview covers. This also bounds the nesting of its parts.
pub const PREVIEW_BYTES: u32 = 64 << 10;

/// The start of a message as text, without control characters and bidirectional overrides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preview {
    /// The header section, undecoded.
    pub header: String,
    /// The first text part. HTML is converted to text.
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
        if let Some(message) = MessageParser::default().parse(start) {
            preview.text = printable(message.body_text(0).unwrap_or_default().trim());
            let names = message.attachments().map(|part| part.attachment_name().unwrap_or("(no name)"));
            preview.attachments = names.map(printable).collect();
        }
        preview
    }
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
    fn deeply_nested_and_empty_messages_have_a_preview() {
        let nested = "Content-Type:message/rfc822\n\n".repeat(100_000);
        assert!(Preview::of(nested.as_bytes(), nested.len() as u64).truncated);
        assert_eq!(Preview::of(b"", 0), Preview::default());
    }
}
