//! The authors of a message: the addresses in its From field. RFC 5322 3.4 and 3.6.2.
//!
//! DMARC, submission and mailing lists all use this parser, so they agree on the author. It tolerates sloppy display
//! names, and reports a field in which a mail client could see another address than it does.

use quorumail_message::{Domain, headers};

use crate::lookup::normalize;

/// Why the authors of a message are not known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FromError {
    /// There is no From field.
    #[error("the message has no From field")]
    Missing,
    /// The field names no domain at all, as in `From: MAILER-DAEMON`.
    #[error("the From field has no address with a domain")]
    NoDomain,
    /// RFC 5322 3.6 allows only one.
    #[error("the message has more than one From field")]
    Repeated,
    /// The field cannot be parsed, or follows a line that is no header field.
    #[error("the From field is malformed")]
    Malformed,
    /// Only from [`author_domain`]: DMARC cannot be evaluated (RFC 9989 5.3.1).
    #[error("the From field has addresses of more than one domain")]
    SeveralDomains,
}

/// The addresses in the only From field: at least one, in lower case, with A-labels in their domains.
pub fn authors(message: &[u8]) -> Result<Vec<String>, FromError> {
    // Without any field the whole message becomes the body; see `headers::prepend`.
    if headers::fields(message).next().is_none() {
        return Err(FromError::Missing);
    }
    let field = headers::fields(message).find(|field| field.is("From"));
    match (field, count_from_lines(message)) {
        (_, 2..) => Err(FromError::Repeated),
        (None, 0) => Err(FromError::Missing),
        (None, _) => Err(FromError::Malformed),
        (Some(field), _) => {
            let text = String::from_utf8_lossy(field.raw);
            addresses(text.split_once(':').map_or("", |(_, value)| value))
        }
    }
}

/// The one domain of all [`authors`], which DMARC authenticates.
pub fn author_domain(message: &[u8]) -> Result<String, FromError> {
    let authors = authors(message)?;
    let mut domains = authors.iter().map(|author| crate::results::domain_of(author));
    let first = domains.next().ok_or(FromError::NoDomain)?;
    if domains.all(|other| other == first) { Ok(first.to_owned()) } else { Err(FromError::SeveralDomains) }
}

/// Counts what a lenient client could take for a From field: it may skip invalid lines up to the first empty one, and
/// take a bare CR for a line end.
fn count_from_lines(message: &[u8]) -> usize {
    let lines =
        message.split_inclusive(|b| *b == b'\n').take_while(|line| !matches!(line, [b'\n'] | [b'\r', b'\n']));
    let header = &message[..lines.map(<[u8]>::len).sum()];
    let starts = (0..header.len()).filter(|at| *at == 0 || matches!(header[at - 1], b'\r' | b'\n'));
    let is_from = |at: &usize| {
        header[*at..].split_at_checked(4).is_some_and(|(name, rest)| {
            name.eq_ignore_ascii_case(b"From") && rest.trim_ascii_start().starts_with(b":")
        })
    };
    starts.filter(is_from).count()
}

/// One element of an address list, as far as it has been read.
#[derive(Default)]
struct Element {
    /// Without comments; after `<`, only the text inside the brackets.
    text: String,
    /// The number of `@` outside quoted strings.
    at_signs: usize,
    brackets: Brackets,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Brackets {
    #[default]
    None,
    Open,
    Closed,
}

fn addresses(value: &str) -> Result<Vec<String>, FromError> {
    if !value.contains('@') && !value.contains("=?") {
        return Err(FromError::NoDomain);
    }
    split(value).filter(|found| !found.is_empty() && !value.contains('\0')).ok_or(FromError::Malformed)
}

fn split(value: &str) -> Option<Vec<String>> {
    let mut found = Vec::new();
    let mut element = Element::default();
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        match (c, element.brackets) {
            ('(', _) => {
                skip_comment(&mut chars)?;
                element.text.push(' ');
            }
            (' ' | '\t' | '\r' | '\n', _) => element.text.push(' '),
            // Also the ends of a group (RFC 6854).
            (',' | ':' | ';', Brackets::None | Brackets::Closed) => {
                std::mem::take(&mut element).finish(&mut found)?
            }
            ('<', Brackets::None) => element = Element { brackets: Brackets::Open, ..Element::default() },
            ('>', Brackets::Open) => element.brackets = Brackets::Closed,
            (_, Brackets::Closed) | ('<' | ',' | ':' | ';', Brackets::Open) => return None,
            ('"', _) => copy_through(&mut chars, c, '"', &mut element.text)?,
            ('[', _) if element.text.ends_with('@') => copy_through(&mut chars, c, ']', &mut element.text)?,
            _ => {
                element.at_signs += usize::from(c == '@');
                element.text.push(c);
            }
        }
    }
    element.finish(&mut found)?;
    Some(found)
}

