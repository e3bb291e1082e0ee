//! Decides whether an installation can carry real mail; docs/how-to/production.md lists the checks. Pure.
//!
//! `quorumail status --production` shows every result. Plain `status` and the console show the misses as advice.
//! A check holds only on evidence; without any it is unknown.

mod backups;
mod dns;
mod service;
#[cfg(test)]
mod tests;
mod traffic;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use quorumail_client::trace::Trace;
use quorumail_crds::{
    BackupPolicy, DeletionPolicy, MailCluster, MailDomain, condition::find, extension::Extended,
};
use quorumail_proto::admin::ClusterStatus;
use quorumail_report::Moment;
use rustls::RootCertStore;
use serde::Serialize;

use crate::{DeskResources, Scope, health::filters};

/// The outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum State {
    /// The evidence shows that it holds.
    Ok,
    /// The evidence shows that it does not.
    Missed,
    /// There is no evidence yet.
    Unknown,
    /// It needs Kubernetes, and this is `quorumail dev`.
    NotApplicable,
}

impl State {
    /// In lower case.
    pub fn label(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Missed => "missed",
            Self::Unknown => "unknown",
            Self::NotApplicable => "n/a",
        }
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Check {
    /// A stable name, such as `mx`.
    pub name: &'static str,
    /// The outcome.
    pub state: State,
    /// What was found.
    pub text: String,
    /// How to make it hold, or to get the evidence; may be empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub remedy: String,
    /// The DNS records to publish, as lines of a zone file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<String>,
}

impl Check {
    /// [`checks`] adds the name.
    fn new(state: State, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { name: "", state, text: text.into(), remedy: remedy.into(), records: Vec::new() }
    }

    fn ok(text: impl Into<String>) -> Self {
        Self::new(State::Ok, text, "")
    }

    fn missed(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(State::Missed, text, remedy)
    }

    fn unknown(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::new(State::Unknown, text, remedy)
    }
}

/// A MailCluster with all its MailDomains and BackupPolicies.
#[derive(Debug)]
pub struct Installation<'a> {
    cluster: &'a Extended<MailCluster>,
    domains: Vec<&'a MailDomain>,
    policies: Vec<&'a BackupPolicy>,
}

impl<'a> Installation<'a> {
    /// The lists must be complete: a check holds if it holds for all their entries.
    pub fn new(
        cluster: &'a Extended<MailCluster>,
        domains: Vec<&'a MailDomain>,
        policies: Vec<&'a BackupPolicy>,
    ) -> Self {
        Self { cluster, domains, policies }
    }

    /// A condition of the MailCluster.
    fn condition(&self, kind: &str) -> Option<&Condition> {
        find(&self.cluster.status.as_ref()?.conditions, kind)
    }
}

/// What the checks are decided on. `None` and the default stand for what was not or could not be read.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Evidence<'a> {
    /// The resources in Kubernetes.
    pub installation: Option<Installation<'a>>,
    /// Whether it is `quorumail dev`, which has no installation.
    pub is_dev: bool,
    /// The status of the mailnodes.
    pub status: Option<&'a ClusterStatus>,
    /// The newest messages.
    pub trace: Option<&'a Trace>,
    /// The certificate chain for mail clients in PEM, and the CAs to verify it with.
    pub certificate: Option<(&'a str, &'a RootCertStore)>,
    /// The answer of Prometheus.
    pub prometheus: Option<&'a Moment>,
}

