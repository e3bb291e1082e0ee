//! Results of block lists, greylisting, rate limits and sending limits.

use prometheus::{IntCounterVec, Registry};
use quorumail_metrics::Registrar;

/// Counters of [`Limits`](crate::Limits). Clones share them.
#[derive(Clone)]
pub struct LimitsMetrics {
    lookups: IntCounterVec,
    greylisting: IntCounterVec,
    rate_limited: IntCounterVec,
    submissions: IntCounterVec,
}

impl LimitsMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "limits");
        let metrics = Self {
            lookups: register.counter(
                "block_list_lookups_total",
                "Lookups of clients in DNS block lists, by list and result.",
                &["list", "result"],
            ),
            greylisting: register.counter(
                "greylisting_total",
                "Recipients checked by greylisting, by result.",
                &["result"],
            ),
            rate_limited: register.counter(
                "rate_limited_total",
                "Commands deferred by a rate limit, by limit.",
                &["limit"],
            ),
            submissions: register.counter(
                "submissions_total",
                "Messages checked against a sending limit, by result.",
                &["result"],
            ),
        };
        // The alert needs a zero before the first held message.
        metrics.submissions.with_label_values(&["held"]);
        metrics
    }

    pub(crate) fn looked_up(&self, list: &str, result: &str) {
        self.lookups.with_label_values(&[list, result]).inc();
    }

    pub(crate) fn greylisted(&self, result: &str) {
        self.greylisting.with_label_values(&[result]).inc();
    }

    pub(crate) fn rate_limited(&self, limit: &str) {
        self.rate_limited.with_label_values(&[limit]).inc();
    }

    pub(crate) fn submitted(&self, result: &str) {
        self.submissions.with_label_values(&[result]).inc();
    }
}
