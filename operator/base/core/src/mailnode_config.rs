//! The configuration file of a mailnode, as the operator and `quorumail dev` write it.
//!
//! The mailnode reads it with [`quorumail_config`], which owns the defaults and the validation. These types hold only
//! the fields that resources can set, so the file keeps its text (and pods keep running) when a default changes.

use quorumail_crds::mailcluster::{
    DmarcHandling, ProxyProtocol, Reports, Welcome, organisation::Organisation,
};
use quorumail_crds::{MailCluster, extension::Extended};
use quorumail_locale::ORGANISATION;
use serde::{Deserialize, Serialize};

use crate::filters_config::FiltersConfig;
use crate::trace_config::TraceConfig;
use crate::tuning_config::{LimitsConfig, RateConfig};

/// Where the mailnode finds its data in a pod.
pub const DATA_DIR: &str = "/var/lib/quorumail";
/// The environment variable that passes `spec.smtp.relayBounceSender` to a mailnode.
pub const RELAY_BOUNCE_SENDER: &str = quorumail_config::RELAY_BOUNCE_SENDER;

pub use crate::compat::environment;

/// The environment variables with the settings that the configuration file has no keys for.
pub fn variables(cluster: &Extended<MailCluster>) -> Vec<(&'static str, String)> {
    use quorumail_config::{
        OUTBOUND_LIMITS, RELAY_PROVIDER, TRUSTED_GATEWAYS,
        sso::{SUBJECT_CLAIM, TOKEN_ADDRESS_CLAIM, TRUST_UNVERIFIED},
    };
    let (smtp, sso) = (&cluster.spec.smtp, cluster.spec.sso.as_ref());
    let provider = cluster.spec_extension.smtp.relay_provider();
    let limits = Some(&cluster.spec_extension.smtp.outbound_limits).filter(|limits| !limits.is_empty());
    let all = [
        (RELAY_PROVIDER, provider.map(|provider| provider.name().to_owned())),
        (RELAY_BOUNCE_SENDER, smtp.relay_bounce_sender.clone()),
        (TRUSTED_GATEWAYS, Some(smtp.trusted_gateways.join(",")).filter(|list| !list.is_empty())),
        (TOKEN_ADDRESS_CLAIM, sso.and_then(|sso| sso.token_address_claim.clone())),
        (SUBJECT_CLAIM, sso.and_then(|sso| sso.subject_claim.clone())),
        (TRUST_UNVERIFIED, sso.filter(|sso| sso.trust_unverified_addresses).map(|_| "true".to_owned())),
        (OUTBOUND_LIMITS, limits.map(|limits| serde_json::json!(limits).to_string())),
        (ORGANISATION, cluster.spec_extension.organisation.as_ref().map(Organisation::to_json)),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// The ports of a mailnode, before `portOffset` is added.
pub mod port {
    use quorumail_config::Port;

    /// SMTP for other mail servers, STARTTLS.
    pub const SMTP: u16 = Port::SmtpMx as u16;
    /// Submission with STARTTLS. RFC 6409.
    pub const SUBMISSION: u16 = Port::Submission as u16;
    /// Submission with implicit TLS. RFC 8314 3.3.
    pub const SUBMISSIONS: u16 = Port::SubmissionTls as u16;
    /// IMAP with STARTTLS.
    pub const IMAP: u16 = Port::Imap as u16;
    /// IMAP with implicit TLS. RFC 8314 3.2.
    pub const IMAPS: u16 = Port::ImapTls as u16;
    /// ManageSieve with STARTTLS. RFC 5804 1.8.
    pub const MANAGESIEVE: u16 = Port::ManageSieve as u16;
    /// POP3 with implicit TLS. RFC 8314 3.1.
    pub const POP3S: u16 = Port::Pop3Tls as u16;
    /// /livez, /readyz, /metrics.
    pub const HTTP: u16 = Port::Http as u16;
    /// HTTP, with only the public endpoints.
    pub const WEB: u16 = Port::Web as u16;
    /// HTTPS, with the public endpoints.
    pub const HTTPS: u16 = Port::Https as u16;
    /// gRPC of the operator and the CLI, mutual TLS.
    pub const ADMIN: u16 = Port::Admin as u16;
    /// gRPC between mailnodes, mutual TLS.
    pub const PEER: u16 = Port::Peer as u16;
}

/// The whole file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MailnodeConfig {
    /// Unique for the cluster; nodes of another cluster are refused as peers.
    pub cluster: String,
    /// The node's number. If absent, it comes from `--node`, or from the suffix of the environment variable POD_NAME.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The host name in the SMTP banner, EHLO and Received fields.
    pub hostname: String,
    /// The directory of the journal and the index.
    pub data_dir: String,
    /// Where the node listens.
    pub listen: Listen,
    /// All nodes, itself included.
    pub peers: Vec<Peer>,
    /// Counts changes of `peers`. Running nodes adopt a newer list.
    #[serde(default = "first_generation")]
    pub generation: u64,
    /// The nodes that founded the cluster. They never change.
    #[serde(default)]
    pub founders: Vec<u64>,
    /// Number of partitions.
    pub partitions: u32,
    /// Replicas of each partition.
    pub replicas: u32,
    /// Certificates.
    pub tls: TlsFiles,
    /// For development on one machine only.
    #[serde(default)]
    pub allow_plaintext_auth_from_loopback: bool,
    /// Load balancers that may report their clients' addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocol>,
    /// How mail is accepted and delivered.
    pub smtp: SmtpConfig,
    /// Spam and malware filtering.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filters: Option<FiltersConfig>,
    /// How long deleted mail is kept. If absent, the mailnode's default applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_mail: Option<DeletedMailConfig>,
    /// Retention of the message trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceConfig>,
    /// The DMARC and TLS reports that are sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports: Option<Reports>,
    /// Single sign-on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sso: Option<crate::sso_config::SsoConfig>,
    /// The message that new mailboxes get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub welcome: Option<Welcome>,
    /// Connection limits and the size of the index cache.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<LimitsConfig>,
    /// The rate of scrubbing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<RateConfig>,
    /// The rate at which other replicas are refilled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<RateConfig>,
    /// The rate of compaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<RateConfig>,
}

/// The retention of deleted mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DeletedMailConfig {
    /// A duration such as `14d`.
    pub keep: String,
}

