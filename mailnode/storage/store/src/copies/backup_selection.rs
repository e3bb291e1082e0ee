//! Selects the pairs of a partition's backup that one mailbox needs, so that the others need not be read.

use std::{collections::BTreeSet, ops::Range};

use crate::{BodyId, MailboxId, body_store::body_table::BodyState, body_store::references, keys, moves};

/// The pairs that a load takes in its current pass. The first pass takes all that would move with the mailbox, and the
/// residences. The second takes the entries of the bodies that those pairs refer to, and the third their parts.
///
/// The result is for reading only: it lacks the partition's totals and the other references to its bodies.
#[derive(Debug)]
pub struct StateSelection {
    /// Set in the first pass.
    mailbox: Option<MailboxId>,
    /// The key ranges of the first pass.
    ranges: Vec<Range<Vec<u8>>>,
    /// The bodies of this pass, ascending.
    bodies: Vec<u64>,
    /// The bodies of earlier passes.
    taken: BTreeSet<u64>,
    /// The bodies that this pass has found references to.
    named: BTreeSet<u64>,
}

impl StateSelection {
    /// The first pass for a mailbox.
    pub fn of_mailbox(mailbox: MailboxId) -> Self {
        // Records of a later version may belong to the mailbox, so the load must see and refuse them.
        let unknown = (0..u8::MAX).filter(|tag| !keys::is_known(*tag));
        let tags = unknown.chain([keys::RESIDENCE]).map(|tag| vec![tag]);
        let ranges = moves::prefixes(mailbox).into_iter().chain(tags).map(|prefix| {
            let end = keys::after(&prefix);
            prefix..end
        });
        Self {
            mailbox: Some(mailbox),
            ranges: ranges.collect(),
            bodies: Vec::new(),
            taken: BTreeSet::new(),
            named: BTreeSet::new(),
        }
    }

    /// Whether this pass must read the keys from `first` up to, but not including, `end`. `None` is no limit.
    pub fn needs_keys(&self, first: &[u8], end: Option<&[u8]>) -> bool {
        let is_before_end = |key: &[u8]| end.is_none_or(|end| key < end);
        let next = self.bodies.partition_point(|id| keys::body(BodyId(*id)).as_slice() < first);
        self.bodies.get(next).is_some_and(|id| is_before_end(&keys::body(BodyId(*id))))
            || self.ranges.iter().any(|range| first < range.end.as_slice() && is_before_end(&range.start))
    }

    /// Whether this pass takes a body with one of these ids.
    pub fn needs_bodies(&self, ids: Range<u64>) -> bool {
        let next = self.bodies.partition_point(|id| *id < ids.start);
        self.bodies.get(next).is_some_and(|id| *id < ids.end)
    }

    /// Whether this pass takes the pair. If so, the bodies that it refers to are noted for the next pass. A value that
    /// cannot be decoded is taken as it is, and its reader reports it.
    pub fn take(&mut self, key: &[u8], value: &[u8]) -> bool {
        if let Some(BodyId(id)) = keys::body_of(key) {
            let is_taken = self.bodies.binary_search(&id).is_ok();
            if is_taken && let Ok((state, _)) = BodyState::split(value) {
                self.named.extend(state.parts.iter().map(|part| part.0));
            }
            return is_taken;
        }
        let is_taken = self
            .mailbox
            .is_some_and(|mailbox| key.first() == Some(&keys::RESIDENCE) || moves::belongs(key, mailbox));
        if is_taken && let Ok(Some(BodyId(id))) = references::reference(key, value) {
            self.named.insert(id);
        }
        is_taken
    }

    /// Ends a pass. Returns whether another one is needed.
    pub fn advance(&mut self) -> bool {
        self.mailbox = None;
        self.ranges.clear();
        self.taken.extend(&self.bodies);
        self.bodies = std::mem::take(&mut self.named).difference(&self.taken).copied().collect();
        !self.bodies.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FolderId, Uid};

    /// The first keys of the chunks that the first pass reads, if each chunk has 100 keys.
    fn chunks_read(mut all: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        all.sort_unstable();
        let selection = StateSelection::of_mailbox(MailboxId(7));
        let firsts: Vec<_> = all.into_iter().step_by(100).collect();
        let is_read = |at: &usize| selection.needs_keys(&firsts[*at], firsts.get(at + 1).map(Vec::as_slice));
        (0..firsts.len()).filter(is_read).map(|at| firsts[at].clone()).collect()
    }

    fn messages(mailboxes: u64) -> Vec<Vec<u8>> {
        let of = |id| (1..=200).map(move |uid| keys::message(MailboxId(id), FolderId(1), Uid(uid)));
        (1..=mailboxes).flat_map(of).collect()
    }

    #[test]
    fn the_number_of_chunks_read_does_not_depend_on_the_messages_of_others() {
        // Its own two, the one before them, and the last, which has no known end.
        assert_eq!([10, 100].map(|mailboxes| chunks_read(messages(mailboxes)).len()), [4, 4]);
    }

    #[test]
    fn records_of_a_later_version_are_read() {
        let unknown = (keys::MESSAGE..keys::BODY).find(|tag| !keys::is_known(*tag)).unwrap();
        let later = (0..200).map(|number| vec![unknown, number]);
        let bodies = (0..200).map(|id| keys::body(BodyId(id)));
        let read = chunks_read(messages(10).into_iter().chain(later).chain(bodies).collect());
        assert!(read.contains(&vec![unknown, 0]) && read.contains(&vec![unknown, 100]), "{read:?}");
    }

    #[test]
    fn a_pass_for_bodies_reads_only_the_ranges_that_have_one() {
        let mut selection = StateSelection::of_mailbox(MailboxId(7));
        selection.named.insert(20);
        assert!(selection.advance());
        for (first, end, is_needed) in [(0, 20, false), (0, 21, true), (20, 21, true), (21, 99, false)] {
            assert_eq!(selection.needs_bodies(first..end), is_needed);
            let (first, end) = (keys::body(BodyId(first)), keys::body(BodyId(end)));
            assert_eq!(selection.needs_keys(&first, Some(end.as_slice())), is_needed);
        }
        selection.named.insert(20);
        assert!(!selection.advance());
    }
}
