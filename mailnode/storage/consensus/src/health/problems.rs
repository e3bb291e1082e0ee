//! The faults that a node has noticed and that an administrator must hear of, although users may notice nothing.
//!
//! Each detector owns one kind and replaces that kind's list. `quorumail status`, a metric and the alerts show them.

use std::collections::BTreeMap;

use parking_lot::Mutex;
pub use quorumail_types::ProblemKind;

use crate::machine::{GroupId, NodeId};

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
