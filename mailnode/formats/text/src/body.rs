//! The text of a message's body, and its preview (RFC 8970).

use std::{borrow::Cow, ops::ControlFlow};

use quorumail_message::mime::{self, Content, Part};

use crate::{
    charset::as_labelled, decode_charset, decode_content, read_pieces, transfer::decode_with_footer,
};

/// Longest preview. RFC 8970 3.3.
pub const MAX_PREVIEW_CHARS: usize = 200;
/// Octets of a part that a preview is taken from. HTML often starts with long style sheets.
const PREVIEW_SOURCE: usize = 128 * 1024;

/// The decoded text of all text parts, those of attached messages included, each followed by a line feed. HTML keeps
/// its markup.
pub fn body_text(message: &[u8]) -> String {
    let root = mime::walk(message);
    let (mut out, mut open) = (String::new(), vec![&root]);
    while let Some(part) = open.pop() {
        match &part.content {
            Content::Multipart(parts) if !parts.is_empty() => open.extend(parts.iter().rev()),
            Content::Message(inner) => open.push(inner),
            _ if is_text(part) => {
                out.push_str(&part_text(message, part));
                out.push('\n');
            }
            _ => {}
        }
    }
    out
}

/// Whether a part without children holds text. That includes delivery reports, and a multipart whose boundary is
/// missing.
pub(crate) fn is_text(part: &Part) -> bool {
    ["text", "message", "multipart"]
        .iter()
        .any(|kind| part.content_type.kind.eq_ignore_ascii_case(kind.as_bytes()))
}

/// The body of one part of `message`, decoded from its transfer encoding and charset.
pub fn part_text<'a>(message: &'a [u8], part: &Part) -> Cow<'a, str> {
    decode(message, part, &message[part.body.clone()])
}

/// Like [`part_text`], strictly by the part's label. Rules read both.
pub fn labelled_part_text(message: &[u8], part: &Part) -> String {
    let charset = part.content_type.parameter("charset").and_then(|name| str::from_utf8(name).ok());
    let raw = &message[part.body.clone()];
    let (octets, footer) =
        decode_with_footer(&transfer_encoding(message, part), raw).unwrap_or((raw.into(), &[]));
    let footer = (!footer.is_empty()).then(|| format!("\n{}", as_labelled(None, footer)));
    as_labelled(charset, &octets).into_owned() + &footer.unwrap_or_default()
}

pub(crate) fn transfer_encoding(message: &[u8], part: &Part) -> String {
    let value = mime::field(&message[part.header.clone()], "Content-Transfer-Encoding");
    String::from_utf8_lossy(&value.unwrap_or_default()).into_owned()
}

pub(crate) fn decode<'a>(message: &[u8], part: &Part, raw: &'a [u8]) -> Cow<'a, str> {
    let charset = part.content_type.parameter("charset").and_then(|name| str::from_utf8(name).ok());
    let is_html = part.content_type.is("text", "html");
    match decode_with_footer(&transfer_encoding(message, part), raw) {
        Some((Cow::Owned(decoded), footer)) => {
            let mut text = decode_content(charset, is_html, &decoded).0.into_owned();
            if !footer.is_empty() {
                text.push('\n');
                text.push_str(&decode_charset(None, footer));
            }
            text.into()
        }
        _ => decode_content(charset, is_html, raw).0,
    }
}

/// The start of the message's text on one line, without markup and quoted lines; at most [`MAX_PREVIEW_CHARS`]
/// characters. Empty if the message has no text.
pub fn preview(message: &[u8]) -> String {
    let found = read_pieces(message, |piece| {
        let visible = (piece.is_body() && !piece.is_forwarded).then(|| piece.visible(PREVIEW_SOURCE));
        let text = visible.flatten().unwrap_or_default().text;
        let mut line = first_words(text.lines().filter(|line| !line.starts_with('>')));
        if line.is_empty() {
            line = first_words(text.lines());
        }
        if line.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(line) }
    });
    found.unwrap_or_default()
}

fn first_words<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    // Newsletters pad their first line with invisible characters.
    let is_invisible = |c: char| matches!(c, '\u{ad}' | '\u{34f}' | '\u{200b}' | '\u{200c}' | '\u{feff}');
    let words = lines
        .flat_map(|line| line.split(|c: char| c.is_whitespace() || c.is_control()))
        .filter(|word| !word.chars().all(is_invisible));
    let mut line: String = words.flat_map(|word| word.chars().chain([' '])).take(MAX_PREVIEW_CHARS).collect();
    line.truncate(line.trim_end().len());
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIXED: &[u8] = b"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
        Content-Disposition: attachment\r\n\r\nlog\r\n--b\r\nContent-Type: image/png\r\n\r\npixels\r\n--b\r\n\
        Content-Type: text/html; charset=iso-8859-1\r\n\r\n<p>K\xf6ln &amp; Bonn</p>\r\n--b--\r\n";

    #[test]
    fn the_body_text_has_all_text_parts_in_order() {
        assert_eq!(body_text(MIXED), "log\n<p>Köln &amp; Bonn</p>\n");
    }

    #[test]
    fn a_preview_is_short_and_skips_attachments_markup_and_quotes() {
        assert_eq!(preview(MIXED), "Köln & Bonn");
        assert_eq!(preview(b"\r\n> question\r\n\r\nThe  answer\r\nis no.\r\n"), "The answer is no.");
        assert_eq!(preview(format!("\r\n{}", "ä".repeat(500)).as_bytes()), "ä".repeat(MAX_PREVIEW_CHARS));
        assert_eq!(preview(b"Content-Type: image/png\r\n\r\npixels"), "");
    }
}
