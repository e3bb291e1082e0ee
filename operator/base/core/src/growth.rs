//! What is to be done for a cluster to have the number of partitions in its spec. Pure; the same for Kubernetes and for
//! `quorumail dev`.
//!
//! The mailnodes' configuration keeps the number that the cluster was created with, so growth restarts nothing. A
//! larger number is requested through the admin API, and the mailnodes do the rest.

use quorumail_proto::admin::ClusterStatus;

/// The format level from which partitions can be added.
const GROWTH_LEVEL: u32 = 3;

/// How the partitions of a cluster compare with the desired number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    /// It has that number.
    Complete,
    /// It has or is growing to this larger number, and cannot shrink.
    Refused(u32),
    /// It cannot grow yet, because it is at this format level.
    WaitsForLevel(u32),
    /// The number has to be requested.
    Due,
    /// The mailnodes are adding partitions.
    InProgress,
}

impl Growth {
    /// Compares the status that the mailnodes report with the desired number.
    pub fn of(desired: u32, status: &ClusterStatus) -> Self {
        let target = status.target_partitions.max(status.partitions);
        let nodes = status.nodes.iter().filter_map(|report| report.status.as_ref());
        let level = nodes.map(|node| node.level).max().unwrap_or(0);
        if desired < target {
            Self::Refused(target)
        } else if desired == status.partitions || status.partitions == 0 {
            Self::Complete
        } else if desired == target {
            Self::InProgress
        } else if level < GROWTH_LEVEL {
            Self::WaitsForLevel(level)
        } else {
            Self::Due
        }
    }

    /// A message for the administrator; none if there is nothing to report.
    pub fn message(self, desired: u32, status: &ClusterStatus) -> Option<String> {
        let growing = format!("growing from {} to {desired} partitions", status.partitions);
        match self {
            Self::Complete => None,
            Self::Refused(partitions) => Some(format!(
                "spec.partitions is {desired}, but the cluster has {partitions} partitions and cannot shrink: set it \
                 to {partitions}, or restore a backup into a new cluster"
            )),
            Self::WaitsForLevel(level) => Some(format!(
                "{growing} waits for format level {GROWTH_LEVEL}; the cluster stays at level {level} until all \
                 mailnodes respond and run a version that supports it"
            )),
            Self::InProgress if !status.growth.is_empty() => Some(format!("{growing}: {}", status.growth)),
            Self::Due | Self::InProgress => Some(growing),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{NodeReport, NodeStatus};

    use super::*;

    fn status(partitions: u32, target_partitions: u32, level: u32) -> ClusterStatus {
        let status = Some(NodeStatus { level, ..NodeStatus::default() });
        let nodes = vec![NodeReport { status, ..NodeReport::default() }];
        ClusterStatus { nodes, partitions, target_partitions, ..ClusterStatus::default() }
    }

    #[test]
    fn more_partitions_are_requested_once_and_only_from_level_3() {
        assert_eq!(Growth::of(4, &status(4, 0, 2)), Growth::Complete, "an old version reports no target");
        assert_eq!(Growth::of(8, &status(4, 0, 2)), Growth::WaitsForLevel(2));
        assert_eq!(Growth::of(8, &status(4, 4, 3)), Growth::Due);
        assert_eq!(Growth::of(8, &status(4, 8, 3)), Growth::InProgress);
        assert_eq!(Growth::of(9, &status(4, 8, 3)), Growth::Due);
        assert_eq!(Growth::of(8, &status(8, 8, 3)), Growth::Complete);
    }

    #[test]
    fn fewer_partitions_than_were_requested_are_refused() {
        let growing = status(4, 8, 3);
        assert_eq!([2, 4, 7].map(|desired| Growth::of(desired, &growing)), [Growth::Refused(8); 3]);
        assert!(Growth::Refused(8).message(4, &growing).unwrap().contains("set it to 8"));
    }
}
