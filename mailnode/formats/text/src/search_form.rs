//! The form in which a user's search compares [folded](crate::fold()) text: it forgives accents and typography, but
//! keeps the letters of each script apart.

use std::borrow::Cow;

use icu_normalizer::properties::CanonicalCompositionBorrowed;

use crate::without_accents;

/// Replaces apostrophes, quotation marks and dashes with those of ASCII, and removes accents and invisible marks. What
/// [`fold`](crate::fold()) took apart and a script regards as one letter is joined again, so `и` does not match `й`,
/// nor `か` `が`, nor `가` `각`.
///
/// The full-text index relies on this: the form of a word does not depend on other words, and a word is split only
/// where [`is_typographic`] says so.
pub fn search_form(folded: &str) -> Cow<'_, str> {
    if folded.is_ascii() {
        return Cow::Borrowed(folded);
    }
    let (mut out, mut rest) = (String::with_capacity(folded.len()), folded);
    while !rest.is_empty() {
        let (ascii, other) = rest.split_at(encoding_rs::Encoding::ascii_valid_up_to(rest.as_bytes()));
        let (run, after) =
            other.split_at(other.bytes().position(|octet| octet.is_ascii()).unwrap_or(other.len()));
        out.push_str(ascii);
        run.chars().for_each(|c| push(c, &mut out));
        rest = after;
    }
    if out == folded { Cow::Borrowed(folded) } else { Cow::Owned(out) }
}

/// Whether the [`search_form`] of a character is a punctuation mark of ASCII.
pub fn is_typographic(c: char) -> bool {
    punctuation(c).is_some()
}

fn punctuation(c: char) -> Option<char> {
    match c {
        '\u{2018}'..='\u{201b}' | '‹' | '›' | '′' | 'ʼ' | 'ʻ' | '\u{5f3}' => Some('\''),
        '\u{201c}'..='\u{201f}' | '«' | '»' | '\u{5f4}' => Some('"'),
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{5be}' => Some('-'),
        '\u{2044}' => Some('/'),
        _ => None,
    }
}

fn push(c: char, out: &mut String) {
    let joined = match (out.chars().next_back(), c) {
        // The acute accent that people type for an apostrophe decomposes into these two.
        (Some(' '), '\u{301}') => Some('\''),
        (Some(base @ ('и' | 'у')), '\u{306}')
        | (Some(base @ 'і'), '\u{308}')
        | (Some(base @ ('г' | 'к')), '\u{301}')
        | (Some(base), '\u{1161}'..='\u{11c2}' | '\u{3099}' | '\u{309a}') => {
            CanonicalCompositionBorrowed::new().compose(base, c)
        }
        _ => None,
    };
    if let Some(letter) = joined {
        out.pop();
        return out.push(letter);
    }
    match c {
        // Joiners, marks of direction, variation selectors, and the Arabic stretch mark.
        '\u{200c}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {}
        '\u{fe00}'..='\u{fe0f}' | '\u{61c}' | '\u{640}' => {}
        // Arabic and Persian keyboards have different characters for these two letters.
        '\u{6cc}' => out.push('\u{64a}'),
        '\u{6a9}' => out.push('\u{643}'),
        _ => match punctuation(c) {
            Some(plain) => out.push(plain),
            None => out.push_str(&without_accents(c.encode_utf8(&mut [0; 4]))),
        },
    }
}

/// Appends text with one space for each run of white space. Scripts without spaces are wrapped anywhere, so a line
/// break between two of their characters is dropped.
pub(crate) fn push_unwrapped(text: &str, out: &mut String) {
    let is_unspaced =
        |c: char| matches!(c, '\u{e00}'..='\u{eff}' | '\u{3001}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}');
    let (octets, mut copied, mut at) = (text.as_bytes(), 0, 0);
    while at < octets.len() {
        let length = octets[at..].iter().take_while(|octet| octet.is_ascii_whitespace()).count();
        if length > 1 || (length == 1 && octets[at] != b' ') {
            out.push_str(&text[copied..at]);
            copied = at + length;
            let is_wrap = text[..at].ends_with(is_unspaced)
                && text[copied..].starts_with(is_unspaced)
                && octets[at..copied].iter().all(|octet| b"\r\n".contains(octet));
            out.extend((!is_wrap).then_some(' '));
        }
        at += length + 1;
    }
    out.push_str(&text[copied..]);
}

/// The text on one line, however its sender has wrapped it.
pub fn unwrapped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    push_unwrapped(text, &mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fold;

    fn finds(needle: &str, text: &str) -> bool {
        search_form(&fold(text)).contains(&*search_form(&fold(needle)))
    }

    #[test]
    fn typography_is_forgiven_in_both_directions() {
        for (typed, printed) in [
            ("O'Brien", "O’Brien"),
            ("O'Brien", "O´Brien"),
            ("\"yes\"", "„yes“"),
            ("2024-25", "2024–25"),
            ("e-mail", "e\u{2011}mail"),
            ("10 000", "10\u{202f}000"),
            ("елка", "ёлка"),
            ("ميخواهم", "می\u{200c}خواهم"),
        ] {
            assert!(finds(typed, printed) && finds(printed, typed), "{typed}");
        }
    }

    #[test]
    fn the_letters_of_a_script_stay_apart() {
        for (needle, text) in
            [("мои", "мой"), ("мой", "мои"), ("украін", "Україна"), ("か", "が"), ("사", "산")]
        {
            assert!(!finds(needle, text) && finds(text, text), "{needle}");
        }
    }

    #[test]
    fn wrapped_lines_are_joined() {
        assert_eq!(unwrapped("a b \r\n\tc\nd  "), "a b c d ");
        assert_eq!(unwrapped("会\r\n議 東\t京 회\n의"), "会議 東 京 회 의");
    }
}
