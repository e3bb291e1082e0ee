//! Starts the groups of a new cluster from state that was loaded without Raft.
//!
//! Each replica looks as if it had installed a snapshot whose last entry, in term 1, is the new membership. That entry
//! follows the last one of the loaded state, because the state machine uses log indexes as ids.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorumail_journal::{Journal, Record, StreamId};

use crate::cluster::layout::Layout;
use crate::cluster::placement::{Placement, ring};
use crate::config::Config;
use crate::machine::{GroupId, NodeId};
use crate::node_core::founders_placement;
use crate::replica::adapter::Applied;
use crate::storage::open::RecoveredLog;
use crate::storage::record::{Base, encode_base};
use crate::types::{LogId, Membership, StoredMembership, Vote, log_id};

const TERM: u64 = 1;

/// The initial Raft state of a cluster that continues another one. All nodes compute the same.
#[derive(Debug, Clone)]
pub struct Seed {
    node: NodeId,
    level: u32,
    layout: Option<Arc<Layout>>,
    placements: BTreeMap<GroupId, Placement>,
}

impl Seed {
    /// For a cluster at format `level` that has grown from `config.partitions` to `partitions`. The placement of a
    /// group does not depend on the number of added partitions.
    pub fn new(config: &Config, partitions: u32, level: u32) -> Seed {
        let mut placements = founders_placement(config);
        let founders = Vec::from_iter(placements[&GroupId(0)].members());
        for added in config.partitions + 1..=partitions {
            let voters = ring(&founders, added, config.replicas);
            placements.insert(GroupId(added), Placement { voters, learners: Vec::new() });
        }
        let mut layout = Layout::new(partitions);
        layout.initial = config.partitions;
        let layout = (partitions > config.partitions).then(|| Arc::new(layout));
        Seed { node: config.node, level, layout, placements }
    }

    /// The groups that this node holds.
    pub fn groups(&self) -> Vec<GroupId> {
        let held = self.placements.iter().filter(|(_, placed)| placed.holds(self.node));
        held.map(|(group, _)| *group).collect()
    }

    /// Whether these nodes include a majority of every group's voters.
    pub fn has_quorum(&self, nodes: &[NodeId]) -> bool {
        self.placements.values().all(|placed| {
            placed.voters.iter().filter(|voter| nodes.contains(voter)).count() > placed.voters.len() / 2
        })
    }

    /// The position to store with a state that contains the old log up to `index`.
    ///
    /// # Panics
    /// If the cluster has no such group.
    pub fn position(&self, group: GroupId, index: u64) -> Vec<u8> {
        let placed = &self.placements[&group];
        let last = Some(first_entry(index));
        let membership = Membership::new_with_defaults(vec![placed.voter_set()], placed.learners.clone());
        let membership = StoredMembership::new(last, membership);
        let layout = self.layout.clone().filter(|_| group.0 == 0);
        Applied { last, membership, level: self.level, layout }.encode()
    }

    /// Durably starts the logs of this node's groups after `indexes`. Their positions must be durable already.
    ///
    /// The replicas may vote at once. So this must not be called on a disk that replaces one on which Raft has run.
    /// Until Raft starts, it may be repeated.
    ///
    /// # Errors
    /// If a group has no index, or the journal is closed.
    pub async fn start_logs(
        &self,
        journal: &Journal,
        recovered: &mut RecoveredLog,
        indexes: &BTreeMap<u32, u64>,
    ) -> io::Result<()> {
        let (mut records, mut heads) = (Vec::new(), Vec::new());
        for group in self.groups() {
            let missing = || io::Error::other(format!("group {} has no log index", group.0));
            let last = Some(first_entry(*indexes.get(&group.0).ok_or_else(missing)?));
            // The first leader must have a later term than the entry.
            let vote = Some(Vote::new(TERM, self.node));
            let payload =
                encode_base(&Base { vote, purged: last, committed: last, proven: true, forgotten: false });
            heads.push((group, payload.concat()));
            records.push(Record { stream: StreamId(group.0), payload });
        }
        let (done, on_disk) = tokio::sync::oneshot::channel();
        let positions = journal.append(records, move || {
            // The receiver is gone if the node is stopping.
            let _ = done.send(());
        });
        on_disk.await.map_err(|_| io::Error::other("the journal is closed"))?;
        for ((group, head), position) in heads.into_iter().zip(positions) {
            recovered.groups.entry(group).or_default().replay(position, &head).map_err(io::Error::other)?;
        }
        Ok(())
    }
}

/// Never index 0, for which even an empty replica would vote.
fn first_entry(loaded: u64) -> LogId {
    log_id(TERM, loaded + 1)
}

#[cfg(test)]
mod tests {
    use quorumail_journal::Options;

    use super::*;
    use crate::cluster::topology::{Peer, Topology};

    fn seed(node: NodeId, partitions: u32) -> Seed {
        let topology = Topology::from((0..7).map(|id| Peer::new(id, "")).collect::<Vec<_>>());
        Seed::new(&Config::new(node, "test", topology, 4, 3), partitions, 4)
    }

    #[test]
    fn all_nodes_agree_on_the_position_and_growth_moves_no_replica() {
        let position = seed(0, 6).position(GroupId(0), 9);
        assert_eq!(position, seed(6, 6).position(GroupId(0), 9));
        let applied = Applied::decode(GroupId(0), &position).unwrap();
        assert_eq!((applied.last, applied.level), (Some(log_id(1, 10)), 4));
        assert_eq!(applied.membership.membership().nodes().count(), 7);
        assert_eq!(applied.layout.map(|layout| (layout.initial, layout.active)), Some((4, 6)));
        assert!((0..7).all(|node| seed(node, 20).groups().starts_with(&seed(node, 6).groups())));
        assert!(seed(0, 6).has_quorum(&[0, 1, 2, 3, 4, 5]) && !seed(0, 6).has_quorum(&[0, 1]));
    }

    #[tokio::test]
    async fn starting_the_logs_can_be_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, mut recovered) = crate::open_log(Options::new(dir.path())).unwrap();
        let (seed, indexes) = (seed(1, 4), (0..=4).map(|group| (group, 9)).collect());
        for _ in 0..2 {
            seed.start_logs(&journal, &mut recovered, &indexes).await.unwrap();
        }
        assert_eq!(Vec::from_iter(recovered.groups.keys().copied()), seed.groups());
        assert!(recovered.groups.values().all(|log| log.purged() == Some(log_id(1, 10))));
    }
}
