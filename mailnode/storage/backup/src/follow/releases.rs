//! Keeps a cut from losing a mailbox that moves between partitions.
//!
//! A command from a fast clock can end the target's log before its copy is complete, although the source has released
//! the mailbox. The source then ends before its release.

use quorumail_store::{Command, MailboxId, MoveId, MoveStep, Op, Timestamp};

use super::{Cut, cut::of_group, runs};
use crate::{Repository, RepositoryError, inventory::Runs};

/// How far before the cut moves are examined, and so the difference between clocks that is tolerated.
const WINDOW_MILLIS: i64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum StepKind {
    Freeze,
    /// The target has all of the mailbox, as of the freeze before.
    Complete,
    Release {
        to: u32,
    },
}

struct Step {
    group: u32,
    index: u64,
    /// By the clock of the node that drives the move.
    at: Timestamp,
    of: (MailboxId, MoveId),
    kind: StepKind,
}

/// Moves the cut back until it has no release without a complete target. The partitions' runs are read only if a move
/// is open or the directory has recently changed one.
pub(super) async fn exclude_early(
    cut: &mut Cut,
    repository: &Repository,
    archive: &Runs,
    mut has_moves: bool,
) -> Result<(), RepositoryError> {
    let (since, mut steps) = (cut.at.plus_millis(-WINDOW_MILLIS), Vec::new());
    // The directory is first.
    for group in &cut.base.groups {
        for run in runs::after(group.log_index, of_group(archive, group.group)) {
            if run.last_at < since || run.first > cut.positions[&group.group] + 1 {
                continue;
            }
            for entry in runs::read(repository.clone(), run.clone()).await? {
                let op = Command::decode(&entry.command).map(|command| command.op);
                has_moves |= matches!(op, Ok(Op::ChangeMove { .. }));
                let Ok(Op::StepMove { mailbox, id, step }) = op else { continue };
                let kind = match step {
                    MoveStep::Freeze { .. } => StepKind::Freeze,
                    MoveStep::Records { is_last: true, .. } | MoveStep::Open => StepKind::Complete,
                    MoveStep::Release { to } if entry.index > group.log_index => {
                        StepKind::Release { to: to.0 }
                    }
                    _ => continue,
                };
                if entry.at >= since {
                    let (index, at) = (entry.index, entry.at);
                    steps.push(Step { group: group.group, index, at, of: (mailbox, id), kind });
                }
            }
        }
        if !has_moves {
            return Ok(());
        }
    }
    while let Some(release) = steps.iter().find(|step| is_early_release(step, &steps, cut)) {
        cut.positions.insert(release.group, release.index - 1);
        cut.at = cut.at.min(release.at.plus_millis(-1));
    }
    Ok(())
}

fn is_early_release(release: &Step, steps: &[Step], cut: &Cut) -> bool {
    let StepKind::Release { to } = release.kind else { return false };
    let is_included = |step: &Step| step.index <= cut.positions[&step.group];
    let latest = |kind: StepKind| {
        let found =
            steps.iter().filter(|step| step.of == release.of && step.kind == kind && is_included(step));
        found.map(|step| step.at).max()
    };
    let is_in_base = cut.base.group(to).is_some_and(|target| target.applied_at >= release.at);
    is_included(release) && !is_in_base && latest(StepKind::Complete) < latest(StepKind::Freeze)
}
