//! GETMETADATA and SETMETADATA. RFC 5464 5.

use bytes::Bytes;

use super::lexer::{Lexer, ParseError, Parsed};
use crate::command::{GetMetadata, SetMetadata};

/// Longest entry name in octets.
const MAX_ENTRY_NAME: usize = 200;
/// Most entries that one command names.
const MAX_ENTRIES: usize = 1000;

pub(super) fn get(lexer: &mut Lexer<'_>) -> Parsed<GetMetadata> {
    let mut get = GetMetadata { folder: None, entries: Vec::new(), depth: 0, max_size: None };
    lexer.space()?;
    options(lexer, &mut get)?;
    get.folder = folder(lexer)?;
    // The examples of RFC 5464 put the options after the folder, and clients follow them.
    options(lexer, &mut get)?;
    get.entries = if lexer.peek() == Some(b'(') { lexer.list(entry)? } else { vec![entry(lexer)?] };
    check_count(get.entries.len())?;
    Ok(get)
}

pub(super) fn set(lexer: &mut Lexer<'_>) -> Parsed<SetMetadata> {
    lexer.space()?;
    let folder = folder(lexer)?;
    let entries = lexer.list(|lexer| {
        let name = entry(lexer)?;
        if !name[1..].contains('/') {
            return Err(ParseError("an entry name must continue after /private or /shared"));
        }
        lexer.space()?;
        Ok((name, value(lexer)?))
    })?;
    check_count(entries.len())?;
    Ok(SetMetadata { folder, entries })
}

fn check_count(entries: usize) -> Parsed<()> {
    match entries {
        1..=MAX_ENTRIES => Ok(()),
        _ => Err(ParseError("a command must name 1 to 1000 entries")),
    }
}

/// With the space after it.
fn folder(lexer: &mut Lexer<'_>) -> Parsed<Option<String>> {
    let name = lexer.folder_or_empty()?;
    lexer.space()?;
    Ok(Some(name).filter(|name| !name.is_empty()))
}

/// Reads a list of options and the space after it, if there is one. A list of entries never starts with a letter.
fn options(lexer: &mut Lexer<'_>, get: &mut GetMetadata) -> Parsed<()> {
    if !matches!(lexer.peek_list(), Some([first, ..]) if first.is_ascii_alphabetic()) {
        return Ok(());
    }
    lexer.list(|lexer| {
        let option = lexer.word()?;
        lexer.space()?;
        match option.as_str() {
            "MAXSIZE" => get.max_size = Some(lexer.number()?),
            "DEPTH" => {
                get.depth = match lexer.word()?.as_str() {
                    "0" => 0,
                    "1" => 1,
                    "INFINITY" => usize::MAX,
                    _ => return Err(ParseError("DEPTH must be 0, 1 or infinity")),
                }
            }
            _ => return Err(ParseError("unknown GETMETADATA option")),
        }
        Ok(())
    })?;
    lexer.space()
}

/// RFC 5464 3.2.
fn entry(lexer: &mut Lexer<'_>) -> Parsed<String> {
    let name = lexer.text()?.to_ascii_lowercase();
    if name.len() > MAX_ENTRY_NAME {
        return Err(ParseError("an entry name may have at most 200 characters"));
    }
    let mut levels = name.split('/');
    if !matches!((levels.next(), levels.next()), (Some(""), Some("private" | "shared"))) {
        return Err(ParseError("an entry name must start with /private or /shared"));
    }
    if levels.any(str::is_empty) || !name.bytes().all(|b| matches!(b, b' '..=b'~') && b != b'*' && b != b'%')
    {
        return Err(ParseError("an entry name must be printable ASCII without *, % or empty levels"));
    }
    Ok(name)
}

/// An nstring or a literal8.
fn value(lexer: &mut Lexer<'_>) -> Parsed<Option<Bytes>> {
    if lexer.eat(b'~') {
        return lexer.literal().map(Some);
    }
    if !matches!(lexer.peek(), Some(b'"' | b'{')) {
        return if lexer.word()? == "NIL" { Ok(None) } else { Err(ParseError("expected a string or NIL")) };
    }
    let value = lexer.string()?;
    if value.contains(&0) { Err(ParseError("NUL is allowed only in a literal8")) } else { Ok(Some(value)) }
}
