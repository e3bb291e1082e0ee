//! What is counted of deleted mail; how much there is of it is sampled.

use prometheus::{IntCounter, Registry};
use quorumail_metrics::Registrar;

/// Counters of deleted mail. Clones share them.
#[derive(Clone)]
pub struct DeletedMailMetrics {
    dropped_early: IntCounter,
}

impl DeletedMailMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "deleted_mail");
        let dropped_early = register.counter(
            "dropped_early_total",
            "Deleted messages purged early because their mailbox exceeded the retention limit, in groups led by this node.",
            &[],
        );
        Self { dropped_early: dropped_early.with_label_values::<&str>(&[]) }
    }

    /// So many deleted messages went before their time.
    pub fn count_dropped_early(&self, messages: u64) {
        self.dropped_early.inc_by(messages);
    }
}
