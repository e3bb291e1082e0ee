//! The `filters` section of a mailnode's configuration file.

use quorumail_crds::mailcluster::{
    MailCluster,
    content_filters::{Milter, SpamAssassin},
    limits::{Greylisting, RateLimits, WeightedList},
    quarantine::Quarantine,
};
use quorumail_crds::verdicts::{BlockAction, BlockedAttachments, SpamScore, Thresholds};
use serde::{Deserialize, Serialize};

use crate::content_filters_config::{ClamAvConfig, RspamdConfig};

/// Spam and malware filtering. Only what the MailCluster sets is written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct FiltersConfig {
    /// Scores for each verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub thresholds: Option<Thresholds>,
    /// What happens to malware.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_malware: Option<BlockAction>,
    /// Attachment types that are not delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_attachments: Option<BlockedAttachments>,
    /// Whether outside mail that uses a user's display name is marked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mark_impersonation: Option<bool>,
    /// Points added to the score of such mail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub impersonation_score: Option<SpamScore>,
    /// The rspamd spam filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rspamd: Option<RspamdConfig>,
    /// The ClamAV virus scanner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clamav: Option<ClamAvConfig>,
    /// The SpamAssassin spam filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spamassassin: Option<SpamAssassin>,
    /// DNS block lists and allow lists.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub block_lists: Vec<WeightedList>,
    /// Greylisting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub greylisting: Option<Greylisting>,
    /// Limits for each client network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<RateLimits>,
    /// Milters, in their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub milters: Vec<Milter>,
    /// The quarantine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantine: Option<Quarantine>,
}

impl FiltersConfig {
    /// The section for a MailCluster; `None` if it has no `spec.filters`.
    pub fn of(cluster: &MailCluster) -> Option<Self> {
        let filters = cluster.spec.filters.as_ref()?;
        Some(Self {
            thresholds: filters.thresholds,
            on_malware: filters.on_malware,
            blocked_attachments: filters.blocked_attachments.clone(),
            mark_impersonation: filters.mark_impersonation,
            impersonation_score: filters.impersonation_score,
            rspamd: filters.rspamd.as_ref().and_then(RspamdConfig::of),
            clamav: filters.clamav.as_ref().and_then(ClamAvConfig::of),
            spamassassin: filters.spamassassin.clone(),
            block_lists: filters.block_lists.clone(),
            greylisting: filters.greylisting.clone(),
            rate_limits: filters.rate_limits.clone(),
            milters: filters.milters.clone(),
            quarantine: filters.quarantine.clone(),
        })
    }
}
