//! Adds the faults that the mailnodes report to the condition Degraded.

use jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_crds::{
    MailCluster, MailClusterStatus,
    condition::{find, kind, reason},
};
use quorumail_proto::admin::NodeProblem;

use super::{
    claims,
    standby_status::StatusEditor,
    status::{Observation, reported},
};
use crate::runtime::context::Context;

/// Faults that the message names. A node that is cut off has one for each peer.
const MAX_NAMED: usize = 6;

/// Asks the mailnodes that are reachable according to `seen`.
pub(super) async fn report(
    status: &mut MailClusterStatus,
    cluster: &MailCluster,
    context: &Context,
    seen: &Observation,
) {
    let Some(cluster_status) = reported(seen) else { return };
    let Ok(client) = context.clients.get(cluster).await else { return };
    let problems = client.admin.node_problems(cluster_status).await;
    amend(status, cluster, &problems.reported, Timestamp::now());
    for refused in problems.reported.iter().filter(|problem| problem.is_refused_volume()) {
        if let Err(error) = claims::mark_refused(cluster, context, refused.node).await {
            tracing::warn!(%error, "failed to protect the claim of a refused volume; will retry");
        }
    }
}

/// The nodes' own messages are left out: their figures change, and each change would write the status again. That
/// of a refused volume has none.
fn amend(status: &mut MailClusterStatus, cluster: &MailCluster, problems: &[NodeProblem], now: Timestamp) {
    if problems.is_empty() {
        return;
    }
    let name = cluster.name_any();
    let describe = |problem: &NodeProblem| {
        if problem.is_refused_volume() {
            return format!("{name}-{} ({})", problem.node, problem.message);
        }
        let peer = problem.peer.map(|peer| format!(" to {name}-{peer}")).unwrap_or_default();
        let group = problem.group.map(|group| format!(" in group {group}")).unwrap_or_default();
        format!("{name}-{} ({}{peer}{group})", problem.node, problem.kind_name().replace('_', " "))
    };
    let named: Vec<String> = problems.iter().take(MAX_NAMED).map(describe).collect();
    let text = format!("mailnodes report problems, see `quorumail status`: {}", named.join(", "));
    let is_degraded = find(&status.conditions, kind::DEGRADED).is_some_and(|found| found.status == "True");
    let mut editor = StatusEditor { status, cluster, now };
    if is_degraded {
        editor.append(kind::DEGRADED, &text);
    } else {
        editor.set(kind::DEGRADED, Some(true), reason::NODE_PROBLEM, &text);
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::message;

    use super::*;

    #[test]
    fn a_fault_of_a_node_degrades_the_cluster_and_keeps_an_earlier_reason() {
        let cluster: MailCluster = serde_yaml::from_str("{metadata: {name: mc}, spec: {}}").unwrap();
        let link = [message!(NodeProblem { node: 1, kind: "link".to_owned(), peer: Some(2) })];
        let degraded = |is_degraded: bool, why: &str, problems: &[NodeProblem]| {
            let (mut status, now) = (MailClusterStatus::default(), Timestamp::now());
            let mut editor = StatusEditor { status: &mut status, cluster: &cluster, now };
            editor.set(kind::DEGRADED, Some(is_degraded), why, "before");
            amend(&mut status, &cluster, problems, now);
            let found = status.conditions.remove(0);
            format!("{} {} {}", found.status, found.reason, found.message)
        };
        let text = "mailnodes report problems, see `quorumail status`: mc-1 (link to mc-2)";
        assert_eq!(degraded(false, reason::ALL_HEALTHY, &[]), "False AllHealthy before");
        assert_eq!(degraded(false, reason::ALL_HEALTHY, &link), format!("True NodeProblem {text}"));
        assert_eq!(
            degraded(true, reason::NODES_NOT_READY, &link),
            format!("True NodesNotReady before; {text}")
        );
    }
}
