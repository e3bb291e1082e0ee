//! What a replica reports of its log, and how two such reports reveal that a history has forked. Pure. ADR 74.

use serde::{Deserialize, Serialize};

use crate::storage::terms::Terms;
use crate::types::{LogId, term_of};

/// What a replica has synced and can never give up. A later log that is behind it has lost data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Synced {
    /// The term of its vote.
    pub(crate) term: u64,
    /// A committed entry. Any other may be truncated.
    pub(crate) entry: Option<LogId>,
}

impl Synced {
    pub(crate) fn is_behind(self, earlier: Synced) -> bool {
        self.term < earlier.term || self.entry < earlier.entry
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Role {
    #[default]
    Follower,
    Leader,
    /// A leader that has committed in its term, and still hears from a majority.
    ConfirmedLeader,
}

/// The end of a replica's log, at one instant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tip {
    /// The term of its latest vote, synced or not.
    pub(crate) term: u64,
    pub(crate) role: Role,
    pub(crate) committed: Option<LogId>,
    pub(crate) last: Option<LogId>,
    pub(crate) terms: Terms,
    /// `None` while the replica may not vote.
    pub(crate) synced: Option<Synced>,
}

impl Tip {
    /// Whether the two logs cannot have one history. `self` must not be older than `theirs`.
    pub(crate) fn conflicts_with(&self, theirs: &Tip) -> bool {
        let outruns_leader = self.role >= Role::Leader
            && theirs.last.is_some_and(|last| term_of(&last) == self.term)
            && theirs.last > self.last;
        let differs_in_committed = self.terms.first_difference(&theirs.terms).is_some_and(|index| {
            let has_committed = |tip: &Tip| tip.committed.is_some_and(|committed| committed.index >= index);
            // Raft's leader completeness: a leader has every entry that was committed up to its term.
            let must_have = |leader: &Tip, other: &Tip| {
                leader.role >= Role::Leader && other.synced.is_some() && leader.term >= other.term
            };
            (has_committed(self) && (has_committed(theirs) || must_have(theirs, self)))
                || (has_committed(theirs) && must_have(self, theirs))
        });
        outruns_leader || differs_in_committed || self.terms.collides_with(&theirs.terms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::terms::tests::terms;
    use crate::types::log_id;

    fn tip(entries: &str, committed: u64, role: Role) -> Tip {
        let terms = terms(0, entries);
        let id = |index| Some(log_id(terms.term_at(index).unwrap(), index));
        let (committed, last) = (id(committed), id(entries.split(' ').count() as u64 - 1));
        Tip { term: term_of(&last.unwrap()), role, committed, last, terms, synced: Some(Synced::default()) }
    }

    fn conflict(a: &Tip, b: &Tip) -> bool {
        assert_eq!(a.conflicts_with(b), b.conflicts_with(a));
        a.conflicts_with(b)
    }

    #[test]
    fn the_uncommitted_tail_of_a_deposed_leader_is_no_fork() {
        let successor = tip("0 1 1a 2 2d", 4, Role::ConfirmedLeader);
        assert!(!conflict(&tip("0 1 1a 1b 1c", 2, Role::Leader), &successor));
        assert!(conflict(&tip("0 1 1a 1b 1c", 3, Role::Follower), &successor));
    }

    #[test]
    fn a_leader_must_have_what_was_committed_up_to_its_term_and_need_not_have_more() {
        let (witness, leader) = (tip("0 1 1a 1b", 3, Role::Follower), tip("0 1 1a 2", 2, Role::Leader));
        assert!(conflict(&witness, &leader));
        assert!(!conflict(&witness, &Tip { role: Role::Follower, ..leader.clone() }));
        // Figure 8 of the Raft paper: a leader of term 3 has committed the entry of term 1.
        assert!(!conflict(&Tip { term: 3, ..witness }, &leader));
    }

    #[test]
    fn a_leader_that_lacks_entries_of_its_own_term_is_the_second_one_of_that_term() {
        let witness = tip("0 1 2 2a", 2, Role::Follower);
        assert!(tip("0 1 2", 2, Role::Leader).conflicts_with(&witness));
        assert!(!tip("0 1 2", 2, Role::Follower).conflicts_with(&witness));
        assert!(!witness.conflicts_with(&tip("0 1 2", 2, Role::Leader)), "the leader's report may be old");
    }
}
