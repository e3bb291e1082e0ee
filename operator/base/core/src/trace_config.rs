//! The `trace` section of a mailnode's configuration file.

use quorumail_crds::mailcluster::MailCluster;
use serde::{Deserialize, Serialize};

/// Retention of the message trace. Only what the MailCluster sets is written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TraceConfig {
    /// As `30d`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<String>,
    /// Bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_size: Option<u64>,
}

impl TraceConfig {
    /// The section for a MailCluster; `None` if it has no `spec.trace`.
    pub fn of(cluster: &MailCluster) -> Option<Self> {
        let trace = cluster.spec.trace.as_ref()?;
        Some(Self {
            keep: trace.keep.as_ref().map(ToString::to_string),
            max_size: trace.max_size.as_ref().map(|size| size.bytes()),
        })
    }
}
