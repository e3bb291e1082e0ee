//! Parses command lines (RFC 1939 3).

/// A command. It has no `Debug`, because it may hold a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command<'a> {
    Capa,
    Quit,
    User(&'a str),
    Pass(&'a str),
    /// `AUTH` without a mechanism, with which older clients ask for the list.
    Mechanisms,
    Auth {
        mechanism: &'a str,
        initial: Option<&'a str>,
    },
    Stat,
    List(Option<u64>),
    Uidl(Option<u64>),
    Retr(u64),
    Top {
        number: u64,
        lines: u64,
    },
    Dele(u64),
    Rset,
    Noop,
}

const NAMES: [&str; 13] =
    ["CAPA", "QUIT", "USER", "PASS", "AUTH", "STAT", "LIST", "UIDL", "RETR", "TOP", "DELE", "RSET", "NOOP"];

/// The command and its name, or the text of the error.
pub(crate) fn parse(line: &str) -> Result<(&'static str, Command<'_>), &'static str> {
    let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
    let name = NAMES.into_iter().find(|name| name.eq_ignore_ascii_case(keyword)).ok_or("unknown command")?;
    let arguments: Vec<&str> = rest.split_ascii_whitespace().take(3).collect();
    let command = match (name, arguments.as_slice()) {
        ("CAPA", []) => Command::Capa,
        ("QUIT", []) => Command::Quit,
        ("USER", [_, ..]) => Command::User(rest.trim()),
        // RFC 1939 7: spaces are part of the password.
        ("PASS", _) => Command::Pass(rest),
        ("AUTH", []) => Command::Mechanisms,
        ("AUTH", &[mechanism]) => Command::Auth { mechanism, initial: None },
        ("AUTH", &[mechanism, initial]) => Command::Auth { mechanism, initial: Some(initial) },
        ("STAT", []) => Command::Stat,
        ("LIST", []) => Command::List(None),
        ("LIST", [n]) => Command::List(Some(number(n)?)),
        ("UIDL", []) => Command::Uidl(None),
        ("UIDL", [n]) => Command::Uidl(Some(number(n)?)),
        ("RETR", [n]) => Command::Retr(number(n)?),
        ("TOP", [n, lines]) => Command::Top { number: number(n)?, lines: number(lines)? },
        ("DELE", [n]) => Command::Dele(number(n)?),
        ("RSET", []) => Command::Rset,
        ("NOOP", []) => Command::Noop,
        _ => return Err("wrong number of arguments"),
    };
    Ok((name, command))
}

/// Saturates, so that an oversized number names no message instead of another one.
fn number(text: &str) -> Result<u64, &'static str> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().unwrap_or(u64::MAX)).ok_or("expected a number")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_ignore_case_and_passwords_keep_their_spaces() {
        assert!(parse("pass  two words ") == Ok(("PASS", Command::Pass(" two words "))));
        assert!(parse("Top 1 0 ") == Ok(("TOP", Command::Top { number: 1, lines: 0 })));
        assert!(parse("DELE 18446744073709551617") == Ok(("DELE", Command::Dele(u64::MAX))));
        for invalid in ["", "DELE", "DELE -1", "DELE +1", "DELE 1 2", "TOP 1", "USER", "STAT 1", "APOP a b"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
