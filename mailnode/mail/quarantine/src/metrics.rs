//! The metrics of the quarantine. No label names a mailbox.

use prometheus::{IntCounterVec, IntGauge, Registry};
use quorumail_metrics::Registrar;

use crate::{QuarantineError, Releaser, link::LinkError};

/// Sums over the partitions that this node leads.
#[derive(Default)]
pub(crate) struct Totals {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) nearly_full: u64,
}

/// Clones share the metrics.
#[derive(Clone)]
pub struct QuarantineMetrics {
    messages: IntGauge,
    bytes: IntGauge,
    nearly_full: IntGauge,
    released: IntCounterVec,
    deleted: IntCounterVec,
    digests: IntCounterVec,
    refused_links: IntCounterVec,
}

impl QuarantineMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "quarantine");
        let gauge = |name: &str, help: &str| register.gauge(name, help, &[]).with_label_values::<&str>(&[]);
        let counter = |name: &str, help: &str, label: &str, values: &[&str]| {
            let counter = register.counter(name, help, &[label]);
            values.iter().for_each(|value| counter.with_label_values(&[*value]).reset());
            counter
        };
        Self {
            messages: gauge("messages", "Quarantined messages in partitions led by this node."),
            bytes: gauge("bytes", "Bytes of quarantined messages in partitions led by this node."),
            nearly_full: gauge(
                "nearly_full_mailboxes",
                "Mailboxes whose quarantine is at 90% of a limit or more, in partitions led by this node.",
            ),
            released: counter("released_total", "Messages released.", "by", &["user", "administrator"]),
            deleted: counter(
                "deleted_total",
                "Quarantined messages deleted.",
                "reason",
                &["user", "administrator", "expired"],
            ),
            digests: counter(
                "digests_total",
                "Digests, by outcome.",
                "outcome",
                &["delivered", "over_quota"],
            ),
            refused_links: counter(
                "refused_links_total",
                "Requests with a release link that is invalid, expired, or whose message is gone.",
                "reason",
                &["invalid", "expired", "gone"],
            ),
        }
    }

    pub(crate) fn set_totals(&self, totals: &Totals) {
        let set = |gauge: &IntGauge, value: u64| gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        set(&self.messages, totals.messages);
        set(&self.bytes, totals.bytes);
        set(&self.nearly_full, totals.nearly_full);
    }

    pub(crate) fn count_release(&self, by: Releaser) {
        self.released.with_label_values(&[if by == Releaser::User { "user" } else { "administrator" }]).inc();
    }

    pub(crate) fn count_deleted(&self, by_user: bool, messages: usize) {
        self.deleted
            .with_label_values(&[if by_user { "user" } else { "administrator" }])
            .inc_by(messages as u64);
    }

    pub(crate) fn count_expired(&self, messages: usize) {
        self.deleted.with_label_values(&["expired"]).inc_by(messages as u64);
    }

    pub(crate) fn count_digest(&self, outcome: &'static str) {
        self.digests.with_label_values(&[outcome]).inc();
    }

    pub(crate) fn count_refused_link(&self, error: &LinkError) {
        let reason = match error {
            LinkError::Invalid => "invalid",
            LinkError::Expired => "expired",
            LinkError::Quarantine(QuarantineError::NotFound) => "gone",
            LinkError::Quarantine(_) => return,
        };
        self.refused_links.with_label_values(&[reason]).inc();
    }
}