impl From<&quorumail_crds::mailcluster::DeletedMail> for DeletedMailConfig {
    fn from(deleted: &quorumail_crds::mailcluster::DeletedMail) -> Self {
        Self { keep: deleted.keep.to_string() }
    }
}

/// Where the node listens: the port table, each port plus the offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Listen {
    /// The address to bind to.
    pub host: String,
    /// Added to every port.
    #[serde(default)]
    pub port_offset: u16,
    /// Written only to enable POP3, because mailnodes of version 0.1.0 refuse the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pop3: Option<bool>,
}

/// A node and where it is reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Peer {
    /// The node's number.
    pub node: u64,
    /// `host:port` of its peer service.
    pub address: String,
    /// `host:port` of its admin service.
    pub admin: String,
    /// Its zone. Replicas are spread over zones.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// Whether its replicas are to move to other nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
}

fn first_generation() -> u64 {
    1
}

/// Both sets of certificates; files are read again when they change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TlsFiles {
    /// For the admin and peer ports, 9443 and 9444.
    pub internal: InternalTls,
    /// For SMTP and IMAP.
    pub public: PublicTls,
}

/// Mutual TLS between nodes, operator and CLI.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct InternalTls {
    /// File with the CA certificate.
    pub ca: String,
    /// File with the node's certificate.
    pub cert: String,
    /// File with its key.
    pub key: String,
}

/// The certificate that mail clients see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PublicTls {
    /// File with the certificate chain.
    pub cert: String,
    /// File with the key.
    pub key: String,
}

/// How mail is accepted and delivered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SmtpConfig {
    /// Bytes; larger messages are refused.
    pub max_message_size: u64,
    /// The relay for all outbound mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<RelayConfig>,
    /// The relays for particular domains.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<crate::relays_config::DomainRelayConfig>,
    /// Whether MTA-STS policies are honoured; if absent, they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mta_sts: Option<bool>,
    /// Whether they are also fetched from non-public addresses; for tests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mta_sts_private_addresses: Option<bool>,
    /// Whether TLSA records are honoured; if absent, they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dane: Option<bool>,
    /// Simultaneous outbound connections to one domain, or to the relay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_connections_per_destination: Option<u16>,
    /// Limits for each account that submits mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sending_limits: Option<quorumail_crds::mailcluster::limits::SendingLimits>,
    /// Delivery attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<RetryConfig>,
    /// When the sender of an undelivered message is warned, as `4h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_warning: Option<String>,
    /// The port of MX hosts: 25, except in tests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mx_port: Option<u16>,
    /// `host:port` of name servers, instead of those of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_servers: Option<Vec<String>>,
    /// Checks of mail from other systems; without it there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<AuthenticationConfig>,
}

/// Checks of mail from other systems: SPF, DKIM and DMARC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AuthenticationConfig {
    /// Whether mail is refused if the DMARC policy of its author's domain asks for that.
    pub enforce_dmarc: bool,
}

impl AuthenticationConfig {
    /// The section for a MailCluster's setting; `None` if mail is not checked.
    pub fn of(handling: DmarcHandling) -> Option<Self> {
        match handling {
            DmarcHandling::None => None,
            DmarcHandling::Monitor => Some(Self { enforce_dmarc: false }),
            DmarcHandling::Enforce => Some(Self { enforce_dmarc: true }),
        }
    }
}

