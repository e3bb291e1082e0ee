//! Decoding of header values: unfolding, encoded words (RFC 2047) and parameters (RFC 2231).

use std::borrow::Cow;

use quorumail_message::mime::{self, ContentType};

use crate::{
    charset::detect,
    decode_charset, decode_content,
    transfer::{base64, hex_pair, quoted_printable},
};

/// RFC 2047 2 allows 75 octets; some senders write much longer words.
const MAX_WORD: usize = 4096;
/// Longest charset name with its language.
const MAX_CHARSET: usize = 64;

/// Unfolds and trims the value of a field, and decodes its encoded words. Each fold becomes one space.
pub fn decode_header(raw_value: &[u8]) -> String {
    let unfolded = unfold(raw_value.trim_ascii());
    let mut out = String::with_capacity(unfolded.len());
    // Adjacent words of one charset are decoded together, since senders split characters between them.
    let mut pending: Option<Word<'_>> = None;
    let flush = |word: Option<Word<'_>>, out: &mut String| {
        if let Some(word) = word {
            out.push_str(&decode_charset(Some(word.charset), &word.octets));
        }
    };
    let (mut done, mut at) = (0, 0);
    while let Some(found) = memchr::memchr(b'=', &unfolded[at..]) {
        let start = at + found;
        let Some((word, length)) = encoded_word(&unfolded[start..]) else {
            at = start + 1;
            continue;
        };
        let between = &unfolded[done..start];
        // RFC 2047 6.2: white space between two encoded words is dropped.
        let adjacent = pending.is_some() && between.trim_ascii().is_empty();
        match &mut pending {
            Some(previous) if adjacent && previous.continues_with(&word) => {
                previous.octets.extend(word.octets)
            }
            _ => {
                flush(pending.replace(word), &mut out);
                if !adjacent {
                    out.push_str(&decode_charset(None, between));
                }
            }
        }
        at = start + length;
        done = at;
    }
    flush(pending, &mut out);
    out.push_str(&decode_charset(None, &unfolded[done..]));
    out
}

/// A header in which the fields with raw octets of another charset are converted to UTF-8. That charset is the one of
/// the header's Content-Type, or else is detected from all those fields together.
pub fn header_in_utf8(header: &[u8]) -> Cow<'_, [u8]> {
    if str::from_utf8(header).is_ok() {
        return header.into();
    }
    let content_type = mime::field(header, "Content-Type").and_then(|value| mime::parse_content_type(&value));
    let label = content_type.as_ref().and_then(|field| str::from_utf8(field.parameter("charset")?).ok());
    let fields = || mime::fields(header).map(|(_, whole)| (whole, str::from_utf8(whole).is_ok()));
    let foreign: Vec<u8> =
        fields().filter(|(_, is_utf8)| !is_utf8).flat_map(|(whole, _)| whole).copied().collect();
    let (text, is_right) = decode_content(label, false, &foreign);
    // A charset such as UTF-16 cannot be that of a header.
    let label = label.filter(|_| is_right && text.contains(':')).unwrap_or_else(|| detect(&foreign).name());
    let mut out = Vec::with_capacity(header.len());
    for (whole, is_utf8) in fields() {
        out.extend_from_slice(
            if is_utf8 { String::from_utf8_lossy(whole) } else { decode_charset(Some(label), whole) }
                .as_bytes(),
        );
    }
    out.into()
}

fn unfold(value: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(value.len());
    let mut line_start = false;
    for &octet in value {
        match octet {
            b'\r' | b'\n' | 0 => {}
            b'\t' if line_start => out.push(b' '),
            _ => out.push(octet),
        }
        line_start = octet == b'\n';
    }
    out
}

struct Word<'a> {
    charset: &'a str,
    octets: Vec<u8>,
}

impl Word<'_> {
    /// Words in ISO 2022 or with a byte order mark carry their own state and cannot be joined.
    fn continues_with(&self, next: &Word<'_>) -> bool {
        self.charset.eq_ignore_ascii_case(next.charset)
            && !matches!(next.octets.as_slice(), [0x1b, ..] | [0xfe, 0xff, ..] | [0xff, 0xfe, ..])
    }
}

/// The length of the encoded word at the start of `octets`.
pub(crate) fn encoded_word_len(octets: &[u8]) -> Option<usize> {
    encoded_word(octets).map(|(_, length)| length)
}

