//! Lenient decoding of Content-Transfer-Encoding. RFC 2045 6.

use std::borrow::Cow;

/// Decodes a body; `None` if the encoding is unknown. Malformed input is decoded as far as possible: a stray `=` in
/// quoted-printable stays, and a footer that a mailing list appended to base64 is left out.
pub fn decode_transfer<'a>(encoding: &str, octets: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    decode_with_footer(encoding, octets).map(|(decoded, _)| decoded)
}

/// The decoded body, and the plain text that follows base64 data.
pub(crate) fn decode_with_footer<'a>(encoding: &str, octets: &'a [u8]) -> Option<(Cow<'a, [u8]>, &'a [u8])> {
    let name = encoding.split([';', '(']).next().unwrap_or_default().trim().trim_matches('"');
    match name.to_ascii_lowercase().as_str() {
        "" | "7bit" | "8bit" | "binary" => Some((octets.into(), &[])),
        "quoted-printable" => Some((quoted_printable(octets).into(), &[])),
        "base64" => {
            let (data, footer) = octets.split_at(footer_start(octets));
            Some((base64(data).into(), footer))
        }
        "x-uuencode" | "x-uue" | "uuencode" => Some((uudecode(octets).into(), &[])),
        _ => None,
    }
}

/// The lines `begin` and `end` have lower-case letters, which data has not.
fn uudecode(octets: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(octets.len() / 4 * 3);
    for line in octets.split(|octet| b"\r\n".contains(octet)) {
        let Some((length, data)) = line.split_first() else { continue };
        if line.iter().all(|octet| (b' '..=b'`').contains(octet)) {
            let sextet = |octet: &u8| u32::from(octet - b' ') & 63;
            let end = out.len() + sextet(length) as usize;
            for group in data.chunks(4) {
                let bits = (0..4).fold(0, |bits, at| (bits << 6) | group.get(at).map_or(0, sextet));
                out.extend_from_slice(&bits.to_be_bytes()[1..]);
            }
            // Spaces at the end of a line, which stand for zeros, get lost in transport.
            out.resize(end.min(out.len() + 45), 0);
        }
    }
    out
}

const NOT_BASE64: u8 = 0xff;
static SEXTETS: [u8; 256] = {
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut table = [NOT_BASE64; 256];
    let mut value = 0;
    while value < alphabet.len() {
        table[alphabet[value] as usize] = value as u8;
        value += 1;
    }
    table
};

/// The offset of the first line that is not base64 and follows what looks like the end of the data.
fn footer_start(octets: &[u8]) -> usize {
    let (mut offset, mut width, mut ended) = (0, 0, false);
    for raw in octets.split_inclusive(|&octet| octet == b'\n') {
        let line = raw.trim_ascii();
        let is_text = || line.iter().any(|&octet| octet != b'=' && SEXTETS[usize::from(octet)] == NOT_BASE64);
        if line.starts_with(b"--") || line.starts_with(b"__") || (ended && is_text()) {
            break;
        }
        width = width.max(line.len());
        ended = line.len() < width || line.ends_with(b"=");
        offset += raw.len();
    }
    offset
}

/// RFC 2045 6.8: characters outside the alphabet are ignored. Data may continue after padding.
pub(crate) fn base64(octets: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(octets.len() / 4 * 3 + 2);
    let (mut pending, mut bits) = (0u32, 0u32);
    for &octet in octets {
        let sextet = SEXTETS[usize::from(octet)];
        if sextet != NOT_BASE64 {
            pending = (pending << 6) | u32::from(sextet);
            bits += 6;
            if bits >= 8 {
                bits -= 8;
                out.push((pending >> bits) as u8);
            }
        } else if octet == b'=' {
            bits = 0;
        }
    }
    out
}

/// The octet that two leading hexadecimal digits stand for.
pub(crate) fn hex_pair(octets: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*octets.get(at)?).to_digit(16);
    Some((digit(0)? * 16 + digit(1)?) as u8)
}

/// RFC 2045 6.7.
pub(crate) fn quoted_printable(octets: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(octets.len());
    for raw in octets.split_inclusive(|&octet| octet == b'\n') {
        // Rule 3: white space at the end of a line was added in transport.
        let line = raw.trim_ascii_end();
        let (mut rest, line_end): (&[u8], &[u8]) = match line.strip_suffix(b"=") {
            Some(continued) => (continued, b""),
            None if raw.ends_with(b"\r\n") => (line, b"\r\n"),
            None if raw.ends_with(b"\n") => (line, b"\n"),
            None => (raw, b""),
        };
        while let Some(at) = memchr::memchr(b'=', rest) {
            out.extend_from_slice(&rest[..at]);
            let escaped = hex_pair(&rest[at + 1..]);
            out.push(escaped.unwrap_or(b'='));
            rest = &rest[at + if escaped.is_some() { 3 } else { 1 }..];
        }
        out.extend_from_slice(rest);
        out.extend_from_slice(line_end);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(encoding: &str, text: &str) -> String {
        String::from_utf8(decode_transfer(encoding, text.as_bytes()).unwrap().into_owned()).unwrap()
    }

    #[test]
    fn quoted_printable_survives_stray_equals_signs() {
        assert_eq!(decoded("Quoted-Printable", "a = b K=c3=B6= \r\nln =4 \r\nend="), "a = b Köln =4\r\nend");
    }

    #[test]
    fn base64_survives_footers_noise_and_inner_padding() {
        assert_eq!(decoded("base64", "aGVs\r\nbG8=\r\nList footer\r\n"), "hello");
        assert_eq!(decoded("base64", "aGVs\r\n______\r\nfooter\r\n"), "hel");
        assert_eq!(decoded("base64", "aGVs\r\n\r\nList footer\r\n"), "hel");
        assert_eq!(decoded("base64", "aG!Vs bG8"), "hello");
        assert_eq!(decoded("BASE64 (comment)", "aA==\r\naQ==\r\n"), "hi");
    }

    #[test]
    fn uuencoded_data_is_decoded() {
        assert_eq!(decoded("X-UUencode", "begin 644 a.txt\r\n%:&5L;&\\`\r\n`\r\nend\r\n"), "hello");
    }

    #[test]
    fn an_unknown_encoding_is_reported() {
        assert_eq!(decode_transfer("x-binhex", b"x"), None);
        assert_eq!(decoded("8bit", "a=20"), "a=20");
    }
}
