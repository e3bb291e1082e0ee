//! SORT and THREAD. RFC 5256 5, RFC 5267 3 (RETURN), RFC 5957.

use super::{
    lexer::{Lexer, ParseError, Parsed},
    search,
};
use crate::command::{
    Command, Search, SearchKey, SearchReturn, Sort, SortCriterion, SortKey, Thread, ThreadAlgorithm,
};

pub(super) fn sort(lexer: &mut Lexer<'_>, uid: bool) -> Parsed<Command> {
    let options = if lexer.eat_word("RETURN") { Some(search::return_options(lexer)?) } else { None };
    if options.is_some() {
        lexer.space()?;
    }
    let mut order: Vec<SortCriterion> = Vec::new();
    lexer.list(|lexer| {
        let criterion = criterion(lexer)?;
        // A repeated key decides nothing.
        if order.iter().all(|earlier| earlier.key != criterion.key) {
            order.push(criterion);
        }
        Ok(())
    })?;
    if order.is_empty() {
        return Err(ParseError("SORT requires a sort key"));
    }
    let search = messages(lexer, uid, options.map(|options| options.wanted))?;
    Ok(Command::Sort(Sort { order, search, save: options.is_some_and(|options| options.save) }))
}

pub(super) fn thread(lexer: &mut Lexer<'_>, uid: bool) -> Parsed<Command> {
    let algorithm = match lexer.word()?.as_str() {
        "ORDEREDSUBJECT" => ThreadAlgorithm::OrderedSubject,
        "REFERENCES" => ThreadAlgorithm::References,
        _ => return Err(ParseError("unknown threading algorithm")),
    };
    Ok(Command::Thread(Thread { algorithm, search: messages(lexer, uid, None)? }))
}

fn criterion(lexer: &mut Lexer<'_>) -> Parsed<SortCriterion> {
    let reverse = lexer.eat_word("REVERSE");
    let key = match lexer.word()?.as_str() {
        "ARRIVAL" => SortKey::Arrival,
        "SIZE" => SortKey::Size,
        "DATE" => SortKey::Date,
        "SUBJECT" => SortKey::Subject,
        "FROM" => SortKey::From,
        "TO" => SortKey::To,
        "CC" => SortKey::Cc,
        "DISPLAYFROM" => SortKey::DisplayFrom,
        "DISPLAYTO" => SortKey::DisplayTo,
        _ => return Err(ParseError("unknown sort key")),
    };
    Ok(SortCriterion { key, reverse })
}

/// The charset and the search keys that end both commands.
fn messages(lexer: &mut Lexer<'_>, uid: bool, results: Option<SearchReturn>) -> Parsed<Search> {
    lexer.space()?;
    let charset_known = search::charset(lexer)?;
    lexer.space()?;
    let key = if charset_known {
        search::keys(lexer)?
    } else {
        lexer.skip_rest();
        SearchKey::Never
    };
    Ok(Search { uid, results, charset_known, key })
}
