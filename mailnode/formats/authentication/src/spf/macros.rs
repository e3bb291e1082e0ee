//! Macros in SPF records: syntax and expansion. RFC 7208 7.

use std::net::IpAddr;

use quorumail_message::percent;

use crate::lookup::MAX_NAME;

/// RFC 7208 7.2: the macro letters of a domain-spec. `c`, `r` and `t` are for explanations only.
const DOMAIN_LETTERS: &str = "slodiphv";
const ALL_LETTERS: &str = "slodiphvcrt";
const DELIMITERS: &str = ".-+,/_=";

/// A name with macros: a domain-spec.
#[derive(Debug)]
pub(super) struct DomainSpec<'a>(Vec<Part<'a>>);

#[derive(Debug)]
enum Part<'a> {
    Literal(&'a str),
    /// `%%`, `%_` or `%-`.
    Escape(&'static str),
    Macro(Macro<'a>),
}

#[derive(Debug)]
struct Macro<'a> {
    /// In upper case, the value is URL-escaped.
    letter: char,
    /// How many parts to keep, from the right.
    keep: usize,
    reversed: bool,
    delimiters: &'a str,
}

/// The values of the macros.
pub(super) struct Values<'a> {
    pub(super) ip: IpAddr,
    pub(super) helo: &'a str,
    pub(super) local: &'a str,
    pub(super) sender_domain: &'a str,
    /// The domain of the record.
    pub(super) domain: &'a str,
    /// The validated name of the client.
    pub(super) client_name: &'a str,
}

impl<'a> DomainSpec<'a> {
    /// RFC 7208 7.1: a macro-string that ends in a macro or a top-level label.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let parts = parse(text, DOMAIN_LETTERS)?;
        let is_valid = match parts.last()? {
            Part::Literal(end) => is_top_label(end.strip_suffix('.').unwrap_or(end).rsplit_once('.')?.1),
            Part::Escape(_) | Part::Macro(_) => true,
        };
        is_valid.then_some(Self(parts))
    }

    /// Whether it has `%{p}`, which needs lookups.
    pub(super) fn uses_client_name(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Macro(Macro { letter: 'p' | 'P', .. })))
    }

    /// The name to query, in lower case. RFC 7208 7.3: labels are dropped from the left until it is short enough.
    pub(super) fn expand(&self, values: &Values<'_>) -> String {
        let mut expanded = String::new();
        // From the right, so that a record full of macros cannot build a huge name.
        for part in self.0.iter().rev() {
            match part {
                Part::Literal(text) | Part::Escape(text) => expanded.insert_str(0, text),
                Part::Macro(one) => expanded.insert_str(0, &one.expand(values)),
            }
            if expanded.len() > MAX_NAME + 1 {
                break;
            }
        }
        let mut name = expanded.strip_suffix('.').unwrap_or(&expanded);
        while name.len() > MAX_NAME {
            name = name.split_once('.').map_or("", |(_, rest)| rest);
        }
        name.to_ascii_lowercase()
    }
}

/// Whether the value of an unknown modifier is well formed.
pub(super) fn is_macro_string(text: &str) -> bool {
    parse(text, ALL_LETTERS).is_some()
}

fn parse<'a>(mut text: &'a str, letters: &str) -> Option<Vec<Part<'a>>> {
    let mut parts = Vec::new();
    while let Some((literal, after)) = text.split_once('%') {
        if !literal.is_empty() {
            parts.push(Part::Literal(literal));
        }
        let (part, rest) = match after.split_at_checked(1)? {
            ("%", rest) => (Part::Escape("%"), rest),
            ("_", rest) => (Part::Escape(" "), rest),
            ("-", rest) => (Part::Escape("%20"), rest),
            ("{", rest) => {
                let (inner, rest) = rest.split_once('}')?;
                (Part::Macro(Macro::parse(inner, letters)?), rest)
            }
            _ => return None,
        };
        parts.push(part);
        text = rest;
    }
    if !text.is_empty() {
        parts.push(Part::Literal(text));
    }
    Some(parts)
}

fn is_top_label(label: &str) -> bool {
    label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        && !label.bytes().all(|b| b.is_ascii_digit())
        && !label.starts_with('-')
        && !label.ends_with('-')
}

impl<'a> Macro<'a> {
    /// Parses the text between the braces.
    fn parse(text: &'a str, letters: &str) -> Option<Self> {
        let letter = text.chars().next().filter(|letter| letters.contains(letter.to_ascii_lowercase()))?;
        let rest = text[1..].trim_start_matches(|c: char| c.is_ascii_digit());
        // No digits, or more than fit: all parts.
        let keep = text[1..text.len() - rest.len()].parse().unwrap_or(usize::MAX);
        let delimiters = rest.strip_prefix(['r', 'R']).unwrap_or(rest);
        let is_valid = keep > 0 && delimiters.chars().all(|c| DELIMITERS.contains(c));
        let reversed = delimiters.len() < rest.len();
        let delimiters = if delimiters.is_empty() { "." } else { delimiters };
        is_valid.then_some(Self { letter, keep, reversed, delimiters })
    }

    fn expand(&self, values: &Values<'_>) -> String {
        let value = match self.letter.to_ascii_lowercase() {
            's' => format!("{}@{}", values.local, values.sender_domain),
            'l' => values.local.to_owned(),
            'o' => values.sender_domain.to_owned(),
            'd' => values.domain.to_owned(),
            'i' => address_labels(values.ip).join("."),
            'p' => values.client_name.to_owned(),
            'h' => values.helo.to_owned(),
            _ => reverse_zone(values.ip).to_owned(),
        };
        let mut parts: Vec<&str> = value.split(|c| self.delimiters.contains(c)).collect();
        if self.reversed {
            parts.reverse();
        }
        let value = parts[parts.len().saturating_sub(self.keep)..].join(".");
        if self.letter.is_ascii_uppercase() { percent::encode(&value) } else { value }
    }
}

/// The octets of an IPv4 address, or the nibbles of an IPv6 address.
fn address_labels(ip: IpAddr) -> Vec<String> {
    match ip {
        IpAddr::V4(ip) => ip.octets().iter().map(u8::to_string).collect(),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()).chars().map(String::from).collect(),
    }
}

fn reverse_zone(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "in-addr" } else { "ip6" }
}

/// The name of an address's PTR records.
pub(crate) fn reverse_name(ip: IpAddr) -> String {
    let mut labels = address_labels(ip);
    labels.reverse();
    format!("{}.{}.arpa", labels.join("."), reverse_zone(ip))
}
