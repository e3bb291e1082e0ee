//! Domains and addresses in one canonical form.
//!
//! `parse` applies the strict rules for addresses that are configured here. [`Address::parse_foreign`] accepts what other
//! systems use in an envelope. Neither lets a control character into an address.

use std::{borrow::Cow, fmt, net::IpAddr, str::FromStr};

use serde::{Deserialize, Serialize};

/// Longest local part of a configured address, in octets. RFC 5321 4.5.3.1.1.
pub const MAX_LOCAL_PART: usize = 64;
/// Longest local part of a foreign address, in octets with its quotes. RFC 5321 4.5.3.1 asks for no limit where
/// possible; with this one an address still fits into one header line (RFC 5322 2.1.1).
pub const MAX_FOREIGN_LOCAL_PART: usize = 640;
/// Longest domain in octets. RFC 5321 4.5.3.1.2.
pub const MAX_DOMAIN: usize = 255;

/// Why a text is no address or domain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// There is no `@`, or nothing before it.
    #[error("an address must have the form local-part@domain")]
    Form,
    /// RFC 5321 4.5.3.1.1.
    #[error("the local part is longer than {MAX_LOCAL_PART} octets")]
    LocalPartTooLong,
    /// A character that needs quoting, a control character or white space.
    #[error("the local part contains an invalid character")]
    LocalPartCharacter,
    /// RFC 5321 4.1.2 and RFC 1035 2.3.1.
    #[error("the domain is not a valid host name")]
    Domain,
}

/// A domain name in lower case, without a trailing dot. In a foreign address it may be an address literal.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Domain(String);

impl Domain {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The IP address, if this is an address literal such as `[192.0.2.1]` or `[IPv6:2001:db8::1]`. RFC 5321 4.1.3.
    pub fn literal(&self) -> Option<IpAddr> {
        literal(&self.0)
    }
}

fn literal(text: &str) -> Option<IpAddr> {
    let inner = text.strip_prefix('[')?.strip_suffix(']')?;
    match inner.split_once(':') {
        Some((tag, address)) if tag.eq_ignore_ascii_case("IPv6") => address.parse().ok().map(IpAddr::V6),
        _ => inner.parse().ok().map(IpAddr::V4),
    }
}

impl FromStr for Domain {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let name = text.strip_suffix('.').unwrap_or(text);
        let label_ok = |label: &str| {
            !label.is_empty()
                && label.len() <= 63
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        };
        if name.is_empty() || name.len() > MAX_DOMAIN || !name.split('.').all(label_ok) {
            return Err(AddressError::Domain);
        }
        Ok(Self(name.to_ascii_lowercase()))
    }
}

impl TryFrom<String> for Domain {
    type Error = AddressError;
    fn try_from(text: String) -> Result<Self, AddressError> {
        text.parse()
    }
}

impl From<Domain> for String {
    fn from(domain: Domain) -> Self {
        domain.0
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A mail address. The local part keeps the case it was written in; [`Address::key`] is what is compared.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "StoredAddress", into = "String")]
pub struct Address {
    local: String,
    domain: Domain,
}

/// The text of an address in a record or a command, which may be a foreign one.
#[derive(Deserialize)]
#[serde(transparent)]
struct StoredAddress(String);

impl TryFrom<StoredAddress> for Address {
    type Error = AddressError;
    fn try_from(stored: StoredAddress) -> Result<Self, AddressError> {
        Self::parse_foreign(&stored.0)
    }
}

impl Address {
    /// Parses an address that another system chose. In addition to what `parse` accepts, it may have a long local part,
    /// a quoted one (RFC 5321 4.1.2) or an address literal. A local part with misplaced dots gets the quotes it lacks.
    /// It may also be an international address (RFC 6531 3.3), whose U-labels become A-labels.
    pub fn parse_foreign(text: &str) -> Result<Self, AddressError> {
        let (local, domain) = text.rsplit_once('@').ok_or(AddressError::Form)?;
        let content = match local.strip_prefix('"').and_then(|local| local.strip_suffix('"')) {
            Some(quoted) => Cow::Owned(unescape(quoted).ok_or(AddressError::LocalPartCharacter)?),
            None if local.chars().all(is_foreign_atext_or_dot) => Cow::Borrowed(local),
            None => return Err(AddressError::LocalPartCharacter),
        };
        if content.is_empty() {
            return Err(AddressError::Form);
        }
        let local = if content.chars().all(is_foreign_atext_or_dot) && !content.split('.').any(str::is_empty)
        {
            content.into_owned()
        } else {
            format!("\"{}\"", content.replace('\\', "\\\\").replace('"', "\\\""))
        };
        if local.len() > MAX_FOREIGN_LOCAL_PART {
            return Err(AddressError::LocalPartTooLong);
        }
        let domain = match literal(domain) {
            Some(IpAddr::V4(address)) => Domain(format!("[{address}]")),
            Some(IpAddr::V6(address)) => Domain(format!("[IPv6:{address}]")),
            None => crate::international::parse_domain(domain).ok_or(AddressError::Domain)?,
        };
        Ok(Self { local, domain })
    }

