//! What the replicas of this node hold, for planning a recovery after the loss of a majority. ADR 66.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::api::node::Consensus;
use crate::machine::NodeId;
use crate::replica::group::Group;
use crate::types::term_of;

/// A replica that has a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaLog {
    /// The number of its group.
    pub group: u32,
    /// The term of its latest vote.
    pub term: u64,
    /// The term and index of its last entry. The greatest one has every committed entry that any of the others has.
    pub last: (u64, u64),
    /// The index of the last entry that it has applied.
    pub applied: u64,
    /// False while it is being refilled.
    pub may_vote: bool,
    /// Whether its disk has lost data. It votes again once enough other replicas answer.
    #[serde(default)]
    pub is_in_doubt: bool,
    /// The sets of voters, each of which needs a majority. There are two while the voters change.
    pub voters: Vec<Vec<NodeId>>,
    /// The voters and the learners.
    pub members: Vec<NodeId>,
}

impl Consensus {
    /// The replicas on this node that are not empty. It needs no leader.
    pub fn replica_logs(&self) -> Vec<ReplicaLog> {
        let describe = |group: &Arc<Group>| {
            let (last, membership) = (group.log.last()?, group.membership());
            let applied = group.applied.borrow().last.map_or(0, |applied| applied.index);
            let sets = membership.get_joint_config().iter();
            Some(ReplicaLog {
                group: group.id.0,
                term: group.log.term(),
                last: (term_of(&last), last.index),
                applied,
                may_vote: group.log.is_proven(),
                is_in_doubt: group.log.is_in_doubt(),
                voters: sets.map(|voters| voters.iter().copied().collect()).collect(),
                members: membership.nodes().map(|(node, _)| *node).collect(),
            })
        };
        self.0.core.groups().iter().filter_map(describe).collect()
    }
}
