//! What is in memory of one group's Raft log, and how the records of the journal rebuild it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorumail_journal::Position;
use tokio::time::Instant;

use crate::storage::record::{self, Base, Decoded, SkipMark};
use crate::storage::terms::Terms;
use crate::storage::tip::Synced;
use crate::types::{Entry, LogId, Vote, command_bytes, log_id, term_of};

/// A committed entry leaves the cache after this time, by which a healthy group has replicated and applied it.
const CACHE_TIME: Duration = Duration::from_millis(500);

/// The term and journal position of an entry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slot {
    pub(super) term: u64,
    pub(super) position: Position,
}

/// Whether a replica can rely on what its disk holds. ADR 74.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Trust {
    #[default]
    Intact,
    /// The disk has lost synced data, perhaps of this log.
    InDoubt,
    /// The group has gone on without entries that this replica has committed.
    Abandoned,
}

/// What a leader has that is different in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contradiction {
    /// Another leader of the same term.
    Leader,
    /// An entry in place of a committed one.
    Committed,
    /// An entry in place of one that is not known to be committed. That is normal after an election.
    Tail,
}

/// A group's log state: replayed from the journal, and updated by later writes.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    pub(super) committed: Option<LogId>,
    pub(super) proven: bool,
    /// An entry that the log had not passed before it was [emptied](crate::storage::rebuild) or lost data. Not in the
    /// journal.
    pub(crate) former_end: Option<LogId>,
    /// Not in the journal.
    pub(super) trust: Trust,
    /// Whether a recovery has rewritten the log during this start.
    pub(crate) is_forced: bool,
    pub(crate) terms: Terms,
    /// Whether the replica was removed from this node.
    pub(super) forgotten: bool,
    /// Log index of `slots[0]`.
    pub(super) first: u64,
    pub(super) slots: VecDeque<Slot>,
    /// The newest entries, with their time of arrival: the last of them is the last of `slots`.
    pub(super) cache: VecDeque<(Entry, Instant)>,
    pub(super) cache_bytes: u64,
    oldest: Option<u64>,
    /// The durable skip marks, by log index. Only an administrator adds any.
    pub(super) skips: BTreeMap<u64, SkipMark>,
}

impl Contents {
    /// The state of a removed replica. The vote stays, so that the node cannot vote twice in that term if it gets a
    /// replica again.
    pub(crate) fn forgotten(vote: Option<Vote>) -> Contents {
        Contents { vote, forgotten: true, ..Contents::default() }
    }

    /// The last vote, if the replica was removed and none has been created since.
    pub(crate) fn is_forgotten(&self) -> Option<Option<Vote>> {
        self.forgotten.then_some(self.vote)
    }

    /// Whether the replica may vote.
    pub(super) fn is_proven(&self) -> bool {
        self.proven && self.trust == Trust::Intact
    }

    /// The vote and the last entry of a replayed log, if the replica has the right to vote.
    pub(crate) fn end_with_vote(&self) -> Option<Synced> {
        self.proven.then(|| Synced { term: self.term(), entry: self.last() })
    }

    /// Compares the ascending ids that a leader sends with this log. `None` also for a deposed leader, which the engine
    /// rejects.
    pub(super) fn contradiction(
        &self,
        leader: &Vote,
        ids: impl Iterator<Item = LogId>,
    ) -> Option<Contradiction> {
        let (own, theirs) = (self.vote?, leader.leader_id);
        if theirs.term < own.leader_id.term {
            return None;
        }
        if own.committed && theirs.term == own.leader_id.term && theirs.voted_for != own.leader_id.voted_for {
            return Some(Contradiction::Leader);
        }
        let differs = |id: &LogId| self.terms.term_at(id.index).is_some_and(|term| term != term_of(id));
        let first = ids.take_while(|id| id.index < self.next()).find(differs)?;
        let is_committed = self.known_committed().is_some_and(|committed| committed.index >= first.index);
        Some(if is_committed { Contradiction::Committed } else { Contradiction::Tail })
    }

    /// The last entry of this log that is known to be committed.
    pub(super) fn known_committed(&self) -> Option<LogId> {
        self.committed.min(self.last()).max(self.purged)
    }

    pub(crate) fn next(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        match self.slots.back() {
            Some(slot) => Some(log_id(slot.term, self.next() - 1)),
            None => self.purged,
        }
    }

