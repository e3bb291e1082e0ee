//! Metrics of the POP3 and ManageSieve sessions.

use prometheus::{IntCounterVec, IntGaugeVec, Registry};
use quorumail_listener::session::{Event, Observer};
use quorumail_metrics::Registrar;

use super::label;

/// Both protocols, told apart by the label `protocol`. Clones share the metrics.
#[derive(Clone)]
pub(crate) struct ServiceMetrics {
    sessions: IntGaugeVec,
    closed: IntCounterVec,
    refused: IntCounterVec,
    logins: IntCounterVec,
    commands: IntCounterVec,
}

impl ServiceMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "service");
        Self {
            sessions: register.gauge("sessions", "Open POP3 and ManageSieve sessions.", &["protocol"]),
            closed: register.counter(
                "sessions_closed_total",
                "Closed sessions, by reason.",
                &["protocol", "how"],
            ),
            refused: register.counter(
                "refused_connections_total",
                "Connections refused at a limit.",
                &["protocol", "limit"],
            ),
            logins: register.counter("logins_total", "Login attempts, by outcome.", &["protocol", "outcome"]),
            commands: register.counter(
                "commands_total",
                "Commands completed.",
                &["protocol", "command", "status"],
            ),
        }
    }

    /// The observer for one protocol's listener.
    pub(crate) fn observer(&self, protocol: &'static str) -> impl Observer + use<> {
        self.sessions.with_label_values(&[protocol]).set(0);
        ProtocolMetrics { metrics: self.clone(), protocol }
    }
}

struct ProtocolMetrics {
    metrics: ServiceMetrics,
    protocol: &'static str,
}

impl Observer for ProtocolMetrics {
    fn observe(&self, event: Event) {
        let (metrics, protocol) = (&self.metrics, self.protocol);
        match event {
            Event::Opened => metrics.sessions.with_label_values(&[protocol]).inc(),
            Event::Closed(how) => {
                metrics.sessions.with_label_values(&[protocol]).dec();
                metrics.closed.with_label_values(&[protocol, label(&how).as_str()]).inc();
            }
            Event::Refused(limit) => {
                metrics.refused.with_label_values(&[protocol, label(&limit).as_str()]).inc()
            }
            Event::Login(outcome) => {
                let outcome = outcome.map_or_else(|failure| label(&failure), |()| "ok".to_owned());
                metrics.logins.with_label_values(&[protocol, outcome.as_str()]).inc();
            }
            Event::Command { name, ok } => {
                metrics.commands.with_label_values(&[protocol, name, if ok { "ok" } else { "no" }]).inc();
            }
        }
    }
}
