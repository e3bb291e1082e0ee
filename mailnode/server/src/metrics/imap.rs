//! What IMAP sessions count.

use prometheus::{HistogramVec, IntCounter, IntCounterVec, IntGauge, Registry};
use quorumail_imap::{Event, LoginFailure, Observer};
use quorumail_metrics::Registrar;

use super::{Metrics, label};

/// Upper bounds of the time that commands take, in seconds.
const COMMAND_SECONDS: [f64; 10] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 2.0, 10.0];
/// Takes as long as the client likes, so its time tells nothing.
const IDLE: &str = "IDLE";

/// All listeners together.
pub(super) struct Imap {
    connections: IntCounter,
    sessions: IntGauge,
    closed: IntCounterVec,
    tls: IntCounter,
    commands: IntCounterVec,
    seconds: HistogramVec,
    protocol_errors: IntCounter,
    limits: IntCounterVec,
    logins: IntCounterVec,
}

impl Imap {
    pub(super) fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "imap");
        Self {
            connections: register
                .counter("connections_total", "Connections accepted.", &[])
                .with_label_values::<&str>(&[]),
            sessions: register.gauge("sessions", "Open sessions.", &[]).with_label_values::<&str>(&[]),
            closed: register.counter("sessions_closed_total", "Closed sessions, by reason.", &["how"]),
            tls: register
                .counter("tls_handshakes_total", "Successful TLS handshakes.", &[])
                .with_label_values::<&str>(&[]),
            commands: register.counter("commands_total", "Commands completed.", &["command", "status"]),
            seconds: register.histogram(
                "command_seconds",
                "Command duration, excluding IDLE.",
                &["command"],
                &COMMAND_SECONDS,
            ),
            protocol_errors: register
                .counter("protocol_errors_total", "Protocol errors.", &[])
                .with_label_values::<&str>(&[]),
            limits: register.counter("limits_total", "Times a limit was reached.", &["limit"]),
            logins: register.counter("logins_total", "Login attempts, by outcome.", &["outcome"]),
        }
    }
}

impl Observer for Metrics {
    fn observe(&self, event: Event) {
        let imap = &self.imap;
        match event {
            Event::Opened => {
                imap.connections.inc();
                imap.sessions.inc();
            }
            Event::Closed(how) => {
                imap.sessions.dec();
                imap.closed.with_label_values(&[&label(&how)]).inc();
            }
            Event::Tls => imap.tls.inc(),
            Event::Command { name, status, took } => {
                imap.commands.with_label_values(&[name, label(&status).as_str()]).inc();
                if name != IDLE {
                    imap.seconds.with_label_values(&[name]).observe(took.as_secs_f64());
                }
            }
            Event::Protocol => imap.protocol_errors.inc(),
            Event::Refused(limit) | Event::Limited(limit) => {
                imap.limits.with_label_values(&[&label(&limit)]).inc();
            }
            Event::Authenticated => imap.logins.with_label_values(&["ok"]).inc(),
            Event::AuthFailed(why) => {
                let outcome = match why {
                    LoginFailure::Denied => "denied",
                    LoginFailure::Throttled => "throttled",
                    LoginFailure::Unavailable => "unavailable",
                };
                imap.logins.with_label_values(&[outcome]).inc();
            }
        }
    }
}