    /// The last entry of every term between two entries, both included. None when one of them is not here.
    pub(super) fn ends_of_terms(&self, first: u64, last: u64) -> Option<Vec<LogId>> {
        let mut ends: Vec<LogId> = Vec::new();
        for index in first..=last {
            let slot = self.slots.get(index.checked_sub(self.first)? as usize)?;
            let id = log_id(slot.term, index);
            match ends.last_mut() {
                Some(end) if term_of(end) == slot.term => *end = id,
                _ => ends.push(id),
            }
        }
        Some(ends)
    }

    pub(super) fn push(&mut self, id: LogId, position: Position, digest: Option<u32>) -> Result<(), String> {
        if id.index != self.next() {
            return Err(format!("log index {} follows {:?}", id.index, self.last()));
        }
        if self.last().is_some_and(|last| term_of(&last) > term_of(&id)) {
            return Err(format!("term goes back from {:?} to {id}", self.last()));
        }
        self.slots.push_back(Slot { term: term_of(&id), position });
        self.terms.push(id, digest);
        Ok(())
    }

    /// Forgets the last entry: a deliberate fault.
    pub(crate) fn forget_last(&mut self) {
        self.slots.pop_back();
        self.terms.truncate(self.next());
    }

    pub(super) fn truncate_after(&mut self, last: Option<LogId>) {
        let keep_until = last.map_or(0, |id| id.index + 1);
        while self.next() > keep_until.max(self.first) {
            self.slots.pop_back().expect("the log is not empty while next is beyond first");
            if let Some((entry, _)) = self.cache.pop_back() {
                self.cache_bytes -= cached_size(&entry);
            }
        }
        self.terms.truncate(self.next());
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        if upto.index >= self.next() {
            self.terms.restart_at(upto);
        }
        while self.first <= upto.index {
            if self.slots.pop_front().is_none() {
                // A snapshot was installed beyond the end of the log: the log continues after the snapshot.
                self.first = upto.index + 1;
                break;
            }
            self.first += 1;
        }
        self.shrink_cache(u64::MAX);
        if self.purged < Some(upto) {
            self.purged = Some(upto);
        }
    }

    pub(super) fn expire_cache(&mut self, now: Instant) {
        while let Some((entry, arrived)) = self.cache.front()
            && Some(entry.log_id) <= self.committed
            && *arrived + CACHE_TIME <= now
        {
            self.cache_bytes -= cached_size(entry);
            self.cache.pop_front();
        }
    }

    pub(super) fn shrink_cache(&mut self, limit: u64) {
        while self.cache.len() > self.slots.len() || self.cache_bytes > limit {
            let Some((entry, _)) = self.cache.pop_front() else { break };
            self.cache_bytes -= cached_size(&entry);
        }
    }

    /// Replays a journal record, given its head.
    ///
    /// The replay starts at the journal's floor. The first entries there may have been purged since, and earlier ones
    /// are not replayed at all. So an empty log accepts any entry as its first, and [`Contents::is_whole`] checks at
    /// the end that the log continues from its purge point.
    pub(crate) fn replay(&mut self, position: Position, head: &[u8]) -> Result<(), record::DecodeError> {
        self.oldest.get_or_insert(position.segment);
        let decoded = record::decode(head)?;
        // A record after a removal belongs to a recreated replica.
        self.forgotten = false;
        match decoded {
            Decoded::Entry(id) => {
                if self.slots.is_empty() && self.purged.is_none_or(|purged| purged.index < id.index) {
                    self.first = id.index;
                }
                self.push(id, position, record::command_digest([head])).map_err(record::DecodeError)?;
            }
            Decoded::Vote(vote) => self.replay_vote(vote)?,
            Decoded::Truncate(last) => self.truncate_after(last),
            Decoded::Purge(upto) => self.purge(upto),
            Decoded::Committed(committed) => self.committed = committed,
            Decoded::Proven => self.proven = true,
            Decoded::Base(base) => {
                if let Some(vote) = base.vote {
                    self.replay_vote(vote)?;
                }
                if base.forgotten {
                    self.replay_removal();
                    return Ok(());
                }
                if let Some(purged) = base.purged {
                    self.purge(purged);
                }
                self.committed = base.committed;
                self.proven |= base.proven;
            }
            Decoded::Forgotten => self.replay_removal(),
            Decoded::Skip(index, mark) => self.mark_skip(index, mark),
        }
        Ok(())
    }

