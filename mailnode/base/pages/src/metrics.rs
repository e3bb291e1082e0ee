//! Metrics of the public HTTP and HTTPS listeners.

use std::time::Duration;

use axum::http::StatusCode;
use prometheus::{HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use quorumail_listener::ConnectionLimit;
use quorumail_metrics::Registrar;

const DURATION_BOUNDS: [f64; 8] = [0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0];
/// The label `route` by the start of the path. The first match counts.
const ROUTES: [(&str, &str); 11] = [
    ("/jmap/api", "jmap_api"),
    ("/jmap/upload/", "jmap_upload"),
    ("/jmap/download/", "jmap_download"),
    ("/jmap/events", "jmap_push"),
    ("/.well-known/jmap", "jmap_session"),
    ("/jmap/", "message_display"),
    ("/mail/config-", "other"),
    ("/mail", "webmail"),
    ("/account", "account"),
    ("/help", "help"),
    ("/dav", "dav"),
];

/// Both listeners, told apart by the label `listener`. Clones share the metrics.
#[derive(Clone)]
pub struct HttpMetrics {
    connections: IntGaugeVec,
    refused: IntCounterVec,
    requests: IntCounterVec,
    durations: HistogramVec,
}

impl HttpMetrics {
    /// Registers the metrics.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "http");
        Self {
            connections: register.gauge("connections", "Open HTTP and HTTPS connections.", &["listener"]),
            refused: register.counter(
                "refused_connections_total",
                "Connections refused at a limit.",
                &["listener", "limit"],
            ),
            requests: register.counter("requests_total", "Responses, by status code.", &["route", "code"]),
            durations: register.histogram(
                "request_duration_seconds",
                "Time from the head of a request to the head of its response.",
                &["route"],
                &DURATION_BOUNDS,
            ),
        }
    }

    /// For a listener whose metrics are not collected.
    pub fn unexported() -> Self {
        Self::new(&Registry::new())
    }

    pub(crate) fn connections(&self, listener: &'static str) -> IntGauge {
        self.connections.with_label_values(&[listener])
    }

    pub(crate) fn refused(&self, listener: &'static str, limit: ConnectionLimit) {
        let limit = match limit {
            ConnectionLimit::Total => "total",
            ConnectionLimit::PerAddress => "per_address",
        };
        self.refused.with_label_values(&[listener, limit]).inc();
    }

    pub(crate) fn responded(&self, route: &'static str, status: StatusCode, duration: Duration) {
        self.requests.with_label_values(&[route, status.as_str()]).inc();
        self.durations.with_label_values(&[route]).observe(duration.as_secs_f64());
    }
}

/// The label `route` of a request.
pub(crate) fn route(path: &str) -> &'static str {
    ROUTES.iter().find(|(prefix, _)| path.starts_with(prefix)).map_or("other", |(_, route)| route)
}
