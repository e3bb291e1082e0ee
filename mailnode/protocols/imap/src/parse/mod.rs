//! The parser: one frame of the [`crate::codec`] in, one [`Command`](crate::command::Command) out. RFC 9051 9 and
//! RFC 3501 9. It never panics, whatever comes, and nests no deeper than [`MAX_NESTING`].

mod acl;
pub(crate) mod append;
mod commands;
mod fetch;
mod lexer;
mod metadata;
mod notify;
mod qresync;
mod quota;
mod search;
mod sort;

use bytes::Bytes;

pub(crate) use lexer::{SYSTEM_FLAGS, is_invalid_name};

use crate::command::Tagged;
use lexer::{Lexer, ParseError};

/// Most keys of a SEARCH, not counting NOT, OR and parentheses.
pub const MAX_SEARCH_KEYS: usize = 4096;
/// Deepest nesting of parentheses, NOT and OR in a SEARCH. A chain of ORs is one level.
pub const MAX_NESTING: usize = 32;
/// Longest keyword in octets. RFC 9051 names no bound; the store keeps keywords in every message.
pub const MAX_KEYWORD: usize = 64;
/// Longest tag. A client that needs more is none.
pub const MAX_TAG: usize = 128;

/// Why a frame is no command, with its tag when it has one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejected {
    /// None: answer with an untagged BAD.
    pub tag: Option<String>,
    /// For people.
    pub why: &'static str,
}

/// Reads one command.
pub fn parse(frame: &Bytes) -> Result<Tagged, Rejected> {
    parse_with(frame, false)
}

/// Reads one command. `utf8`: folder names are UTF-8 instead of modified UTF-7 (RFC 9051 5.1, RFC 9755 3).
pub fn parse_with(frame: &Bytes, utf8: bool) -> Result<Tagged, Rejected> {
    let mut lexer = Lexer::new(frame);
    lexer.utf8 = utf8;
    let tag = lexer.tag().map_err(|e| Rejected { tag: None, why: e.0 })?;
    let refuse = |e: ParseError| Rejected { tag: Some(tag.clone()), why: e.0 };
    // RFC 9051 9 (CHAR8, TEXT-CHAR): NUL is nowhere allowed, not in literals either. SETMETADATA takes a literal8.
    if frame.contains(&0) && !crate::codec::is_command(frame, "SETMETADATA") {
        return Err(refuse(ParseError("NUL is not allowed")));
    }
    let command = commands::command(&mut lexer).map_err(refuse)?;
    lexer.end().map_err(refuse)?;
    Ok(Tagged { tag, command })
}

/// The tag at the start of a frame that is refused before it is parsed.
pub fn tag_of(start: &Bytes) -> Option<String> {
    Lexer::new(start).tag().ok()
}

#[cfg(test)]
mod tests;
