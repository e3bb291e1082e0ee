//! Gauges of failures that only the resources show: a Degraded MailCluster, MailDomains whose MailCluster is gone,
//! failing backups, and MailPolicies that do not apply as written.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorumail_core::names::key;
use quorumail_crds::{
    BackupPolicy, MailCluster, MailDomain, MailPolicy,
    backup::is_rehearsal,
    condition::{find, kind, reason},
};

use super::show;
use crate::runtime::context::Context;

/// The labels of the series that are exported.
#[derive(Default)]
pub(super) struct Series {
    degraded: BTreeSet<[String; 3]>,
    without_cluster: BTreeSet<[String; 3]>,
    backup_failing: BTreeSet<[String; 2]>,
    unready_policies: BTreeSet<[String; 3]>,
}

impl Series {
    pub(super) fn refresh(&mut self, context: &Context) {
        let (metrics, stores) = (&context.metrics.resources, &context.stores);
        let mut clusters = stores.clusters.state();
        clusters.retain(|cluster| !is_rehearsal(cluster));
        show(&metrics.degraded, &mut self.degraded, degraded(&clusters));
        let domains = without_cluster(&stores.domains.state(), &clusters);
        show(&metrics.without_cluster, &mut self.without_cluster, domains);
        show(&metrics.backup_failing, &mut self.backup_failing, backup_failing(&stores.policies.state()));
        let policies = stores.mail_policies.state();
        show(&metrics.mailpolicy_unready, &mut self.unready_policies, unready_policies(&policies));
    }
}

/// By namespace, name and the reason of the condition.
fn unready_policies(policies: &[Arc<MailPolicy>]) -> BTreeMap<[String; 3], i64> {
    let of_one = |policy: &Arc<MailPolicy>| {
        let ready = find(&policy.status.as_ref()?.conditions, kind::READY)?;
        let (namespace, name) = key(&**policy);
        (ready.status == "False").then(|| ([namespace, name, ready.reason.clone()], 1))
    };
    policies.iter().filter_map(of_one).collect()
}

/// By namespace, name and the reason of the condition.
fn degraded(clusters: &[Arc<MailCluster>]) -> BTreeMap<[String; 3], i64> {
    let of_one = |cluster: &Arc<MailCluster>| {
        let degraded = find(&cluster.status.as_ref()?.conditions, kind::DEGRADED)?;
        let (namespace, name) = key(&**cluster);
        (degraded.status == "True").then(|| ([namespace, name, degraded.reason.clone()], 1))
    };
    clusters.iter().filter_map(of_one).collect()
}

/// By the namespace and name of the missing MailCluster, and whether the domain is in another namespace. The name is
/// empty without a `clusterRef`.
fn without_cluster(domains: &[Arc<MailDomain>], clusters: &[Arc<MailCluster>]) -> BTreeMap<[String; 3], i64> {
    let clusters: Vec<_> = clusters.iter().map(|cluster| key(&**cluster)).collect();
    let mut counts = BTreeMap::new();
    for domain in domains.iter().filter(|domain| domain.metadata.deletion_timestamp.is_none()) {
        let own = domain.metadata.namespace.as_deref().unwrap_or_default();
        let named = domain.spec.cluster_ref.as_ref();
        let namespace = named.map_or(own, |named| named.namespace_for(own));
        let exists = clusters
            .iter()
            .any(|(found, name)| found == namespace && named.is_none_or(|named| named.name == *name));
        // Without a `clusterRef`, the namespace's remaining MailCluster may not be the domain's.
        let ready = domain.status.as_ref().and_then(|status| find(&status.conditions, kind::READY));
        if !exists || ready.is_some_and(|ready| ready.reason == reason::CLUSTER_NOT_FOUND) {
            let name = named.map(|named| named.name.clone()).unwrap_or_default();
            *counts.entry([namespace.to_owned(), name, (namespace != own).to_string()]).or_default() += 1;
        }
    }
    counts
}

