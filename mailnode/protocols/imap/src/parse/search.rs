//! SEARCH. RFC 9051 6.4.4, RFC 3501 6.4.4; RFC 4731 (RETURN), RFC 5182 (SAVE), RFC 5032 (WITHIN), RFC 7162 3.1.5
//! (MODSEQ), RFC 8474 (OBJECTID), RFC 8514 (SAVEDATE).
//!
//! Keys are parsed with an explicit stack, because clients write a list of alternatives as ORs nested to any depth.

use super::{
    MAX_NESTING, MAX_SEARCH_KEYS,
    lexer::{Lexer, ParseError, Parsed},
};
use crate::{
    command::{Command, Day, ReturnOptions, Search, SearchKey, SearchReturn},
    date,
};

const TOO_DEEP: ParseError = ParseError("the search is nested too deeply");
const TOO_MANY: ParseError = ParseError("the search has too many keys");

pub(super) fn search(lexer: &mut Lexer<'_>, uid: bool) -> Parsed<Command> {
    let options = if lexer.eat_word("RETURN") { Some(return_options(lexer)?) } else { None };
    if options.is_some() {
        lexer.space()?;
    }
    let mut charset_known = true;
    if lexer.eat_word("CHARSET") {
        charset_known = charset(lexer)?;
        lexer.space()?;
    }
    let key = if charset_known {
        keys(lexer)?
    } else {
        // What follows may be in any encoding: it is neither read nor used.
        lexer.skip_rest();
        SearchKey::Never
    };
    let search = Search { uid, results: options.map(|options| options.wanted), charset_known, key };
    let save = options.is_some_and(|options| options.save);
    Ok(if save { Command::SaveSearch(search) } else { Command::Search(search) })
}

/// Reads the name of a charset, and returns whether it is supported.
pub(super) fn charset(lexer: &mut Lexer<'_>) -> Parsed<bool> {
    let name = lexer.text()?;
    let is_known = !name.is_empty() && quorumail_text::is_known_charset(&name);
    let is_utf8 = ["UTF-8", "US-ASCII", "ASCII"].iter().any(|known| name.eq_ignore_ascii_case(known));
    lexer.charset = (!is_utf8).then_some(name);
    Ok(is_known)
}

/// The list that follows RETURN.
pub(super) fn return_options(lexer: &mut Lexer<'_>) -> Parsed<ReturnOptions> {
    let (mut wanted, mut save) = (SearchReturn::default(), false);
    let options = lexer.list(|l| {
        match l.word()?.as_str() {
            "MIN" => wanted.min = true,
            "MAX" => wanted.max = true,
            "ALL" => wanted.all = true,
            "COUNT" => wanted.count = true,
            "SAVE" => save = true,
            _ => return Err(ParseError("unknown SEARCH return option")),
        }
        Ok(())
    })?;
    // RFC 4731 3.1: an empty list means ALL.
    wanted.all |= options.is_empty();
    Ok(ReturnOptions { wanted, save })
}

/// A key and how many levels lie within it.
struct Node {
    key: SearchKey,
    depth: usize,
}

/// An operator that waits for operands.
enum Open {
    Not,
    /// With its first operand.
    Or(Option<Node>),
    List(Vec<Node>),
}

#[derive(Default)]
struct Stack {
    /// Each with its level of nesting, in which ORs and the parentheses around their operands do not count.
    open: Vec<(Open, usize)>,
    keys: usize,
    ors: usize,
}

/// One or more keys with spaces between them; all must match.
pub(super) fn keys(lexer: &mut Lexer<'_>) -> Parsed<SearchKey> {
    let (mut stack, mut all) = (Stack::default(), Vec::new());
    loop {
        let Some(key) = stack.start(lexer)? else { continue };
        match stack.finish(lexer, Node { key, depth: 0 })? {
            Some(complete) => {
                all.push(complete.key);
                if !lexer.more() {
                    return Ok(SearchKey::And(all));
                }
            }
            None => lexer.space()?,
        }
    }
}

