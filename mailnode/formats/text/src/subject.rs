//! Base subjects (RFC 5256 2.1) and the order in which text is sorted (RFC 5051).

use icu_normalizer::DecomposingNormalizerBorrowed;

/// A subject without the marks of replies, forwards and mailing lists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BaseSubject {
    /// What is left, with single spaces.
    pub text: String,
    /// Whether a mark of a reply or a forward was removed.
    pub is_reply: bool,
}

/// Characters of a subject that are considered.
const MAX_SUBJECT: usize = 1000;

/// The base subject of a decoded subject.
pub fn base_subject(subject: &str) -> BaseSubject {
    let subject: String = subject.chars().take(MAX_SUBJECT).collect();
    let spaced = subject.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
    let (mut rest, mut is_reply) = (spaced.as_str(), false);
    loop {
        rest = rest.trim_matches(' ');
        if let Some(shorter) = strip_end(rest, "(fwd)").or_else(|| strip_reply_mark(rest)) {
            (rest, is_reply) = (shorter, true);
        } else if let Some(shorter) = strip_tag(rest).filter(|shorter| !shorter.is_empty()) {
            rest = shorter;
        } else if let Some(inner) = strip_start(rest, "[fwd:").and_then(|inner| inner.strip_suffix(']')) {
            (rest, is_reply) = (inner, true);
        } else {
            return BaseSubject { text: rest.to_owned(), is_reply };
        }
    }
}

/// Text whose bytes compare as the collation `i;unicode-casemap` says: without case, and with accents after their
/// letters.
pub fn sort_key(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_uppercase();
    }
    let capital = |letter: char| {
        let mut upper = letter.to_uppercase();
        if upper.len() == 1 { upper.next().unwrap_or(letter) } else { letter }
    };
    DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars().map(capital)).collect()
}

fn strip_start<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    let (first, rest) = text.split_at_checked(start.len())?;
    first.eq_ignore_ascii_case(start).then_some(rest)
}

fn strip_end<'a>(text: &'a str, end: &str) -> Option<&'a str> {
    let (rest, last) = text.split_at_checked(text.len().checked_sub(end.len())?)?;
    last.eq_ignore_ascii_case(end).then_some(rest)
}

/// Removes a leading `[tag]`.
fn strip_tag(text: &str) -> Option<&str> {
    let (tag, rest) = text.strip_prefix('[')?.split_once(']')?;
    (!tag.contains('[')).then(|| rest.trim_start_matches(' '))
}

/// Removes a leading `Re:`, `Fw:`, `Fwd:` or `Re[2]:`.
fn strip_reply_mark(text: &str) -> Option<&str> {
    let rest = ["re", "fwd", "fw"].iter().find_map(|mark| strip_start(text, mark))?.trim_start_matches(' ');
    strip_tag(rest).unwrap_or(rest).strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_of_replies_forwards_and_lists_are_removed() {
        for (subject, text, is_reply) in [
            ("  Budget \t 2027 ", "Budget 2027", false),
            ("Re: RE : re[2]: Budget", "Budget", true),
            ("[staff] Fwd: [staff] Budget (fwd) (FWD)", "Budget", true),
            ("[Fwd: Re: Budget]", "Budget", true),
            ("[staff] Budget", "Budget", false),
            ("[one] [two]", "[two]", false),
            ("Report: März", "Report: März", false),
            ("Re:", "", true),
            ("ää", "ää", false),
        ] {
            assert_eq!(base_subject(subject), BaseSubject { text: text.to_owned(), is_reply }, "{subject}");
        }
    }

    #[test]
    fn names_sort_by_their_letters_whatever_their_case_and_accents() {
        let mut names = ["zoe", "Émile", "Frank", "adam", "Ärzte", "Bob"];
        names.sort_by_key(|name| sort_key(name));
        assert_eq!(names, ["adam", "Ärzte", "Bob", "Émile", "Frank", "zoe"]);
        assert_eq!(sort_key("Mu\u{308}ller"), sort_key("MÜLLER"));
    }
}
