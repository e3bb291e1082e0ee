//! Compares domain names as a reader would: which belong to one site, and which only look alike.

use quorumail_text::fold;

/// Second-level labels under which many countries register names. An approximation of the Public Suffix List.
const REGISTRY_LABELS: [&str; 10] = ["ac", "co", "com", "edu", "go", "gov", "ne", "net", "or", "org"];
/// Text without a scheme or `www.` counts as a site only with one of these endings; `report.pdf` is none.
const COMMON_ENDINGS: [&str; 16] =
    ["com", "org", "net", "edu", "gov", "info", "eu", "de", "uk", "fr", "nl", "ch", "at", "au", "ca", "jp"];
/// Shorter names differ from unrelated ones by one letter too often.
const MIN_TYPO_LENGTH: usize = 7;
/// RFC 1035 2.3.4.
const MAX_NAME: usize = 253;
/// Latin letters, and the digits and the Cyrillic and Greek letters that pass for them.
const CONFUSABLES: [(char, &str); 16] = [
    ('a', "\u{430}\u{3b1}\u{251}"),
    ('c', "\u{441}"),
    ('d', "\u{501}"),
    ('e', "\u{435}"),
    ('g', "\u{261}"),
    ('h', "\u{4bb}"),
    ('j', "\u{458}"),
    ('k', "\u{43a}\u{3ba}"),
    ('l', "1i\u{131}\u{456}\u{4cf}\u{3b9}"),
    ('o', "0\u{43e}\u{3bf}"),
    ('p', "\u{440}\u{3c1}"),
    ('q', "\u{51b}"),
    ('s', "\u{455}"),
    ('v', "\u{3bd}"),
    ('x', "\u{445}"),
    ('y', "\u{443}"),
];

/// The registered part of a host name: `example.co.uk` for `www.example.co.uk`.
pub(super) fn site(host: &str) -> &str {
    let host = host.trim_end_matches('.');
    let mut labels = host.rsplit('.');
    let (top, second) = (labels.next().unwrap_or_default(), labels.next().unwrap_or_default());
    if top.bytes().all(|byte| byte.is_ascii_digit()) {
        return host;
    }
    let count = if top.len() == 2 && REGISTRY_LABELS.contains(&second) { 3 } else { 2 };
    host.rmatch_indices('.').nth(count - 1).map_or(host, |(dot, _)| &host[dot + 1..])
}

/// The host that a link's text names, if the text is nothing but a URL or a host name. `known` sites count with any
/// ending.
pub(super) fn named_host(text: &str, known: &[String]) -> Option<String> {
    let text = fold(text);
    let address = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let host = address.unwrap_or(&text).split(['/', '?', '#', ':']).next()?;
    let is_host = host.contains('.') && !host.contains('@') && !text.contains(char::is_whitespace);
    let host = idna::domain_to_ascii_strict(host.trim_end_matches('.')).ok().filter(|_| is_host)?;
    let is_meant = address.is_some()
        || host.starts_with("www.")
        || host.rsplit('.').next().is_some_and(|ending| COMMON_ENDINGS.contains(&ending))
        || known.iter().any(|known| known == site(&host));
    is_meant.then_some(host)
}

/// Whether `host` is not part of the site `genuine`, but is easily taken for it. The same name under another ending
/// does not count, because organisations often own several.
pub(super) fn imitates(host: &str, genuine: &str) -> bool {
    let candidate = site(host);
    if candidate == genuine || host.len() > MAX_NAME {
        return false;
    }
    if format!(".{host}").contains(&format!(".{genuine}.")) && !candidate.starts_with(genuine) {
        return true;
    }
    let (Some((name, ending)), Some((genuine_name, genuine_ending))) =
        (candidate.split_once('.'), genuine.split_once('.'))
    else {
        return false;
    };
    let is_typo = ending == genuine_ending
        && genuine_name.len() >= MIN_TYPO_LENGTH
        && differ_by_one_edit(name.as_bytes(), genuine_name.as_bytes());
    name != genuine_name && (is_typo || skeleton(name) == skeleton(genuine_name))
}

/// Whether a label mixes Latin letters with Cyrillic or Greek ones. UTS 39 5.1.
pub(super) fn mixes_scripts(host: &str) -> bool {
    idna::domain_to_unicode(host).0.split('.').any(|label| {
        label.contains(|c: char| c.is_ascii_alphabetic())
            && label.contains(|c: char| matches!(c, '\u{370}'..='\u{52f}'))
    })
}

/// The same text for all labels that look alike. UTS 39 4.
fn skeleton(label: &str) -> String {
    let latin =
        |c: char| CONFUSABLES.iter().find(|(_, others)| others.contains(c)).map_or(c, |(latin, _)| *latin);
    let folded = fold(&idna::domain_to_unicode(label).0);
    let letters = folded.chars().filter(|c| !matches!(c, '-' | '\u{300}'..='\u{36f}'));
    letters.map(latin).collect::<String>().replace("rn", "m").replace("vv", "w")
}

/// One letter added, removed or replaced, or two neighbours swapped.
fn differ_by_one_edit(one: &[u8], other: &[u8]) -> bool {
    let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let (one, other) = (&one[common..], &other[common..]);
    let common = one.iter().rev().zip(other.iter().rev()).take_while(|(a, b)| a == b).count();
    match (&one[..one.len() - common], &other[..other.len() - common]) {
        ([_], []) | ([], [_]) | ([_], [_]) => true,
        ([a, b], [c, d]) => a == d && b == c,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_of_one_organisation_are_one_site() {
        let hosts = ["a.b.example.org.", "www.example.co.uk", "example.de", "192.0.2.1", "localhost"];
        assert_eq!(hosts.map(site), ["example.org", "example.co.uk", "example.de", "192.0.2.1", "localhost"]);
    }

    #[test]
    fn look_alikes_are_found_and_relatives_are_not() {
        let cyrillic = idna::domain_to_ascii("ex\u{430}mple.org").unwrap();
        for host in
            ["examp1e.org", "exarnple.com", "exmaple.org", "ex-ample.org", "example.org.evil.test", &cyrillic]
        {
            assert!(imitates(host, "example.org"), "{host}");
        }
        for host in ["example.org", "mail.example.org", "example.com", "example.org.uk", "sample.org", "org"]
        {
            assert!(!imitates(host, "example.org"), "{host}");
        }
        assert!(!imitates("acne.org", "acme.org"));
        assert!(mixes_scripts(&cyrillic) && !mixes_scripts("xn--mnchen-3ya.de"));
    }

    #[test]
    fn only_text_that_reads_as_an_address_names_a_host() {
        let named = |text| named_host(text, &["corp.example".to_owned()]);
        assert_eq!(named("HTTPS://Bank.example/login").as_deref(), Some("bank.example"));
        assert_eq!(named("bank.com").as_deref(), Some("bank.com"));
        assert_eq!(named("sso.corp.example").as_deref(), Some("sso.corp.example"));
        for text in ["report.pdf", "Read more at bank.com", "1.2.3", "bob@bank.com", "...", ""] {
            assert_eq!(named(text), None, "{text}");
        }
    }
}
