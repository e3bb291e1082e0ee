//! Unicode normalisation and case folding, for comparing text without regard to case or composition.

use icu_normalizer::DecomposingNormalizerBorrowed;

/// Decomposes text (NFKD, as the collation of RFC 5051 does), folds its case fully (`ß` becomes `ss`) and removes
/// invisible characters. The result is in lower case.
pub fn fold(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    fold_into(text, &mut out);
    out
}

pub(crate) fn fold_into(mut text: &str, out: &mut String) {
    let normalizer = DecomposingNormalizerBorrowed::new_nfkd();
    while !text.is_empty() {
        let ascii = if text.is_ascii() { None } else { text.bytes().position(|octet| !octet.is_ascii()) };
        let (plain, rest) = text.split_at(ascii.unwrap_or(text.len()));
        let start = out.len();
        out.push_str(plain);
        out[start..].make_ascii_lowercase();
        // Normalisation never reorders across an ASCII character, so each run in between stands alone.
        let (run, rest) =
            rest.split_at(rest.bytes().position(|octet| octet.is_ascii()).unwrap_or(rest.len()));
        for piece in run.split_inclusive(is_phrase) {
            let decomposable = piece.trim_end_matches(is_phrase);
            normalizer.normalize_iter(decomposable.chars()).for_each(|c| push_folded(c, out));
            out.push_str(&piece[decomposable.len()..]);
        }
        text = rest;
    }
}

/// Ligatures of whole phrases. They stay as they are, because decomposing makes text up to 11 times as long.
fn is_phrase(c: char) -> bool {
    matches!(c, '\u{fdfa}' | '\u{fdfb}')
}

fn push_folded(c: char, out: &mut String) {
    match c {
        '\u{ad}' | '\u{200b}' | '\u{2060}' | '\u{feff}' => {}
        // The Turkish capital İ decomposes into I and this dot.
        '\u{307}' if out.ends_with('i') => {}
        // The detour through upper case unifies ς with σ, and ß and ẞ with ss.
        _ => out.extend(c.to_lowercase().flat_map(char::to_uppercase).flat_map(char::to_lowercase)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_composition_do_not_matter_in_any_script() {
        for (a, b) in [
            ("Müller", "MU\u{308}LLER"),
            ("Straße", "STRASSE"),
            ("STRAẞE", "strasse"),
            ("ΟΔΥΣΣΕΎΣ", "οδυσσεύς"),
            ("Йошкар", "и\u{306}ошкар"),
            ("İstanbul", "istanbul"),
            ("ISPARTA", "ısparta"),
            ("한글", "\u{1112}\u{1161}\u{11ab}\u{1100}\u{1173}\u{11af}"),
            ("ｶﾞｲﾄﾞ", "ガイド"),
            ("Việt", "vie\u{302}\u{323}t"),
            ("o\u{fb03}ce", "OFFICE"),
            ("Rech\u{ad}nung", "rechnung"),
        ] {
            assert_eq!(fold(a), fold(b), "{a} and {b}");
        }
        assert_ne!(fold("Müller"), fold("Muller"));
        assert_eq!(fold("É\u{fdfa}É"), "e\u{301}\u{fdfa}e\u{301}");
    }
}
