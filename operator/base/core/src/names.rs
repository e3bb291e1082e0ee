//! Names, labels and addresses of the Kubernetes objects that the operator manages.

use kube::{Resource, ResourceExt as _};
use quorumail_crds::{MailCluster, MailDomain, mailcluster::PublicPort};

/// The field manager of everything that is applied.
pub const FIELD_MANAGER: &str = "quorumail-operator";

/// Label with the name of the MailCluster, on everything that belongs to one.
pub const CLUSTER_LABEL: &str = "quorumail.io/cluster";

/// The names of a cluster's objects.
#[derive(Debug, Clone)]
pub struct Names {
    /// StatefulSet, Service, PodDisruptionBudget and ServiceAccount.
    pub main: String,
    /// Headless Service.
    pub nodes: String,
    /// ConfigMap.
    pub config: String,
    /// Secret with the authority.
    pub authority: String,
    /// Secret with the nodes' certificate.
    pub internal_tls: String,
    /// Secret with the operator's certificate.
    pub operator_tls: String,
    /// Secret with the certificate that is self-signed or issued, and the Certificate by which it is asked for.
    pub public_tls: String,
}

impl Names {
    /// From the name of the MailCluster.
    pub fn new(cluster: &str) -> Self {
        let with = |suffix: &str| format!("{cluster}-{suffix}");
        Self {
            main: cluster.to_owned(),
            nodes: with("nodes"),
            config: with("config"),
            authority: with("ca"),
            internal_tls: with("internal-tls"),
            operator_tls: with("operator-tls"),
            public_tls: with("tls"),
        }
    }
}

/// The name that the mailnodes greet with.
pub fn hostname(cluster: &MailCluster) -> String {
    cluster.spec.hostname.clone().unwrap_or_else(|| service_host(cluster))
}

/// The name of the Secret with the certificate for mail clients.
pub fn public_secret(cluster: &MailCluster) -> String {
    cluster.spec.tls.secret_name.clone().unwrap_or_else(|| Names::new(&cluster.name_any()).public_tls)
}

/// The name of the Service that clients connect to.
pub fn service_host(cluster: &MailCluster) -> String {
    format!("{}.{}.svc", cluster.name_any(), cluster.namespace().unwrap_or_default())
}

/// Name of the Service that has all ports when `spec.service.ports` leaves some out.
pub fn internal_service(cluster: &MailCluster) -> String {
    format!("{}-internal", cluster.name_any())
}

/// DNS name of [`internal_service`].
pub fn internal_host(cluster: &MailCluster) -> String {
    format!("{}.{}.svc", internal_service(cluster), cluster.namespace().unwrap_or_default())
}

/// DNS name of the Service where pods reach a port.
pub fn client_host(cluster: &MailCluster, port: PublicPort) -> String {
    if cluster.spec.service.exposes(port) { service_host(cluster) } else { internal_host(cluster) }
}

/// `host:port` of a port of each of so many nodes, in the order of the nodes.
pub fn addresses(cluster: &MailCluster, nodes: u64, port: u16) -> Vec<String> {
    let names = Names::new(&cluster.name_any());
    let namespace = cluster.namespace().unwrap_or_default();
    (0..nodes).map(|n| format!("{}-{n}.{}.{namespace}.svc:{port}", names.main, names.nodes)).collect()
}

/// Number of mailnodes that there may be: those that are asked for, and those that have not left yet.
pub fn mailnodes(cluster: &MailCluster) -> u64 {
    let listed = cluster.status.as_ref().map_or(0, |status| status.nodes.len());
    u64::from(cluster.spec.nodes).max(u64::try_from(listed).unwrap_or(u64::MAX))
}

/// Name of the Secret of a domain's keys.
pub fn dkim_secret_name(domain: &MailDomain) -> String {
    format!("{}-dkim", domain.name_any())
}

/// Value of the label `app.kubernetes.io/name` of the pod.
pub const VOLUME_APP: &str = "backup-volume";
/// The only port.
pub const VOLUME_PORT: u16 = 9000;

/// The zone alone, of what mailnodes are told of where they are.
pub fn zone_label(told: &str) -> &str {
    told.split('/').next().unwrap_or_default()
}

/// A namespace and a name in it.
pub type Key = (String, String);

/// Namespace and name.
pub fn key<K: Resource>(object: &K) -> Key {
    (object.meta().namespace.clone().unwrap_or_default(), object.meta().name.clone().unwrap_or_default())
}
