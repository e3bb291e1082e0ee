//! The parameters of SELECT and the modifiers of FETCH. RFC 4466 2.1, 2.4; RFC 7162 7.

use super::lexer::{Lexer, ParseError, Parsed};
use crate::{
    command::{Command, Qresync},
    sequence::Bound,
};

pub(super) fn select(lexer: &mut Lexer<'_>, read_only: bool) -> Parsed<Command> {
    let folder = lexer.folder()?;
    let (mut condstore, mut known) = (false, None);
    if lexer.more() {
        lexer.list(|l| {
            match l.word()?.as_str() {
                "CONDSTORE" => condstore = true,
                "QRESYNC" => known = Some(qresync(l)?),
                _ => return Err(ParseError("unknown SELECT parameter")),
            }
            Ok(())
        })?;
    }
    Ok(match known {
        Some(known) => Command::SelectQresync { folder, read_only, known },
        None => Command::Select { folder, read_only, condstore },
    })
}

/// ` (uidvalidity modseq [known-uids] [(numbers uids)])`
fn qresync(lexer: &mut Lexer<'_>) -> Parsed<Qresync> {
    lexer.space()?;
    lexer.open()?;
    let uid_validity = lexer.number()?;
    lexer.space()?;
    let mod_seq = lexer.number64()?;
    let mut known = Qresync {
        uid_validity,
        mod_seq,
        known_uids: None,
        sample_numbers: Vec::new(),
        sample_uids: Vec::new(),
    };
    let mut more = lexer.more();
    if more && lexer.peek() != Some(b'(') {
        // The grammar excludes `*` here, but clients send `1:*` and its meaning is clear.
        known.known_uids = Some(lexer.sequence_set()?.ranges(u32::MAX));
        more = lexer.more();
    }
    if more {
        lexer.open()?;
        known.sample_numbers = sample(lexer)?;
        lexer.space()?;
        known.sample_uids = sample(lexer)?;
        lexer.close()?;
        if count(&known.sample_numbers) != count(&known.sample_uids) {
            return Err(ParseError("the sequence match data needs as many UIDs as sequence numbers"));
        }
    }
    lexer.close()?;
    Ok(known)
}

fn sample(lexer: &mut Lexer<'_>) -> Parsed<Vec<(u32, u32)>> {
    let set = lexer.sequence_set()?;
    if !set.0.iter().all(|range| matches!(range, (Bound::Number(_), Bound::Number(_)))) {
        return Err(ParseError("the sequence match data must consist of numbers"));
    }
    Ok(set.ranges(u32::MAX))
}

fn count(ranges: &[(u32, u32)]) -> u64 {
    ranges.iter().map(|(first, last)| u64::from(last - first) + 1).sum()
}

/// The modifiers of a FETCH, if any follow: CHANGEDSINCE, and whether VANISHED is among them.
pub(super) fn fetch_modifiers(lexer: &mut Lexer<'_>, uid: bool) -> Parsed<(Option<u64>, bool)> {
    let (mut changed_since, mut vanished) = (None, false);
    if lexer.more() {
        lexer.list(|l| {
            match l.word()?.as_str() {
                "CHANGEDSINCE" => {
                    l.space()?;
                    changed_since = Some(l.number64()?);
                }
                "VANISHED" => vanished = true,
                _ => return Err(ParseError("unknown modifier")),
            }
            Ok(())
        })?;
    }
    // RFC 7162 3.2.6.
    if vanished && !(uid && changed_since.is_some()) {
        return Err(ParseError("VANISHED requires UID FETCH and CHANGEDSINCE"));
    }
    Ok((changed_since, vanished))
}
