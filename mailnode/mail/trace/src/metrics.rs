//! Metrics of the trace store.

use prometheus::{IntCounter, IntGauge, Registry};
use quorumail_metrics::Registrar;

/// How much the store holds and loses.
#[derive(Clone)]
pub struct TraceMetrics {
    pub(crate) dropped: IntCounter,
    pub(crate) bytes: IntGauge,
    pub(crate) history_start: IntGauge,
}

impl TraceMetrics {
    /// Registers them.
    pub fn new(registry: &Registry) -> Self {
        let registrar = Registrar::new(registry, "trace");
        let gauge = |name, help| registrar.gauge(name, help, &[]).with_label_values::<&str>(&[]);
        let dropped = registrar.counter(
            "dropped_events_total",
            "Events that the message trace did not store because the disk was slow, full or failing.",
            &[],
        );
        Self {
            dropped: dropped.with_label_values::<&str>(&[]),
            bytes: gauge("size_bytes", "Disk space of the message trace."),
            history_start: gauge(
                "history_start_timestamp_seconds",
                "Time from which this node's message trace has all accepted mail.",
            ),
        }
    }
}
