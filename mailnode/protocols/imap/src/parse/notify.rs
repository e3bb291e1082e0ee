//! NOTIFY. RFC 5465 8.

use super::{
    fetch,
    lexer::{Lexer, ParseError, Parsed},
};
use crate::command::{FetchItem, NotifyEvents, NotifyFilter, NotifySet};

/// `None`: NOTIFY NONE.
pub(super) fn notify(lexer: &mut Lexer<'_>) -> Parsed<Option<NotifySet>> {
    lexer.space()?;
    match lexer.word()?.as_str() {
        "NONE" => return Ok(None),
        "SET" => lexer.space()?,
        _ => return Err(ParseError("expected SET or NONE")),
    }
    let mut set = NotifySet::default();
    if lexer.peek() != Some(b'(') {
        if lexer.word()? != "STATUS" {
            return Err(ParseError("expected STATUS or an event group"));
        }
        set.status = true;
        lexer.space()?;
    }
    let mut has_selected = false;
    loop {
        let is_selected = group(lexer, &mut set)?;
        if is_selected && std::mem::replace(&mut has_selected, true) {
            return Err(ParseError("only one event group may name the selected folder"));
        }
        if !lexer.more() {
            return Ok(Some(set));
        }
    }
}

/// Adds an event group to `set`, and returns whether it is that of the selected folder.
fn group(lexer: &mut Lexer<'_>, set: &mut NotifySet) -> Parsed<bool> {
    lexer.open()?;
    let word = lexer.word()?;
    lexer.space()?;
    let filter = match word.as_str() {
        "SELECTED" | "SELECTED-DELAYED" => None,
        "PERSONAL" | "INBOXES" => Some(NotifyFilter::Personal),
        "SUBSCRIBED" => Some(NotifyFilter::Subscribed),
        "SUBTREE" => Some(NotifyFilter::Subtree(folders(lexer)?)),
        "MAILBOXES" => Some(NotifyFilter::Folders(folders(lexer)?)),
        _ => return Err(ParseError("unknown NOTIFY filter")),
    };
    let (events, items) = events(lexer, &mut set.unsupported)?;
    lexer.close()?;
    let Some(filter) = filter else {
        if events.names || events.subscriptions || events.folder_metadata || events.server_metadata {
            return Err(ParseError("only message events apply to the selected folder"));
        }
        (set.selected, set.fetch, set.delayed) = (events, items, word == "SELECTED-DELAYED");
        return Ok(true);
    };
    if !items.is_empty() {
        return Err(ParseError("fetch items apply only to the selected folder"));
    }
    set.groups.push((filter, events));
    Ok(false)
}

/// With the space after them.
fn folders(lexer: &mut Lexer<'_>) -> Parsed<Vec<String>> {
    let names = if lexer.peek() == Some(b'(') { lexer.list(Lexer::folder)? } else { vec![lexer.folder()?] };
    lexer.space()?;
    if names.is_empty() { Err(ParseError("missing folder name")) } else { Ok(names) }
}

fn events(lexer: &mut Lexer<'_>, unsupported: &mut bool) -> Parsed<(NotifyEvents, Vec<FetchItem>)> {
    let (mut events, mut items, mut expunges) = (NotifyEvents::default(), Vec::new(), false);
    if lexer.peek() != Some(b'(') {
        return if lexer.word()? == "NONE" {
            Ok((events, items))
        } else {
            Err(ParseError("expected events or NONE"))
        };
    }
    let named = lexer.list(|lexer| {
        match lexer.word()?.as_str() {
            "MESSAGENEW" => {
                events.messages = true;
                if lexer.peek_list().is_some() {
                    lexer.space()?;
                    items = fetch::items(lexer)?;
                }
            }
            "MESSAGEEXPUNGE" => expunges = true,
            "FLAGCHANGE" => events.flags = true,
            "MAILBOXNAME" => events.names = true,
            "SUBSCRIPTIONCHANGE" => events.subscriptions = true,
            "MAILBOXMETADATACHANGE" => events.folder_metadata = true,
            "SERVERMETADATACHANGE" => events.server_metadata = true,
            _ => *unsupported = true,
        }
        Ok(())
    })?;
    if named.is_empty() {
        return Err(ParseError("expected events or NONE"));
    }
    // RFC 5465 5.
    if events.messages != expunges || (events.flags && !expunges) {
        return Err(ParseError("message events must include both MessageNew and MessageExpunge"));
    }
    Ok((events, items))
}