    pub(super) fn mark_skip(&mut self, index: u64, mark: SkipMark) {
        let known = self.skips.entry(index).or_insert(mark);
        *known = mark.max(*known);
    }

    fn replay_vote(&mut self, vote: Vote) -> Result<(), record::DecodeError> {
        if self.vote.is_some_and(|known| vote < known) {
            return Err(record::DecodeError(format!("vote goes back from {:?} to {vote}", self.vote)));
        }
        self.vote = Some(vote);
        Ok(())
    }

    fn replay_removal(&mut self) {
        *self = Contents { oldest: self.oldest, is_forced: self.is_forced, ..Contents::forgotten(self.vote) };
    }

    /// The last entry that was purged.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.committed
    }

    /// The term of the latest vote.
    pub(crate) fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// The id and the journal position of an entry.
    pub(crate) fn entry(&self, index: u64) -> Option<(LogId, Position)> {
        let slot = self.slots.get(index.checked_sub(self.first)? as usize)?;
        Some((log_id(slot.term, index), slot.position))
    }

    /// Whether the replayed log continues from its purge point.
    pub(crate) fn is_whole(&self) -> bool {
        self.slots.is_empty() || self.first == self.purged.map_or(0, |purged| purged.index + 1)
    }

    /// The oldest journal segment in which the replay found a record of the group.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.oldest
    }

    pub(crate) fn base(&self) -> Base {
        Base {
            vote: self.vote,
            purged: self.purged,
            committed: self.committed,
            proven: self.proven,
            forgotten: self.forgotten,
        }
    }
}