impl Stack {
    /// Reads a simple key, or opens an operator.
    fn start(&mut self, lexer: &mut Lexer<'_>) -> Parsed<Option<SearchKey>> {
        let level = self.open.last().map_or(0, |(_, level)| *level);
        let opened = if lexer.peek() == Some(b'(') {
            lexer.open()?;
            let is_alternative = matches!(self.open.last(), Some((Open::Or(_), _)));
            (Open::List(Vec::new()), level + usize::from(!is_alternative))
        } else if lexer.eat_word("NOT") {
            (Open::Not, level + 1)
        } else if lexer.eat_word("OR") {
            self.ors += 1;
            (Open::Or(None), level)
        } else {
            self.keys += 1;
            return match lexer.peek() {
                _ if self.keys > MAX_SEARCH_KEYS => Err(TOO_MANY),
                Some(b'0'..=b'9' | b'*' | b'$') => Ok(Some(SearchKey::Sequence(lexer.sequence_set()?))),
                _ => {
                    let word = lexer.item_word();
                    named(lexer, &word).map(Some)
                }
            };
        };
        if self.ors > MAX_SEARCH_KEYS {
            return Err(TOO_MANY);
        }
        if opened.1 > MAX_NESTING {
            return Err(TOO_DEEP);
        }
        self.open.push(opened);
        Ok(None)
    }

    /// Hands a key to the open operators and closes those that are complete. Returns the result once none is left.
    fn finish(&mut self, lexer: &mut Lexer<'_>, mut node: Node) -> Parsed<Option<Node>> {
        while let Some((open, level)) = self.open.pop() {
            node = match open {
                Open::Not => Node { key: SearchKey::Not(Box::new(node.key)), depth: node.depth + 1 },
                Open::Or(Some(first)) => either(first, node),
                Open::Or(None) => {
                    self.open.push((Open::Or(Some(node)), level));
                    return Ok(None);
                }
                Open::List(mut nodes) => {
                    nodes.push(node);
                    if !lexer.eat_close() {
                        self.open.push((Open::List(nodes), level));
                        return Ok(None);
                    }
                    all_of(nodes)
                }
            };
            if node.depth > MAX_NESTING {
                return Err(TOO_DEEP);
            }
        }
        Ok(Some(node))
    }
}

fn is_or(node: &Node) -> bool {
    matches!(node.key, SearchKey::Or(..) | SearchKey::Any(_))
}

fn all_of(mut nodes: Vec<Node>) -> Node {
    if nodes.len() == 1 && is_or(&nodes[0]) {
        return nodes.swap_remove(0);
    }
    let depth = 1 + nodes.iter().map(|node| node.depth).max().unwrap_or(0);
    Node { key: SearchKey::And(nodes.into_iter().map(|node| node.key).collect()), depth }
}

/// Joins nested ORs into one flat list.
fn either(a: Node, b: Node) -> Node {
    let depth = [&a, &b].iter().map(|node| node.depth + usize::from(!is_or(node))).max().unwrap_or(0);
    if !is_or(&a) && !is_or(&b) {
        return Node { key: SearchKey::Or(Box::new(a.key), Box::new(b.key)), depth };
    }
    let alternatives = |node: Node| match node.key {
        SearchKey::Any(keys) => keys,
        SearchKey::Or(a, b) => vec![*a, *b],
        key => vec![key],
    };
    let (a, b) = (alternatives(a), alternatives(b));
    let (mut longer, shorter) = if a.len() >= b.len() { (a, b) } else { (b, a) };
    longer.extend(shorter);
    Node { key: SearchKey::Any(longer), depth }
}

