//! Lists of IMAP flags. RFC 5232.

use crate::limits::MAX_FLAGS;

const SYSTEM_FLAGS: [&str; 5] = ["\\Answered", "\\Deleted", "\\Draft", "\\Flagged", "\\Seen"];
const MAX_KEYWORD_BYTES: usize = 128;

/// The flags in these space-separated lists, each once. RFC 5232 2: those that cannot be set are ignored.
pub(crate) fn parse<'a>(lists: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut flags: Vec<String> = Vec::new();
    for word in lists.into_iter().flat_map(|list| list.split_ascii_whitespace()) {
        let system = SYSTEM_FLAGS.into_iter().find(|flag| flag.eq_ignore_ascii_case(word));
        if flags.len() < MAX_FLAGS && (system.is_some() || is_keyword(word)) && !contains(&flags, word) {
            flags.push(system.unwrap_or(word).to_owned());
        }
    }
    flags
}

pub(crate) fn contains(flags: &[String], wanted: &str) -> bool {
    flags.iter().any(|flag| flag.eq_ignore_ascii_case(wanted))
}

/// RFC 9051 9: flag-keyword is an atom.
pub(crate) fn is_keyword(word: &str) -> bool {
    (1..=MAX_KEYWORD_BYTES).contains(&word.len())
        && word.bytes().all(|byte| byte.is_ascii_graphic() && !b"(){%*\"\\]".contains(&byte))
}
