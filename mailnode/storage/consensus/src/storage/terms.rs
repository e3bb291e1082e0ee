//! The terms of a log, also of its purged part. They tell whether two logs have one history. ADR 74.
//!
//! In Raft, equal log ids imply equal logs. That fails once a disk has forgotten a vote, because a term can then have
//! two leaders. So each term also has the index at which it began, and a digest of its first command.

use serde::{Deserialize, Serialize};

use crate::types::{LogId, term_of};

/// The most terms that are kept. A replica that has missed more elections cannot be compared.
const MAX_TERMS: usize = 128;

/// The entries of one term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    term: u64,
    /// The first index that is known to have this term.
    first: u64,
    /// Whether the term began at `first`.
    is_complete: bool,
    /// The index and the digest of the first command that is known.
    command: Option<(u64, u32)>,
}

/// The terms of consecutive entries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Terms {
    spans: Vec<Span>,
    /// The index after the last entry.
    next: u64,
}

impl Terms {
    /// Adds an entry, with the digest of its command if it has one.
    pub(crate) fn push(&mut self, id: LogId, digest: Option<u32>) {
        if id.index != self.next {
            self.spans.clear();
        }
        if self.spans.last().is_none_or(|span| span.term != term_of(&id)) {
            let is_complete = id.index == 0 || !self.spans.is_empty();
            self.spans.push(Span { term: term_of(&id), first: id.index, is_complete, command: None });
            self.keep_last(MAX_TERMS);
        }
        if let Some(span) = self.spans.last_mut() {
            span.command = span.command.or(digest.map(|digest| (id.index, digest)));
        }
        self.next = id.index + 1;
    }

    /// Removes the entries from `next` on.
    pub(crate) fn truncate(&mut self, next: u64) {
        self.spans.retain(|span| span.first < next);
        if let Some(span) = self.spans.last_mut() {
            span.command = span.command.filter(|(index, _)| *index < next);
        }
        self.next = self.next.min(next);
    }

    /// Continues after a snapshot, which has replaced the whole log.
    pub(crate) fn restart_at(&mut self, last: LogId) {
        *self = Terms::default();
        self.push(last, None);
    }

    /// Drops all but the newest terms.
    pub(crate) fn keep_last(&mut self, terms: usize) {
        self.spans.drain(..self.spans.len().saturating_sub(terms));
    }

    /// Adds the earlier terms of a saved copy, if it reaches the term in which these begin.
    pub(crate) fn prepend(&mut self, saved: &Terms) {
        let Some(own) = self.spans.first().copied().filter(|own| !own.is_complete) else { return };
        let Some(at) = saved.spans.iter().position(|span| span.term == own.term && span.first <= own.first)
        else {
            return;
        };
        let command = saved.spans[at].command.filter(|(index, _)| *index < self.next).or(own.command);
        self.spans[0] = Span { command, ..saved.spans[at] };
        self.spans.splice(..0, saved.spans[..at].iter().copied());
        self.keep_last(MAX_TERMS);
    }

    /// Whether both have the same terms, however long the last one is.
    pub(crate) fn has_same_spans(&self, other: &Terms) -> bool {
        self.spans == other.spans
    }

    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        let span = self.spans.iter().rfind(|span| span.first <= index)?;
        (index < self.next).then_some(span.term)
    }

    /// The lowest index at which both know the term and differ in it.
    pub(crate) fn first_difference(&self, other: &Terms) -> Option<u64> {
        let differs =
            |index: &u64| self.term_at(*index).zip(other.term_at(*index)).is_some_and(|(a, b)| a != b);
        self.spans.iter().chain(&other.spans).map(|span| span.first).filter(differs).min()
    }

    /// Whether some term has had one leader here and another one there.
    pub(crate) fn collides_with(&self, other: &Terms) -> bool {
        let collide = |a: &Span, b: &Span| {
            // Commands at different indexes prove nothing, because a skipped command is replicated as a blank entry.
            let commands_differ = a.command.zip(b.command).is_some_and(|(a, b)| a.0 == b.0 && a.1 != b.1);
            let begins_later = |a: &Span, b: &Span| a.is_complete && a.first > b.first;
            a.term == b.term && (commands_differ || begins_later(a, b) || begins_later(b, a))
        };
        other.spans.iter().any(|theirs| self.spans.iter().any(|ours| collide(ours, theirs)))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::types::log_id;

    /// Each word is an entry: its term, and a letter for its command if it has one.
    pub(crate) fn terms(first: u64, entries: &str) -> Terms {
        let mut terms = Terms::default();
        for (index, word) in (first..).zip(entries.split(' ')) {
            let term = word[..1].parse().unwrap();
            terms.push(log_id(term, index), word[1..].chars().next().map(u32::from));
        }
        terms
    }

    #[test]
    fn logs_differ_from_the_first_index_with_two_terms() {
        let ours = terms(0, "0 1 1a 1b 3 3c");
        assert_eq!(ours.first_difference(&terms(0, "0 1 1a 2 2d")), Some(3));
        assert_eq!(ours.first_difference(&terms(0, "0 1 1a 1b 1x 1y")), Some(4));
        assert_eq!(ours.first_difference(&terms(0, "0 1 1a")), None, "a prefix");
        assert_eq!(ours.first_difference(&terms(9, "7 7a")), None, "nothing overlaps");
    }

    #[test]
    fn two_leaders_of_one_term_are_told_apart_by_its_start_and_its_first_command() {
        let ours = terms(0, "0 1 1a 2 2b 2c");
        for (first, other, collides) in [
            (0, "0 1 1a 2 2x", true),
            (0, "0 1 2 2b", true),
            (2, "2b", true),
            (0, "0 1 1a 2", false),
            (5, "2c 2d", false),
            (0, "0 1 1a 2 2 2c", false),
        ] {
            assert_eq!(ours.collides_with(&terms(first, other)), collides, "{other}");
            assert_eq!(terms(first, other).collides_with(&ours), collides, "{other}");
        }
    }

    #[test]
    fn a_truncation_forgets_its_terms_and_commands() {
        let mut log = terms(0, "0 1 1a 2 2b");
        log.truncate(2);
        assert_eq!(log, terms(0, "0 1"));
    }

    #[test]
    fn the_terms_of_a_purged_log_come_back_from_a_copy_that_reaches_it() {
        let mut replayed = terms(5, "2c 2d 3");
        replayed.prepend(&terms(0, "0 1 1a"));
        assert_eq!(replayed, terms(5, "2c 2d 3"), "terms may lie between");
        replayed.prepend(&terms(0, "0 1 1a 2 2b"));
        assert_eq!(replayed, terms(0, "0 1 1a 2 2b 2c 2d 3"));
    }
}
