//! Metrics of JMAP method calls, transfers and push streams.

use std::time::Duration;

use prometheus::{HistogramVec, IntCounterVec, IntGauge, Registry};
use quorumail_metrics::Registrar;

const DURATION_BOUNDS: [f64; 8] = [0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0];

/// Clones share the metrics.
#[derive(Clone)]
pub struct JmapMetrics {
    calls: IntCounterVec,
    durations: HistogramVec,
    refused: IntCounterVec,
    blob_bytes: IntCounterVec,
    pub(crate) push_streams: IntGauge,
}

impl JmapMetrics {
    /// Registers the metrics.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "jmap");
        let push_streams = register.gauge("push_streams", "Open push streams.", &[]);
        Self {
            calls: register.counter("calls_total", "Method calls, by outcome.", &["method", "outcome"]),
            durations: register.histogram(
                "call_duration_seconds",
                "Duration of method calls.",
                &["method"],
                &DURATION_BOUNDS,
            ),
            refused: register.counter("refused_requests_total", "Requests refused at a limit.", &["limit"]),
            blob_bytes: register.counter(
                "blob_bytes_total",
                "Bytes of uploads and downloads.",
                &["direction"],
            ),
            push_streams: push_streams.with_label_values::<&str>(&[]),
        }
    }

    /// `outcome` is `ok` or the type of the error.
    pub(crate) fn call(&self, method: &'static str, outcome: &'static str, duration: Duration) {
        self.calls.with_label_values(&[method, outcome]).inc();
        self.durations.with_label_values(&[method]).observe(duration.as_secs_f64());
    }

    pub(crate) fn refused(&self, limit: &'static str) {
        self.refused.with_label_values(&[limit]).inc();
    }

    pub(crate) fn transferred(&self, direction: &'static str, bytes: usize) {
        self.blob_bytes.with_label_values(&[direction]).inc_by(bytes as u64);
    }
}
