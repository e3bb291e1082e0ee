//! Registration of metrics that are updated as events happen.

use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry};

/// Creates and registers the metrics of one subsystem, named `quorumail_SUBSYSTEM_NAME`.
///
/// Its methods panic if a name is invalid or already registered.
pub struct Registrar<'a> {
    registry: &'a Registry,
    subsystem: &'static str,
}

impl<'a> Registrar<'a> {
    /// Registers in `registry`, under the name of `subsystem`.
    pub fn new(registry: &'a Registry, subsystem: &'static str) -> Self {
        Self { registry, subsystem }
    }

    /// Registers a counter.
    pub fn counter(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        let vec = IntCounterVec::new(self.opts(name, help), labels).expect("names of metrics are valid");
        self.registry.register(Box::new(vec.clone())).expect("each metric is registered once");
        vec
    }

    /// Registers a gauge.
    pub fn gauge(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        let vec = IntGaugeVec::new(self.opts(name, help), labels).expect("names of metrics are valid");
        self.registry.register(Box::new(vec.clone())).expect("each metric is registered once");
        vec
    }

    /// Registers a histogram whose buckets have these upper bounds.
    pub fn histogram(&self, name: &str, help: &str, labels: &[&str], bounds: &[f64]) -> HistogramVec {
        let opts = HistogramOpts::from(self.opts(name, help)).buckets(bounds.to_vec());
        let vec = HistogramVec::new(opts, labels).expect("names of metrics are valid");
        self.registry.register(Box::new(vec.clone())).expect("each metric is registered once");
        vec
    }

    fn opts(&self, name: &str, help: &str) -> Opts {
        Opts::new(format!("{}_{name}", self.subsystem), help).namespace("quorumail")
    }
}
