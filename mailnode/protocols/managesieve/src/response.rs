//! Formats responses (RFC 5804 1.3, 4).

use crate::Failure;

/// RFC 5804 4: octets between the quotes of a quoted string.
const MAX_QUOTED: usize = 1024;

/// A quoted string where the grammar allows one, and otherwise a literal.
pub(crate) fn string(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    if escaped.len() > MAX_QUOTED || text.contains(['\r', '\n', '\0']) {
        return literal(text);
    }
    format!("\"{escaped}\"")
}

pub(crate) fn literal(text: &str) -> String {
    format!("{{{}}}\r\n{text}", text.len())
}

pub(crate) fn refusal(failure: &Failure) -> String {
    let (code, text) = match failure {
        Failure::NonExistent(text) => ("(NONEXISTENT) ", text),
        Failure::AlreadyExists(text) => ("(ALREADYEXISTS) ", text),
        Failure::Active(text) => ("(ACTIVE) ", text),
        Failure::TooLarge(text) => ("(QUOTA/MAXSIZE) ", text),
        Failure::TooMany(text) => ("(QUOTA/MAXSCRIPTS) ", text),
        Failure::TryLater(text) => ("(TRYLATER) ", text),
        Failure::Invalid(text) => ("", text),
    };
    format!("NO {code}{}", string(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_leave_its_string() {
        assert_eq!(string(r#"a "b" \ ü"#), r#""a \"b\" \\ ü""#);
        assert_eq!(string("ü\r\nOK"), "{6}\r\nü\r\nOK");
        assert!(string(&"x".repeat(MAX_QUOTED + 1)).starts_with("{1025}\r\n"));
    }
}
