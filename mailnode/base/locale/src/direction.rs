//! The direction of users' text (Unicode Standard Annex 9). Webmail decides alike, in `app/mail/subject.js`.

/// Characters of the longest prefix, such as `Antwort[12]`.
const MAX_PREFIX_CHARS: usize = 12;

/// The value of `dir` for a subject. With `auto`, the Latin letters of `Re:` or of a list's tag would decide.
pub fn subject_direction(subject: &str) -> &'static str {
    let mut rest = subject.trim();
    while let Some(after) = after_prefix(rest).map(str::trim_start).filter(|after| !after.is_empty()) {
        rest = after;
    }
    if rest.chars().find(|c| c.is_alphabetic()).is_some_and(is_right_to_left) { "rtl" } else { "ltr" }
}

/// The text after a leading `[tag]`, a ticket's number, or a short word and a colon.
fn after_prefix(text: &str) -> Option<&str> {
    if let Some(numbered) = text.strip_prefix('#') {
        return Some(numbered.trim_start_matches(|c: char| c.is_ascii_digit()));
    }
    if let Some(tagged) = text.strip_prefix('[') {
        return Some(tagged.split_once(']')?.1);
    }
    let (word, rest) = text.split_once([':', '：'])?;
    let is_prefix = word.chars().count() <= MAX_PREFIX_CHARS
        && !word.trim_end().contains(' ')
        && !word.contains(is_right_to_left);
    is_prefix.then_some(rest)
}

/// The blocks of Hebrew, Arabic, Syriac, Thaana, N'Ko and Adlam.
fn is_right_to_left(c: char) -> bool {
    matches!(c, '\u{590}'..='\u{8ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' | '\u{1e900}'..='\u{1e95f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_keeps_its_direction_behind_prefixes() {
        for (subject, direction) in [
            ("Re: تقرير Excel الشهري", "rtl"),
            ("RE : AW[2]: [staff] 2027 שלום", "rtl"),
            ("#12 Re: שלום", "rtl"),
            ("تقرير: Excel", "rtl"),
            ("Report on تقرير: الشهري", "ltr"),
            ("Re: Lunch", "ltr"),
            ("[تقرير]", "rtl"),
            ("", "ltr"),
        ] {
            assert_eq!(subject_direction(subject), direction, "{subject}");
        }
    }
}
