//! Findings about the service as a whole: the problems of [`health`], with their reach and what to do. Pure.

use jiff::Timestamp;
use quorumail_proto::admin::{ClusterStatus, GroupStatus, NodeReport};

use super::{Affected, Cause, Finding, Level};
use crate::{
    health::{self, Problem, Severity},
    platform::ProbeResult,
};

const START_NODES: &str = "Bring the missing mailnodes back: check their pods, hosts and network. Do not delete their \
                           volumes. Accepted mail is safe, and other servers will try again.";

/// Everything that the status of the mailnodes shows; the error says why there is none.
pub(super) fn findings(status: Result<&ClusterStatus, &str>, now: Timestamp) -> Vec<Finding> {
    let status = match status {
        Ok(status) => status,
        Err(why) => {
            let text = format!("no mailnode answers ({why})");
            let advice =
                "Check whether the mailnodes are running, and the network between them and this program.";
            return vec![
                Finding::fault(Cause::Unreachable, Affected::Everybody, text, advice)
                    .runbook("MailClusterNotReady"),
            ];
        }
    };
    let mut found = availability(status);
    let is_explained = !found.is_empty();
    let is_covered = |problem: &Problem| match problem.runbook {
        Some("PartitionLeaderless") => true,
        Some("PartitionUnderReplicated" | "MailnodeNotReady") => is_explained,
        _ => false,
    };
    let others = health::of_cluster(status, now).into_iter().filter(|problem| !is_covered(problem));
    found.extend(others.map(|problem| explain(problem, status, now)));
    found
}

fn is_up(status: &ClusterStatus, node: u64) -> bool {
    status.nodes.iter().any(|report| report.node == node && report.status.is_some())
}

/// Whether a group can take writes. The survivors of a failure name its last leader for a while.
pub(super) fn is_serving(status: &ClusterStatus, group: &GroupStatus) -> bool {
    group.leader.is_some_and(|leader| is_up(status, leader)) && has_majority(status, group)
}

fn has_majority(status: &ClusterStatus, group: &GroupStatus) -> bool {
    group.voters.iter().filter(|voter| is_up(status, **voter)).count() * 2 > group.voters.len()
}

fn numbers<T: ToString>(all: impl Iterator<Item = T>) -> String {
    all.map(|one| one.to_string()).collect::<Vec<_>>().join(", ")
}

/// Nodes that are down, and groups that take no writes.
fn availability(status: &ClusterStatus) -> Vec<Finding> {
    let down: Vec<_> =
        status.nodes.iter().filter(|report| report.status.is_none()).map(|report| report.node).collect();
    let nodes = format!(
        "{} of {} mailnodes {} down (node {})",
        down.len(),
        status.nodes.len(),
        if down.len() == 1 { "is" } else { "are" },
        numbers(down.iter())
    );
    let stopped: Vec<_> = status.groups.iter().filter(|group| !is_serving(status, group)).collect();
    let partitions: Vec<_> = stopped.iter().map(|group| group.group).filter(|group| *group != 0).collect();
    let are_all =
        stopped.len() == status.groups.len() || partitions.len() >= status.partitions.max(1) as usize;
    if are_all && !down.is_empty() && stopped.iter().all(|group| !has_majority(status, group)) {
        let text = format!("the cluster has no quorum because {nodes}");
        return vec![
            Finding::fault(Cause::NoQuorum, Affected::Everybody, text, START_NODES)
                .runbook("MailClusterNotReady"),
        ];
    }
    let mut found = Vec::new();
    if !stopped.is_empty() {
        let (affected, what) = match partitions.as_slice() {
            _ if are_all => {
                (Affected::Everybody, "no partition has a leader, so no mail is stored or read".to_owned())
            }
            [] => (
                Affected::SomeUsers,
                "the directory has no leader, so accounts and passwords cannot be changed".to_owned(),
            ),
            [one] => (
                Affected::SomeUsers,
                format!("partition {one} has no leader, so its mailboxes are unavailable"),
            ),
            many => {
                let (count, all, named) = (many.len(), status.partitions, numbers(many.iter()));
                let text = format!(
                    "{count} of {all} partitions have no leader ({named}), so their mailboxes are unavailable"
                );
                (Affected::SomeUsers, text)
            }
        };
        let advice = match stopped.iter().all(|group| has_majority(status, group)) {
            true => {
                "An election takes a few seconds: check again. If it lasts, check the network between the mailnodes."
            }
            false => START_NODES,
        };
        found.push(
            Finding::fault(Cause::PartitionLeaderless, affected, what, advice).runbook("PartitionLeaderless"),
        );
    }
    if !down.is_empty() {
        let advice = "Bring it back soon: the other mailnodes serve its users, but one more failure may stop the service.";
        let advice = if stopped.is_empty() { advice } else { START_NODES };
        found.push(
            Finding::fault(Cause::NodeDown, Affected::Nobody, nodes, advice).runbook("MailnodeNotReady"),
        );
    }
    found
}

