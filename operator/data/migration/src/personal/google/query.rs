//! Translates Gmail's search syntax into a Sieve test that never matches more mail.
//!
//! Gmail compares whole words. Where that cannot be said exactly, a term matches less, and a negated term more.

use crate::personal::rules::{compare, contains, has_address, joined, list, quoted};
use quorumail_types::LastingLoss;

const MAX_DEPTH: usize = 8;
const MALFORMED: &str = "its search cannot be read";

/// Where a term is searched for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Field {
    Anywhere,
    From,
    To,
    Cc,
    Subject,
    List,
}

impl Field {
    fn headers(self) -> &'static [&'static str] {
        match self {
            Self::Anywhere => &["subject", "from", "to", "cc"],
            Self::From => &["from"],
            Self::To => &["to", "cc", "bcc"],
            Self::Cc => &["cc"],
            Self::Subject => &["subject"],
            Self::List => &["list-id"],
        }
    }

    fn has_addresses(self) -> bool {
        matches!(self, Self::From | Self::To | Self::Cc)
    }
}

/// The tests for the terms of a search, of which Gmail requires all. `is_negated`: the caller negates them.
pub(super) fn tests(search: &str, field: Field, is_negated: bool) -> Result<Vec<String>, String> {
    let mut parser = Parser { rest: search };
    let tests = parser.terms(field, is_negated, 0)?;
    if parser.rest.is_empty() { Ok(tests) } else { Err(MALFORMED.to_owned()) }
}

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    fn eat(&mut self, token: &str) -> bool {
        let whole = self.rest.trim_start();
        let rest = whole.strip_prefix(token);
        self.rest = rest.unwrap_or(whole);
        rest.is_some()
    }

    /// At least one, up to a closing bracket or the end. OR binds more tightly than the space between terms.
    fn terms(&mut self, field: Field, is_negated: bool, depth: usize) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        loop {
            let mut any = vec![self.term(field, is_negated, depth)?];
            while self.eat("OR ") || self.eat("|") || (field.has_addresses() && self.eat(",")) {
                any.push(self.term(field, is_negated, depth)?);
            }
            all.push(joined("anyof", &any));
            if !self.eat("AND ") && (self.rest.is_empty() || self.rest.starts_with([')', '}'])) {
                return Ok(all);
            }
        }
    }

    fn term(&mut self, field: Field, is_negated: bool, depth: usize) -> Result<String, String> {
        if depth > MAX_DEPTH || self.eat("- ") {
            return Err(MALFORMED.to_owned());
        }
        if self.eat("-") {
            return Ok(format!("not {}", self.term(field, !is_negated, depth + 1)?));
        }
        for (open, close, joint) in [("(", ")", "allof"), ("{", "}", "anyof")] {
            if self.eat(open) {
                let tests = self.terms(field, is_negated, depth + 1)?;
                return if self.eat(close) { Ok(joined(joint, &tests)) } else { Err(MALFORMED.to_owned()) };
            }
        }
        if self.eat("\"") {
            let (words, rest) = self.rest.split_once('"').ok_or(MALFORMED)?;
            self.rest = rest;
            return phrase(field, words, is_negated);
        }
        let end = self.rest.find(|c: char| c.is_whitespace() || "(){}\"|,:".contains(c));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let Some(rest) = rest.strip_prefix(':') else {
            self.rest = rest;
            return phrase(field, word, is_negated);
        };
        self.rest = rest;
        let named = match (word.to_lowercase().as_str(), field) {
            ("from", Field::Anywhere) => Field::From,
            ("to", Field::Anywhere) => Field::To,
            ("cc", Field::Anywhere) => Field::Cc,
            ("subject", Field::Anywhere) => Field::Subject,
            ("list", Field::Anywhere) => Field::List,
            _ => return Err(LastingLoss::UnsupportedOperator.naming(format!("{word:.40}"))),
        };
        self.term(named, is_negated, depth + 1)
    }
}

/// The test for words that follow each other.
pub(super) fn phrase(field: Field, text: &str, is_negated: bool) -> Result<String, String> {
    let mut text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if field == Field::List {
        text = text.trim_matches(['<', '>']).replace('@', ".");
    } else if field.has_addresses() && text.starts_with("*@") {
        text.remove(0);
    }
    let (text, headers) = (text.as_str(), field.headers());
    let words: Vec<&str> =
        text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let is_special =
        matches!(text, "AND" | "AROUND" | "OR") || (field.has_addresses() && text.eq_ignore_ascii_case("me"));
    if words.is_empty() || is_special || text.contains('*') || text.starts_with('+') {
        return Err(LastingLoss::UnsupportedTerm.naming(quoted(&format!("{text:.40}"))));
    }
    if is_negated {
        if field == Field::Anywhere {
            return Err(LastingLoss::ExcludedWords.text().to_owned());
        }
        let each: Vec<String> = words.iter().map(|word| contains(headers, &[*word])).collect();
        return Ok(joined("allof", &each));
    }
    Ok(match text.split_once('@').filter(|_| field.has_addresses() && !text.contains([' ', '<'])) {
        Some(("", domain)) if domain.contains('.') => {
            format!("address :domain :is {} {}", list(headers), quoted(domain))
        }
        Some((local, "")) => format!("address :localpart :is {} {}", list(headers), quoted(local)),
        Some((_, domain)) if domain.contains('.') => has_address(headers, &[text]),
        _ if field == Field::Anywhere => {
            joined("anyof", &[whole_words(headers, text), whole_words(&[], text)])
        }
        _ => whole_words(headers, text),
    })
}

/// The plain search comes first, because it spares most messages the costly regular expression.
fn whole_words(headers: &[&str], text: &str) -> String {
    let mut pattern = "(^|[[:space:][:punct:]])".to_owned();
    for character in text.chars() {
        if r"\.+*?()|[]{}^$".contains(character) {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern.push_str("([[:space:][:punct:]]|$)");
    joined("allof", &[contains(headers, &[text]), compare(headers, ":regex", &[pattern.as_str()])])
}