/// The results of all checks, in a fixed order.
pub fn checks(evidence: &Evidence<'_>, now: Timestamp) -> Vec<Check> {
    let installation = evidence.installation.as_ref();
    let absent = || match evidence.is_dev {
        true => Check::new(State::NotApplicable, "does not apply to `quorumail dev`", ""),
        false => Check::unknown(
            "the resources could not be read completely",
            "Use a kubeconfig that may read the MailCluster, and list its MailDomains and BackupPolicies.",
        ),
    };
    let of = |rule: fn(&Installation<'_>) -> Check| installation.map_or_else(absent, rule);
    let certificate = |found| service::certificate(found, evidence.certificate, now);
    let client_addresses = |found| traffic::client_addresses(found, evidence.trace);
    let all = [
        ("mx", of(dns::mx)),
        ("address", of(service::address)),
        ("ptr", of(dns::ptr)),
        ("spf", of(dns::spf)),
        ("dkim", of(dns::dkim)),
        ("dmarc", of(dns::dmarc)),
        ("certificate", installation.map_or_else(absent, certificate)),
        ("outbound", traffic::outbound(evidence)),
        ("client-addresses", installation.map_or_else(absent, client_addresses)),
        ("filter", filter(evidence)),
        ("backup", of(backups::backup)),
        ("recovery", of(backups::recovery)),
        ("deletion-policy", of(deletion_policy)),
        ("alerts", alerts(evidence.prometheus)),
    ];
    all.into_iter().map(|(name, check)| Check { name, ..check }).collect()
}

/// The checks that are known to be missed.
pub fn advice(checks: &[Check]) -> Vec<Check> {
    checks.iter().filter(|check| check.state == State::Missed).cloned().collect()
}

/// The advice for a desk's console. A tenant gets none: it concerns those who run the cluster.
pub fn desk_advice(
    scope: &Scope,
    resources: &DeskResources,
    status: Option<&ClusterStatus>,
    now: Timestamp,
) -> Vec<Check> {
    if *scope != Scope::Cluster {
        return Vec::new();
    }
    let installation = resources.extended_cluster.as_deref().map(|cluster| Installation {
        cluster,
        domains: resources.domains.iter().map(|domain| &domain.resource).collect(),
        policies: resources.policies.iter().map(|policy| &**policy).collect(),
    });
    let evidence = Evidence { is_dev: installation.is_none(), installation, status, ..Evidence::default() };
    advice(&checks(&evidence, now))
}

fn filter(evidence: &Evidence<'_>) -> Check {
    let probed = evidence.status.map(filters::of).unwrap_or_default();
    if let Some(failing) = probed.iter().find(|filter| filter.error.is_some()) {
        return Check::missed(
            format!("filter {} fails", failing.name),
            "See docs/runbooks/FilterFailing.md.",
        );
    }
    if probed.iter().any(|filter| filter.name != "clamav") {
        let names: Vec<_> = probed.iter().map(|filter| filter.name.as_str()).collect();
        return Check::ok(format!("mail is scanned by {}", names.join(", ")));
    }
    let spec = evidence.installation.as_ref().map(|found| &found.cluster.spec);
    let is_configured = spec.and_then(|spec| spec.filters.as_ref()).is_some_and(|filters| {
        filters.rspamd.is_some() || filters.spamassassin.is_some() || !filters.milters.is_empty()
    });
    let text = "no spam filter scans incoming mail";
    match spec {
        Some(spec) if !is_configured && !spec.smtp.trusted_gateways.is_empty() => {
            Check::ok("filtering is left to the gateways in spec.smtp.trustedGateways")
        }
        Some(_) if !is_configured => {
            Check::missed(text, "Set spec.filters.rspamd; see docs/how-to/filters.md.")
        }
        None if evidence.is_dev && evidence.status.is_some() => Check::missed(
            text,
            "`quorumail dev` runs no images: start rspamd, and set spec.filters.rspamd.address.",
        ),
        _ => Check::unknown(
            "no mailnode reports a spam filter",
            "Set spec.filters.rspamd, and wait until the mailnodes have restarted.",
        ),
    }
}

fn deletion_policy(installation: &Installation<'_>) -> Check {
    match installation.cluster.spec.storage.deletion_policy {
        DeletionPolicy::Retain => Check::ok("the volumes are kept if the MailCluster is deleted"),
        _ => Check::missed(
            "deleting the MailCluster deletes its volumes with all mail",
            "Set spec.storage.deletionPolicy to Retain.",
        ),
    }
}

fn alerts(prometheus: Option<&Moment>) -> Check {
    match prometheus {
        Some(Moment { alerts: Some(_), uptime: Some(_), .. }) => {
            Check::ok("Prometheus evaluates the alert rules, and has this cluster's metrics")
        }
        Some(Moment { alerts: Some(_), .. }) => Check::unknown(
            "Prometheus has the alert rules, but no result of this cluster's probes",
            "Wait a few minutes. Then check that probes are on, and that it selects the monitors; see docs/how-to/monitor.md.",
        ),
        Some(_) => Check::missed(
            "Prometheus has none of the alert rules",
            "Set the chart values monitoring.prometheusRule, serviceMonitors and labels; see docs/how-to/monitor.md.",
        ),
        None => Check::unknown(
            "Prometheus was not asked, or did not answer",
            "Add --prometheus URL; `kubectl port-forward` reaches one inside Kubernetes.",
        ),
    }
}
