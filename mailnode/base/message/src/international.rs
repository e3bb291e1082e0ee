//! International domains (RFC 5890) in addresses and header fields. Quorumail stores and compares A-labels only.

use bytes::Bytes;

use crate::{Domain, address::MAX_DOMAIN, headers};

/// The header fields of a submitted message that hold addresses. RFC 5322 3.6.2 and 3.6.3, RFC 8098 2.1.
const ADDRESS_FIELDS: [&str; 6] = ["From", "Sender", "Reply-To", "To", "Cc", "Disposition-Notification-To"];
/// Bounds the work of the conversion. No valid name is longer in UTF-8.
const MAX_UNICODE_DOMAIN: usize = 4 * MAX_DOMAIN;

/// Parses a domain that may have U-labels, mapping them as UTS #46 does.
pub fn parse_domain(name: &str) -> Option<Domain> {
    if name.is_ascii() {
        return name.parse().ok();
    }
    if name.len() > MAX_UNICODE_DOMAIN {
        return None;
    }
    idna::domain_to_ascii(name).ok()?.parse().ok()
}

/// The message with A-labels in its address fields, if that leaves its header in ASCII; such a message can be sent
/// without SMTPUTF8. `None` if the header is ASCII already, or has other UTF-8.
pub fn with_ascii_header(message: &[u8]) -> Option<Bytes> {
    let header = headers::header_section(message);
    if header.is_ascii() {
        return None;
    }
    let mut converted = Vec::with_capacity(message.len() + 64);
    for field in headers::fields(header) {
        if field.raw.is_ascii() {
            converted.extend_from_slice(field.raw);
        } else if ADDRESS_FIELDS.iter().any(|name| field.is(name)) {
            converted.extend_from_slice(with_a_labels(std::str::from_utf8(field.raw).ok()?)?.as_bytes());
        } else {
            return None;
        }
    }
    converted.extend_from_slice(&message[header.len()..]);
    Some(converted.into())
}

/// An address field in ASCII; `None` if it has UTF-8 outside of domains.
fn with_a_labels(field: &str) -> Option<String> {
    let mut out = String::with_capacity(field.len());
    let (mut quoted, mut escaped, mut comments) = (false, false, 0_usize);
    let mut rest = field;
    while let Some(c) = rest.chars().next() {
        if !c.is_ascii() {
            return None;
        }
        out.push(c);
        rest = &rest[1..];
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' if comments == 0 => quoted = !quoted,
            '(' if !quoted => comments += 1,
            ')' if !quoted => comments = comments.saturating_sub(1),
            '@' if !quoted && comments == 0 => {
                let ends_name = |c: char| c.is_ascii() && !c.is_ascii_alphanumeric() && !"-._".contains(c);
                let (name, after) = rest.split_at(rest.find(ends_name).unwrap_or(rest.len()));
                if !name.is_ascii() {
                    out.push_str(parse_domain(name)?.as_str());
                    rest = after;
                }
            }
            _ => {}
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Address;

    #[test]
    fn u_labels_and_a_labels_are_one_domain() {
        let expected = Address::parse_foreign("a@xn--bcher-kva.example").unwrap();
        for text in ["a@bücher.example", "a@BÜCHER.example", "a@bu\u{308}cher\u{3002}example"] {
            assert_eq!(Address::parse_foreign(text).unwrap().to_string(), expected.to_string());
        }
        for text in ["a@bü cher.example", "a@ü..example", "a@\u{fffd}.example", "a@ü\u{ff1e}.example"] {
            assert!(Address::parse_foreign(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_local_part_may_be_in_any_script_but_cannot_hide_text() {
        for text in ["संपर्क@x.org", "用户@x.org", "น้ำ@x.org", "😀@x.org"] {
            let address = Address::parse_foreign(text).unwrap();
            assert_eq!(address.to_string(), text);
            assert_eq!(address.needs_foreign_syntax(), text.parse::<Address>().is_err());
        }
        for text in ["a\u{202e}b@x.org", "a\u{2028}b@x.org", "a\u{85}b@x.org", "\"\u{fffd}\"@x.org"] {
            assert!(Address::parse_foreign(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_header_is_converted_only_if_that_makes_it_ascii() {
        let converted =
            with_ascii_header("To: B <b@bücher.example>,\r\n c@x.org\r\nX: y\r\n\r\nü@ü\r\n".as_bytes());
        assert_eq!(converted.unwrap(), "To: B <b@xn--bcher-kva.example>,\r\n c@x.org\r\nX: y\r\n\r\nü@ü\r\n");
        for header in [
            "To: b@x.org",
            "To: ü@bücher.example",
            "To: \"b@bücher\" <b@x.org>",
            "To: b@x.org (b@bücher)",
            "To: b@bücher.example\r\nSubject: b@bücher.example",
        ] {
            assert_eq!(with_ascii_header(format!("{header}\r\n\r\n").as_bytes()), None, "{header}");
        }
    }
}