/// An entry's size in the cache: its command plus an estimate of the overhead.
pub(super) fn cached_size(entry: &Entry) -> u64 {
    command_bytes(entry) as u64 + 128
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::Payload;

    fn position(len: u32) -> Position {
        Position { segment: 1, offset: 0, len }
    }

    pub(in crate::storage) fn filled(entries: u64) -> Contents {
        let mut contents = Contents::default();
        for index in 0..entries {
            contents.push(log_id(1, index), position(10), None).unwrap();
        }
        contents
    }

    #[test]
    fn only_committed_entries_expire_from_the_cache() {
        let (mut contents, start) = (filled(3), Instant::now());
        for index in 0..3 {
            let entry = Entry { log_id: log_id(1, index), payload: Payload::Blank };
            contents.cache_bytes += cached_size(&entry);
            contents.cache.push_back((entry, start));
        }
        contents.committed = Some(log_id(1, 1));
        contents.expire_cache(start + CACHE_TIME / 2);
        assert_eq!(contents.cache.len(), 3);
        contents.expire_cache(start + CACHE_TIME);
        assert_eq!((contents.cache.len(), contents.cache_bytes), (1, cached_size(&contents.cache[0].0)));
    }

    #[test]
    fn gaps_and_terms_that_go_back_are_refused() {
        let mut contents = filled(3);
        assert!(contents.push(log_id(1, 4), position(1), None).is_err(), "a gap");
        assert!(contents.push(log_id(1, 2), position(1), None).is_err(), "a second entry of one index");
        assert!(contents.push(log_id(0, 3), position(1), None).is_err(), "an older term");
        assert!(contents.push(log_id(2, 3), position(1), None).is_ok());
    }

    #[test]
    fn truncation_and_purge_leave_what_lies_between() {
        let mut contents = filled(10);
        contents.truncate_after(Some(log_id(1, 6)));
        contents.purge(log_id(1, 3));
        assert_eq!((contents.first, contents.next()), (4, 7));
        assert_eq!(contents.last(), Some(log_id(1, 6)));
        contents.truncate_after(None);
        assert_eq!(contents.last(), Some(log_id(1, 3)), "the purge mark is the end of an empty log");
        contents.push(log_id(2, 4), position(1), None).unwrap();
    }

    #[test]
    fn key_log_ids_are_the_last_of_every_term() {
        let mut contents = Contents::default();
        for (index, term) in [0, 1, 1, 1, 4, 4, 5].into_iter().enumerate() {
            contents.push(log_id(term, index as u64), position(1), None).unwrap();
        }
        let ends = vec![log_id(0, 0), log_id(1, 3), log_id(4, 5), log_id(5, 6)];
        assert_eq!(contents.ends_of_terms(0, 6), Some(ends));
        assert_eq!(contents.ends_of_terms(2, 4), Some(vec![log_id(1, 3), log_id(4, 4)]));
        assert_eq!(contents.ends_of_terms(5, 7), None);
    }

    #[test]
    fn of_a_removed_replica_only_the_vote_is_left_and_a_new_one_starts_empty() {
        let mut contents = filled(3);
        let record = |pieces: Vec<Bytes>| pieces.concat();
        let vote = Vote::new_committed(4, 2);
        contents.replay(position(1), &record(record::encode_vote(&vote))).unwrap();
        contents.replay(position(1), &record(record::encode_proven())).unwrap();
        contents.replay(position(1), &record(record::encode_forgotten())).unwrap();
        assert_eq!(contents.is_forgotten(), Some(Some(vote)));
        assert_eq!((contents.last(), contents.proven), (None, false));
        contents.replay(position(1), &record(record::encode_purge(&log_id(4, 20)))).unwrap();
        assert_eq!((contents.is_forgotten(), contents.vote), (None, Some(vote)));
        assert_eq!(contents.last(), Some(log_id(4, 20)));
    }

    #[test]
    fn what_is_left_of_a_removed_replica_is_carried_over_the_floor() {
        let record = |pieces: Vec<Bytes>| pieces.concat();
        let vote = Vote::new_committed(4, 2);
        let carried = record(record::encode_base(&Contents::forgotten(Some(vote)).base()));
        // From the floor on: with nothing before, and with the end of the log that was removed.
        for before in [&[][..], &[entry(502), entry(503)]] {
            let mut contents = Contents::default();
            for mark in before {
                contents.replay(position(1), mark).unwrap();
            }
            contents.replay(position(1), &carried).unwrap();
            assert_eq!(contents.is_forgotten(), Some(Some(vote)));
            assert!(contents.is_whole());
            assert_eq!((contents.last(), contents.proven), (None, false));
            // A recreated replica starts at the first entry, in a term that its vote allows.
            contents.replay(position(1), &record(record::encode_vote(&Vote::new(5, 1)))).unwrap();
            contents.replay(position(1), &entry(0)).unwrap();
            assert_eq!(contents.is_forgotten(), None);
            assert!(contents.is_whole());
        }
    }

    #[test]
    fn a_log_goes_on_after_a_snapshot_beyond_its_end() {
        let mut contents = filled(3);
        contents.purge(log_id(4, 99));
        assert_eq!(contents.last(), Some(log_id(4, 99)));
        contents.push(log_id(4, 100), position(1), None).unwrap();
    }

    pub(in crate::storage) fn entry(index: u64) -> Vec<u8> {
        let entry = Entry { log_id: log_id(1, index), payload: openraft::EntryPayload::Blank };
        record::encode_entry(&entry).concat()
    }

    #[test]
    fn a_replay_that_begins_in_the_middle_ends_with_what_was_not_purged() {
        let id = |index| log_id(1, index);
        let base = Base {
            vote: None,
            purged: Some(id(505)),
            committed: Some(id(508)),
            proven: true,
            forgotten: false,
        };
        let marks = [
            record::encode_truncate(&Some(id(501))).concat(),
            entry(502),
            entry(503),
            record::encode_purge(&id(490)).concat(),
            entry(504),
            entry(505),
            entry(506),
            record::encode_base(&base).concat(),
            entry(507),
        ];
        let mut contents = Contents::default();
        for (segment, mark) in (7..).zip(marks.iter()) {
            let position = Position { segment, offset: 48, len: 1 };
            contents.replay(position, mark).unwrap();
        }
        assert!(contents.is_whole());
        assert_eq!((contents.first, contents.next(), contents.oldest_segment()), (506, 508, Some(7)));
        assert_eq!(contents.base(), base);

        let mut cut = Contents::default();
        cut.replay(position(1), &entry(507)).unwrap();
        assert!(!cut.is_whole(), "the entries before it are missing and nothing says that they were purged");
    }
}
