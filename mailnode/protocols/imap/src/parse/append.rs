//! APPEND and REPLACE, read one line at a time so that messages need not be buffered. RFC 9051 6.3.12, RFC 3502
//! (MULTIAPPEND), RFC 4469 (CATENATE), RFC 3516 (literal8), RFC 6855 4 (UTF8), RFC 8508 (REPLACE).

use bytes::Bytes;

use super::lexer::{Lexer, ParseError, Parsed};
use crate::{
    Flags, Millis, codec, date,
    sequence::{Bound, SequenceSet},
};

/// Where in the command a line starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    Start,
    BeforeMessage,
    AfterMessage,
    /// Inside CATENATE.
    BeforePart,
    AfterPart,
    /// Before the parenthesis that closes `UTF8 (`.
    InUtf8Message,
    InUtf8Part,
}

/// The message that REPLACE expunges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Replaced {
    /// Whether `set` holds a UID.
    pub(crate) uid: bool,
    /// Exactly one message.
    pub(crate) set: SequenceSet,
}

/// An element of the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Item {
    Target {
        folder: String,
        replaced: Option<Replaced>,
    },
    /// The start of the next message.
    Message {
        flags: Flags,
        date: Option<Millis>,
    },
    /// A part of the current message.
    Url(Bytes),
}

/// What follows a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Follows {
    /// The command is complete.
    Nothing,
    /// A literal with octets of the current message, and then a line at `next`.
    Data { binary: bool, next: Position },
    /// A literal that holds a folder name or a URL. The line has no items yet: parse it again with its continuation.
    Argument,
}

/// Parses one line, without its CRLF. `utf8`: folder names are UTF-8.
pub(crate) fn line(text: &Bytes, at: Position, utf8: bool) -> Result<(Vec<Item>, Follows), &'static str> {
    if text.contains(&0) {
        return Err("NUL is not allowed");
    }
    let mut lexer = Lexer::new(text);
    lexer.utf8 = utf8;
    let mut items = Vec::new();
    match items_of(&mut lexer, at, &mut items).map_err(|error| error.0)? {
        Follows::Argument => Ok((Vec::new(), Follows::Argument)),
        follows => Ok((items, follows)),
    }
}

fn items_of(lexer: &mut Lexer<'_>, mut at: Position, items: &mut Vec<Item>) -> Parsed<Follows> {
    loop {
        at = match at {
            Position::Start => {
                let replaced = command(lexer)?;
                if is_announcement(lexer) {
                    return Ok(Follows::Argument);
                }
                items.push(Item::Target { folder: lexer.folder()?, replaced });
                Position::BeforeMessage
            }
            Position::BeforeMessage => {
                lexer.space()?;
                let (flags, date) = options(lexer)?;
                items.push(Item::Message { flags, date });
                match lexer.item_word().as_str() {
                    "" => return data(lexer, Position::AfterMessage),
                    "UTF8" => return open(lexer).and_then(|()| data(lexer, Position::InUtf8Message)),
                    "CATENATE" => open(lexer)?,
                    _ => return Err(ParseError("the message must be a literal")),
                }
                Position::BeforePart
            }
            Position::AfterMessage if lexer.rest().iter().all(|b| *b == b' ') => return Ok(Follows::Nothing),
            Position::AfterMessage => Position::BeforeMessage,
            Position::BeforePart => {
                match lexer.item_word().as_str() {
                    "TEXT" => return lexer.space().and_then(|()| data(lexer, Position::AfterPart)),
                    "UTF8" => return open(lexer).and_then(|()| data(lexer, Position::InUtf8Part)),
                    "URL" => lexer.space()?,
                    _ => return Err(ParseError("a part of CATENATE must be TEXT or URL")),
                }
                if is_announcement(lexer) {
                    return Ok(Follows::Argument);
                }
                items.push(Item::Url(lexer.astring()?));
                Position::AfterPart
            }
            Position::AfterPart if lexer.more() => Position::BeforePart,
            Position::AfterPart | Position::InUtf8Message => {
                lexer.close().map(|()| Position::AfterMessage)?
            }
            Position::InUtf8Part => lexer.close().map(|()| Position::AfterPart)?,
        };
    }
}

