//! The faults that a node has noticed and that an administrator must hear of, although users may notice nothing.
//!
//! Each detector owns one kind and replaces that kind's list. `quorumail status`, a metric and the alerts show them.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::machine::{GroupId, NodeId};

/// What is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ProblemKind {
    /// A peer's process runs, but this node cannot exchange data with it.
    Link,
    /// Syncs take far longer than on the peers.
    SlowDisk,
    /// Single syncs have repeatedly taken seconds.
    StutteringDisk,
    /// The volume has too little space for new mail.
    FullDisk,
    /// The process has repeatedly not run for a while.
    Freezes,
    /// Leadership has repeatedly been lost without a planned transfer.
    Elections,
    /// Reads of the disk have repeatedly failed, and were repaired from other replicas.
    Repairs,
    /// This node's clock differs from those of its peers.
    ClockSkew,
    /// The index is damaged or being rebuilt.
    DamagedIndex,
    /// A partition has stopped at a command that cannot be applied.
    StoppedPartition,
    /// Too many replicas have lost their volumes for a group to elect a leader.
    LostVolumes,
    /// This node's disk has lost data that it had synced.
    LostWrites,
    /// This node and another one have committed different entries.
    ForkedHistory,
}

impl ProblemKind {
    /// Every kind, for the metric.
    pub const ALL: &[ProblemKind] = &[
        Self::Link,
        Self::SlowDisk,
        Self::StutteringDisk,
        Self::FullDisk,
        Self::Freezes,
        Self::Elections,
        Self::Repairs,
        Self::ClockSkew,
        Self::DamagedIndex,
        Self::StoppedPartition,
        Self::LostVolumes,
        Self::LostWrites,
        Self::ForkedHistory,
    ];

    /// The name in metrics and in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::SlowDisk => "slow_disk",
            Self::StutteringDisk => "stuttering_disk",
            Self::FullDisk => "full_disk",
            Self::Freezes => "freezes",
            Self::Elections => "elections",
            Self::Repairs => "repairs",
            Self::ClockSkew => "clock_skew",
            Self::DamagedIndex => "damaged_index",
            Self::StoppedPartition => "stopped_partition",
            Self::LostVolumes => "lost_volumes",
            Self::LostWrites => "lost_writes",
            Self::ForkedHistory => "forked_history",
        }
    }
}

/// One fault of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// What is wrong.
    pub kind: ProblemKind,
    /// The other end of a link.
    pub peer: Option<NodeId>,
    /// The group, if only one is affected.
    pub group: Option<GroupId>,
    /// For administrators, to follow "node N: ". It holds no mail content.
    pub message: String,
}

impl Problem {
    /// A problem of the whole node.
    pub fn new(kind: ProblemKind, message: impl Into<String>) -> Problem {
        Problem { kind, peer: None, group: None, message: message.into() }
    }

    /// Names the other end of a link.
    #[must_use]
    pub fn with_peer(self, peer: NodeId) -> Problem {
        Problem { peer: Some(peer), ..self }
    }

    /// Names the affected group.
    #[must_use]
    pub fn with_group(self, group: GroupId) -> Problem {
        Problem { group: Some(group), ..self }
    }
}

/// The current problems of this node.
#[derive(Debug, Default)]
pub(crate) struct Problems(Mutex<BTreeMap<ProblemKind, Vec<Problem>>>);

impl Problems {
    /// Replaces the problems of a kind, and logs those that begin or end.
    pub(crate) fn set(&self, kind: ProblemKind, now: impl IntoIterator<Item = Problem>) {
        let now: Vec<Problem> = now.into_iter().collect();
        let before = self.0.lock().insert(kind, now.clone()).unwrap_or_default();
        let lacks = |list: &[Problem], one: &Problem| {
            !list.iter().any(|other| (other.peer, other.group) == (one.peer, one.group))
        };
        for problem in now.iter().filter(|problem| lacks(&before, problem)) {
            tracing::warn!(problem = kind.name(), "{}", problem.message);
        }
        for problem in before.iter().filter(|problem| lacks(&now, problem)) {
            tracing::info!(problem = kind.name(), peer = problem.peer, "the problem has ended");
        }
    }

    pub(crate) fn has(&self, kind: ProblemKind) -> bool {
        self.0.lock().get(&kind).is_some_and(|problems| !problems.is_empty())
    }

    /// The message of the first problem of a kind.
    pub(crate) fn message(&self, kind: ProblemKind) -> Option<String> {
        Some(self.0.lock().get(&kind)?.first()?.message.clone())
    }

    pub(crate) fn all(&self) -> Vec<Problem> {
        self.0.lock().values().flatten().cloned().collect()
    }
}
