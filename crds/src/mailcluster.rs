//! MailCluster: the mailnodes, their storage, and how the world reaches them.

pub mod content_filters;
pub mod extension;
mod filters;
pub mod hibernation;
pub mod limits;
pub mod monitoring;
pub mod organisation;
pub mod outbound_limits;
pub mod pods;
pub mod predecessor;
pub mod quarantine;
pub mod recovery;
mod relays;
pub mod removals;
mod reports;
mod service;
mod sso;
pub mod storage;
mod trace;
mod tuning;
pub mod update;
mod welcome;

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{ResourceRequirements, Toleration},
    apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time},
};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::filters::Filters;
pub use self::relays::{DomainRelay, RelayExtension, RelayProvider, SmtpExtension};
pub use self::reports::Reports;
pub use self::service::{
    IpFamily, IpFamilyPolicy, ProxyProtocol, PublicPort, ServiceExtension, ServiceSpec, ServiceType,
    TrafficPolicy,
};
pub use self::sso::Sso;
pub use self::trace::Trace;
pub use self::tuning::{ConnectionLimits, MaintenanceRates, Tuning};
pub use self::welcome::Welcome;
use crate::{DeletionPolicy, SecretRef, Size, Span};

/// API group of cert-manager.
pub const CERT_MANAGER: &str = "cert-manager.io";