/// Everything before the folder name.
fn command(lexer: &mut Lexer<'_>) -> Parsed<Option<Replaced>> {
    lexer.tag()?;
    let mut name = lexer.word()?;
    let uid = name == "UID";
    if uid {
        lexer.space()?;
        name = lexer.word()?;
    }
    lexer.space()?;
    if name != "REPLACE" {
        return Ok(None);
    }
    let message = if lexer.eat(b'*') { Bound::Last } else { Bound::Number(lexer.number()?) };
    if message == Bound::Number(0) {
        return Err(ParseError("message numbers and UIDs start at 1"));
    }
    lexer.space().map_err(|_| ParseError("REPLACE takes one message and a folder"))?;
    Ok(Some(Replaced { uid, set: SequenceSet(vec![(message, message)]) }))
}

/// The optional flags and date before a message.
pub(super) fn options(lexer: &mut Lexer<'_>) -> Parsed<(Flags, Option<Millis>)> {
    let mut flags = Flags::new();
    if lexer.peek() == Some(b'(') {
        flags = lexer.list(Lexer::flag)?.into_iter().collect();
        lexer.space()?;
    }
    let mut date = None;
    if lexer.peek() == Some(b'"') {
        let text = lexer.text()?;
        date = Some(date::parse_internal_date(&text).ok_or(ParseError("invalid date"))?);
        lexer.space()?;
    }
    Ok((flags, date))
}

fn open(lexer: &mut Lexer<'_>) -> Parsed<()> {
    lexer.space()?;
    lexer.open()
}

fn data(lexer: &mut Lexer<'_>, next: Position) -> Parsed<Follows> {
    let binary = lexer.eat(b'~');
    if is_announcement(lexer) {
        Ok(Follows::Data { binary, next })
    } else {
        Err(ParseError("the message must be a literal"))
    }
}

/// Whether the rest of the line is the announcement of a literal.
fn is_announcement(lexer: &Lexer<'_>) -> bool {
    codec::literal(lexer.rest()).is_some_and(|literal| literal.written == lexer.rest().len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &str, at: Position) -> Result<(Vec<Item>, Follows), &'static str> {
        line(&Bytes::copy_from_slice(text.as_bytes()), at, false)
    }

    #[test]
    fn a_line_ends_at_the_next_literal() {
        let message = Item::Message { flags: Flags::new(), date: None };
        let target = Item::Target { folder: "x".to_owned(), replaced: None };
        let url = Item::Url(Bytes::from_static(b"/x/;UID=1"));
        assert_eq!(
            read("t APPEND x CATENATE (URL /x/;UID=1 TEXT ~{5+}", Position::Start),
            Ok((
                vec![target, message.clone(), url],
                Follows::Data { binary: true, next: Position::AfterPart }
            ))
        );
        assert_eq!(
            read(") UTF8 (~{5}", Position::AfterPart),
            Ok((vec![message], Follows::Data { binary: true, next: Position::InUtf8Message }))
        );
        assert_eq!(read(")", Position::InUtf8Message), Ok((vec![], Follows::Nothing)));
        assert_eq!(read("t APPEND {5}", Position::Start), Ok((vec![], Follows::Argument)));
    }

    #[test]
    fn malformed_commands_are_rejected() {
        for text in [
            "t APPEND x",
            "t APPEND x hello",
            "t APPEND x {5} {5}",
            "t APPEND x CATENATE ()",
            "t APPEND x CATENATE (URL a",
            "t APPEND x CATENATE (TEXT \"a\")",
            "t REPLACE 1:2 x {5}",
            "t UID REPLACE 0 x {5}",
        ] {
            assert!(read(text, Position::Start).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn data_follows_only_an_announcement(words in proptest::collection::vec(prop_oneof![
            Just(" "), Just("("), Just(")"), Just("~"), Just("{3}"), Just("{1}\r\nx"), Just("\""), Just("x"),
            Just(" CATENATE ("), Just("URL "), Just("TEXT "), Just("UTF8 ("),
        ], 0..10)) {
            let text = format!("t APPEND x{}", words.concat());
            if let Ok((_, follows)) = read(&text, Position::Start) {
                prop_assert_eq!(follows != Follows::Nothing, codec::literal(text.as_bytes()).is_some());
            }
        }
    }
}
