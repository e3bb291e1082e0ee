//! Finds the mass removals that wait for a confirmation.

use std::time::Duration;

use quorumail_client::admin::AdminClient;
use quorumail_core::accounts::removals::describe;
use quorumail_proto::admin::ClusterStatus;

use super::{Problem, Severity};
use crate::Scope;

/// A leader may have lost its quorum, and must not hold up the other findings.
const TIMEOUT: Duration = Duration::from_secs(5);

/// One problem for each namespace in `scope` that has one. None without a quorum, which is a problem of its own.
pub async fn problems(admin: &AdminClient, status: &ClusterStatus, scope: &Scope) -> Vec<Problem> {
    if !status.groups.iter().any(|one| one.group == 0 && one.leader.is_some()) {
        return Vec::new();
    }
    let Ok(Ok(report)) = tokio::time::timeout(TIMEOUT, admin.removals("", 0)).await else {
        let text = "it is unknown whether a mass removal waits for a confirmation, because the directory did not answer";
        return vec![Problem {
            severity: Severity::Warning,
            text: text.to_owned(),
            runbook: Some("MassRemoval"),
        }];
    };
    let mut namespaces = report.unwrap_or_default().namespaces;
    if let Scope::Tenant(tenant) = scope {
        namespaces.retain(|one| one.namespace == *tenant);
    }
    let problem = |text| Problem { severity: Severity::Critical, text, runbook: Some("MassRemoval") };
    namespaces.iter().filter_map(describe).map(problem).collect()
}
