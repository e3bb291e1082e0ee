//! The faults that mailnodes report of their own disks, links, clocks and partitions.

use quorumail_client::admin::NodeProblems;
use quorumail_proto::admin::{ClusterStatus, NodeProblem};
use quorumail_types::ProblemKind;

use super::{Problem, Severity, health};

/// The problems that [`of_nodes`](super::of_nodes) does not already find in `status`.
pub fn problems(status: &ClusterStatus, all: &NodeProblems) -> Vec<Problem> {
    let unknown = all.failures.iter().map(|why| Problem {
        severity: Severity::Warning,
        text: format!("the problems of a node are unknown: {why}"),
        runbook: None,
    });
    // Every node reports the same loss.
    let loss = all.reported.iter().find(|one| one.is_outage_by_loss());
    let others = all.reported.iter().filter(|one| !one.is_outage_by_loss() && !is_in_status(status, one));
    loss.into_iter().chain(others).map(describe).chain(unknown).collect()
}

fn is_in_status(status: &ClusterStatus, problem: &NodeProblem) -> bool {
    let own = status.nodes.iter().find(|report| report.node == problem.node).and_then(health);
    own.is_some_and(|own| match problem.problem_kind() {
        ProblemKind::FullDisk => own.disk_room < 2,
        ProblemKind::SlowDisk => own.slow_disk,
        _ => false,
    })
}

fn describe(problem: &NodeProblem) -> Problem {
    let (severity, runbook) = match problem.problem_kind() {
        ProblemKind::Link => (Severity::Warning, Some("LinkBroken")),
        ProblemKind::SlowDisk | ProblemKind::StutteringDisk => (Severity::Warning, Some("DiskSlow")),
        ProblemKind::FullDisk => (Severity::Critical, Some("DiskFilling")),
        ProblemKind::Freezes | ProblemKind::Elections => (Severity::Warning, Some("MailnodeUnstable")),
        ProblemKind::Repairs => (Severity::Warning, Some("DiskFailing")),
        ProblemKind::ClockSkew => (Severity::Warning, Some("ClockSkew")),
        ProblemKind::DamagedIndex => (Severity::Warning, Some("IndexDamaged")),
        ProblemKind::StoppedPartition => (Severity::Critical, Some("PartitionStopped")),
        ProblemKind::LostVolumes | ProblemKind::RefusedVolume => (Severity::Critical, Some("VolumesLost")),
        ProblemKind::LostWrites => (Severity::Critical, Some("DiskLostWrites")),
        ProblemKind::ForkedHistory => (Severity::Critical, Some("HistoryForked")),
        // From a newer mailnode.
        _ => (Severity::Warning, None),
    };
    Problem { severity, text: format!("node {}: {}", problem.node, problem.message), runbook }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::{
        admin::{NodeHealth, NodeReport, NodeStatus},
        message,
    };

    use super::*;

    #[test]
    fn lost_volumes_are_explained_once() {
        let text = "volumes were lost: too few replicas are left";
        let (mut status, mut all) = (ClusterStatus::default(), NodeProblems::default());
        status.groups.push(Default::default());
        for node in 0..3 {
            let own = Some(NodeStatus { reason: text.to_owned(), ..NodeStatus::default() });
            status.nodes.push(NodeReport { node, status: own, ..NodeReport::default() });
            all.reported.push(message!(NodeProblem {
                node,
                kind: "lost_volumes".to_owned(),
                message: text.to_owned()
            }));
        }
        let mut found = crate::health::of_nodes(&status, jiff::Timestamp::UNIX_EPOCH);
        found.extend(problems(&status, &all));
        let count = |words: &str| found.iter().filter(|one| one.text.contains(words)).count();
        assert_eq!((count(text), count("is not ready"), count("no leader")), (1, 3, 0));
    }

    #[test]
    fn every_fault_of_a_node_is_listed_once_and_a_silent_node_is_not_healthy() {
        let health = Some(NodeHealth { disk_room: 1, ..NodeHealth::default() });
        let own = Some(NodeStatus { health, ..NodeStatus::default() });
        let nodes = vec![NodeReport { node: 1, status: own, ..NodeReport::default() }];
        let status = ClusterStatus { nodes, ..ClusterStatus::default() };
        let mut all = NodeProblems::default();
        for kind in ["link", "full_disk", "slow_disk", "of_a_later_version"] {
            all.reported.push(message!(NodeProblem {
                node: 1,
                kind: kind.to_owned(),
                message: kind.to_owned()
            }));
        }
        all.failures.push("b:9443: timed out".to_owned());
        let found = problems(&status, &all);
        let found: Vec<_> = found.iter().map(|problem| (problem.text.as_str(), problem.runbook)).collect();
        assert_eq!(
            found,
            [
                ("node 1: link", Some("LinkBroken")),
                ("node 1: slow_disk", Some("DiskSlow")),
                ("node 1: of_a_later_version", None),
                ("the problems of a node are unknown: b:9443: timed out", None),
            ]
        );
    }
}
