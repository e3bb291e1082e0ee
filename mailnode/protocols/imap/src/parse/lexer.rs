//! Words of the grammar: atoms, strings, numbers, sets, flags, folder names. RFC 9051 9.
//!
//! The grammar has exactly one space between arguments, but scripts that were written against Dovecot rely on its
//! tolerance. So spaces may be repeated, may end a command or pad a list, and may be missing after `)` or a quoted
//! string. Parsers get that by reading spaces and parentheses only through the methods for them.

use bytes::Bytes;

use super::{MAX_KEYWORD, MAX_TAG};
use crate::{
    codec, mutf7,
    sequence::{Bound, SequenceSet},
};

/// What is wrong with a command, for people.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ParseError(pub &'static str);

pub(super) type Parsed<T> = Result<T, ParseError>;

/// The system flags that can be stored, in the case they are kept in. RFC 9051 2.3.2.
pub(crate) const SYSTEM_FLAGS: [&str; 5] = ["\\Answered", "\\Flagged", "\\Deleted", "\\Seen", "\\Draft"];

/// A place in a frame.
pub(super) struct Lexer<'a> {
    frame: &'a Bytes,
    at: usize,
    /// The end of the last list or quoted string, where an argument may follow without a space.
    delimited_at: Option<usize>,
    /// Whether folder names are UTF-8 instead of modified UTF-7.
    pub(super) utf8: bool,
    /// That of the texts of a search, if it is not UTF-8.
    pub(super) charset: Option<String>,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(frame: &'a Bytes) -> Self {
        Self { frame, at: 0, delimited_at: None, utf8: false, charset: None }
    }

    pub(super) fn peek(&self) -> Option<u8> {
        self.frame.get(self.at).copied()
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        self.frame.get(self.at..).unwrap_or_default()
    }

    /// Takes `byte` if it is next.
    pub(super) fn eat(&mut self, byte: u8) -> bool {
        let here = self.peek() == Some(byte);
        self.at += usize::from(here);
        here
    }

    /// Takes `word` and the spaces after it, if both are next. Case is ignored.
    pub(super) fn eat_word(&mut self, word: &str) -> bool {
        let here = self.rest().split_at_checked(word.len()).is_some_and(|(next, after)| {
            next.eq_ignore_ascii_case(word.as_bytes()) && after.starts_with(b" ")
        });
        if here {
            self.at += word.len();
            self.skip_spaces();
        }
        here
    }

    pub(super) fn expect(&mut self, byte: u8, why: &'static str) -> Parsed<()> {
        if self.eat(byte) { Ok(()) } else { Err(ParseError(why)) }
    }

    /// Returns whether there were any.
    pub(super) fn skip_spaces(&mut self) -> bool {
        !self.take_while(|b| b == b' ').is_empty()
    }

    /// Takes the separator after an argument, and returns whether the command or the list has another argument.
    pub(super) fn more(&mut self) -> bool {
        let is_separated = self.skip_spaces() || self.delimited_at == Some(self.at);
        is_separated && !matches!(self.peek(), None | Some(b')'))
    }

    /// The separator before a required argument.
    pub(super) fn space(&mut self) -> Parsed<()> {
        if self.more() { Ok(()) } else { Err(ParseError("missing argument")) }
    }

    pub(super) fn end(&mut self) -> Parsed<()> {
        self.skip_spaces();
        if self.at >= self.frame.len() { Ok(()) } else { Err(ParseError("too many arguments")) }
    }

    /// The start of a list.
    pub(super) fn open(&mut self) -> Parsed<()> {
        self.expect(b'(', "expected a parenthesized list")?;
        self.skip_spaces();
        Ok(())
    }

    /// Takes the end of a list if it is next.
    pub(super) fn eat_close(&mut self) -> bool {
        let here = without_spaces(self.rest()).starts_with(b")");
        if here {
            self.skip_spaces();
            self.at += 1;
            self.delimited_at = Some(self.at);
        }
        here
    }

    pub(super) fn close(&mut self) -> Parsed<()> {
        if self.eat_close() { Ok(()) } else { Err(ParseError("unterminated list")) }
    }

    /// If the next argument is a list, the command from its first item on. Takes nothing.
    pub(super) fn peek_list(&self) -> Option<&'a [u8]> {
        without_spaces(self.rest()).strip_prefix(b"(").map(without_spaces)
    }

    /// Reads something that the grammar has only without quotes, with or without them.
    pub(super) fn maybe_quoted<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        let is_quoted = self.eat(b'"');
        let value = read(self)?;
        if is_quoted {
            self.expect(b'"', "unterminated quoted string")?;
            self.delimited_at = Some(self.at);
        }
        Ok(value)
    }

    fn take_while(&mut self, wanted: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let len = rest.iter().position(|&b| !wanted(b)).unwrap_or(rest.len());
        self.at += len;
        &rest[..len]
    }

    fn ascii(&mut self, wanted: impl Fn(u8) -> bool) -> &'a str {
        std::str::from_utf8(self.take_while(|b| b.is_ascii() && wanted(b))).unwrap_or_default()
    }

    pub(super) fn tag(&mut self) -> Parsed<String> {
        let tag = self.ascii(|b| astring_char(b) && b != b'+');
        if tag.is_empty() || tag.len() > MAX_TAG || !matches!(self.peek(), Some(b' ')) {
            return Err(ParseError("missing command tag"));
        }
        self.at += 1;
        Ok(tag.to_owned())
    }

    /// An atom in capitals: the name of a command, an item, an option.
    pub(super) fn word(&mut self) -> Parsed<String> {
        Ok(self.atom()?.to_ascii_uppercase())
    }

    pub(super) fn atom(&mut self) -> Parsed<&'a str> {
        let atom = self.ascii(atom_char);
        if atom.is_empty() { Err(ParseError("expected an atom")) } else { Ok(atom) }
    }

    /// Letters, digits, `.` and `-` in capitals: the name of a FETCH or SEARCH item, which `[` and `(` may follow.
    pub(super) fn item_word(&mut self) -> String {
        self.ascii(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-')).to_ascii_uppercase()
    }

    pub(super) fn number(&mut self) -> Parsed<u32> {
        u32::try_from(self.number64()?).map_err(|_| ParseError("number too large"))
    }

    /// RFC 7162 7 (mod-sequence-value): up to 2^63 - 1.
    pub(super) fn number64(&mut self) -> Parsed<u64> {
        let digits = self.ascii(|b| b.is_ascii_digit());
        if digits.is_empty() {
            return Err(ParseError("expected a number"));
        }
        let number: u64 = digits.parse().map_err(|_| ParseError("number too large"))?;
        if i64::try_from(number).is_err() { Err(ParseError("number too large")) } else { Ok(number) }
    }

    /// A quoted string or a literal.
    pub(super) fn string(&mut self) -> Parsed<Bytes> {
        match self.peek() {
            Some(b'"') => self.quoted().map(Bytes::from),
            Some(b'{') => self.literal(),
            _ => Err(ParseError("expected a string")),
        }
    }

    fn quoted(&mut self) -> Parsed<Vec<u8>> {
        self.at += 1;
        let mut out = Vec::new();
        loop {
            let byte = self.peek().ok_or(ParseError("unterminated quoted string"))?;
            self.at += 1;
            match byte {
                b'"' => {
                    self.delimited_at = Some(self.at);
                    return Ok(out);
                }
                // The grammar escapes only `"` and `\`. Dovecot drops the backslash before any character.
                b'\\' => {
                    if let Some(escaped @ (b'"' | b'\\')) = self.peek() {
                        self.at += 1;
                        out.push(escaped);
                    }
                }
                b'\r' | b'\n' => return Err(ParseError("unterminated quoted string")),
                byte => out.push(byte),
            }
        }
    }

    /// The framer has seen to it that a literal announced at the end of a line is all there; elsewhere it is none.
    pub(super) fn literal(&mut self) -> Parsed<Bytes> {
        const WRONG: ParseError = ParseError("invalid literal syntax");
        let rest = self.rest();
        let line_end = rest.iter().position(|&b| b == b'\r').ok_or(WRONG)?;
        let found = codec::literal(&rest[..line_end]).ok_or(WRONG)?;
        if found.written != line_end || rest.get(line_end + 1) != Some(&b'\n') {
            return Err(WRONG);
        }
        let start = self.at + line_end + 2;
        let end = usize::try_from(found.octets).ok().and_then(|n| start.checked_add(n)).ok_or(WRONG)?;
        if end > self.frame.len() {
            return Err(WRONG);
        }
        self.at = end;
        Ok(self.frame.slice(start..end))
    }

    /// Beyond the grammar, `%`, `*` and `\` need no quotes.
    pub(super) fn astring(&mut self) -> Parsed<Bytes> {
        match self.peek() {
            Some(b'"' | b'{') => self.string(),
            _ => {
                let start = self.at;
                if self.take_while(|b| astring_char(b) || matches!(b, b'%' | b'*' | b'\\')).is_empty() {
                    return Err(ParseError("missing argument"));
                }
                Ok(self.frame.slice(start..self.at))
            }
        }
    }

    /// An astring that has to be UTF-8.
    pub(super) fn text(&mut self) -> Parsed<String> {
        let text = self.astring()?;
        String::from_utf8(text.into()).map_err(|_| ParseError("string is not valid UTF-8"))
    }

    /// A folder name. Raw UTF-8 is taken as well as modified UTF-7: there are clients that send it.
    pub(super) fn folder(&mut self) -> Parsed<String> {
        folder_name(self.text()?, self.utf8)
    }

    /// A folder name, or the empty name that stands for the server.
    pub(super) fn folder_or_empty(&mut self) -> Parsed<String> {
        let text = self.text()?;
        if text.is_empty() { Ok(text) } else { folder_name(text, self.utf8) }
    }

    /// A name in a list of header fields, if it needs no quoting in the answer.
    pub(super) fn field_name(&mut self) -> Parsed<String> {
        let name = self.text()?;
        let fits = !name.is_empty() && name.bytes().all(atom_char);
        if fits { Ok(name) } else { Err(ParseError("invalid header field name")) }
    }

    /// FLAGS with its sign and suffix.
    pub(super) fn store_word(&mut self) -> String {
        self.ascii(|b| b.is_ascii_alphabetic() || matches!(b, b'+' | b'-' | b'.')).to_ascii_uppercase()
    }

    /// Leaves the rest of the command unread.
    pub(super) fn skip_rest(&mut self) {
        self.at = self.frame.len();
    }

    /// The reference or a pattern of LIST.
    pub(super) fn pattern(&mut self) -> Parsed<String> {
        Ok(pattern_name(self.text()?, self.utf8))
    }

    pub(super) fn sequence_set(&mut self) -> Parsed<SequenceSet> {
        if self.eat(b'$') {
            return Ok(SequenceSet::SAVED);
        }
        let mut ranges = Vec::new();
        loop {
            let first = self.bound()?;
            let last = if self.eat(b':') { self.bound()? } else { first };
            ranges.push((first, last));
            // A script that joins numbers in a loop leaves a comma at the end.
            if !self.eat(b',') || !matches!(self.peek(), Some(b'0'..=b'9' | b'*')) {
                return Ok(SequenceSet(ranges));
            }
        }
    }

    fn bound(&mut self) -> Parsed<Bound> {
        if self.eat(b'*') {
            return Ok(Bound::Last);
        }
        match self.number()? {
            0 => Err(ParseError("message numbers and UIDs start at 1")),
            number => Ok(Bound::Number(number)),
        }
    }

    /// A flag that can be stored, in the form it is kept in.
    pub(super) fn flag(&mut self) -> Parsed<String> {
        if self.eat(b'\\') {
            let name = self.atom()?;
            return SYSTEM_FLAGS
                .iter()
                .find(|known| known[1..].eq_ignore_ascii_case(name))
                .map(|&known| known.to_owned())
                .ok_or(ParseError("this system flag cannot be set"));
        }
        let keyword = self.atom()?;
        if keyword.len() > MAX_KEYWORD { Err(ParseError("keyword too long")) } else { Ok(keyword.to_owned()) }
    }

    /// `(` and items with a space between them and `)`; may be empty.
    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.open()?;
        let mut out = Vec::new();
        if self.eat_close() {
            return Ok(out);
        }
        loop {
            out.push(item(self)?);
            if !self.more() {
                return self.close().map(|()| out);
            }
        }
    }
}

