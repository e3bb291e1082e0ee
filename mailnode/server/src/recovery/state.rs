//! What a node keeps about the last recovery in its data directory, and what it does when it learns of a later one.

use quorumail_backup::{BackupId, Cluster, RecoveryFence};
use serde::{Deserialize, Serialize};

pub(super) const FILE: &str = "recovery.json";

/// A recovery. It never changes once a node has recorded it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plan {
    /// The id of the new history, which is also its founding. Random, and never 0.
    pub(super) history: u64,
    /// The number of recoveries including this one, and its time in Unix milliseconds. The greatest is the valid one.
    pub(super) rank: (u32, i64),
    /// The UID of the cluster that ends.
    pub(super) predecessor: String,
    /// ADR 53.
    pub(super) generation: u32,
    pub(super) level: u32,
    pub(super) partitions: u32,
    /// The Raft term in which the lost groups continue.
    pub(super) term: u64,
    pub(super) survivors: Vec<u64>,
    pub(super) empty: Vec<u64>,
    pub(super) silent: Vec<u64>,
    /// The location of the repository; empty if none is used.
    pub(super) repository: String,
    /// The groups without a majority. The others stay as they are.
    pub(super) groups: Vec<LostGroup>,
    /// The UIDs of other histories that have continued the survivors'. They may have assigned the same IMAP UIDs.
    #[serde(default)]
    pub(super) abandoned: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LostGroup {
    pub(super) group: u32,
    /// The only voter at first.
    pub(super) node: u64,
    pub(super) learners: Vec<u64>,
    pub(super) source: Source,
    /// In Unix milliseconds.
    pub(super) complete_until: i64,
    /// A backup that is newer than the source, and that the archive does not connect with it.
    pub(super) newer_backup: Option<BackupId>,
}

/// Where a lost group's state comes from. `after` and `last` are log indexes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Source {
    Nothing,
    Replica,
    ReplicaAndArchive { after: u64, last: u64 },
    Backup { id: BackupId, last: u64 },
}

impl Plan {
    /// The UID of the new history.
    pub(super) fn successor(&self) -> String {
        Cluster::uid_of(Cluster::name_in(&self.predecessor), self.history)
    }

    pub(super) fn participants(&self) -> Vec<u64> {
        [&self.survivors[..], &self.empty[..]].concat()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// Raft has not run in the new history.
    Preparing,
    TakingOver,
    #[default]
    Active,
    /// The volume belongs to a history that a recovery or a fork has ended.
    Replaced,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct State {
    pub(super) plan: Option<Plan>,
    pub(super) stage: Stage,
    /// The history that was planned for this very volume. Another volume of the same node, such as a snapshot or a
    /// replacement, must not take its part.
    pub(super) enlisted: Option<u64>,
    /// Whether the takeover had ended when the node joined. A fork may have changed the founding since.
    pub(super) is_late: bool,
    /// What the plan expected from the repository and did not get.
    pub(super) shortfalls: Vec<String>,
    /// The last recorded UID that was not this volume's at a start. The operator may overwrite the file afterwards.
    #[serde(default)]
    pub(super) other_uid: Option<String>,
    /// The successor in a fence that keeps this volume closed.
    #[serde(default)]
    pub(super) fenced_by: Option<String>,
    /// The successor in a fence that is void, because all nodes have answered and none was of that history.
    #[serde(default)]
    pub(super) void_fence: Option<String>,
    /// The groups whose history went on without this volume's last entries. Empty if a recovery has replaced it.
    #[serde(default)]
    pub(super) forked: Vec<u32>,
}

impl State {
    pub(super) fn history(&self) -> u64 {
        self.plan.as_ref().map_or(0, |plan| plan.history)
    }

    pub(super) fn is_in_progress(&self) -> bool {
        matches!(self.stage, Stage::Preparing | Stage::TakingOver)
    }

    /// Reacts to the plan of a node that is at `stage`. `has_data` describes this node.
    pub(super) fn follow(&mut self, plan: &Plan, stage: Stage, has_data: bool) {
        if self.stage == Stage::Replaced || self.plan.as_ref().is_some_and(|own| own.rank >= plan.rank) {
            return;
        }
        if has_data && self.enlisted != Some(plan.history) {
            self.stage = Stage::Replaced;
            return;
        }
        (self.plan, self.stage) = (Some(plan.clone()), Stage::Preparing);
        (self.is_late, self.shortfalls) = (stage == Stage::Active, Vec::new());
        (self.other_uid, self.fenced_by) = (None, None);
    }

    /// Whether the fence of this volume's UID applies to it.
    pub(super) fn is_closed_by(&self, fence: &RecoveryFence) -> bool {
        self.enlisted != Some(fence.founding)
            && self.plan.as_ref().is_none_or(|own| own.rank < fence.rank)
            && self.void_fence.as_ref() != Some(&fence.successor)
    }

    pub(super) fn dismiss_fence(&mut self) {
        if self.fenced_by.is_some() {
            self.void_fence = self.fenced_by.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enlisted_and_empty_volumes_enter_a_later_history() {
        let plan = |history, sequence| Plan { history, rank: (sequence, 5), ..Plan::default() };
        for (own, enlisted, has_data, expected) in [
            (None, Some(7), true, (Stage::Preparing, 7)),
            (None, None, false, (Stage::Preparing, 7)),
            (None, None, true, (Stage::Replaced, 0)),
            (None, Some(6), true, (Stage::Replaced, 0)),
            (Some(plan(6, 1)), Some(6), true, (Stage::Replaced, 6)),
            (Some(plan(7, 2)), Some(7), true, (Stage::Active, 7)),
            (Some(plan(8, 3)), None, false, (Stage::Active, 8)),
        ] {
            let mut state = State { plan: own, enlisted, ..State::default() };
            state.follow(&plan(7, 2), Stage::TakingOver, has_data);
            assert_eq!((state.stage, state.history()), expected, "{enlisted:?} {has_data}");
        }
    }

    #[test]
    fn a_fence_closes_only_volumes_that_the_recovery_has_left_behind() {
        let fence = RecoveryFence::new("new".to_owned(), 7, (2, 5));
        let after = |sequence| State {
            plan: Some(Plan { rank: (sequence, 5), ..Plan::default() }),
            ..State::default()
        };
        let void = |uid: &str| State { void_fence: Some(uid.to_owned()), ..State::default() };
        let enlisted = |history| State { enlisted: Some(history), ..State::default() };
        for (state, is_closed) in [
            (State::default(), true),
            (enlisted(6), true),
            (after(1), true),
            (void("earlier"), true),
            (void("new"), false),
            (enlisted(7), false),
            (after(2), false),
            (after(3), false),
        ] {
            assert_eq!(state.is_closed_by(&fence), is_closed, "{state:?}");
        }
    }
}