/// A cluster of mailnodes that store and replicate the mail of its domains.
#[derive(CustomResource, Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "quorumail.io",
    version = "v1alpha1",
    kind = "MailCluster",
    namespaced,
    plural = "mailclusters",
    shortname = "mc",
    category = "quorumail",
    status = "MailClusterStatus",
    scale(spec_replicas_path = ".spec.nodes", status_replicas_path = ".status.readyNodes"),
    derive = "PartialEq",
    doc = "A cluster of mailnodes that store and replicate the mail of its domains.",
    validation = Rule::new("self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([a-z0-9-]*[a-z0-9])?$')")
        .message("the name of a MailCluster is used in Service names: at most 40 lower-case letters, digits and hyphens, starting with a letter"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Nodes", type_ = "integer", json_path = ".spec.nodes"),
    printcolumn(name = "Nodes-Ready", type_ = "integer", json_path = ".status.readyNodes"),
    printcolumn(name = "Updated", type_ = "integer", json_path = ".status.updatedNodes"),
    printcolumn(name = "Partitions", type_ = "integer", json_path = ".status.partitions.total"),
    printcolumn(name = "Available", type_ = "integer", json_path = ".status.partitions.available"),
    printcolumn(name = "Under-Replicated", type_ = "integer", json_path = ".status.partitions.underReplicated"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].message", priority = 1)
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.standby) || !has(self.recovery)").message("set either standby or recovery"),
    validation = Rule::new("(!has(self.standby) || has(oldSelf.standby)) && (!has(self.recovery) || has(oldSelf.recovery))")
        .message("standby and recovery cannot be added to an existing MailCluster: create a new one, with new volumes"),
    validation = Rule::new("has(self.standby) || !has(oldSelf.standby) || (oldSelf.standby.promote && oldSelf.standby.reconcileAccounts)")
        .message("set standby.promote and standby.reconcileAccounts before you remove standby"),
    validation = Rule::new("has(self.recovery) || !has(oldSelf.recovery) || oldSelf.recovery.reconcileAccounts")
        .message("set recovery.reconcileAccounts before you remove recovery"),
)]
pub struct MailClusterSpec {
    /// Number of mailnodes: 1, 3, 5, 7 or any number from 9 to 32. Every message is stored on a majority of its
    /// partition's three replicas before it is acknowledged. Can be changed at any time: replicas move without
    /// downtime, and surplus nodes are removed once they are empty. Their volumes are kept or deleted according to
    /// storage.deletionPolicy.
    #[serde(default = "default_nodes")]
    #[x_kube(
        validation = Rule::new("self in [1, 3, 5, 7] || (self >= 9 && self <= 32)").message("nodes must be 1, 3, 5, 7 or 9, \
            or 10 to 32: in a small cluster, an even number tolerates no more failures than the odd number below it"),
    )]
    pub nodes: u32,

    /// Number of partitions that mailboxes and queues are spread over, 1 to 256. Can be increased at any time, without
    /// a restart, but not decreased. New partitions get the new mailboxes; existing ones stay until they are moved.
    #[serde(default = "default_partitions")]
    #[x_kube(
        validation = Rule::new("self >= 1 && self <= 256").message("partitions must be between 1 and 256"),
        validation = Rule::new("self >= oldSelf").message("partitions cannot shrink, since they hold mailboxes and queues: create a new MailCluster with the smaller number and restore a backup into it"),
    )]
    pub partitions: u32,

    /// Container image of the mailnodes. Defaults to the operator's own version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Secrets of type kubernetes.io/dockerconfigjson in the same namespace, for pulling images from a private
    /// registry. Used by the mailnodes and by the pods that serve their backup volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<SecretRef>,

    /// Rolling update settings, used when the image, resources or configuration of the mailnodes change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<Update>,

    /// Volumes of the mailnodes.
    #[serde(default)]
    pub storage: Storage,

    /// CPU and memory of each mailnode. Requests default to 100m CPU and 256Mi memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::resources")]
    pub resources: Option<ResourceRequirements>,

    /// Cache size, connection limits and background rates of each mailnode. By default they follow its memory limit and
    /// the size of its volume. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tuning: Option<Tuning>,

    /// Scheduling constraints for the mailnodes.
    #[serde(default)]
    pub scheduling: Scheduling,

    /// Public host name that the mailnodes announce and that clients connect to, such as `mail.example.org`. Defaults
    /// to `<name>.<namespace>.svc`, which does not resolve outside Kubernetes; DNS records that point to a host are
    /// then omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(crate::host_name_rule("self")).message("hostname must be a host name in lower case, as in mail.example.org"))]
    pub hostname: Option<String>,

    /// The TLS certificate for SMTP and IMAP. Defaults to `selfSigned`.
    // No default in the schema: it would be stored, and stand beside another field that is applied later.
    #[serde(default, skip_serializing_if = "Tls::is_default")]
    pub tls: Tls,

    /// The Service that clients and other mail servers connect to.
    #[serde(default)]
    pub service: ServiceSpec,

    /// SMTP settings for inbound and outbound mail.
    #[serde(default)]
    pub smtp: Smtp,

    /// Spam and malware filtering.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filters: Option<Filters>,

    /// Send daily DMARC and TLS reports to the domains that ask for them. None are sent if unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports: Option<Reports>,

    /// Single sign-on with an OpenID Connect provider, for the web pages, the console, IMAP, SMTP and JMAP. Passwords
    /// keep working.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sso: Option<Sso>,

    /// Restricts network access to the mailnodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policy: Option<NetworkPolicySpec>,

    /// Other namespaces whose MailDomains, Mailboxes and MailingLists may use this MailCluster; a single `"*"` allows
    /// all. When a namespace is removed from the list, its existing domains, mailboxes and lists stay unchanged, and
    /// only its deletions are reconciled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1024),
        inner(length(min = 1, max = 63)),
        extend("x-kubernetes-list-type" = "set")
    )]
    #[x_kube(
        validation = Rule::new("self.all(n, n == '*' || n.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$'))").message("allowedNamespaces must be namespace names, or \"*\" for every namespace"),
        validation = Rule::new("!('*' in self) || self.size() == 1").message("allowedNamespaces: \"*\" means every namespace and must be the only entry"),
    )]
    pub allowed_namespaces: Vec<String>,

    /// The domains that each tenant may claim, as `domain` or in `aliases`. A namespace with an entry may claim only
    /// its listed domains, which need no proof in DNS. A namespace without one may claim any domain that is not listed,
    /// and gets mail from other namespaces for it only once DNS proves its ownership.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1024),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace"])
    )]
    pub allowed_domains: Vec<AllowedDomains>,

    /// The servers that each tenant may name in a `legacyRoute`. A namespace without an entry may name none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 1024),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace"])
    )]
    pub allowed_hosts: Vec<crate::legacy::AllowedHosts>,

    /// Settings of the DNSEndpoints from which external-dns publishes the domains' records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_dns: Option<ExternalDns>,

    /// How long deleted mail can be recovered with `quorumail mailbox undelete`. Defaults to 14 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_mail: Option<DeletedMail>,

    /// Retention of the events that `quorumail trace` searches. Defaults to 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<Trace>,

    /// Sends each new mailbox a welcome message after its first login; `{}` sends the standard one. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub welcome: Option<Welcome>,

    /// Additional checks that the operator runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitoring: Option<Monitoring>,

    /// Follow another cluster's backups and archive, and serve no mail until promoted. Only for a new MailCluster with
    /// at least as many partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<recovery::Standby>,

    /// Start from another cluster's backup, and copy message bodies back while serving mail. The source is not fenced.
    /// Only for a new MailCluster with at least as many partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<recovery::Recovery>,

    /// Drop the bodies of old messages from the volumes. The backup repository then holds their only copy. Removing
    /// this field copies them back. Setting it for the first time triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold_storage: Option<recovery::ColdStorage>,
}

