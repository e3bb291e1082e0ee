//! The parts of the `filters` section that decide what happens to a message.

use serde::Deserialize;

/// Spam scores from which mail is not delivered to the INBOX.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Thresholds {
    /// Into the Junk folder.
    pub junk: f64,
    /// Into the quarantine.
    pub quarantine: f64,
    /// Refused.
    pub reject: f64,
}

impl Default for Thresholds {
    /// SpamAssassin calls mail spam from 5 points; rspamd does from 6, and rejects from 15.
    fn default() -> Self {
        Self { junk: 5.0, quarantine: 10.0, reject: 15.0 }
    }
}

/// What happens to dangerous mail from other systems.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum BlockAction {
    /// It is refused.
    #[default]
    Reject,
    /// It is quarantined.
    Quarantine,
}

/// Attachment types that are not delivered.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct BlockedAttachments {
    /// File name extensions, without the leading dot.
    pub extensions: Vec<String>,
    /// `type/subtype` or `type/*`.
    pub content_types: Vec<String>,
    /// What happens to such mail.
    pub action: BlockAction,
}
