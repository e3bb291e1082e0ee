//! The sections of a mailnode's configuration file that `spec.tuning` sets. Only what the MailCluster sets is written;
//! the mailnode derives the rest.

use quorumail_crds::{
    Size,
    mailcluster::{MailCluster, MaintenanceRates},
};
use serde::{Deserialize, Serialize};

/// The section `limits`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// Bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_cache: Option<u64>,
    /// On each SMTP listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub smtp_connections: Option<u32>,
    /// The same from one address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub smtp_connections_per_address: Option<u32>,
    /// On each listener of IMAP, POP3 and ManageSieve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub imap_connections: Option<u32>,
    /// The same from one address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub imap_connections_per_address: Option<u32>,
    /// On the HTTPS listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_connections: Option<u32>,
    /// The same from one address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_connections_per_address: Option<u32>,
}

impl LimitsConfig {
    /// The section for a MailCluster; `None` if it sets none of its keys.
    pub fn of(cluster: &MailCluster) -> Option<Self> {
        let tuning = cluster.spec.tuning.as_ref()?;
        let total = tuning.max_connections.unwrap_or_default();
        let per_address = tuning.max_connections_per_address.unwrap_or_default();
        let limits = Self {
            index_cache: tuning.index_cache_size.as_ref().map(Size::bytes),
            smtp_connections: total.smtp,
            smtp_connections_per_address: per_address.smtp,
            imap_connections: total.imap,
            imap_connections_per_address: per_address.imap,
            https_connections: total.https,
            https_connections_per_address: per_address.https,
        };
        (limits != Self::default()).then_some(limits)
    }
}

/// One of the sections `scrub`, `snapshots` and `compaction`. Each constructor returns `None` if the MailCluster does
/// not set that rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RateConfig {
    /// The rate limit.
    pub bytes_per_second: u64,
}

impl RateConfig {
    /// The section `scrub`.
    pub fn scrub(cluster: &MailCluster) -> Option<Self> {
        rates(cluster)?.scrub.as_ref().map(Self::from)
    }

    /// The section `snapshots`.
    pub fn snapshots(cluster: &MailCluster) -> Option<Self> {
        rates(cluster)?.refill.as_ref().map(Self::from)
    }

    /// The section `compaction`.
    pub fn compaction(cluster: &MailCluster) -> Option<Self> {
        rates(cluster)?.compaction.as_ref().map(Self::from)
    }
}

impl From<&Size> for RateConfig {
    fn from(rate: &Size) -> Self {
        Self { bytes_per_second: rate.bytes() }
    }
}

fn rates(cluster: &MailCluster) -> Option<&MaintenanceRates> {
    cluster.spec.tuning.as_ref()?.bytes_per_second.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(spec: &str) -> MailCluster {
        MailCluster::new("mail", serde_yaml::from_str(spec).unwrap())
    }

    #[test]
    fn only_what_the_cluster_sets_is_written() {
        for spec in ["{}", "{tuning: {}}", "{tuning: {maxConnections: {}, bytesPerSecond: {}}}"] {
            assert_eq!((LimitsConfig::of(&cluster(spec)), RateConfig::scrub(&cluster(spec))), (None, None));
        }
        let tuned = cluster("{tuning: {maxConnectionsPerAddress: {imap: 7}, bytesPerSecond: {refill: 2Mi}}}");
        let limits = serde_yaml::to_string(&LimitsConfig::of(&tuned)).unwrap();
        assert_eq!(limits, "imapConnectionsPerAddress: 7\n");
        assert_eq!(RateConfig::snapshots(&tuned), Some(RateConfig { bytes_per_second: 2 << 20 }));
        assert_eq!(RateConfig::compaction(&tuned), None);
    }
}
