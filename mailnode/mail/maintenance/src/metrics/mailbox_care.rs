//! Counters of quota warnings and of retention.

use prometheus::{IntCounterVec, Registry};
use quorumail_metrics::Registrar;

/// Counted by the leader of the mailbox's partition. Clones share the counters.
#[derive(Clone)]
pub struct MailboxCareMetrics {
    quota_warnings: IntCounterVec,
    retention: IntCounterVec,
}

impl MailboxCareMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "mailbox");
        Self {
            quota_warnings: register.counter(
                "quota_warnings_total",
                "Quota warnings delivered, by threshold in percent.",
                &["threshold"],
            ),
            retention: register.counter(
                "retention_messages_total",
                "Messages that retention deleted from Trash or Junk, or archived from INBOX.",
                &["folder"],
            ),
        }
    }

    pub(crate) fn count_quota_warning(&self, percent: u64) {
        self.quota_warnings.with_label_values(&[&percent.to_string()]).inc();
    }

    pub(crate) fn count_retention(&self, folder: &'static str, messages: usize) {
        self.retention.with_label_values(&[folder]).inc_by(messages as u64);
    }
}