fn default_nodes() -> u32 {
    3
}

fn default_partitions() -> u32 {
    16
}

/// The domains that one namespace may claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllowedDomains {
    /// The namespace. It must also be in `allowedNamespaces`.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"))]
    pub namespace: String,

    /// Domains in lower case. `*.example.org` matches every name below example.org, but not example.org itself.
    #[serde(default)]
    #[schemars(
        length(max = 1024),
        inner(
            length(min = 1, max = 253),
            regex(pattern = r"^(\*\.)?([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$")
        )
    )]
    pub domains: Vec<String>,
}

/// Settings for external-dns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExternalDns {
    /// The form of TXT values. Plain: one unquoted string. Quoted: quoted strings of at most 255 characters, as Amazon
    /// Route 53 and Google Cloud DNS require.
    #[serde(default)]
    pub txt_format: TxtFormat,
}

/// The form in which external-dns gets TXT values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TxtFormat {
    /// One unquoted string.
    #[default]
    Plain,
    /// Quoted strings of at most 255 characters, as in a zone file.
    Quoted,
}

/// Rolling update settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    /// If a new pod is not ready within this time, the update is rolled back. Allow for pulling the image and replaying
    /// the journal. At least 10s; defaults to 10m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_deadline: Option<Span>,
}

/// Volumes of the mailnodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each node's volume. Can be increased, in place if the StorageClass allows volume expansion. Can be
    /// decreased only to status.storage.minSize, as after a failed expansion.
    #[serde(default = "default_storage_size")]
    #[x_kube(validation = Rule::new("self.matches('[1-9]')").message("storage.size must be greater than zero, as in 10Gi"))]
    pub size: Size,

    /// StorageClass of the volumes. Defaults to the cluster's default class. With three or more nodes, a new class
    /// replaces the volumes one at a time, once the annotation quorumail.io/confirm-storage-class names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,

    /// Whether the volumes are kept when the MailCluster is deleted (Retain), or deleted with all their mail (Delete).
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

fn default_storage_size() -> Size {
    "10Gi".parse().expect("the default size is a size")
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: default_storage_size(),
            storage_class_name: None,
            deletion_policy: DeletionPolicy::Retain,
        }
    }
}

/// Scheduling constraints for the mailnodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// Labels that a Kubernetes node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,

    /// Taints of Kubernetes nodes that mailnodes tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::tolerations")]
    pub tolerations: Vec<Toleration>,

    /// Node label (topology key), such as `kubernetes.io/hostname`, across whose values mailnodes must be spread
    /// evenly; a pod that cannot be placed stays pending. By default, they are spread across hosts and zones on a
    /// best-effort basis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub spread: Option<String>,
}

/// The TLS certificate for SMTP and IMAP. Set exactly one field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.secretName), has(self.selfSigned), has(self.issuerRef)].filter(given, given).size() == 1")
        .message("tls needs exactly one of secretName, selfSigned and issuerRef; set the previous one to null"),
)]
pub struct Tls {
    /// A Secret of type kubernetes.io/tls in the same namespace. A renewed certificate is reloaded without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// The operator creates and renews a self-signed certificate for the hostname in Secret `<name>-tls`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub self_signed: Option<SelfSigned>,