/// A relay for all outbound mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RelayConfig {
    /// Host name or address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// `Opportunistic`, `Required` or `None`.
    pub tls: quorumail_crds::mailcluster::RelayTls,
    /// Whether connections start with a TLS handshake; if absent, the port decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub implicit_tls: Option<bool>,
    /// The user name for SMTP AUTH.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// File that holds the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
}

/// Delivery attempts; durations as `1h30m`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RetryConfig {
    /// The delay before the second attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initial: Option<String>,
    /// The longest delay between attempts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<String>,
    /// The time after which the message bounces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub give_up_after: Option<String>,
}

impl From<&quorumail_crds::mailcluster::Retry> for RetryConfig {
    fn from(retry: &quorumail_crds::mailcluster::Retry) -> Self {
        let text = |span: &Option<quorumail_crds::Span>| span.as_ref().map(ToString::to_string);
        Self {
            initial: text(&retry.initial),
            max: text(&retry.max),
            give_up_after: text(&retry.give_up_after),
        }
    }
}

impl MailnodeConfig {
    /// The file's text.
    pub fn to_yaml(&self) -> String {
        serde_yaml::to_string(self).expect("a configuration holds only what YAML can say")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_configuration_reads_back_and_is_accepted_by_the_mailnode() {
        let config = MailnodeConfig {
            cluster: "uid".into(),
            node: None,
            hostname: "mail.example.org".into(),
            data_dir: DATA_DIR.into(),
            listen: Listen { host: "0.0.0.0".into(), port_offset: 0, pop3: Some(true) },
            peers: (0..2)
                .map(|node| Peer {
                    node,
                    address: format!("mc-{node}:9444"),
                    admin: format!("mc-{node}:9443"),
                    zone: "west".into(),
                    leaving: node == 1,
                })
                .collect(),
            generation: 3,
            founders: vec![0],
            partitions: 16,
            replicas: 1,
            tls: TlsFiles {
                internal: InternalTls { ca: "ca".into(), cert: "c".into(), key: "k".into() },
                public: PublicTls { cert: "c".into(), key: "k".into() },
            },
            allow_plaintext_auth_from_loopback: false,
            proxy_protocol: Some(ProxyProtocol { trusted_networks: vec!["10.0.0.0/24".into()] }),
            filters: None,
            smtp: SmtpConfig {
                max_message_size: 26_214_400,
                sending_limits: None,
                relay: None,
                relays: Vec::new(),
                mta_sts: None,
                mta_sts_private_addresses: None,
                dane: None,
                max_connections_per_destination: Some(25),
                delay_warning: Some("0s".into()),
                retry: Some(RetryConfig { initial: Some("60s".into()), ..Default::default() }),
                mx_port: None,
                dns_servers: None,
                authentication: Some(AuthenticationConfig { enforce_dmarc: true }),
            },
            deleted_mail: Some(DeletedMailConfig { keep: "7d".into() }),
            trace: Some(TraceConfig { keep: Some("1d".into()), max_size: Some(1 << 21) }),
            reports: Some(Reports { from: "reports@example.org".into(), dmarc: true, tls: false }),
            sso: None,
            welcome: Some(Welcome { text: Some("Hello: \"you\"\n".into()) }),
            limits: Some(LimitsConfig {
                index_cache: Some(1 << 30),
                https_connections: Some(5),
                https_connections_per_address: Some(3),
                ..Default::default()
            }),
            scrub: Some(RateConfig { bytes_per_second: 0 }),
            snapshots: Some(RateConfig { bytes_per_second: 1 << 20 }),
            compaction: None,
        };
        let text = config.to_yaml();
        assert!(
            text.contains("maxMessageSize: 26214400") && text.contains("dataDir: /var/lib/quorumail"),
            "{text}"
        );
        assert_eq!(serde_yaml::from_str::<MailnodeConfig>(&text).unwrap(), config);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &text).unwrap();
        let loaded = quorumail_config::Config::load(file.path(), Some(0)).unwrap();
        assert_eq!(loaded.smtp.max_connections_per_destination, Some(25));
        assert_eq!(loaded.welcome.as_ref().unwrap().text, "Hello: \"you\"\n");
        assert_eq!((loaded.trace.keep.as_secs(), loaded.trace.max_size), (24 * 3600, Some(1 << 21)));
        assert!(loaded.smtp.delay_warning.is_zero());
        assert_eq!((loaded.limits.index_cache, loaded.limits.https_connections), (Some(1 << 30), Some(5)));
        let rates = loaded.configured_rates();
        assert_eq!([rates.scrub, rates.snapshots, rates.compaction], [Some(0), Some(1 << 20), None]);
        assert_eq!(loaded.deleted_mail.keep.as_secs(), 7 * 24 * 3600);
        assert!(loaded.reports.as_ref().is_some_and(|reports| reports.dmarc && !reports.tls));
        assert_eq!(loaded.proxy_protocol.trusted_networks[0].to_string(), "10.0.0.0/24");
    }
}
