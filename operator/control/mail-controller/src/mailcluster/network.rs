//! Builds the NetworkPolicies of a MailCluster: for its mailnodes, and for the backup volumes in its namespace. Pure.
//!
//! Only the listed traffic is admitted. Two paths need no rule: the kubelet's probes come from the pod's own node,
//! which network plugins admit, and connections forwarded through the API server originate inside the pod.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::networking::v1::{
        NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::ResourceExt as _;
use quorumail_core::{
    mailnode_config::port,
    names::{VOLUME_APP, VOLUME_PORT},
};
use quorumail_crds::MailCluster;

use super::objects::{metadata, selector};

/// The label with its name that Kubernetes sets on every namespace.
const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";
/// On the pods of migrations: the name of their MailCluster.
pub(crate) const MIGRATES_TO_LABEL: &str = "quorumail.io/migrates-to";
/// Ports that are open to all: for mail clients, other mail servers, and the public web endpoints.
const PUBLIC: [u16; 7] =
    [port::SMTP, port::SUBMISSION, port::SUBMISSIONS, port::IMAP, port::IMAPS, port::WEB, port::HTTPS];

/// The name of the policy of backup volumes.
pub fn name_for_volumes(cluster: &MailCluster) -> String {
    format!("{}-backup-volumes", cluster.name_any())
}

/// The policy for the pods that serve backup volumes, if enabled. It admits the operator and all mailnodes of the
/// namespace, even of other MailClusters, because a selected pod rejects every client that no policy admits.
pub fn policy_for_volumes(cluster: &MailCluster, operator_namespace: &str) -> Option<NetworkPolicy> {
    cluster.spec.network_policy.as_ref().filter(|asked| asked.enabled)?;
    let named = |name: &str| labels([("app.kubernetes.io/name".to_owned(), name.to_owned())].into());
    let mailnodes =
        NetworkPolicyPeer { pod_selector: Some(named("mailnode")), ..NetworkPolicyPeer::default() };
    Some(NetworkPolicy {
        metadata: metadata(cluster, &name_for_volumes(cluster)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(named(VOLUME_APP)),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(vec![rule(Some(vec![mailnodes, operator(operator_namespace)]), &[VOLUME_PORT])]),
            ..NetworkPolicySpec::default()
        }),
    })
}

/// The mailnodes' NetworkPolicy, if it is enabled. `operator_namespace` is where the operator runs.
pub fn policy(cluster: &MailCluster, operator_namespace: &str) -> Option<NetworkPolicy> {
    let asked = cluster.spec.network_policy.as_ref().filter(|asked| asked.enabled)?;
    let mut admins = vec![own_pods(cluster), operator(operator_namespace)];
    admins.extend(asked.admin_from.clone().map(namespaces));
    let migrations = labels([(MIGRATES_TO_LABEL.to_owned(), cluster.name_any())].into());
    admins.push(NetworkPolicyPeer { pod_selector: Some(migrations), ..NetworkPolicyPeer::default() });
    let optional = super::service::optional_listeners(cluster).map(|(_, port)| port);
    let public: Vec<u16> = PUBLIC.into_iter().chain(optional).collect();
    let mut rules = vec![
        rule(None, &public),
        rule(Some(vec![own_pods(cluster)]), &[port::PEER]),
        rule(Some(admins), &[port::ADMIN]),
    ];
    rules.extend(asked.metrics_from.clone().map(|from| rule(Some(vec![namespaces(from)]), &[port::HTTP])));
    Some(NetworkPolicy {
        metadata: metadata(cluster, &cluster.name_any()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(labels(selector(cluster))),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(rules),
            ..NetworkPolicySpec::default()
        }),
    })
}

pub(super) fn labels(match_labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: Some(match_labels), ..LabelSelector::default() }
}

pub(super) fn own_pods(cluster: &MailCluster) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(labels(selector(cluster))), ..NetworkPolicyPeer::default() }
}

/// The operator's pods, as the chart labels them.
fn operator(namespace: &str) -> NetworkPolicyPeer {
    let own = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let pods =
        [("app.kubernetes.io/name", "quorumail"), ("app.kubernetes.io/component", "operator")].map(own);
    NetworkPolicyPeer {
        namespace_selector: Some(labels([own((NAMESPACE_LABEL, namespace))].into())),
        pod_selector: Some(labels(pods.into())),
        ..NetworkPolicyPeer::default()
    }
}

fn namespaces(selector: LabelSelector) -> NetworkPolicyPeer {
    NetworkPolicyPeer { namespace_selector: Some(selector), ..NetworkPolicyPeer::default() }
}

pub(super) fn rule(from: Option<Vec<NetworkPolicyPeer>>, ports: &[u16]) -> NetworkPolicyIngressRule {
    let port = |port: &u16| NetworkPolicyPort {
        port: Some(IntOrString::Int(i32::from(*port))),
        protocol: Some("TCP".to_owned()),
        ..NetworkPolicyPort::default()
    };
    NetworkPolicyIngressRule { from, ports: Some(ports.iter().map(port).collect()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(spec: &str) -> Option<String> {
        let text = format!(
            "{{apiVersion: quorumail.io/v1alpha1, kind: MailCluster, metadata: {{name: mc, namespace: ns, uid: u1}}, spec: {spec}}}"
        );
        let cluster: MailCluster = serde_yaml::from_str(&text).unwrap();
        policy(&cluster, "quorumail-system").map(|policy| serde_yaml::to_string(&policy).unwrap())
    }

    #[test]
    fn there_is_none_unless_it_is_asked_for() {
        assert_eq!(made("{}"), None);
        assert_eq!(made("{networkPolicy: {metricsFrom: {}}}"), None);
    }

    #[test]
    fn volumes_of_backups_are_for_mailnodes_and_the_operator() {
        let text = "{apiVersion: quorumail.io/v1alpha1, kind: MailCluster, metadata: {name: mc, namespace: ns}, spec: {networkPolicy: {enabled: true}}}";
        let mut cluster: MailCluster = serde_yaml::from_str(text).unwrap();
        let spec = policy_for_volumes(&cluster, "quorumail-system").unwrap().spec.unwrap();
        let of = |selector: &LabelSelector| {
            selector.match_labels.clone().unwrap()["app.kubernetes.io/name"].clone()
        };
        assert_eq!(of(&spec.pod_selector.unwrap()), "backup-volume");
        let rules = spec.ingress.unwrap();
        let from: Vec<_> =
            rules[0].from.iter().flatten().map(|peer| of(peer.pod_selector.as_ref().unwrap())).collect();
        assert_eq!((rules.len(), from), (1, vec!["mailnode".to_owned(), "quorumail".to_owned()]));
        cluster.spec.network_policy = None;
        assert_eq!(policy_for_volumes(&cluster, "quorumail-system"), None);
    }

    #[test]
    fn optional_ports_are_admitted_only_if_they_are_enabled() {
        let found = made("{networkPolicy: {enabled: true}, service: {pop3: true}}").unwrap();
        assert!(found.contains("2995") && !found.contains("4190"), "{found}");
    }

    #[test]
    fn metrics_are_for_nobody_unless_somebody_is_named() {
        let found = made("{networkPolicy: {enabled: true}}").unwrap();
        assert!(!found.contains("8080") && !found.contains("team"), "{found}");
    }
}