    /// The cert-manager issuer that issues and renews the certificate. The operator creates Certificate `<name>-tls`,
    /// stored in the Secret of the same name. It covers `hostname`, or the Service's names if that is unset. A renewed
    /// certificate is reloaded without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

impl Default for Tls {
    fn default() -> Self {
        Self { secret_name: None, self_signed: Some(SelfSigned {}), issuer_ref: None }
    }
}

impl Tls {
    /// Whether it is what is meant where nothing is said.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A cert-manager issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(
    validation = Rule::new("self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']")
        .message("issuerRef.kind must be Issuer or ClusterIssuer; an external issuer needs its group as well"),
)]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// Issuer (in the same namespace), ClusterIssuer, or the kind of an external issuer.
    #[serde(default = "default_issuer_kind")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,

    /// API group of the issuer. Change it for an external issuer.
    #[serde(default = "default_issuer_group")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

fn default_issuer_kind() -> String {
    "Issuer".to_owned()
}

fn default_issuer_group() -> String {
    CERT_MANAGER.to_owned()
}

/// A self-signed certificate managed by the operator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SelfSigned {}

/// Restricts network access to the mailnodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySpec {
    /// Create a NetworkPolicy that opens the mail and HTTPS ports to everyone, the peer ports to the cluster's own
    /// pods, and the admin port to the operator. Requires a network plugin that enforces NetworkPolicies.
    #[serde(default)]
    pub enabled: bool,

    /// Labels of namespaces whose pods may also reach the metrics port, such as
    /// `kubernetes.io/metadata.name: monitoring`; `{}` selects all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::label_selector")]
    pub metrics_from: Option<LabelSelector>,

    /// Labels of namespaces whose pods may also reach the admin port. A client certificate is still required. Not
    /// needed when `quorumail` connects through the API server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::label_selector")]
    pub admin_from: Option<LabelSelector>,
}

/// Retention of deleted mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeletedMail {
    /// How long messages are kept after they are expunged or their folder is deleted, such as 14d. Limited to 100,000
    /// messages and 16Gi per mailbox, which do not count towards the quota. With 0s, deleted mail is purged within
    /// seconds. A change triggers a rolling restart.
    pub keep: Span,
}

/// Additional checks that the operator runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// DNS block lists (DNSBL, RFC 5782) to check hourly for the outbound IP addresses. Results appear in the
    /// BlockListed condition, a metric and an alert. Disabled if unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block_lists: Option<BlockLists>,
}

/// DNS block lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct BlockLists {
    /// DNS zones of the lists, such as `zen.spamhaus.org`. Check their terms of use; many refuse queries from large
    /// public resolvers.
    #[schemars(length(min = 1, max = 16), inner(length(min = 1, max = 190)))]
    #[x_kube(validation = Rule::new(format!("self.all(l, {})", crate::host_name_rule("l"))).message("every list must be a host name in lower case, as in zen.spamhaus.org"))]
    pub lists: Vec<String>,

    /// Outbound IP addresses. Defaults to the addresses of `hostname`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 2, max = 45)))]
    #[x_kube(validation = Rule::new("self.all(a, isIP(a))").message("every address must be an IP address, as in 192.0.2.25 or 2001:db8::25"))]
    pub addresses: Vec<String>,
}