/// Everybody if all nodes that answer have the fault, otherwise the users who reach one of those.
fn reach(
    status: &ClusterStatus,
    has_fault: impl Fn(&quorumail_proto::admin::NodeHealth) -> bool,
) -> Affected {
    let health = |report: &'_ NodeReport| report.status.as_ref()?.health.as_ref().map(&has_fault);
    if status.nodes.iter().filter_map(health).all(|faulty| faulty) {
        Affected::Everybody
    } else {
        Affected::SomeUsers
    }
}

fn explain(problem: Problem, status: &ClusterStatus, now: Timestamp) -> Finding {
    let is_critical = problem.severity == Severity::Critical;
    let (cause, affected, advice) = match problem.runbook {
        Some("DiskFilling") => (
            Cause::DiskFull,
            reach(status, |health| health.disk_room < 2),
            "Enlarge the volumes with the MailCluster's spec.storage.size, or delete mail that is no longer needed.",
        ),
        Some("CertificateExpiring") => (
            if is_critical { Cause::CertificateExpired } else { Cause::Other },
            reach(status, |health| {
                health.certificates.iter().any(|one| (1..=now.as_second()).contains(&one.not_after))
            }),
            "Renew the certificate. Mail programs refuse to connect once it has expired.",
        ),
        Some("FilterFailing") => (
            Cause::FilterDown,
            reach(status, |health| health.filters.iter().any(|filter| filter.defers_mail)),
            "Restart the filter, or repair the connection to it. Senders repeat mail that was deferred.",
        ),
        Some("QueueStuck") => (
            Cause::QueueStuck,
            Affected::SomeUsers,
            "Read the last error of the queued mail, remove its cause, and retry the queue.",
        ),
        _ => (Cause::Other, Affected::SomeUsers, ""),
    };
    let finding = match is_critical {
        true => Finding::fault(cause, affected, problem.text, advice),
        // Mail flows without the filter, but the filter is broken.
        false if cause == Cause::FilterDown => Finding::fault(cause, Affected::Nobody, problem.text, advice),
        false => Finding::warning(cause, problem.text, advice),
    };
    Finding { runbook: problem.runbook.map(str::to_owned), ..finding }
}

/// What the conditions of the MailCluster and its domains add. The state of the mailnodes is known first hand.
pub(super) fn of_resources(resources: &[health::Resource]) -> Vec<Finding> {
    let finding = |problem: Problem| {
        let finding = match problem.runbook {
            Some("MailnodeNotReady") => return None,
            Some("ProbeFailing") => {
                Finding::fault(Cause::ProbeFailing, Affected::SomeUsers, problem.text, PROBE_ADVICE)
            }
            _ => Finding::warning(Cause::ResourceNotReady, problem.text, ""),
        };
        Some(Finding { runbook: problem.runbook.map(str::to_owned), ..finding })
    };
    health::of_resources(resources).into_iter().filter_map(finding).collect()
}

const PROBE_ADVICE: &str =
    "If the mailnodes are healthy, check the Service, the load balancer and the certificate.";

/// Probes that fail in `failing` of `all` domains.
pub(super) fn probes(first: &ProbeResult, failing: usize, all: usize) -> Finding {
    let affected = if failing == all { Affected::Everybody } else { Affected::SomeUsers };
    let text = format!("test mail fails in {failing} of {all} domains; {}: {}", first.domain, first.message);
    Finding::fault(Cause::ProbeFailing, affected, text, PROBE_ADVICE).runbook("ProbeFailing")
}

/// The faults that disturb users, without names of nodes, addresses or figures of the cluster.
pub(super) fn for_tenant(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.retain(|finding| finding.level == Level::Fault && finding.affected != Affected::Nobody);
    findings.sort_by_key(|finding| (finding.cause, std::cmp::Reverse(finding.affected)));
    findings.dedup_by_key(|finding| finding.cause);
    let general = |finding: Finding| {
        let text = match finding.cause {
            Cause::Unreachable | Cause::NoQuorum => "the mail service is down",
            Cause::PartitionLeaderless => "a part of the mail store is unavailable",
            Cause::DiskFull => "the mail service has run out of disk space",
            Cause::CertificateExpired => "a certificate of the mail service has expired",
            Cause::FilterDown => "a spam or virus filter is down, and mail is delayed",
            Cause::QueueStuck => "mail is stuck in the queues",
            _ => "the mail service has a fault",
        };
        Finding::fault(finding.cause, finding.affected, text, "Report it to those who run the mail service.")
    };
    findings.into_iter().map(general).collect()
}
