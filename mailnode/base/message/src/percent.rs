//! Percent-encoding. RFC 3986 2.1.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Encodes everything except the unreserved characters of RFC 3986 2.3.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Returns `None` if an escape is incomplete or the result is not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    // The library copies an incomplete escape. A complete one becomes two bytes shorter.
    (decoded.len() + 2 * text.matches('%').count() == text.len()).then(|| decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_escapes_of_utf8_are_decoded() {
        assert_eq!(encode("a-._~ %é"), "a-._~%20%25%C3%A9");
        assert_eq!(decode("a+%20%25%c3%A9").as_deref(), Some("a+ %é"));
        for text in ["%", "%4", "%zz", "%%41", "%+5", "%FF"] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}