fn named(lexer: &mut Lexer<'_>, word: &str) -> Parsed<SearchKey> {
    use SearchKey::{Flag, Header, Not, Recent};
    let not = |key| Not(Box::new(key));
    let system = |name: &str| Flag(format!("\\{}", name));
    Ok(match word {
        "ALL" => SearchKey::All,
        "ANSWERED" => system("Answered"),
        "DELETED" => system("Deleted"),
        "DRAFT" => system("Draft"),
        "FLAGGED" => system("Flagged"),
        "SEEN" => system("Seen"),
        "UNANSWERED" => not(system("Answered")),
        "UNDELETED" => not(system("Deleted")),
        "UNDRAFT" => not(system("Draft")),
        "UNFLAGGED" => not(system("Flagged")),
        "UNSEEN" => not(system("Seen")),
        // RFC 3501 6.4.4: NEW is RECENT UNSEEN, OLD is NOT RECENT.
        "RECENT" => Recent,
        "NEW" => SearchKey::And(vec![Recent, not(system("Seen"))]),
        "OLD" => not(Recent),
        "KEYWORD" => keyword(lexer)?,
        "UNKEYWORD" => not(keyword(lexer)?),
        "UID" => {
            lexer.space()?;
            SearchKey::Uid(lexer.maybe_quoted(Lexer::sequence_set)?)
        }
        "LARGER" => SearchKey::Larger(size(lexer)?),
        "SMALLER" => SearchKey::Smaller(size(lexer)?),
        "BEFORE" => SearchKey::Before(day(lexer)?),
        "ON" => SearchKey::On(day(lexer)?),
        "SINCE" => SearchKey::Since(day(lexer)?),
        "SENTBEFORE" => SearchKey::SentBefore(day(lexer)?),
        "SENTON" => SearchKey::SentOn(day(lexer)?),
        "SENTSINCE" => SearchKey::SentSince(day(lexer)?),
        "SAVEDBEFORE" => SearchKey::SavedBefore(day(lexer)?),
        "SAVEDON" => SearchKey::SavedOn(day(lexer)?),
        "SAVEDSINCE" => SearchKey::SavedSince(day(lexer)?),
        "SAVEDATESUPPORTED" => SearchKey::All,
        "OLDER" => SearchKey::Older(seconds(lexer)?),
        "YOUNGER" => SearchKey::Younger(seconds(lexer)?),
        "EMAILID" => SearchKey::EmailId(object_id(lexer)?),
        "THREADID" => SearchKey::ThreadId(object_id(lexer)?),
        "BCC" | "CC" | "FROM" | "SUBJECT" | "TO" => Header(word.to_owned(), needle(lexer)?),
        "HEADER" => {
            lexer.space()?;
            let name = lexer.text()?.to_ascii_uppercase();
            Header(name, needle(lexer)?)
        }
        "BODY" => SearchKey::Body(needle(lexer)?),
        "TEXT" => SearchKey::Text(needle(lexer)?),
        "MODSEQ" => SearchKey::ModSeq(mod_seq(lexer)?),
        "" | "NOT" | "OR" => return Err(ParseError("missing search key")),
        _ => return Err(ParseError("unknown search key")),
    })
}

fn keyword(lexer: &mut Lexer<'_>) -> Parsed<SearchKey> {
    lexer.space()?;
    let name = lexer.text()?;
    // A keyword that cannot be stored is on no message; a system flag written as one is not a keyword.
    Ok(if name.starts_with('\\') { SearchKey::Never } else { SearchKey::Flag(name) })
}

fn size(lexer: &mut Lexer<'_>) -> Parsed<u64> {
    lexer.space()?;
    lexer.maybe_quoted(Lexer::number64)
}

fn seconds(lexer: &mut Lexer<'_>) -> Parsed<u32> {
    lexer.space()?;
    Some(lexer.maybe_quoted(Lexer::number)?)
        .filter(|seconds| *seconds > 0)
        .ok_or(ParseError("an interval is at least 1 second"))
}

fn object_id(lexer: &mut Lexer<'_>) -> Parsed<String> {
    lexer.space()?;
    lexer.text()
}

fn day(lexer: &mut Lexer<'_>) -> Parsed<Day> {
    lexer.space()?;
    date::parse_day(lexer.text()?.trim_start_matches(' ')).ok_or(ParseError("invalid date"))
}

fn needle(lexer: &mut Lexer<'_>) -> Parsed<String> {
    lexer.space()?;
    let Some(charset) = lexer.charset.clone() else { return Ok(lexer.text()?.to_lowercase()) };
    Ok(quorumail_text::decode_charset(Some(&charset), &lexer.astring()?).to_lowercase())
}

/// RFC 7162 3.1.5: an entry name and type may stand before the number; there is one MODSEQ for all flags.
fn mod_seq(lexer: &mut Lexer<'_>) -> Parsed<u64> {
    lexer.space()?;
    if lexer.peek() == Some(b'"') {
        lexer.string()?;
        lexer.space()?;
        if !matches!(lexer.word()?.as_str(), "PRIV" | "SHARED" | "ALL") {
            return Err(ParseError("MODSEQ entry type must be priv, shared or all"));
        }
        lexer.space()?;
    }
    lexer.number64()
}
