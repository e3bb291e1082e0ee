//! Confirms a read with heartbeats that were sent after it began (Raft dissertation, 6.4).
//!
//! The engine's own confirmation is not enough: it also counts replies to appends, which it matches to requests by log
//! index. A late reply thus passes for the reply to a newer, empty append that ends at the same index, and a deposed
//! leader sees a fresh majority. A heartbeat has a session of its own, so its reply cannot be mistaken. The engine
//! sends heartbeats for every read anyway.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

use crate::machine::NodeId;

/// Orders the starts of one replica's reads and heartbeats, without a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sequence(u64);

/// The heartbeats that a replica's followers have acknowledged.
#[derive(Debug, Default)]
pub(crate) struct ReadQuorum {
    next: AtomicU64,
    /// The term and the sequence number of each follower's latest.
    acknowledged: watch::Sender<BTreeMap<NodeId, (u64, Sequence)>>,
}

impl ReadQuorum {
    /// Must be called before a heartbeat is sent, and before a read is passed to the engine.
    pub(crate) fn begin(&self) -> Sequence {
        Sequence(self.next.fetch_add(1, Ordering::SeqCst))
    }

    /// Records that a follower has accepted this node as the leader of the term.
    pub(crate) fn acknowledge(&self, follower: NodeId, term: u64, heartbeat: Sequence) {
        self.acknowledged.send_modify(|all| {
            let latest = all.entry(follower).or_insert((term, heartbeat));
            *latest = (*latest).max((term, heartbeat));
        });
    }

    /// Waits until a majority of each set of voters has accepted the leader of the term since the read began.
    pub(crate) async fn confirmed(
        &self,
        leader: NodeId,
        term: u64,
        read: Sequence,
        configs: &[BTreeSet<NodeId>],
    ) {
        let is_confirmed = |all: &BTreeMap<NodeId, (u64, Sequence)>| {
            let confirms = |node: &&NodeId| {
                **node == leader || all.get(*node).is_some_and(|latest| latest.0 == term && latest.1 > read)
            };
            configs.iter().all(|voters| voters.iter().filter(confirms).count() > voters.len() / 2)
        };
        self.acknowledged.subscribe().wait_for(is_confirmed).await.expect("the sender outlives this call");
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn is_confirmed(quorum: &ReadQuorum, read: Sequence, configs: &[BTreeSet<NodeId>]) -> bool {
        quorum.confirmed(0, 5, read, configs).now_or_never().is_some()
    }

    #[test]
    fn late_replies_other_terms_and_learners_do_not_confirm_a_read() {
        let (quorum, voters) = (ReadQuorum::default(), [BTreeSet::from([0, 1, 2])]);
        let (earlier, read) = (quorum.begin(), quorum.begin());

        quorum.acknowledge(1, 5, earlier);
        quorum.acknowledge(2, 7, quorum.begin());
        quorum.acknowledge(3, 5, quorum.begin());
        assert!(!is_confirmed(&quorum, read, &voters));

        quorum.acknowledge(1, 5, quorum.begin());
        assert!(is_confirmed(&quorum, read, &voters));
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let (quorum, voters) =
            (ReadQuorum::default(), [BTreeSet::from([0, 1, 2]), BTreeSet::from([1, 2, 3])]);
        let read = quorum.begin();

        quorum.acknowledge(1, 5, quorum.begin());
        assert!(!is_confirmed(&quorum, read, &voters));

        quorum.acknowledge(3, 5, quorum.begin());
        assert!(is_confirmed(&quorum, read, &voters));
    }
}
