//! Conversion from a MIME charset to UTF-8.

use std::borrow::Cow;

use mail_parser::decoders::charsets::map::charset_decoder;

/// Decodes text. Without a known charset, or with US-ASCII, octets are read as UTF-8 where they are valid and as
/// Windows-1252 elsewhere.
pub fn decode_charset<'a>(charset: Option<&str>, octets: &'a [u8]) -> Cow<'a, str> {
    let name = charset.unwrap_or_default().trim().to_ascii_lowercase();
    match name.as_str() {
        "utf-8" | "utf8" => String::from_utf8_lossy(octets),
        "" | "us-ascii" | "ascii" => undeclared(octets),
        _ if (name.starts_with("iso-8859") || name.starts_with("windows-")) && octets.is_ascii() => {
            undeclared(octets)
        }
        _ => charset_decoder(name.as_bytes())
            .map_or_else(|| undeclared(octets), |decode| decode(octets).into()),
    }
}

fn undeclared(octets: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(octets) {
        return text.into();
    }
    let Some(decode) = charset_decoder(b"windows-1252") else { return String::from_utf8_lossy(octets) };
    let mut out = String::with_capacity(octets.len());
    for chunk in octets.utf8_chunks() {
        out.push_str(chunk.valid());
        out.push_str(&decode(chunk.invalid()));
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_and_undeclared_charsets_are_decoded() {
        assert_eq!(decode_charset(Some("ISO-8859-1"), b"K\xf6ln"), "Köln");
        assert_eq!(decode_charset(Some("koi8-r"), b"\xcd\xc9\xd2"), "мир");
        assert_eq!(decode_charset(Some("iso-2022-jp"), b"\x1b$BF|K\\\x1b(B"), "日本");
        assert_eq!(decode_charset(Some("us-ascii"), "Köln".as_bytes()), "Köln");
        assert_eq!(decode_charset(Some("x-unknown"), b"K\xf6ln \xe2\x82\xac"), "Köln €");
        assert_eq!(decode_charset(None, b"\x80"), "€");
    }
}
