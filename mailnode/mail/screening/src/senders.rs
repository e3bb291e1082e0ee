//! Allow and deny lists of senders, and the name that a sender displays.

use mail_parser::MessageParser;
use quorumail_message::headers;

/// Who a message claims to be from, in lower case.
#[derive(Debug, Clone, Default)]
pub struct Senders {
    /// The reverse-path; `None` for `<>`.
    pub envelope: Option<String>,
    /// The addresses in the From field.
    pub authors: Vec<String>,
}

/// The lists of one domain or mailbox. An entry is a lower-case address, or a domain that includes its subdomains.
#[derive(Debug, Clone, Copy, Default)]
pub struct SenderLists<'a> {
    /// Senders whose score does not matter.
    pub allow: &'a [String],
    /// Senders whose mail is rejected.
    pub deny: &'a [String],
}

/// The list that applies to a message, with the entry that matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listed<'a> {
    /// On the allow list.
    Allowed(&'a str),
    /// On the deny list.
    Denied(&'a str),
}

impl<'a> SenderLists<'a> {
    /// The most specific entry that matches; of equal ones, that of the deny list. Anyone can write any sender, so the
    /// allow list matches only a single, authenticated author.
    pub fn find(&self, senders: &Senders, author_authenticated: bool) -> Option<Listed<'a>> {
        let proven = senders.authors.iter().filter(|_| author_authenticated && senders.authors.len() == 1);
        let allowed = best_match(self.allow, proven);
        let denied = best_match(self.deny, senders.authors.iter().chain(&senders.envelope));
        match (allowed, denied) {
            (Some(allowed), Some(denied)) if specificity(allowed) > specificity(denied) => {
                Some(Listed::Allowed(allowed))
            }
            (_, Some(denied)) => Some(Listed::Denied(denied)),
            (allowed, None) => allowed.map(Listed::Allowed),
        }
    }
}

fn best_match<'a, 'b>(
    entries: &'a [String],
    addresses: impl Iterator<Item = &'b String> + Clone,
) -> Option<&'a str> {
    let entries = entries.iter().map(String::as_str);
    entries
        .filter(|entry| addresses.clone().any(|address| matches(entry, address)))
        .max_by_key(|entry| specificity(entry))
}

fn matches(entry: &str, address: &str) -> bool {
    if entry.contains('@') {
        return entry == address;
    }
    let domain = address.rsplit_once('@').map_or("", |(_, domain)| domain);
    domain.strip_suffix(entry).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// An address is more specific than any domain, and a subdomain more than its parent.
fn specificity(entry: &str) -> usize {
    if entry.contains('@') { usize::MAX } else { entry.matches('.').count() }
}

/// The decoded display name of the first author (RFC 5322 3.4, RFC 2047).
pub fn author_name(message: &[u8]) -> Option<String> {
    let field = headers::fields(message).find(|field| field.is("From"))?;
    let header = [field.raw, b"\r\n"].concat();
    let parsed = MessageParser::default().parse_headers(header.as_slice())?;
    parsed.from()?.first()?.name().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[&str]) -> Vec<String> {
        entries.iter().map(|entry| (*entry).to_owned()).collect()
    }

    fn from(author: &str) -> Senders {
        Senders { envelope: Some("bounce@relay.test".to_owned()), authors: list(&[author]) }
    }

    #[test]
    fn the_most_specific_entry_decides_and_a_tie_denies() {
        let allow = list(&["boss@bad.test", "good.test", "both.test"]);
        let deny = list(&["bad.test", "ads.good.test", "both.test"]);
        let find = |author| SenderLists { allow: &allow, deny: &deny }.find(&from(author), true);
        assert_eq!(find("boss@bad.test"), Some(Listed::Allowed("boss@bad.test")));
        assert_eq!(find("x@mail.bad.test"), Some(Listed::Denied("bad.test")));
        assert_eq!(find("x@news.good.test"), Some(Listed::Allowed("good.test")));
        assert_eq!(find("x@ads.good.test"), Some(Listed::Denied("ads.good.test")));
        assert_eq!(find("x@both.test"), Some(Listed::Denied("both.test")));
        assert_eq!([find("x@notgood.test"), find("good.test@other.test")], [None, None]);
    }

    #[test]
    fn only_an_authenticated_author_is_allowed_but_any_claim_is_denied() {
        let entries = list(&["good.test", "relay.test"]);
        let allowing = SenderLists { allow: &entries, deny: &[] };
        assert_eq!(allowing.find(&from("x@good.test"), false), None);
        assert_eq!(allowing.find(&from("x@other.test"), true), None);
        let two = Senders { envelope: None, authors: list(&["x@good.test", "y@good.test"]) };
        assert_eq!(allowing.find(&two, true), None);
        let denying = SenderLists { allow: &[], deny: &entries };
        assert_eq!(denying.find(&from("x@other.test"), false), Some(Listed::Denied("relay.test")));
    }

    #[test]
    fn the_display_name_is_decoded() {
        let name = |from: &str| author_name(format!("To: a@b\r\nFrom: {from}\r\n\r\n").as_bytes());
        assert_eq!(name("=?utf-8?q?Jos=C3=A9_Doe?= <j@x.test>").as_deref(), Some("José Doe"));
        assert_eq!(name("\"Doe, Jo\"\r\n <j@x.test>").as_deref(), Some("Doe, Jo"));
        assert_eq!(name("j@x.test"), None);
    }
}
