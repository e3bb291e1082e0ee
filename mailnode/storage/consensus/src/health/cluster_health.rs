//! The health reports of all nodes as one node has them, and the decisions that follow from them (ADR 63).

use std::collections::{BTreeMap, BTreeSet};

use quorumail_proto::peer::HealthReport;

use crate::machine::NodeId;

/// How badly a node would serve as a leader; less is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Handicap {
    has_bad_disk: bool,
    broken_links: usize,
}

/// The current reports, this node's among them. A silent node has none.
#[derive(Debug, Default)]
pub(crate) struct ClusterHealth(BTreeMap<NodeId, HealthReport>);

impl FromIterator<HealthReport> for ClusterHealth {
    fn from_iter<I: IntoIterator<Item = HealthReport>>(reports: I) -> ClusterHealth {
        ClusterHealth(reports.into_iter().map(|report| (report.node, report)).collect())
    }
}

impl ClusterHealth {
    pub(crate) fn report(&self, node: NodeId) -> Option<&HealthReport> {
        self.0.get(&node)
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &HealthReport> {
        self.0.values()
    }

    /// Whether either of two running nodes cannot reach the other.
    pub(crate) fn is_broken(&self, one: NodeId, other: NodeId) -> bool {
        let names = |from, to| self.report(from).is_some_and(|report| report.broken.contains(&to));
        names(one, other) || names(other, one)
    }

    /// The other ends of a node's broken links.
    pub(crate) fn broken_links(&self, node: NodeId) -> BTreeSet<NodeId> {
        let named = self.report(node).into_iter().flat_map(|report| report.broken.iter().copied());
        let naming = self.reports().filter(|report| report.broken.contains(&node));
        named.chain(naming.map(|report| report.node)).collect()
    }

    pub(crate) fn handicap(&self, node: NodeId) -> Handicap {
        let has_bad_disk = self.report(node).is_some_and(|report| report.has_bad_disk);
        Handicap { has_bad_disk, broken_links: self.broken_links(node).len() }
    }

    /// Whether broken links keep the node from a majority of `nodes`.
    pub(crate) fn is_cut_off(&self, node: NodeId, nodes: &[NodeId]) -> bool {
        let reached = nodes.iter().filter(|other| !self.is_broken(node, **other)).count();
        !nodes.is_empty() && reached <= nodes.len() / 2
    }

    /// The best of the voters that could commit without `leader`. If there is none, stepping down cannot help.
    pub(crate) fn successor(&self, leader: NodeId, voters: &[NodeId]) -> Option<NodeId> {
        let can_append =
            |voter: &&NodeId| **voter != leader && self.report(**voter).is_some_and(|it| it.can_append);
        let able: Vec<NodeId> = voters.iter().filter(can_append).copied().collect();
        let has_majority = |candidate: NodeId| {
            able.iter().filter(|voter| !self.is_broken(candidate, **voter)).count() > voters.len() / 2
        };
        let candidates = able.iter().copied().filter(|voter| self.accepts_leadership(*voter));
        candidates.filter(|voter| has_majority(*voter)).min_by_key(|voter| self.handicap(*voter))
    }

    /// The candidates that would lead better than `leader` and that it can transfer to, best first.
    pub(crate) fn better_leaders(&self, leader: NodeId, mut candidates: Vec<NodeId>) -> Vec<NodeId> {
        candidates.retain(|other| {
            self.accepts_leadership(*other)
                && !self.is_broken(leader, *other)
                && self.handicap(*other) < self.handicap(leader)
        });
        candidates.sort_by_key(|other| self.handicap(*other));
        candidates
    }

    /// Whether a commit needs a node whose volume is full. A silent voter cannot stand in for that node.
    pub(crate) fn lacks_room(&self, voters: &[NodeId]) -> bool {
        let reports = || voters.iter().filter_map(|voter| self.report(*voter));
        let with_room = reports().filter(|report| !report.is_full).count();
        with_room <= voters.len() / 2 && reports().any(|report| report.is_full)
    }

    fn accepts_leadership(&self, node: NodeId) -> bool {
        self.report(node).is_some_and(|report| report.accepts_leadership)
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::message;

    use super::*;

    const VOTERS: [NodeId; 3] = [0, 1, 2];

    fn report(node: NodeId, broken: &[NodeId]) -> HealthReport {
        message!(HealthReport { node, broken: broken.to_vec(), can_append: true, accepts_leadership: true })
    }

    #[test]
    fn a_node_that_reaches_no_peer_yields_to_one_of_them() {
        let health = ClusterHealth::from_iter([report(0, &[]), report(1, &[]), report(2, &[0, 1])]);
        assert!(health.is_cut_off(2, &VOTERS) && !health.is_cut_off(0, &VOTERS));
        assert_eq!(health.successor(2, &VOTERS), Some(0));
        assert!(health.better_leaders(0, vec![1, 2]).is_empty(), "the healthy nodes are alike");
    }

    #[test]
    fn two_nodes_that_lose_each_other_yield_to_the_one_that_both_reach() {
        let health = ClusterHealth::from_iter([report(0, &[1]), report(1, &[]), report(2, &[])]);
        assert_eq!(health.better_leaders(0, vec![1, 2]), [2]);
        assert_eq!(health.better_leaders(1, vec![0, 2]), [2]);
        assert!(health.better_leaders(2, vec![0, 1]).is_empty());
        assert!(!health.is_cut_off(0, &VOTERS));
    }

    #[test]
    fn a_group_lacks_room_if_it_can_commit_only_with_a_full_node() {
        let lacks_room = |full: &[bool]| {
            let reports = (0..).zip(full).map(|(node, &is_full)| message!(HealthReport { node, is_full }));
            reports.collect::<ClusterHealth>().lacks_room(&VOTERS)
        };
        assert!(lacks_room(&[false, true, true]));
        assert!(lacks_room(&[false, true]), "the third voter is down");
        assert!(!lacks_room(&[false, false, true]) && !lacks_room(&[false, false]));
        assert!(!lacks_room(&[false]), "a lost majority is no matter of space");
        assert!(!lacks_room(&[false, false, true, true, true]), "nodes 3 and 4 are no voters");
    }

    #[test]
    fn a_leader_stays_if_the_others_could_not_commit_either() {
        let all_broken = [report(0, &[1, 2]), report(1, &[0, 2]), report(2, &[0, 1])];
        assert_eq!(ClusterHealth::from_iter(all_broken).successor(0, &VOTERS), None);
        let one_is_down = [report(0, &[1]), report(1, &[0])];
        assert_eq!(ClusterHealth::from_iter(one_is_down).successor(0, &VOTERS), None);
        let mut hanging = report(2, &[]);
        hanging.can_append = false;
        assert_eq!(
            ClusterHealth::from_iter([report(0, &[]), report(1, &[]), hanging]).successor(0, &VOTERS),
            None
        );
    }
}
