//! Results of the TLS policies of recipient domains.

use prometheus::{IntCounterVec, IntGauge, Registry};
use quorumail_delivery::{PolicyKind, TlsObserver, TlsSession};
use quorumail_metrics::Registrar;

/// TLS results of sessions with MX hosts, and the state of DANE.
pub struct OutboundTlsMetrics {
    sessions: IntCounterVec,
    dane_active: IntGauge,
}

impl OutboundTlsMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "delivery");
        let sessions = register.counter(
            "tls_sessions_total",
            "Connections to MX hosts and failed policy lookups, by TLS policy type and result.",
            &["policy", "result"],
        );
        for kind in PolicyKind::ALL {
            sessions.with_label_values(&[kind.name(), "success"]).inc_by(0);
        }
        let dane_active = register.gauge(
            "dane_active",
            "1 if DANE is in use: it is enabled, and the DNS resolver was found to validate DNSSEC.",
            &[],
        );
        Self { sessions, dane_active: dane_active.with_label_values::<&str>(&[]) }
    }
}

impl TlsObserver for OutboundTlsMetrics {
    fn session(&self, session: &TlsSession) {
        let result = session.failure.map_or("success", |failure| failure.name());
        self.sessions.with_label_values(&[session.policy.kind.name(), result]).inc();
    }

    fn dane_active(&self, is_active: bool) {
        self.dane_active.set(is_active.into());
    }
}
