//! Metrics of the content filters.

use std::time::Duration;

use prometheus::{HistogramVec, IntCounterVec, IntGaugeVec, Registry};
use quorumail_metrics::Registrar;

use crate::{Error, Health, OnFailure, Outcome};

/// Upper bounds of the duration of a scan, in seconds.
const SCAN_SECONDS: [f64; 10] = [0.005, 0.02, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 20.0, 60.0];

/// Scans, probes and training. Clones share the values; those of the default are not exported.
#[derive(Clone)]
pub struct FilterMetrics {
    scans: IntCounterVec,
    seconds: HistogramVec,
    failures: IntCounterVec,
    up: IntGaugeVec,
    signatures: IntGaugeVec,
    trainings: IntCounterVec,
}

impl Default for FilterMetrics {
    fn default() -> Self {
        Self::new(&Registry::new())
    }
}

impl FilterMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "filter");
        Self {
            scans: register.counter(
                "scans_total",
                "Messages passed to a content filter, by result.",
                &["filter", "result"],
            ),
            seconds: register.histogram(
                "scan_seconds",
                "Time that a content filter took for a message.",
                &["filter"],
                &SCAN_SECONDS,
            ),
            failures: register.counter(
                "failures_total",
                "Messages for which a content filter failed, by its failure policy.",
                &["filter", "policy"],
            ),
            up: register.gauge("up", "Whether a content filter passed its latest probe.", &["filter"]),
            signatures: register.gauge(
                "signatures_timestamp_seconds",
                "When the signatures of a virus scanner were built.",
                &["filter"],
            ),
            trainings: register.counter(
                "trainings_total",
                "Messages reported to a spam filter for training, by class and result.",
                &["filter", "class", "result"],
            ),
        }
    }

    /// Starts the failure counter at zero, so that alerts see its first increase.
    pub(crate) fn declare(&self, filter: &str, on_failure: OnFailure) {
        self.failures.with_label_values(&[filter, policy(on_failure)]).inc_by(0);
    }

    pub(crate) fn scanned(&self, outcome: &Outcome, took: Duration) {
        let filter = outcome.filter.as_str();
        self.scans.with_label_values(&[filter, outcome.verdict()]).inc();
        self.seconds.with_label_values(&[filter]).observe(took.as_secs_f64());
        if !matches!(outcome.result, Ok(_) | Err(Error::TooLarge(_))) {
            self.failures.with_label_values(&[filter, policy(outcome.on_failure)]).inc();
        }
    }

    pub(crate) fn probed(&self, health: &Health) {
        self.up.with_label_values(&[&health.filter]).set(health.error.is_none().into());
        if let Some(built) = health.signatures {
            self.signatures.with_label_values(&[&health.filter]).set(built.as_second());
        }
    }

    pub(crate) fn trained(&self, filter: &str, is_spam: bool, succeeded: bool) {
        let (class, result) = (if is_spam { "spam" } else { "ham" }, if succeeded { "ok" } else { "error" });
        self.trainings.with_label_values(&[filter, class, result]).inc();
    }
}

fn policy(on_failure: OnFailure) -> &'static str {
    match on_failure {
        OnFailure::Accept => "accept",
        OnFailure::Defer => "defer",
    }
}
