//! The form in which a message is sent to other systems: CRLF line ends and lines of at most 998 octets (RFC 5321
//! 2.3.8 and 4.5.3.1.6).
//!
//! Stored messages keep their long lines. The SMTP client sends this form and the DKIM signer signs it (RFC 6376 5.3),
//! so a signature stays valid although the two convert the message independently.

use std::borrow::Cow;

use crate::headers::header_section;

/// Octets of a line without its CRLF.
pub const MAX_LINE: usize = 998;

/// The message as it is sent, before dot-stuffing; borrowed if it already has that form.
///
/// A bare LF becomes CRLF. So does a bare CR in the body; in the header it becomes a space, so that it cannot start a
/// new field. A long line is folded before its last white space that fits, which leaves the meaning of a header field
/// unchanged (RFC 5322 2.2.3). Without white space, a line end and a space are inserted, as Postfix does.
pub fn transfer_form(message: &[u8]) -> Cow<'_, [u8]> {
    let is_valid = |line: &[u8]| {
        line.strip_suffix(b"\r\n").is_some_and(|text| text.len() <= MAX_LINE && !text.contains(&b'\r'))
    };
    if raw_lines(message).all(is_valid) {
        return Cow::Borrowed(message);
    }
    let (header, body) = message.split_at(header_section(message).len());
    let mut out = Vec::with_capacity(message.len() + message.len() / 64);
    for line in raw_lines(header).map(without_line_end) {
        let line: Vec<u8> = line.iter().map(|&octet| if octet == b'\r' { b' ' } else { octet }).collect();
        fold(&line, &mut out);
    }
    for line in raw_lines(body).map(without_line_end).flat_map(|line| line.split(|octet| *octet == b'\r')) {
        fold(line, &mut out);
    }
    Cow::Owned(out)
}

fn raw_lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|octet| *octet == b'\n')
}

fn without_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Appends a line and its CRLF. Every continuation starts with white space, so none can be taken for a header field, a
/// MIME boundary or the end of the data.
fn fold(mut line: &[u8], out: &mut Vec<u8>) {
    let is_blank = |octet: u8| octet == b' ' || octet == b'\t';
    let mut room = MAX_LINE;
    while line.len() > room {
        let before_blank = (1..=room).rev().find(|&at| is_blank(line[at]) && !is_blank(line[at - 1]));
        let between_characters = || (room - 3..=room).rev().find(|&at| line[at] & 0xc0 != 0x80);
        let (first, rest) = line.split_at(before_blank.or_else(between_characters).unwrap_or(room));
        out.extend_from_slice(first);
        out.extend_from_slice(b"\r\n");
        room = MAX_LINE;
        if !is_blank(rest[0]) {
            out.push(b' ');
            room -= 1;
        }
        line = rest;
    }
    out.extend_from_slice(line);
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sent(message: &str) -> String {
        String::from_utf8(transfer_form(message.as_bytes()).into_owned()).unwrap()
    }

    #[test]
    fn a_valid_message_is_not_copied() {
        let message = format!("Subject: a\r\n\r\n{}\r\n", "x".repeat(MAX_LINE));
        assert!(matches!(transfer_form(message.as_bytes()), Cow::Borrowed(_)));
    }

    #[test]
    fn a_long_field_unfolds_to_what_it_was() {
        let field = format!("References:{}", " <id@example.org>".repeat(500));
        let folded = sent(&format!("{field}\r\n\r\n"));
        assert!(folded.lines().count() > 8);
        assert_eq!(folded.replace("\r\n", ""), field);
    }

    #[test]
    fn a_line_without_white_space_is_broken_between_characters() {
        let expected = format!("\r\n{}\r\n {}\r\n", "€".repeat(332), "€".repeat(68));
        assert_eq!(sent(&format!("\r\n{}\r\n", "€".repeat(400))), expected);
    }

    #[test]
    fn a_bare_carriage_return_starts_no_header_field() {
        assert_eq!(sent("Subject: a\rFrom: b\n\nc\rd"), "Subject: a From: b\r\n\r\nc\r\nd\r\n");
    }

    proptest! {
        #[test]
        fn any_message_gets_valid_lines_and_keeps_its_text(
            message in "(To:)?([a.]{0,1200}[ \t]{0,3}[\r\n€]{0,3}){0,5}",
        ) {
            let form = sent(&message);
            prop_assert!(form.split("\r\n").all(|line| line.len() <= MAX_LINE && !line.contains(['\r', '\n'])));
            let visible = |text: &str| text.split_whitespace().collect::<String>();
            prop_assert_eq!(visible(&form), visible(&message));
            prop_assert_eq!(sent(&form), form);
        }
    }
}
