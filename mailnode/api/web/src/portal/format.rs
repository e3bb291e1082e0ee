//! Sizes, times and other users' text as the pages show them.

pub(crate) use quorumail_quarantine::one_line;
use quorumail_store::Timestamp;

/// A size such as `1.5 MiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    crate::locale::current().decimal(&quorumail_types::size::rounded(bytes as f64))
}

/// A time such as `3 Feb 2027, 14:05 UTC`, in the user's time zone and as the user's region writes it.
pub(crate) fn time(at: Timestamp) -> String {
    crate::locale::current().time(at.0)
}

/// A number with its noun, such as `1 message` or `2 messages`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// An error message as a sentence.
pub(crate) fn sentence(text: &str) -> String {
    let mut characters = text.trim_end_matches('.').chars();
    let first = characters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(characters).chain(['.']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_and_errors_are_written_for_users() {
        assert_eq!([0, 1023, 1024, 1_572_864].map(bytes), ["0 B", "1023 B", "1.0 KiB", "1.5 MiB"]);
        assert_eq!(time(Timestamp(86_400_000 + 300_000)), "2 Jan 1970, 00:05 UTC");
        assert_eq!([count(1, "rule"), count(0, "rule")], ["1 rule", "0 rules"]);
        assert_eq!(sentence("the name is too long"), "The name is too long.");
        assert_eq!(one_line(" a\r\nb\u{202e}cd", 5), "a  bc");
    }
}