impl Element {
    /// Adds the element's address to `found`; `None` if it is malformed.
    fn finish(self, found: &mut Vec<String>) -> Option<()> {
        match (self.brackets, self.at_signs) {
            // The name of a group, or the first half of an unquoted `Doe, John <john@example.org>`.
            (Brackets::None, 0) => return Some(()),
            (Brackets::None | Brackets::Closed, 1) => {}
            _ => return None,
        }
        let (local, domain) = self.text.rsplit_once('@')?;
        let (local, domain) = (local.trim(), normalize(domain.trim()));
        let is_literal =
            domain.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).is_some_and(|inner| {
                inner.strip_prefix("ipv6:").unwrap_or(inner).parse::<std::net::IpAddr>().is_ok()
            });
        let is_name = domain.parse::<Domain>().is_ok_and(|name| name.as_str() == domain);
        // RFC 2047 5 forbids encoded words in an address, but some clients decode them.
        let is_valid = !local.is_empty() && !local.contains("=?") && (is_name || is_literal);
        is_valid.then(|| found.push(format!("{}@{domain}", local.to_lowercase())))
    }
}

/// Skips a comment whose `(` has been read. RFC 5322 3.2.2.
fn skip_comment(chars: &mut std::str::Chars<'_>) -> Option<()> {
    let mut depth = 1_usize;
    while depth > 0 {
        match chars.next()? {
            '\\' => _ = chars.next()?,
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
    }
    Some(())
}

/// Copies a quoted string or a domain literal whose `open` has been read.
fn copy_through(chars: &mut std::str::Chars<'_>, open: char, close: char, text: &mut String) -> Option<()> {
    text.push(open);
    loop {
        let c = chars.next()?;
        text.push(c);
        if c == '\\' {
            text.push(chars.next()?);
        } else if c == close {
            return Some(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(value: &str) -> Result<String, FromError> {
        authors(format!("From: {value}\r\n\r\nFrom: body@c.test\r\n").as_bytes()).map(|all| all.join(" "))
    }

    #[test]
    fn what_real_senders_write_is_understood() {
        for value in [
            "a@b.test",
            "A <A@B.test.>",
            "a@b.test (Cron (x@c.test) Daemon)",
            "\"Doe, \\\"J\\\" <x@c.test>\"\r\n <a@b.test>",
            "Doe, John <a@b.test>",
            "a@b.test <a@b.test>;",
            "[ALERT] Disk: full :) < a@b.test >",
            "Sales -> EMEA <a@b.test>",
            "=?utf-8?q?M=C3=BCller?= <a@b.test>",
            "Müller <a@b.test>",
            "Team: a@b.test;",
        ] {
            assert_eq!(of(value).as_deref(), Ok("a@b.test"), "{value}");
        }
        assert_eq!(of("a@b.test, C <c@d.test>").as_deref(), Ok("a@b.test c@d.test"));
        assert_eq!(of("a@Bücher.test").as_deref(), Ok("a@xn--bcher-kva.test"));
        assert_eq!(of("<a@[IPv6:2001:db8::1]>").as_deref(), Ok("a@[ipv6:2001:db8::1]"));
        assert_eq!(of("Mail Delivery System <MAILER-DAEMON>"), Err(FromError::NoDomain));
    }

    #[test]
    fn a_field_that_clients_could_read_differently_is_malformed() {
        for value in [
            "<ceo@bank.test> <x@c.test>",
            "<ceo@bank.test> x@c.test",
            "ceo@bank.test x@c.test",
            "ceo@bank.test@c.test",
            "<ceo@bank.test",
            "ceo@bank.test>",
            "<@c.test:ceo@bank.test>",
            "ceo@bank.test(x).c.test",
            "ceo@bank.test..",
            "ceo@[bank.test]",
            "ceo@bank.test\0 <x@c.test>",
            "\"ceo@bank.test\"",
            "\"ceo@bank.test\" <>",
            "\"ceo@bank.test <x@c.test>",
            "(ceo@bank.test)",
            "=?utf-8?q?ceo=40bank.test?=",
            "=?utf-8?q?ceo=40bank.test=00?=@c.test",
        ] {
            assert_eq!(of(value), Err(FromError::Malformed), "{value}");
        }
    }

    #[test]
    fn a_second_from_field_is_found_wherever_it_hides() {
        for (header, error) in [
            ("From: x@c.test\r\nfrom : ceo@bank.test", FromError::Repeated),
            ("From: x@c.test\r\nFrom\r\n : ceo@bank.test", FromError::Repeated),
            ("From: x@c.test\r\nSubject: a\rFrom: ceo@bank.test", FromError::Repeated),
            ("From: x@c.test\r\nno field\r\nFrom: ceo@bank.test", FromError::Repeated),
            ("Subject: a\r\nno field\r\nFrom: ceo@bank.test", FromError::Malformed),
            ("Sender: ceo@bank.test", FromError::Missing),
            ("From: ceo@bank.test, x@c.test", FromError::SeveralDomains),
        ] {
            assert_eq!(author_domain(format!("{header}\r\n\r\nText\r\n").as_bytes()), Err(error), "{header}");
        }
    }
}
