//! The `filters` section.

use serde::Deserialize;

use crate::content_filters::{ClamAv, Milter, Rspamd, SpamAssassin};
use crate::verdicts::{BlockAction, BlockedAttachments, Thresholds};

/// Spam and malware filtering.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Filters {
    /// Scores for each verdict, unless a domain or mailbox overrides them.
    pub thresholds: Thresholds,
    /// What happens to malware.
    pub on_malware: BlockAction,
    /// Attachment types that are not delivered.
    pub blocked_attachments: BlockedAttachments,
    /// Whether outside mail that uses a user's display name is marked.
    pub mark_impersonation: bool,
    /// Points added to the score of such mail.
    pub impersonation_score: Option<f64>,
    /// The rspamd spam filter.
    pub rspamd: Option<Rspamd>,
    /// The ClamAV virus scanner.
    pub clamav: Option<ClamAv>,
    /// The SpamAssassin spam filter.
    pub spamassassin: Option<SpamAssassin>,
    /// DNS block lists and allow lists.
    pub block_lists: Vec<crate::BlockList>,
    /// Absent: no greylisting.
    pub greylisting: Option<crate::Greylisting>,
    /// Absent: no rate limits.
    pub rate_limits: Option<crate::RateLimits>,
    /// Run in this order, after the scanners.
    pub milters: Vec<Milter>,
    /// The quarantine.
    pub quarantine: crate::quarantine::Quarantine,
}
