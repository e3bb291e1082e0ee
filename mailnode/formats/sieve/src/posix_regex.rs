//! POSIX extended regular expressions, translated for the `regex` crate, which never backtracks.

use std::{
    collections::{HashMap, hash_map::Entry},
    iter::Peekable,
    str::Chars,
};

use regex::{Regex, RegexBuilder};

use crate::{
    error::quoted,
    limits::{Budget, MAX_REGEX_BYTES},
};

/// Size classes of compiled expressions: the size in bytes, and the work for each byte of input.
const SIZE_CLASSES: [(usize, usize); 2] = [(16 << 10, 16), (256 << 10, 256)];
/// The work of compiling, for each byte of the size class.
const COMPILE_WORK: usize = 8;
/// Compiled expressions that a run keeps.
const MAX_CACHED: usize = 32;

pub(crate) struct PosixRegex {
    pub(crate) regex: Regex,
    /// The work for each byte of input.
    pub(crate) weight: usize,
}

/// Spares a loop from compiling its expressions again for each part.
#[derive(Default)]
pub(crate) struct RegexCache(HashMap<(String, bool), PosixRegex>);

impl RegexCache {
    pub(crate) fn get(
        &mut self,
        pattern: &str,
        ignore_case: bool,
        budget: &mut Budget,
    ) -> Result<&PosixRegex, String> {
        let key = (pattern.to_owned(), ignore_case);
        if self.0.len() == MAX_CACHED && !self.0.contains_key(&key) {
            self.0.clear();
        }
        Ok(match self.0.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(build(pattern, ignore_case, budget)?),
        })
    }
}

pub(crate) fn build(pattern: &str, ignore_case: bool, budget: &mut Budget) -> Result<PosixRegex, String> {
    if pattern.len() > MAX_REGEX_BYTES {
        return Err(format!("a regular expression may have at most {MAX_REGEX_BYTES} bytes"));
    }
    let mut builder = RegexBuilder::new(&translate(pattern));
    builder.case_insensitive(ignore_case).dot_matches_new_line(true).nest_limit(64);
    for (size, weight) in SIZE_CLASSES {
        budget.spend(size * COMPILE_WORK)?;
        match builder.size_limit(size).build() {
            Ok(regex) => return Ok(PosixRegex { regex, weight }),
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(error) => {
                let error = error.to_string();
                let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
                return Err(format!("invalid regular expression {}: {cause}", quoted(pattern)));
            }
        }
    }
    Err(format!("the regular expression {} is too complex; repeat less with {{n}}", quoted(pattern)))
}

fn translate(pattern: &str) -> String {
    let (mut out, mut chars) = (String::new(), pattern.chars().peekable());
    while let Some(c) = chars.next() {
        match c {
            '[' => bracket(&mut chars, &mut out),
            '\\' => match chars.next() {
                // GNU extensions. Their Unicode forms would be far larger.
                Some('w') => out.push_str("[[:word:]]"),
                Some('W') => out.push_str("[[:^word:]]"),
                Some('d') => out.push_str("[0-9]"),
                Some('D') => out.push_str("[^0-9]"),
                Some(edge @ ('b' | 'B' | '<' | '>')) => out.push_str(&format!("(?-u:\\{edge})")),
                Some(other) if !other.is_ascii() => out.push(other),
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            _ => out.push(c),
        }
    }
    out
}

/// In POSIX brackets a backslash is literal, a leading `]` too, and there are no set operations.
fn bracket(chars: &mut Peekable<Chars<'_>>, out: &mut String) {
    out.push('[');
    out.extend(chars.next_if_eq(&'^'));
    let mut is_first = true;
    while let Some(c) = chars.next() {
        match c {
            ']' if !is_first => return out.push(']'),
            '[' if chars.peek() == Some(&':') => {
                out.push('[');
                out.extend(chars.by_ref().take_while(|c| *c != ']'));
                out.push(']');
            }
            '-' if !is_first && chars.peek() != Some(&']') => out.push('-'),
            '\\' | '[' | ']' | '&' | '~' | '-' | '^' => out.extend(['\\', c]),
            _ => out.push(c),
        }
        is_first = false;
    }
}
