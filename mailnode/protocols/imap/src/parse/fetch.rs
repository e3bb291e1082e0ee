//! The items of FETCH. RFC 9051 6.4.5 and 9 (fetch-att), RFC 3501 6.4.5 for the RFC822 items.

use std::fmt::Write as _;

use super::{
    lexer::{Lexer, ParseError, Parsed},
    qresync,
};
use crate::{
    command::{BodySection, Command, Fetch, FetchItem, SectionText},
    mime,
    sequence::SequenceSet,
};

pub(super) fn fetch(lexer: &mut Lexer<'_>, uid: bool, set: SequenceSet) -> Parsed<Command> {
    let mut items = items(lexer)?;
    let (changed_since, vanished) = qresync::fetch_modifiers(lexer, uid)?;
    // RFC 9051 6.4.8: UID FETCH answers the UID whether it was asked for or not.
    if uid && !items.contains(&FetchItem::Uid) {
        items.insert(0, FetchItem::Uid);
    }
    // RFC 7162 3.1.4.1: CHANGEDSINCE implies MODSEQ.
    if changed_since.is_some() && !items.contains(&FetchItem::ModSeq) {
        items.push(FetchItem::ModSeq);
    }
    let fetch = Fetch { uid, set, items, changed_since };
    Ok(if vanished { Command::FetchVanished(fetch) } else { Command::Fetch(fetch) })
}

/// A list of items, a single one, or a macro.
pub(super) fn items(lexer: &mut Lexer<'_>) -> Parsed<Vec<FetchItem>> {
    let mut items = Vec::new();
    if lexer.peek() == Some(b'(') {
        lexer.list(|l| item(l, &mut items, false))?;
        if items.is_empty() {
            return Err(ParseError("FETCH requires at least one item"));
        }
    } else {
        item(lexer, &mut items, true)?;
    }
    Ok(items)
}

fn item(lexer: &mut Lexer<'_>, items: &mut Vec<FetchItem>, macros: bool) -> Parsed<()> {
    use FetchItem::{Body, BodyStructure, Envelope, Flags, InternalDate, ModSeq, Size, Uid};
    let word = lexer.item_word();
    let found: &[FetchItem] = match word.as_str() {
        "FLAGS" => &[Flags],
        "INTERNALDATE" => &[InternalDate],
        "RFC822.SIZE" => &[Size],
        "UID" => &[Uid],
        "MODSEQ" => &[ModSeq],
        "ENVELOPE" => &[Envelope],
        "BODYSTRUCTURE" => &[BodyStructure],
        "RFC822" => &[rfc822("RFC822", false, SectionText::Whole)],
        "RFC822.HEADER" => &[rfc822("RFC822.HEADER", true, SectionText::Header)],
        "RFC822.TEXT" => &[rfc822("RFC822.TEXT", false, SectionText::Text)],
        "BODY" | "BODY.PEEK" if lexer.peek() == Some(b'[') => &[section(lexer, word == "BODY.PEEK")?],
        "BODY" => &[Body],
        "BINARY" | "BINARY.PEEK" => &[binary(lexer, word == "BINARY.PEEK")?],
        "BINARY.SIZE" => &[FetchItem::BinarySize(binary_section(lexer, "BINARY.SIZE", true)?)],
        "PREVIEW" => &[preview(lexer)?],
        "EMAILID" => &[FetchItem::EmailId],
        "THREADID" => &[FetchItem::ThreadId],
        "SAVEDATE" => &[FetchItem::SaveDate],
        "FAST" if macros => &[Flags, InternalDate, Size],
        "ALL" if macros => &[Flags, InternalDate, Size, Envelope],
        "FULL" if macros => &[Flags, InternalDate, Size, Envelope, Body],
        _ => return Err(ParseError("unknown FETCH item")),
    };
    for item in found {
        if !items.contains(item) {
            items.push(item.clone());
        }
    }
    Ok(())
}

fn rfc822(label: &str, peek: bool, text: SectionText) -> FetchItem {
    FetchItem::Section(BodySection { label: label.to_owned(), peek, path: Vec::new(), text, partial: None })
}

