//! Metrics of the bodies that a node reads from the backup repository.

use prometheus::{IntCounter, IntGauge, Registry};
use quorumail_metrics::Registrar;

/// Metrics of remote bodies. Clones share them.
#[derive(Clone)]
pub struct RemoteMetrics {
    pub(crate) bodies: IntGauge,
    pub(crate) bytes: IntGauge,
    pub(crate) pending_bytes: IntGauge,
    pub(crate) unavailable: IntGauge,
    pub(crate) copied_bytes: IntCounter,
    pub(crate) fetched_bytes: IntCounter,
    pub(crate) fetch_failures: IntCounter,
    pub(crate) damaged_bodies: IntCounter,
}

impl RemoteMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "remote");
        let gauge = |name, help| register.gauge(name, help, &[]).with_label_values::<&str>(&[]);
        let counter = |name, help| register.counter(name, help, &[]).with_label_values::<&str>(&[]);
        Self {
            bodies: gauge("bodies", "Bodies that this node leaves to the backup repository."),
            bytes: gauge("bytes", "Bytes of mail that this node leaves to the backup repository."),
            pending_bytes: gauge("pending_bytes", "Remote bytes that are still to be copied back."),
            unavailable: gauge("unavailable", "Whether this node cannot read its remote bodies."),
            copied_bytes: counter("copied_bytes_total", "Remote bytes copied back to this node."),
            fetched_bytes: counter("fetched_bytes_total", "Remote bytes fetched for readers and indexes."),
            fetch_failures: counter("fetch_failures_total", "Fetches that failed or found the pool full."),
            damaged_bodies: counter("damaged_bodies_total", "Reads of a body that its base backup has lost."),
        }
    }
}