/// SMTP settings for inbound and outbound mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Smtp {
    /// Larger messages are rejected. At most 64Mi, because a message is buffered in memory while it is received.
    #[serde(default = "default_message_size")]
    #[x_kube(validation = Rule::new("!isQuantity(self) || (quantity(self).compareTo(quantity('64Ki')) >= 0 && quantity(self).compareTo(quantity('64Mi')) <= 0)").message("smtp.maxMessageSize must be between 64Ki and 64Mi"))]
    pub max_message_size: Size,

    /// Relay (smart host) for all outbound mail. By default, mail is delivered to the recipients' MX hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<Relay>,

    /// Relays for particular recipient domains. They take precedence over `relay` and over MX records, but not over
    /// the cluster's own domains. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub relays: Vec<DomainRelay>,

    /// Envelope sender of bounces and automatic replies that go through a relay, for relays that refuse the empty
    /// sender (`MAIL FROM:<>`). Use a mailbox that neither forwards nor replies. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 254))]
    #[x_kube(validation = Rule::new(crate::address_rule("self")).message("smtp.relayBounceSender must be an address in lower case, as in bounces@example.org"))]
    pub relay_bounce_sender: Option<String>,

    /// Networks of the servers that receive mail ahead of this cluster, in CIDR notation. SPF, block lists and filters
    /// judge the client that their Received fields name. They cannot relay. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 49)))]
    #[x_kube(validation = Rule::new("self.all(n, isCIDR(n) && !n.endsWith('/0'))").message("every trusted gateway must be in CIDR notation, as in 192.0.2.0/24 or 192.0.2.5/32, and cannot be the whole internet"))]
    pub trusted_gateways: Vec<String>,

    /// Honour the MTA-STS policies (RFC 8461) of recipient domains. Defaults to true. Policies are fetched over HTTPS.
    /// A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mta_sts: Option<bool>,

    /// Honour the TLSA records (DANE, RFC 7672) of MX hosts while the DNS resolver validates DNSSEC. Defaults to true.
    /// A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dane: Option<bool>,

    /// Simultaneous outbound connections of each node to one recipient domain, or to the relay. Defaults to 10. A
    /// change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub max_connections_per_destination: Option<u16>,

    /// Limits on the mail that each account submits; a Mailbox can override them. Mail beyond them is held. A change
    /// triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sending_limits: Option<limits::SendingLimits>,

    /// Retry schedule for outbound delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,

    /// The sender of a message that is still undelivered after this time gets one warning. Defaults to 4h; 0s turns the
    /// warning off. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_warning: Option<Span>,

    /// Whether inbound mail is checked with SPF, DKIM and DMARC, and what happens to mail that fails DMARC when the
    /// author's domain publishes `p=reject`. Results are recorded in Authentication-Results. Mail that appears forged is
    /// not forwarded. Requires working DNS; mail is accepted while the policy cannot be looked up. A change triggers a
    /// rolling restart.
    #[serde(default)]
    pub dmarc: DmarcHandling,
}

/// Whether inbound mail is checked, and what happens to mail that fails DMARC under `p=reject`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DmarcHandling {
    /// Do not check mail.
    None,
    /// Accept the message.
    #[default]
    Monitor,
    /// Reject the message (550 5.7.26), and any whose From does not name exactly one domain.
    Enforce,
}

fn default_message_size() -> Size {
    "25Mi".parse().expect("the default message size is a size")
}

impl Default for Smtp {
    fn default() -> Self {
        Self {
            max_message_size: default_message_size(),
            sending_limits: None,
            relay: None,
            relays: Vec::new(),
            relay_bounce_sender: None,
            trusted_gateways: Vec::new(),
            mta_sts: None,
            dane: None,
            max_connections_per_destination: None,
            retry: None,
            delay_warning: None,
            dmarc: DmarcHandling::default(),
        }
    }
}

/// A relay (smart host) for all outbound mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.secretRef) || self.tls != 'None'")
        .message("smtp.relay.secretRef needs tls Opportunistic or Required: a password is never sent in the clear"),
    validation = Rule::new("!has(self.implicitTls) || !self.implicitTls || self.tls != 'None'")
        .message("smtp.relay.implicitTls needs tls Opportunistic or Required; remove implicitTls for a relay without TLS"),
)]
pub struct Relay {
    /// Host name or IP address. A name inside the cluster, such as `postfix.mail.svc`, is resolved with the pod's DNS
    /// search list.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(format!("isIP(self) || {}", crate::host_name_rule("self.lowerAscii()"))).message("smtp.relay.host must be a host name or an IP address, as in relay.example.org; set the port in smtp.relay.port"))]
    pub host: String,

    /// Port.
    #[serde(default = "default_relay_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,

    /// Whether TLS is used. `Required` also validates the relay's certificate. With secretRef, `Opportunistic` acts as
    /// `Required`.
    #[serde(default)]
    pub tls: RelayTls,

    /// Start each connection with a TLS handshake (RFC 8314) instead of using STARTTLS. Defaults to true on port 465,
    /// unless tls is `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub implicit_tls: Option<bool>,