/// `[section]<offset.length>`.
fn section(lexer: &mut Lexer<'_>, peek: bool) -> Parsed<FetchItem> {
    let mut label = "BODY".to_owned();
    let path = part_numbers(lexer, &mut label)?;
    let word = lexer.item_word();
    // A dot has been read whenever a word follows part numbers.
    if !path.is_empty() && !word.is_empty() {
        label.push('.');
    }
    label.push_str(&word);
    let text = match word.as_str() {
        "" => SectionText::Whole,
        "HEADER" => SectionText::Header,
        "TEXT" => SectionText::Text,
        "MIME" if !path.is_empty() => SectionText::Mime,
        "HEADER.FIELDS" | "HEADER.FIELDS.NOT" => {
            lexer.space()?;
            let names = lexer.list(Lexer::field_name)?;
            lexer.skip_spaces();
            if names.is_empty() {
                return Err(ParseError("HEADER.FIELDS requires a field name"));
            }
            write!(label, " ({})", names.join(" ")).expect("writing to a string does not fail");
            let names = names.iter().map(|name| name.to_ascii_uppercase()).collect();
            SectionText::Fields { names, not: word.ends_with("NOT") }
        }
        _ => return Err(ParseError("unknown BODY section")),
    };
    lexer.expect(b']', "unterminated section")?;
    label.push(']');
    let partial = partial(lexer, &mut label)?;
    Ok(FetchItem::Section(BodySection { label, peek, path, text, partial }))
}

/// RFC 3516 7.
fn binary(lexer: &mut Lexer<'_>, peek: bool) -> Parsed<FetchItem> {
    let mut section = binary_section(lexer, "BINARY", peek)?;
    section.partial = partial(lexer, &mut section.label)?;
    Ok(FetchItem::Binary(section))
}

fn binary_section(lexer: &mut Lexer<'_>, name: &str, peek: bool) -> Parsed<BodySection> {
    let mut label = name.to_owned();
    let path = part_numbers(lexer, &mut label)?;
    lexer.expect(b']', "a BINARY section consists of part numbers only")?;
    label.push(']');
    Ok(BodySection { label, peek, path, text: SectionText::Whole, partial: None })
}

/// RFC 8970 4.1: LAZY permits NIL, which is never needed here.
fn preview(lexer: &mut Lexer<'_>) -> Parsed<FetchItem> {
    // Any other list holds the modifiers of the FETCH.
    if lexer.peek_list().and_then(|list| list.get(..4)).is_some_and(|word| word.eq_ignore_ascii_case(b"LAZY"))
    {
        lexer.space()?;
        if lexer.list(Lexer::word)? != ["LAZY"] {
            return Err(ParseError("unknown PREVIEW modifier"));
        }
    }
    Ok(FetchItem::Preview)
}

/// `[1.2`, also appended to `label`.
fn part_numbers(lexer: &mut Lexer<'_>, label: &mut String) -> Parsed<Vec<u32>> {
    lexer.expect(b'[', "missing section")?;
    label.push('[');
    let mut path = Vec::new();
    while lexer.peek().is_some_and(|b| b.is_ascii_digit()) {
        let number = lexer.number()?;
        if number == 0 || path.len() >= mime::MAX_DEPTH {
            return Err(ParseError("invalid part number"));
        }
        if !path.is_empty() {
            label.push('.');
        }
        write!(label, "{number}").expect("writing to a string does not fail");
        path.push(number);
        if !lexer.eat(b'.') {
            break;
        }
    }
    Ok(path)
}

/// An optional `<offset.length>`; the offset is appended to `label`.
fn partial(lexer: &mut Lexer<'_>, label: &mut String) -> Parsed<Option<(u32, u32)>> {
    let mut partial = None;
    if lexer.eat(b'<') {
        let offset = lexer.number64()?;
        // Dovecot reads `<offset>` as the rest of the section.
        let length = if lexer.eat(b'.') { lexer.number64()? } else { u64::MAX };
        lexer.expect(b'>', "a partial range must have the form <offset.length>")?;
        if length == 0 {
            return Err(ParseError("a partial range must not be empty"));
        }
        write!(label, "<{offset}>").expect("writing to a string does not fail");
        // RFC 9051 9 allows 63 bits. No message is that long.
        partial =
            Some((u32::try_from(offset).unwrap_or(u32::MAX), u32::try_from(length).unwrap_or(u32::MAX)));
    }
    Ok(partial)
}
