//! What the checks of mail from other systems find.

use std::time::Duration;

use prometheus::{Histogram, IntCounter, IntCounterVec, Registry};
use quorumail_authentication::Verdict;
use quorumail_metrics::Registrar;

/// Upper bounds of the time that a check takes, in seconds.
const CHECK_SECONDS: [f64; 8] = [0.005, 0.02, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

/// Results of SPF, DKIM and DMARC checks, and of DKIM signing. Clones share the counters.
#[derive(Clone)]
pub struct AuthenticationMetrics {
    checks: IntCounterVec,
    refused: IntCounter,
    seconds: Histogram,
    signed: IntCounterVec,
}

impl AuthenticationMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "authentication");
        let refused = register.counter("refused_total", "Messages rejected by DMARC policy.", &[]);
        let seconds =
            register.histogram("seconds", "Duration of message authentication checks.", &[], &CHECK_SECONDS);
        Self {
            checks: register.counter(
                "checks_total",
                "Authentication checks of inbound messages, by method and result.",
                &["method", "result"],
            ),
            signed: register.counter(
                "submissions_total",
                "Messages submitted by local users, by whether they were DKIM-signed.",
                &["signed"],
            ),
            refused: refused.with_label_values::<&str>(&[]),
            seconds: seconds.with_label_values::<&str>(&[]),
        }
    }

    /// A message of our own people was signed, or its author's domain has no keys.
    pub fn signed(&self, signed: bool) {
        self.signed.with_label_values(&[if signed { "yes" } else { "no" }]).inc();
    }

    /// A message was checked.
    pub fn checked(&self, verdict: &Verdict, refused: bool, took: Duration) {
        let results =
            [("spf", verdict.spf().outcome), ("dkim", verdict.best_dkim()), ("dmarc", verdict.dmarc.outcome)];
        for (method, outcome) in results {
            self.checks.with_label_values(&[method, outcome.as_str()]).inc();
        }
        if refused {
            self.refused.inc();
        }
        self.seconds.observe(took.as_secs_f64());
    }
}