    /// Whether only [`Address::parse_foreign`] accepts it. Nodes below format level 3 cannot decode such an address.
    pub fn needs_foreign_syntax(&self) -> bool {
        self.local.len() > MAX_LOCAL_PART || !is_dot_string(&self.local) || self.domain.0.starts_with('[')
    }

    /// The addresses that this may be a subaddress of (RFC 5233), longest first: `a+b@` and `a@` for `a+b+c@`.
    pub fn bases(&self) -> impl Iterator<Item = Self> {
        let local = self.local.strip_prefix('"').unwrap_or(&self.local);
        local
            .rmatch_indices('+')
            .map(|(at, _)| &local[..at])
            .filter(|base| base.len() <= MAX_LOCAL_PART && is_dot_string(base))
            .map(|base| Self { local: base.to_owned(), domain: self.domain.clone() })
    }

    /// The part before the last `@`, in the case it was written in, and with quotes if it needs them.
    pub fn local(&self) -> &str {
        &self.local
    }

    /// The domain.
    pub fn domain(&self) -> &Domain {
        &self.domain
    }

    /// The form that is compared and looked up: all in lower case. RFC 5321 2.4 lets the receiving host decide
    /// whether the case of a local part matters; here it does not. It is an address itself, and its own key.
    pub fn key(&self) -> String {
        let local: String = self.local.chars().map(lower).collect();
        format!("{local}@{}", self.domain)
    }

    /// The same local part at another domain.
    pub fn at(&self, domain: &Domain) -> Self {
        Self { local: self.local.clone(), domain: domain.clone() }
    }
}

fn is_atext_or_dot(c: char) -> bool {
    c.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c)
}

fn is_foreign_atext_or_dot(c: char) -> bool {
    is_atext_or_dot(c) || is_visible_unicode(c)
}

/// RFC 6531 3.3 allows any character beyond ASCII. Left out are those that would break or reorder a line in a log or a
/// header field, and the replacement character, which stands for invalid UTF-8.
fn is_visible_unicode(c: char) -> bool {
    let is_directional =
        matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !(c.is_ascii()
        || c.is_control()
        || c.is_whitespace()
        || is_directional
        || c == char::REPLACEMENT_CHARACTER)
}

/// RFC 5321 4.1.2: whether a local part needs no quotes.
fn is_dot_string(local: &str) -> bool {
    local.chars().all(is_atext_or_dot) && !local.split('.').any(str::is_empty)
}

/// The content of a quoted string (RFC 5321 4.1.2), given without its outer quotes.
fn unescape(quoted: &str) -> Option<String> {
    let (mut content, mut chars) = (String::with_capacity(quoted.len()), quoted.chars());
    while let Some(c) = chars.next() {
        let c = match c {
            '\\' => chars.next()?,
            '"' => return None,
            c => c,
        };
        if !matches!(c, ' '..='~') && !is_visible_unicode(c) {
            return None;
        }
        content.push(c);
    }
    Some(content)
}

/// A character in lower case, if that is one character too: what several become need not be allowed in an address.
fn lower(c: char) -> char {
    if c.is_ascii() {
        return c.to_ascii_lowercase();
    }
    let mut lower = c.to_lowercase();
    match (lower.next(), lower.next()) {
        (Some(only), None) => only,
        _ => c,
    }
}

impl PartialEq for Address {
    fn eq(&self, other: &Self) -> bool {
        self.domain == other.domain && self.local.chars().map(lower).eq(other.local.chars().map(lower))
    }
}

impl Eq for Address {}

