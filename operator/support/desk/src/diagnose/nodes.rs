//! Findings from the problems that the mailnodes report of themselves, with their reach. Pure.

use std::collections::BTreeSet;

use quorumail_client::admin::NodeProblems;
use quorumail_proto::admin::{ClusterStatus, NodeProblem};
use quorumail_types::ProblemKind;

use super::{Affected, Cause, Finding};
use crate::health;

const RECOVER: &str = "Follow the runbook VolumesLost. Do not delete the volumes that are left.";

fn stops(all: &NodeProblems) -> impl Iterator<Item = &NodeProblem> {
    all.reported.iter().filter(|problem| problem.problem_kind() == ProblemKind::StoppedPartition)
}

/// The groups of which a replica has stopped at a command. They still have a leader.
pub(super) fn stopped_groups(all: &NodeProblems) -> BTreeSet<u32> {
    stops(all).filter_map(|problem| problem.group).collect()
}

/// The report that groups are down because volumes were lost. The status then names leaders that cannot commit.
pub(super) fn loss(all: &NodeProblems) -> Option<&NodeProblem> {
    all.reported.iter().find(|problem| problem.is_outage_by_loss())
}

/// Adds the problems to `found`, the findings of `status`. What several nodes report of one cause is listed once.
pub(super) fn add(found: &mut Vec<Finding>, status: &ClusterStatus, all: &NodeProblems) {
    if let Some(loss) = loss(all) {
        // No election ends this outage.
        found.retain(|one| one.cause != Cause::PartitionLeaderless);
        let is_any_ready =
            status.nodes.iter().filter_map(|report| report.status.as_ref()).any(|own| own.ready);
        let affected = if is_any_ready { Affected::SomeUsers } else { Affected::Everybody };
        found.push(
            Finding::fault(Cause::PartitionLeaderless, affected, loss.message.as_str(), RECOVER)
                .runbook("VolumesLost"),
        );
    }
    let stopped = stopped_groups(all);
    let are_all = (1..=status.partitions.max(1)).all(|partition| stopped.contains(&partition));
    let affected = if are_all { Affected::Everybody } else { Affected::SomeUsers };
    for group in stopped {
        found.extend(stops(all).find(|one| one.group == Some(group)).map(|first| {
            let advice = "Accepted mail is safe, and other servers will try again.";
            Finding::fault(Cause::PartitionLeaderless, affected, first.message.as_str(), advice)
                .runbook("PartitionStopped")
        }));
    }
    for problem in health::nodes::problems(status, all) {
        found.push(match problem.runbook {
            Some("PartitionStopped") => continue,
            Some("VolumesLost") if loss(all).is_some() => continue,
            Some(page) => {
                let advice = "Repair it soon: one more fault may disturb users.";
                Finding::fault(Cause::Other, Affected::Nobody, problem.text, advice).runbook(page)
            }
            None => Finding::warning(Cause::Other, problem.text, ""),
        });
    }
}