    /// Secret with keys `username` and `password` to log in to the relay with, by AUTH PLAIN or LOGIN. For OAuth,
    /// `tokenUrl`, `clientId` and `clientSecret` replace `password`; `refreshToken` and `scope` are optional.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<SecretRef>,
}

fn default_relay_port() -> u16 {
    25
}

/// Whether TLS is used with a relay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RelayTls {
    /// When it is offered.
    #[default]
    Opportunistic,
    /// Always; nothing is sent without TLS.
    Required,
    /// Never.
    None,
}

/// Retry schedule for outbound delivery.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Retry {
    /// Delay before the second attempt; each later delay doubles. Defaults to 1m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initial: Option<Span>,

    /// Maximum delay between attempts. Defaults to 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<Span>,

    /// A message that is still undelivered after this time is bounced to its sender. Defaults to 5d.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub give_up_after: Option<Span>,
}

/// Observed state of a MailCluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MailClusterStatus {
    /// The metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Ready: a majority of mailnodes respond, every partition has a leader, and the Service routes to them; False with
    /// reason Hibernating or Hibernated while spec.hibernate stops the pods. Progressing: pods are being created or
    /// replaced, or partitions added; reasons UpdatePaused and WaitingForFormatLevel show what a change is waiting for.
    /// Degraded: redundancy is reduced, a disk is full (DiskFull), an update failed (UpdateFailed), or a change cannot
    /// be applied, for example because a referenced Secret is missing.
    /// ReplicasApart: no partition has a majority of its replicas on one Kubernetes node, or in one of several zones.
    /// CertificateReady (with tls.issuerRef, or tls.secretName and hostname): the certificate is issued, has not
    /// expired, and covers hostname. RelayReady (with a relay): its host is in DNS, and no queued mail has failed to
    /// connect or log in to it. HostnameVerified (with a public address): hostname resolves to that address.
    /// EchoProbed (with monitoring.echoProbe): mail to the outside address comes back.
    /// Paused: reconciliation is paused by annotation.
    /// Standby: the progress or lag of a standby or a recovery; False once it has taken over.
    /// AccountsPaused: accounts are not reconciled yet. RemoteBodies: some mail is read from the backup repository.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::conditions")]
    pub conditions: Vec<Condition>,

    /// Number of mailnodes that report ready.
    #[serde(default)]
    pub ready_nodes: u32,

    /// When the first full restore from a backup completed. Later restores do not overwrite passwords generated since
    /// then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub restored_time: Option<Time>,

    /// Number of pods that match the spec or, after a rollback, the previous revision.
    #[serde(default)]
    pub updated_nodes: u32,

    /// Status of each mailnode.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeStatus>,

    /// Partition counts, as reported by the mailnodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<PartitionsStatus>,

    /// Version of the mailnodes; the lowest if they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Client endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
}

/// One mailnode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// Name of its pod.
    pub name: String,
    /// Whether the mailnode reports ready.
    pub ready: bool,
    /// Kubernetes node that it runs on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Version of the mailnode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Zone of that Kubernetes node; replicas are spread over zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether its replicas are moving to other nodes so that it can be removed.
    #[serde(default)]
    pub leaving: bool,
    /// Number of partitions that it holds a replica of.
    #[serde(default)]
    pub replicas: u32,
    /// Number of partitions that it should hold a replica of.
    #[serde(default)]
    pub target_replicas: u32,
}

/// Counts of partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartitionsStatus {
    /// Partitions in use. Less than spec.partitions while the cluster grows.
    pub total: u32,
    /// Partitions with a leader; their mail can be read and written.
    pub available: u32,
    /// Partitions with too few in-sync replicas.
    pub under_replicated: u32,
    /// Partitions without a leader; their mail is temporarily unavailable.
    pub leaderless: u32,
    /// Raft groups with a membership change in progress or pending because the number of nodes changed.
    #[serde(default)]
    pub moving: u32,
}

/// Client endpoints, each as `host:port`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Endpoints {
    /// SMTP for other mail servers.
    pub smtp: String,
    /// Submission over implicit TLS.
    pub submissions: String,
    /// IMAP over implicit TLS.
    pub imaps: String,
    /// Addresses that a load balancer assigned to the Service, and its `externalIPs`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub external: Vec<String>,
}
