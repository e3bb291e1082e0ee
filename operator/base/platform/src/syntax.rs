//! The forms of host names and addresses that the resources accept, as their CEL rules have them.

use quorumail_crds::{MAX_ADDRESS, MAX_DOMAIN};

/// Labels of letters, digits and inner hyphens, in lower case; the last one begins with a letter (RFC 1123 2.1).
pub fn is_host_name(text: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let last = text.rsplit('.').next().unwrap_or_default();
    text.len() <= MAX_DOMAIN
        && text.split('.').all(label)
        && last.starts_with(|c: char| c.is_ascii_lowercase())
}

/// A dot-string (RFC 5321 4.1.2) without quotes, `@`, and a host name; in lower case.
pub fn is_address(text: &str) -> bool {
    const ATOM: &[u8] = b"abcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+/=?^_`{|}~-";
    let Some((local, domain)) = text.split_once('@') else { return false };
    let atom = |atom: &str| !atom.is_empty() && atom.bytes().all(|b| ATOM.contains(&b));
    text.len() <= MAX_ADDRESS && local.len() <= 64 && local.split('.').all(atom) && is_host_name(domain)
}

/// The distinct addresses or domains in text as users type or paste it, such as `Doe, Jo <JO@example.org>; a@b.test`.
/// They are in lower case, and not checked.
pub fn typed_addresses(text: &str) -> Vec<String> {
    let (mut found, mut seen) = (Vec::new(), std::collections::HashSet::new());
    for part in text.split(['\n', ';', '>']) {
        let (words, bracketed) =
            part.rsplit_once('<').map_or((part, None), |(name, address)| (name, Some(address)));
        let words = words.split(|c: char| c.is_whitespace() || c == ',');
        let plain = words
            .filter(|word| bracketed.is_none() || (word.contains('@') && !word.contains(['"', '\'', '('])));
        let all = plain
            .chain(bracketed)
            .map(|word| word.trim().to_lowercase().trim_start_matches("mailto:").to_owned());
        found.extend(all.filter(|word| !word.is_empty() && seen.insert(word.clone())));
    }
    found
}
