//! `spec.tuning` of a MailCluster.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::Size;

/// Overrides values that each mailnode otherwise derives from its memory limit and the size of its volume. A change
/// triggers a rolling restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tuning {
    /// Memory for cached blocks of the index; at least 16Mi. Defaults to 32Mi plus a quarter of the memory limit beyond
    /// 2Gi, up to 8Gi. A mailnode lowers a value that does not fit its memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!isQuantity(self) || quantity(self).compareTo(quantity('16Mi')) >= 0").message("tuning.indexCacheSize must be at least 16Mi; omit it to follow the memory limit"))]
    pub index_cache_size: Option<Size>,

    /// Simultaneous connections to each port of a mailnode. Defaults to 1,000 for SMTP and 10,000 for IMAP and HTTPS.
    /// The defaults grow in proportion to a memory limit between 2Gi and 16Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<ConnectionLimits>,

    /// The same for one IPv4 address or IPv6 /64. Defaults to 200 for SMTP, 500 for IMAP and 2,000 for HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_connections_per_address: Option<ConnectionLimits>,

    /// Rate limits for the background work of each mailnode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<MaintenanceRates>,
}

/// Connection limits, by protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConnectionLimits {
    /// For port 25 and for each submission port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub smtp: Option<u32>,

    /// For each port of IMAP, POP3 and ManageSieve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub imap: Option<u32>,

    /// For JMAP, webmail and the account pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub https: Option<u32>,
}

/// Rate limits for background work, in bytes per second.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceRates {
    /// Reading stored mail to find corruption; "0" turns that off. Defaults to one volume a week, within 1Mi to 64Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<Size>,

    /// Sending replicas to a new or emptied mailnode; at least 1Mi. Defaults to one volume in 8 hours, within 64Mi to
    /// 256Mi. The receiver may get this much from each of the other mailnodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!isQuantity(self) || quantity(self).compareTo(quantity('1Mi')) >= 0").message("tuning.bytesPerSecond.refill must be at least 1Mi; omit it to follow the size of the volume"))]
    pub refill: Option<Size>,

    /// Copying mail to reclaim the space of deleted mail; at least 1Mi. Defaults to one volume a day, within 16Mi to
    /// 128Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!isQuantity(self) || quantity(self).compareTo(quantity('1Mi')) >= 0").message("tuning.bytesPerSecond.compaction must be at least 1Mi; omit it to follow the size of the volume"))]
    pub compaction: Option<Size>,
}

impl Tuning {
    /// One message for each broken CEL rule, for `quorumail dev`.
    pub fn problems(&self) -> Vec<String> {
        let rates = self.bytes_per_second.clone().unwrap_or_default();
        [
            ("indexCacheSize", &self.index_cache_size, 16_u64, "the memory limit"),
            ("bytesPerSecond.refill", &rates.refill, 1, "the size of the volume"),
            ("bytesPerSecond.compaction", &rates.compaction, 1, "the size of the volume"),
        ]
        .into_iter()
        .filter(|(_, size, min_mib, _)| size.as_ref().is_some_and(|size| size.bytes() < *min_mib << 20))
        .map(|(field, _, min_mib, source)| {
            format!("spec.tuning.{field} must be at least {min_mib}Mi; omit it to follow {source}")
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_below_its_minimum_is_named() {
        let problems = |spec: &str| serde_yaml::from_str::<Tuning>(spec).unwrap().problems();
        let lowest = "{indexCacheSize: 16Mi, bytesPerSecond: {scrub: '0', refill: 1Mi, compaction: 1Mi}}";
        assert_eq!(problems(lowest), Vec::<String>::new());
        for (spec, field) in [
            ("{indexCacheSize: 16M}", "indexCacheSize must be at least 16Mi"),
            ("{bytesPerSecond: {refill: 1M}}", "refill must be at least 1Mi"),
            ("{bytesPerSecond: {compaction: '0'}}", "compaction must be at least 1Mi"),
        ] {
            let found = problems(spec);
            assert!(found.len() == 1 && found[0].contains(field), "{found:?}");
        }
    }
}
