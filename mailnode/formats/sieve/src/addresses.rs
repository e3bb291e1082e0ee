//! The addresses in a header field (RFC 5322 3.4), and their parts (RFC 5228 2.7.4, RFC 5233).

use quorumail_message::{Address, international};

use crate::error::quoted;

const DETAIL_SEPARATOR: char = '+';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressPart {
    All,
    LocalPart,
    Domain,
    User,
    Detail,
}

impl AddressPart {
    /// `None` if the address lacks this part.
    pub(crate) fn of(self, address: &str) -> Option<&str> {
        let (local, domain) = match address.rsplit_once('@') {
            Some(parts) if self != Self::All => parts,
            _ => return (self == Self::All).then_some(address),
        };
        let local = local.strip_prefix('"').and_then(|local| local.strip_suffix('"')).unwrap_or(local);
        match self {
            Self::All | Self::LocalPart => Some(local),
            Self::Domain => Some(domain),
            Self::User => local.split(DETAIL_SEPARATOR).next(),
            Self::Detail => local.split_once(DETAIL_SEPARATOR).map(|(_, detail)| detail),
        }
    }
}

/// One address of a field.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NamedAddress {
    /// Unquoted; may be empty.
    pub(crate) name: String,
    /// As written; need not be valid.
    pub(crate) address: String,
}

/// Reads an address list leniently. Comments, routes and the names of groups are left out.
pub(crate) fn parse_list(value: &str) -> Vec<NamedAddress> {
    let mut list = Vec::new();
    let (mut outside, mut inside) = (String::new(), None::<String>);
    let (mut in_angle, mut in_quotes, mut in_literal, mut comments) = (false, false, false, 0usize);
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        let current = if in_angle { inside.get_or_insert_default() } else { &mut outside };
        match c {
            '\\' if comments > 0 => _ = chars.next(),
            '\\' if in_quotes => current.extend(chars.next()),
            '(' if !in_quotes => comments += 1,
            ')' if comments > 0 => comments -= 1,
            _ if comments > 0 => {}
            '"' => {
                in_quotes = !in_quotes;
                current.push(c);
            }
            _ if in_quotes => current.push(c),
            '<' => (in_angle, inside) = (true, Some(String::new())),
            '>' => in_angle = false,
            ':' if !in_literal => current.clear(),
            ',' | ';' if !in_angle => list.extend(entry(std::mem::take(&mut outside), inside.take())),
            _ => {
                in_literal = c == '[' || (in_literal && c != ']');
                current.push(c);
            }
        }
    }
    list.extend(entry(outside, inside));
    list
}

fn entry(outside: String, inside: Option<String>) -> Option<NamedAddress> {
    let (name, address) = match inside {
        Some(inside) => (outside.replace('"', ""), inside),
        None if outside.trim().is_empty() => return None,
        None => (String::new(), outside),
    };
    Some(NamedAddress { name: name.trim().to_owned(), address: address.trim().to_owned() })
}

/// The name and the address of a script's `sieve-address`. RFC 5228 2.4.2.3.
pub(crate) fn parse_one(text: &str) -> Result<(String, Address), String> {
    let valid = |NamedAddress { name, address }: &NamedAddress| {
        let (local, domain) = address.rsplit_once('@')?;
        let address: Address = format!("{local}@{}", international::parse_domain(domain)?).parse().ok()?;
        Some((name.clone(), address))
    };
    let found = match parse_list(text).as_slice() {
        [only] => valid(only),
        _ => None,
    };
    found.ok_or_else(|| format!("{} is not a valid address", quoted(text)))
}