const INVALID_UTF7: &str = "folder name is not valid modified UTF-7";
const CONTROL_IN_NAME: &str = "folder name contains control characters";

/// Whether a command was rejected for a name that no folder can have, rather than for its syntax.
pub(crate) fn is_invalid_name(why: &str) -> bool {
    matches!(why, INVALID_UTF7 | CONTROL_IN_NAME)
}

fn folder_name(wire: String, utf8: bool) -> Parsed<String> {
    let name =
        if !utf8 && wire.is_ascii() { mutf7::decode(&wire).ok_or(ParseError(INVALID_UTF7))? } else { wire };
    if name.chars().any(char::is_control) {
        return Err(ParseError(CONTROL_IN_NAME));
    }
    Ok(if name.eq_ignore_ascii_case("INBOX") { "INBOX".to_owned() } else { name })
}

/// RFC 9051 6.3.9: a pattern that is not accepted is silently ignored. No folder has NUL in its name.
fn pattern_name(wire: String, utf8: bool) -> String {
    folder_name(wire, utf8).unwrap_or_else(|_| "\0".to_owned())
}

fn without_spaces(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.iter().take_while(|b| **b == b' ').count()..]
}

fn atom_char(byte: u8) -> bool {
    byte.is_ascii_graphic() && !matches!(byte, b'(' | b')' | b'{' | b'%' | b'*' | b'"' | b'\\' | b']')
}

/// With `]`, and with 8-bit characters for clients that send names as raw UTF-8.
fn astring_char(byte: u8) -> bool {
    atom_char(byte) || byte == b']' || byte >= 0x80
}
