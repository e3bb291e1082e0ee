//! Removes the signatures of mailed links from what staff can read.
//!
//! An answer or a bounce usually quotes the desk's message. With its link, an agent could approve a change, accept work
//! or give a rating in the recipient's name.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use mail_parser::Encoding;
use quorumail_message::mime::{self, Content, Part};

/// A [link](crate::link) ends in its expiry time, a dot and its signature in hexadecimal.
const EXPIRY_DIGITS: usize = 10;
const SIGNATURE_DIGITS: usize = 64;
/// Less than this of a signature is of no use.
const MIN_SIGNATURE_DIGITS: usize = 32;
/// Levels of encoded messages within encoded messages that are searched.
const MAX_DEPTH: usize = 3;

/// What wrapping, quoting, soft line breaks (RFC 2045 6.7) and UTF-16 put into a link.
fn is_filler(byte: u8) -> bool {
    byte.is_ascii_whitespace() || b">|=\0".contains(&byte)
}

/// The offsets of the digits of all signatures.
fn signatures(bytes: &[u8]) -> Vec<usize> {
    let (mut found, mut digits) = (Vec::new(), 0);
    for (at, byte) in bytes.iter().enumerate().filter(|(_, byte)| !is_filler(**byte)) {
        if *byte == b'.' && digits >= EXPIRY_DIGITS {
            let rest = (at + 1..bytes.len()).filter(|at| !is_filler(bytes[*at]));
            let hex: Vec<_> =
                rest.take_while(|at| bytes[*at].is_ascii_hexdigit()).take(SIGNATURE_DIGITS).collect();
            if hex.len() >= MIN_SIGNATURE_DIGITS {
                found.extend(hex);
            }
        }
        digits = if byte.is_ascii_digit() { digits + 1 } else { 0 };
    }
    found
}

/// Overwrites the signatures, and returns whether there were any.
fn overwrite(bytes: &mut [u8]) -> bool {
    let found = signatures(bytes);
    found.iter().for_each(|at| bytes[*at] = b'x');
    !found.is_empty()
}

pub(super) fn text(text: String) -> String {
    let mut bytes = text.into_bytes();
    overwrite(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Redacts a message or any other file, including its encoded parts. A file without links stays as it is.
pub(super) fn file(mut content: Vec<u8>) -> Vec<u8> {
    redact(&mut content, MAX_DEPTH);
    content
}

fn redact(content: &mut Vec<u8>, depth: usize) -> bool {
    let (mut parts, mut is_changed) = (Vec::new(), false);
    if depth > 0 {
        leaves(mime::walk(content), &mut parts);
    }
    // From the end, so that a replacement does not move the remaining parts.
    for part in parts.into_iter().rev() {
        let encoding = mime::field(&content[part.header], "Content-Transfer-Encoding").unwrap_or_default();
        let is_base64 = encoding.eq_ignore_ascii_case(b"base64");
        let decoded = if is_base64 {
            Some(Encoding::Base64.decode(&content[part.body.clone()]).into_owned())
        } else if encoding.eq_ignore_ascii_case(b"quoted-printable") {
            Some(Encoding::QuotedPrintable.decode(&content[part.body.clone()]).into_owned())
        } else {
            None
        };
        if let Some(mut decoded) = decoded
            && redact(&mut decoded, depth - 1)
        {
            // The body of an encoded message includes the line break before the next delimiter.
            let length = content[part.body.clone()].trim_ascii_end().len();
            let (end, encoded) = if is_base64 {
                (part.body.start + length, base64(&decoded))
            } else {
                (part.body.end, quoted_printable(&decoded))
            };
            content.splice(part.body.start..end, encoded);
            is_changed = true;
        }
    }
    overwrite(content) || is_changed
}

fn leaves(part: Part, found: &mut Vec<Part>) {
    match part.content {
        Content::Multipart(children) => children.into_iter().for_each(|child| leaves(child, found)),
        // Some programs encode an attached message, which then seems to have no header and no parts.
        Content::Message(inner) if inner.body.is_empty() => {
            found.push(Part { content: Content::Leaf, ..part })
        }
        Content::Message(inner) => leaves(*inner, found),
        Content::Leaf => found.push(part),
    }
}

/// In lines of 76 characters (RFC 2045 6.8).
fn base64(bytes: &[u8]) -> Vec<u8> {
    bytes.chunks(57).map(|line| STANDARD.encode(line)).collect::<Vec<_>>().join("\r\n").into_bytes()
}

/// RFC 2045 6.7. Hyphens are encoded, so that no line becomes a MIME delimiter.
fn quoted_printable(bytes: &[u8]) -> Vec<u8> {
    let encode = |byte: &u8| match byte {
        b'!'..=b'~' if !b"=-".contains(byte) => char::from(*byte).to_string(),
        _ => format!("={byte:02X}"),
    };
    let lines = bytes.chunks(25).map(|line| line.iter().map(encode).collect::<String>());
    lines.collect::<Vec<_>>().join("=\r\n").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::{super::body::Body, *};

    fn link(digit: &str) -> String {
        format!("https://a.example/approve/MTI.1800000000.{}", digit.repeat(SIGNATURE_DIGITS))
    }

    #[test]
    fn a_signature_is_removed_wherever_its_line_was_wrapped() {
        for at in 0..link("f").len() {
            let quoted = |link: String| format!("é\n> {}\n> > {} face", &link[..at], &link[at..]);
            assert_eq!(text(quoted(link("f"))), quoted(link("x")));
        }
        let checksum = format!("Version 1.\n{}", "f".repeat(64));
        assert_eq!(text(checksum.clone()), checksum);
    }

    #[test]
    fn encoded_parts_are_redacted_and_others_keep_their_bytes() {
        let message = |text: &str| {
            let part = |kind: &str, encoding: &str, body: Vec<u8>| {
                let header = format!("--b\r\nContent-Type: {kind}\r\nContent-Transfer-Encoding: {encoding}");
                format!("{header}\r\n\r\n{}\r\n", String::from_utf8(body).unwrap())
            };
            let inner =
                [b"Content-Transfer-Encoding: base64\r\n\r\n".to_vec(), base64(text.as_bytes())].concat();
            let parts = [
                part("text/plain", "7bit", text.into()),
                part("text/plain", "quoted-printable", quoted_printable(format!("é - {text}").as_bytes())),
                part("text/html", "base64", base64(text.as_bytes())),
                part("message/rfc822", "7bit", inner.clone()),
                part("message/rfc822", "base64", base64(&inner)),
                part("image/png", "base64", b"AAEC\r\nAw==".to_vec()),
            ];
            format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n{}--b--\r\n", parts.concat())
                .into_bytes()
        };
        assert_eq!(file(message(&link("f"))), message(&link("x")));
        assert_eq!(Body::of(&message(&link("f"))).text, format!("{0}\n\né - {0}\n\n{0}", link("x")));
    }
}
