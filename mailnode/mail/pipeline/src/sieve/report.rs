//! What the scripts of one delivery did, for the mail log, the trace and the metrics.

use quorumail_events::Filtered;
use quorumail_store::{MailboxRecord, QueueId};

use crate::metrics::SieveMetrics;

/// Collects the results of a delivery's actions.
#[derive(Default)]
pub(crate) struct Report {
    error: Option<String>,
    /// Action, result and description.
    actions: Vec<(&'static str, &'static str, String)>,
}

impl Report {
    /// A script failed, so none of its actions take effect.
    pub(crate) fn script_failed(&mut self, error: String) {
        self.error = Some(error);
    }

    /// `object` is a folder or addresses, and may be empty.
    pub(crate) fn done(&mut self, action: &'static str, object: &str) {
        self.actions.push((action, "done", format!("{action} {object}").trim_end().to_owned()));
    }

    /// The action is not appropriate for this message.
    pub(crate) fn skipped(&mut self, action: &'static str, reason: &str) {
        self.actions.push((action, "skipped", format!("{action} skipped: {reason}")));
    }

    pub(crate) fn failed(&mut self, action: &'static str, reason: &str) {
        self.actions.push((action, "failed", format!("{action} failed: {reason}")));
    }

    /// Call once the delivery is complete.
    pub(crate) fn record(self, metrics: &SieveMetrics, id: QueueId, mailbox: &MailboxRecord) {
        if self.error.is_none() && self.actions.is_empty() {
            return;
        }
        let has_failed =
            self.error.is_some() || self.actions.iter().any(|(_, result, _)| *result == "failed");
        let verdict = if has_failed { "error" } else { "ok" };
        metrics.count_run(verdict);
        let mut steps = Vec::from_iter(self.error);
        for (action, result, description) in self.actions {
            metrics.count_action(action, result);
            steps.push(description);
        }
        let detail = format!("{}: {}", mailbox.address, steps.join("; "));
        let (filter, verdict) = ("sieve".to_owned(), verdict.to_owned());
        Filtered { id: id.to_string(), filter, verdict, score: None, detail }.record();
    }
}
