//! Reads a client's request: atoms, quoted strings and literals (RFC 5804 4).

use quorumail_listener::session::{Closed, Connection, MAX_LINE};
use quorumail_memory::{Budget, Reservation};

use crate::Failure;

/// A command's name and its arguments.
const MAX_WORDS: usize = 3;
/// A literal that is too large is skipped and refused up to this many bytes. A larger one ends the session.
const MAX_SKIPPED: usize = 16 * 1024 * 1024;

/// The words of one request. It has no `Debug`, because it may hold a password.
#[derive(Default)]
pub(crate) struct Request {
    pub(crate) words: Vec<String>,
    memory: Vec<Reservation>,
}

/// Reads a request to its end, even an invalid one, so that no line of a script is taken for a command.
/// `max_script` is the limit for a literal in bytes, or `None` before the login.
pub(crate) async fn read(
    connection: &mut Connection,
    budget: &Budget,
    max_script: Option<usize>,
) -> Result<Result<Request, Failure>, Closed> {
    let (max_kept, max_skipped) = max_script.map_or((MAX_LINE, MAX_LINE), |bytes| (bytes, MAX_SKIPPED));
    let (mut request, mut failure) = (Request::default(), None);
    for _ in 0..=MAX_WORDS {
        let line = connection.read_line().await?;
        let (text, literal) = split_literal(&line);
        failure = failure.or(split_words(text, &mut request.words).err().map(invalid));
        let Some(length) = literal else { return Ok(failure.map_or(Ok(request), Err)) };
        if length > max_skipped {
            break;
        }
        if length > max_kept {
            failure = Some(Failure::TooLarge(format!("a script may have at most {max_kept} bytes")));
        } else if let Ok(memory) = budget.try_send(length) {
            request.memory.push(memory);
        } else {
            failure = Some(Failure::TryLater("the server is busy, try again later".to_owned()));
        }
        if failure.is_some() {
            connection.read_bytes(length, |_| {}).await?;
            continue;
        }
        let mut bytes = Vec::with_capacity(length);
        connection.read_bytes(length, |piece| bytes.extend_from_slice(piece)).await?;
        failure = push_word(bytes, &mut request.words).err().map(invalid);
    }
    Err(Closed::TooLong)
}

pub(crate) fn invalid(text: &str) -> Failure {
    Failure::Invalid(text.to_owned())
}

/// Splits `{length+}` off the end of a line. Older clients leave out the plus, and do not wait either.
fn split_literal(line: &[u8]) -> (&[u8], Option<usize>) {
    let split = || {
        let open = line.iter().rposition(|byte| *byte == b'{')?;
        let inside = std::str::from_utf8(line[open + 1..].strip_suffix(b"}")?).ok()?;
        let digits = inside.strip_suffix('+').unwrap_or(inside);
        let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| (&line[..open], Some(digits.parse().unwrap_or(usize::MAX))))
    };
    split().unwrap_or((line, None))
}

fn split_words(text: &[u8], words: &mut Vec<String>) -> Result<(), &'static str> {
    let mut bytes = text.iter().copied();
    while let Some(first) = bytes.find(|byte| *byte != b' ') {
        let word = match first {
            b'"' => unquote(&mut bytes).ok_or("a quoted string is not closed")?,
            _ => std::iter::once(first).chain(bytes.by_ref().take_while(|byte| *byte != b' ')).collect(),
        };
        push_word(word, words)?;
    }
    Ok(())
}

/// Reads up to the closing quote.
fn unquote(bytes: &mut impl Iterator<Item = u8>) -> Option<Vec<u8>> {
    let mut word = Vec::new();
    loop {
        match bytes.next()? {
            b'"' => return Some(word),
            b'\\' => word.push(bytes.next()?),
            byte => word.push(byte),
        }
    }
}

fn push_word(word: Vec<u8>, words: &mut Vec<String>) -> Result<(), &'static str> {
    if words.len() == MAX_WORDS {
        return Err("too many arguments");
    }
    words.push(String::from_utf8(word).map_err(|_| "scripts and their names must be UTF-8")?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &[u8]) -> Result<Vec<String>, &'static str> {
        let mut words = Vec::new();
        split_words(text, &mut words).map(|()| words)
    }

    #[test]
    fn quoted_strings_keep_spaces_and_escaped_characters() {
        assert_eq!(words(br#"HAVESPACE  "a \"b\" \\" 10 "#).unwrap(), ["HAVESPACE", r#"a "b" \"#, "10"]);
        assert_eq!(words(br#"SETACTIVE """#).unwrap(), ["SETACTIVE", ""]);
        for invalid in [&b"A \"open"[..], b"A \"open\\", b"A b c d", b"A \"\xff\""] {
            assert!(words(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn only_the_end_of_a_line_announces_a_literal() {
        assert_eq!(split_literal(b"A \"x\" {12+}"), (&b"A \"x\" "[..], Some(12)));
        assert_eq!(split_literal(b"{0}"), (&b""[..], Some(0)));
        assert_eq!(split_literal(b"A {99999999999999999999999+}").1, Some(usize::MAX));
        for line in [&b"A \"{12+}\""[..], b"A {+}", b"A {-1}", b"A {", b""] {
            assert_eq!(split_literal(line), (line, None));
        }
    }
}