/// The encoded word at the start of `octets`, and its length. Spaces in it are tolerated.
fn encoded_word(octets: &[u8]) -> Option<(Word<'_>, usize)> {
    let inner = octets.strip_prefix(b"=?")?;
    let (charset, rest) = inner.split_at(inner.iter().take(MAX_CHARSET).position(|&octet| octet == b'?')?);
    let [b'?', encoding @ (b'B' | b'b' | b'Q' | b'q'), b'?', rest @ ..] = rest else { return None };
    let end = memchr::memchr(b'?', &rest[..rest.len().min(MAX_WORD)])?;
    if rest.get(end + 1) != Some(&b'=') {
        return None;
    }
    let decoded = if encoding.eq_ignore_ascii_case(&b'B') {
        base64(&rest[..end])
    } else {
        let spaced: Vec<u8> =
            rest[..end].iter().map(|&octet| if octet == b'_' { b' ' } else { octet }).collect();
        quoted_printable(&spaced)
    };
    let length = octets.len() - rest.len() + end + 2;
    // RFC 2231 5: a language may follow the charset.
    let charset = str::from_utf8(charset).ok()?.split('*').next()?;
    Some((Word { charset, octets: decoded }, length))
}

/// The decoded value of a parameter such as `filename`, whether it is plain, in encoded words, or in the sections and
/// charset of RFC 2231.
pub fn decode_parameter(field: &ContentType, name: &str) -> Option<String> {
    let mut sections: Vec<(u32, bool, &[u8])> = Vec::new();
    for (key, value) in &field.parameters {
        let Some((base, suffix)) = str::from_utf8(key).ok().and_then(|key| key.split_once('*')) else {
            continue;
        };
        if base.eq_ignore_ascii_case(name) {
            let number = suffix.trim_end_matches('*').parse().unwrap_or(0);
            sections.push((number, suffix.is_empty() || suffix.ends_with('*'), value.as_slice()));
        }
    }
    if sections.is_empty() {
        return field.parameter(name).map(decode_header);
    }
    sections.sort_by_key(|(number, ..)| *number);
    let (mut charset, mut octets) = (None, Vec::new());
    for (number, extended, mut value) in sections {
        if extended && number == 0 {
            let mut pieces = value.splitn(3, |&octet| octet == b'\'');
            if let (Some(named), Some(_language), Some(text)) = (pieces.next(), pieces.next(), pieces.next())
            {
                (charset, value) = (str::from_utf8(named).ok(), text);
            }
        }
        while let Some((&octet, rest)) = value.split_first() {
            let escaped = hex_pair(rest).filter(|_| extended && octet == b'%');
            octets.push(escaped.unwrap_or(octet));
            value = if escaped.is_some() { &rest[2..] } else { rest };
        }
    }
    Some(if charset.is_some() {
        decode_charset(charset, &octets).into_owned()
    } else {
        decode_header(&octets)
    })
}

#[cfg(test)]
mod tests {
    use quorumail_message::mime::parse_disposition;

    use super::*;

    #[test]
    fn values_are_unfolded_and_decoded() {
        for (raw, text) in [
            (" Quarterly\r\n\treport\r\n", "Quarterly report"),
            ("=?ISO-8859-1?Q?J=FCrgen?=\r\n =?utf-8?B?IE3DvGxsZXI=?= <j@x>", "Jürgen Müller <j@x>"),
            ("=?utf-8?Q?K=C3?= =?UTF-8?Q?=B6ln_?= ok", "Köln  ok"),
            ("a =?utf-8*de?q?sch=C3=B6ne Woche?= b =?utf-8?q?c?=", "a schöne Woche b c"),
            ("1 =? 2 =?utf-8?x?y?= =?utf-8?q?open", "1 =? 2 =?utf-8?x?y?= =?utf-8?q?open"),
        ] {
            assert_eq!(decode_header(raw.as_bytes()), text);
        }
    }

    #[test]
    fn raw_fields_are_in_the_charset_of_the_body() {
        let header =
            b"Subject: \xc4\xc1\r\nTo: K\xc3\xb6ln\r\nContent-Type: text/plain; charset=koi8-r\r\n\r\n";
        assert!(header_in_utf8(header).starts_with("Subject: да\r\nTo: Köln\r\n".as_bytes()));
        let header = b"Subject: K\xf6ln\r\nContent-Type: text/plain; charset=utf-8\r\n";
        assert!(header_in_utf8(header).starts_with("Subject: Köln".as_bytes()));
    }

    #[test]
    fn file_names_are_decoded_in_every_notation() {
        for parameters in [
            "filename=\"März 1.pdf\"",
            "filename=März 1.pdf ; size=3",
            "filename=März 1.pdf (a comment)",
            "filename=März 1.pdf size=3",
            "filename==?utf-8?q?M=C3=A4rz?= =?utf-8?q?_1.pdf?=",
            "filename=\"=?utf-8?q?M=C3=A4rz_1.pdf?=\"",
            "filename*=iso-8859-1'de'M%E4rz%201.pdf",
            "filename*2=\" 1.pdf\"; filename*0*=utf-8''M%C3; filename*1*=%A4rz",
        ] {
            let field = parse_disposition(format!("attachment; {parameters}").as_bytes()).unwrap();
            assert_eq!(decode_parameter(&field, "filename").as_deref(), Some("März 1.pdf"), "{parameters}");
            assert_eq!(decode_parameter(&field, "name"), None);
        }
    }
}