impl std::hash::Hash for Address {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

impl PartialOrd for Address {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Address {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.key().cmp(&other.key())
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let (local, domain) = text.rsplit_once('@').ok_or(AddressError::Form)?;
        let local = match local.strip_prefix('"').and_then(|l| l.strip_suffix('"')) {
            Some(quoted) => quoted.to_owned(),
            None => local.to_owned(),
        };
        if local.is_empty() {
            return Err(AddressError::Form);
        }
        if local.len() > MAX_LOCAL_PART {
            return Err(AddressError::LocalPartTooLong);
        }
        if !is_dot_string(&local) {
            return Err(AddressError::LocalPartCharacter);
        }
        Ok(Self { local, domain: domain.parse()? })
    }
}

impl TryFrom<String> for Address {
    type Error = AddressError;
    fn try_from(text: String) -> Result<Self, AddressError> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.local, self.domain)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn whatever_is_taken_for_an_address_is_one_in_every_form(
            text in prop_oneof!["\\PC{0,40}", "[\\PC]{1,20}@[a-zA-Z0-9.-]{1,30}", "\"?[a-zA-Z0-9İẞΣ._+]{1,20}\"?@[a-zA-Z0-9.-]{1,30}"],
        ) {
            if let Ok(address) = text.parse::<Address>() {
                prop_assert_eq!(&address.to_string().parse::<Address>().unwrap(), &address);
                let by_key: Address = address.key().parse().unwrap();
                prop_assert_eq!(by_key.key(), address.key());
                prop_assert!(!address.to_string().contains(|c: char| c.is_control() || c.is_whitespace() || "<>\"".contains(c)));
            }
        }
    }

    proptest! {
        #[test]
        fn a_foreign_address_reads_back_and_has_no_control_character(
            text in "\"?[aB.+@ <>\"\\\\\r\nİ]{1,6}\"?@(x\\.org|\\[192\\.0\\.2\\.1\\]|\\[ipv6:::1\\])",
        ) {
            if let Ok(address) = Address::parse_foreign(&text) {
                let written = address.to_string();
                prop_assert_eq!(&Address::parse_foreign(&written).unwrap().to_string(), &written);
                prop_assert_eq!(&Address::parse_foreign(&address.key()).unwrap(), &address);
                prop_assert!(!written.contains(char::is_control));
                prop_assert_eq!(address.needs_foreign_syntax(), written.parse::<Address>().is_err());
            } else {
                prop_assert!(text.parse::<Address>().is_err());
            }
        }
    }

    #[test]
    fn foreign_addresses_are_accepted_but_cannot_be_configured() {
        let long = format!("{}@x.org", "a".repeat(86));
        for (text, canonical) in [
            (long.as_str(), long.as_str()),
            ("\"ta..ro\"@x.org", "\"ta..ro\"@x.org"),
            ("taro.@x.org", "\"taro.\"@x.org"),
            (r#""a\ b@\"c\\"@X.org"#, r#""a b@\"c\\"@x.org"#),
            ("a@[192.0.2.1]", "a@[192.0.2.1]"),
            ("\"a\"@[ipv6:2001:DB8:0::1]", "a@[IPv6:2001:db8::1]"),
        ] {
            assert_eq!(Address::parse_foreign(text).unwrap().to_string(), canonical);
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
        let endless = format!("{}@x.org", "a".repeat(MAX_FOREIGN_LOCAL_PART + 1));
        for text in [
            &endless,
            "a b@x.org",
            "\"a\r\n\"@x.org",
            "\"a\"b\"@x.org",
            "\"a\\\"@x.org",
            "\"\"@x.org",
            "a@[x]",
        ] {
            assert!(Address::parse_foreign(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_subaddress_names_its_bases_longest_first() {
        let bases =
            |text| Address::parse_foreign(text).unwrap().bases().map(String::from).collect::<Vec<_>>();
        assert_eq!(bases("a+b+c@x.org"), ["a+b@x.org", "a@x.org"]);
        assert_eq!(bases("\"a+b c\"@x.org"), ["a@x.org"]);
        assert!(bases("a@x.org").is_empty() && bases("+a@x.org").is_empty());
    }

    #[test]
    fn addresses_are_compared_without_case() {
        let a: Address = "Alice@Example.ORG".parse().unwrap();
        let b: Address = "alice@example.org.".parse().unwrap();
        assert_eq!(a, b);
        assert_eq!(a.to_string(), "Alice@example.org");
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for text in [
            "",
            "alice",
            "@x",
            "a@",
            "a b@x.org",
            "a\r\n@x.org",
            "<a@x.org>",
            "a..b@x.org",
            "a@-x.org",
            "a@x..org",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text:?}");
        }
    }
}
