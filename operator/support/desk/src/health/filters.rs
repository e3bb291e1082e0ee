//! The health of the content filters, from the probes of all mailnodes. Pure.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use quorumail_proto::admin::ClusterStatus;
use quorumail_report::MAX_SIGNATURE_AGE;
use serde::Serialize;

use crate::{
    health::{Problem, Severity},
    units,
};

/// One filter, as all nodes that have probed it see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FilterStatus {
    /// The name of the filter.
    pub name: String,
    /// Nodes whose latest probe failed.
    pub failing_nodes: Vec<u64>,
    /// The error on the first of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Whether a failing node defers mail.
    pub defers_mail: bool,
    /// When the oldest virus signatures in use were built.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signatures: Option<Timestamp>,
}

/// Every filter that a node has probed.
pub fn of(status: &ClusterStatus) -> Vec<FilterStatus> {
    let mut filters = BTreeMap::<&str, FilterStatus>::new();
    for report in &status.nodes {
        let health = report.status.iter().filter_map(|status| status.health.as_ref());
        for probe in health.flat_map(|health| &health.filters) {
            let new = || FilterStatus { name: probe.name.clone(), ..FilterStatus::default() };
            let filter = filters.entry(&probe.name).or_insert_with(new);
            if let Some(error) = &probe.error {
                filter.failing_nodes.push(report.node);
                filter.error.get_or_insert_with(|| error.clone());
                filter.defers_mail |= probe.defers_mail;
            }
            let built = probe.signatures.and_then(|second| Timestamp::from_second(second).ok());
            filter.signatures = filter.signatures.into_iter().chain(built).min();
        }
    }
    filters.into_values().collect()
}

/// Filters that fail, and signatures that are too old.
pub fn problems(filters: &[FilterStatus], now: Timestamp) -> Vec<Problem> {
    let mut found = Vec::new();
    for FilterStatus { name, failing_nodes, error, defers_mail, signatures } in filters {
        if let Some(error) = error {
            let nodes = failing_nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
            let (severity, effect) = match defers_mail {
                true => (Severity::Critical, "mail is deferred"),
                false => (Severity::Warning, "mail is accepted without it"),
            };
            let text = format!("filter {name} fails on node {nodes}, {effect}: {error}");
            found.push(Problem { severity, text, runbook: Some("FilterFailing") });
        }
        let age = signatures.map(|built| now.duration_since(built));
        if let Some(age) = age.filter(|age| *age > SignedDuration::from_secs(MAX_SIGNATURE_AGE)) {
            let text = format!("the signatures of filter {name} are {} old", units::span(age.as_secs()));
            found.push(Problem { severity: Severity::Warning, text, runbook: Some("VirusSignaturesOld") });
        }
    }
    found
}

/// The line of the summary; empty without filters.
pub fn line(filters: &[FilterStatus], now: Timestamp) -> String {
    let describe = |filter: &FilterStatus| {
        let state = if filter.error.is_some() { "failing" } else { "ok" };
        let age = filter.signatures.map(|built| units::span(now.duration_since(built).as_secs().max(0)));
        let age = age.map(|age| format!(" (signatures {age} old)")).unwrap_or_default();
        format!("{} {state}{age}", filter.name)
    };
    match filters {
        [] => String::new(),
        _ => format!("filters: {}\n", filters.iter().map(describe).collect::<Vec<_>>().join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{FilterHealth, NodeHealth, NodeReport, NodeStatus};

    use super::*;

    #[test]
    fn a_failure_on_one_node_and_the_oldest_signatures_are_reported() {
        let report = |node, error: Option<&str>, built| {
            let (name, error) = ("clamav".to_owned(), error.map(str::to_owned));
            let filter = FilterHealth { name, defers_mail: error.is_some(), error, signatures: Some(built) };
            let health = Some(NodeHealth { filters: vec![filter], ..NodeHealth::default() });
            NodeReport {
                node,
                status: Some(NodeStatus { health, ..NodeStatus::default() }),
                ..NodeReport::default()
            }
        };
        let now = Timestamp::from_second(1_000_000).unwrap();
        let found = |nodes| problems(&of(&ClusterStatus { nodes, ..ClusterStatus::default() }), now);
        assert_eq!(found(vec![report(0, None, 990_000)]), []);
        let found = found(vec![report(0, None, 1), report(1, Some("refused"), 990_000)]);
        assert_eq!(found[0].text, "filter clamav fails on node 1, mail is deferred: refused");
        assert_eq!((found[0].severity, found[1].runbook), (Severity::Critical, Some("VirusSignaturesOld")));
    }
}
