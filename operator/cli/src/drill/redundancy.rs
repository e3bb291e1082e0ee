//! Decides whether a cluster can spare any one node. Pure.

use quorumail_proto::admin::ClusterStatus;

/// Replicas of which a majority remains without one.
const MIN_REPLICAS: usize = 3;

/// Why no node may be stopped.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("the cluster is not fully redundant: a drill needs three nodes, and it has {0}")]
    TooFewNodes(usize),
    #[error("the cluster is not fully redundant: node {0} is not ready; see `quorumail status`")]
    NodeNotReady(u64),
    #[error(
        "the cluster is not fully redundant: group {0} lacks a replica; see `quorumail status --partitions`"
    )]
    UnderReplicated(u32),
    #[error("the cluster is being updated: its nodes run different versions")]
    MixedVersions,
    #[error("the cluster is being updated: nodes or partitions are being added, moved or removed")]
    Changing,
}

pub(super) fn check(status: &ClusterStatus) -> Result<(), Obstacle> {
    if status.nodes.len() < MIN_REPLICAS {
        return Err(Obstacle::TooFewNodes(status.nodes.len()));
    }
    let mut versions = Vec::new();
    for report in &status.nodes {
        let ready = report.status.as_ref().filter(|node| report.reachable && node.ready);
        versions.push(&ready.ok_or(Obstacle::NodeNotReady(report.node))?.version);
    }
    if versions.windows(2).any(|pair| pair[0] != pair[1]) {
        return Err(Obstacle::MixedVersions);
    }
    let is_leaving = status.nodes.iter().any(|report| report.leaving);
    if is_leaving || status.moving > 0 || status.target_partitions > status.partitions {
        return Err(Obstacle::Changing);
    }
    // Group 0 is the directory.
    for number in 0..=status.partitions {
        let is_whole = status.groups.iter().find(|group| group.group == number).is_some_and(|group| {
            group.leader.is_some()
                && group.voters.len() >= MIN_REPLICAS
                && group.voters.iter().all(|voter| group.in_sync.contains(voter))
        });
        if !is_whole {
            return Err(Obstacle::UnderReplicated(number));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{GroupStatus, NodeReport, NodeStatus};

    use super::*;

    fn check_after(change: impl FnOnce(&mut ClusterStatus)) -> Result<(), Obstacle> {
        let status = Some(NodeStatus { ready: true, ..NodeStatus::default() });
        let node =
            |node| NodeReport { node, reachable: true, status: status.clone(), ..NodeReport::default() };
        let group = |group| GroupStatus {
            group,
            leader: Some(0),
            voters: vec![0, 1, 2],
            in_sync: vec![0, 1, 2],
            ..GroupStatus::default()
        };
        let (nodes, groups) = ((0..3).map(node).collect(), (0..3).map(group).collect());
        let mut cluster = ClusterStatus { nodes, groups, partitions: 2, ..ClusterStatus::default() };
        change(&mut cluster);
        check(&cluster)
    }

    #[test]
    fn a_drill_needs_every_node_and_every_replica() {
        assert_eq!(check_after(|_| {}), Ok(()));
        assert_eq!(check_after(|c| c.nodes.truncate(2)), Err(Obstacle::TooFewNodes(2)));
        assert_eq!(check_after(|c| c.nodes[1].status = None), Err(Obstacle::NodeNotReady(1)));
        assert_eq!(check_after(|c| c.groups[0].leader = None), Err(Obstacle::UnderReplicated(0)));
        assert_eq!(check_after(|c| c.groups[1].in_sync.truncate(2)), Err(Obstacle::UnderReplicated(1)));
        assert_eq!(check_after(|c| c.groups[1].voters.truncate(2)), Err(Obstacle::UnderReplicated(1)));
        assert_eq!(check_after(|c| c.groups.truncate(2)), Err(Obstacle::UnderReplicated(2)));
    }

    #[test]
    fn a_drill_does_not_run_during_an_update() {
        let upgrade = |c: &mut ClusterStatus| c.nodes[2].status.as_mut().unwrap().version = "9.0.0".into();
        assert_eq!(check_after(upgrade), Err(Obstacle::MixedVersions));
        assert_eq!(check_after(|c| c.moving = 1), Err(Obstacle::Changing));
        assert_eq!(check_after(|c| c.nodes[2].leaving = true), Err(Obstacle::Changing));
        assert_eq!(check_after(|c| c.target_partitions = 4), Err(Obstacle::Changing));
    }
}