/// By namespace and name. A first backup may take long, and retention has its own alert.
fn backup_failing(policies: &[Arc<BackupPolicy>]) -> BTreeMap<[String; 2], i64> {
    let of_one = |policy: &Arc<BackupPolicy>| {
        let ready = policy.status.as_ref().and_then(|status| find(&status.conditions, kind::READY));
        let is_failing = ready.is_some_and(|ready| {
            ready.status == "False"
                && ready.reason != reason::PENDING
                && ready.reason != reason::RETENTION_FAILED
        });
        let (namespace, name) = key(&**policy);
        ([namespace, name], i64::from(is_failing))
    };
    policies.iter().map(of_one).collect()
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;

    use super::*;

    /// `condition` is the type, status and reason of its only condition.
    fn object<K: DeserializeOwned>(kind: &str, path: &str, spec: &str, condition: [&str; 3]) -> Arc<K> {
        let (namespace, name) = path.split_once('/').unwrap();
        let [type_, status, reason] = condition;
        let text = format!(
            "{{apiVersion: quorumail.io/v1alpha1, kind: {kind}, metadata: {{name: {name}, namespace: {namespace}}},
            spec: {{{spec}}}, status: {{conditions: [{{type: {type_}, status: \"{status}\", reason: {reason},
            message: m, lastTransitionTime: \"2026-01-01T00:00:00Z\"}}]}}}}"
        );
        Arc::new(serde_yaml::from_str(&text).unwrap())
    }

    fn lines<const N: usize>(series: &BTreeMap<[String; N], i64>) -> Vec<String> {
        series.iter().map(|(labels, value)| format!("{} {value}", labels.join("/"))).collect()
    }

    #[test]
    fn a_degraded_cluster_is_exported_with_its_reason() {
        let clusters = [
            object("MailCluster", "mail/back", "", [kind::DEGRADED, "True", reason::UPDATE_FAILED]),
            object("MailCluster", "mail/well", "", [kind::DEGRADED, "False", reason::ALL_HEALTHY]),
        ];
        assert_eq!(lines(&degraded(&clusters)), ["mail/back/UpdateFailed 1"]);
    }

    #[test]
    fn domains_are_counted_under_the_cluster_that_they_lack() {
        let served = [kind::READY, "True", reason::QUORUM];
        let domain = |path: &str, named: &str, condition: [&str; 3]| -> Arc<MailDomain> {
            object("MailDomain", path, &format!("domain: example.org{named}"), condition)
        };
        let domains = [
            domain("mail/served", "", served),
            domain("team/served", ", clusterRef: {name: mc, namespace: mail}", served),
            domain("mail/named", ", clusterRef: {name: gone}", served),
            domain("team/named", ", clusterRef: {name: gone, namespace: mail}", served),
            domain("mail/left", "", [kind::READY, "False", reason::CLUSTER_NOT_FOUND]),
            domain("pruned/a", "", served),
            domain("pruned/b", "", served),
        ];
        let counts = without_cluster(&domains, &[object("MailCluster", "mail/mc", "", served)]);
        assert_eq!(
            lines(&counts),
            ["mail//false 1", "mail/gone/false 1", "mail/gone/true 1", "pruned//false 2"]
        );
    }

    #[test]
    fn a_mail_policy_has_a_series_only_while_it_is_not_ready() {
        let policies = [
            object("MailPolicy", "mail/a", "", [kind::READY, "False", reason::INCOMPLETE]),
            object("MailPolicy", "mail/b", "", [kind::READY, "True", reason::SYNCED]),
        ];
        assert_eq!(lines(&unready_policies(&policies)), ["mail/a/Incomplete 1"]);
    }

    #[test]
    fn a_policy_fails_unless_it_awaits_its_first_backup_or_only_retention_fails() {
        let spec = "schedule: \"0 3 * * *\", encryptionKeySecretRef: {name: k},
            target: {s3: {endpoint: \"https://s3\", bucket: b, credentialsSecretRef: {name: c}}}";
        let policies = [
            object("BackupPolicy", "mail/a", spec, [kind::READY, "False", reason::LAST_BACKUP_FAILED]),
            object("BackupPolicy", "mail/b", spec, [kind::READY, "False", reason::PENDING]),
            object("BackupPolicy", "mail/c", spec, [kind::READY, "False", reason::RETENTION_FAILED]),
            object("BackupPolicy", "mail/d", spec, [kind::READY, "True", reason::SCHEDULED]),
        ];
        assert_eq!(lines(&backup_failing(&policies)), ["mail/a 1", "mail/b 0", "mail/c 0", "mail/d 0"]);
    }
}
