//! Chooses the error that the queue shows when no host of a destination accepts a connection. What a host said, such
//! as "554 you are on our block list", is more useful than the next host's "connection refused".

use quorumail_model::AttemptFailure;

use crate::{ConnectFailure, Host, settle::Reason};

/// How far a connection got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Unreachable,
    /// The host was silent, hung up, or does not speak SMTP.
    Connected,
    /// TLS or authentication failed.
    Greeted,
    TemporaryReply,
    PermanentReply,
}

/// The most useful failure so far; among equals, that of the most preferred host.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis(Option<(Progress, Reason)>);

impl Diagnosis {
    pub(crate) fn add(&mut self, host: &Host, failure: &ConnectFailure, tls: Option<&'static str>) {
        let ConnectFailure { status, text } = failure;
        let progress = match (AttemptFailure::is_reply(text), status.as_str()) {
            (true, _) if text.starts_with('5') => Progress::PermanentReply,
            (true, _) => Progress::TemporaryReply,
            (false, "4.4.1") => Progress::Unreachable,
            (false, status) if status.starts_with("4.7.") => Progress::Greeted,
            (false, _) => Progress::Connected,
        };
        if self.0.as_ref().is_none_or(|(best, _)| progress > *best) {
            let reason = Reason {
                host: (progress > Progress::Unreachable).then(|| host.name.clone()),
                tls,
                ..Reason::own(AttemptFailure::at_host(status, &host.name, host.addr.ip(), text))
            };
            self.0 = Some((progress, reason));
        }
    }

    pub(crate) fn into_reason(self) -> Reason {
        self.0.map_or_else(|| Reason::own("4.4.1 no mail host available"), |(_, reason)| reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFUSED: (&str, &str) = ("4.4.1", "cannot connect: refused");
    const SILENT: (&str, &str) = ("4.4.2", "timed out");
    const PASSWORD: (&str, &str) = ("4.7.8", "relay authentication failed: 535 no");
    const BUSY: (&str, &str) = ("4.3.2", "421 4.3.2 busy");
    const BLOCKED: (&str, &str) = ("5.7.1", "554 5.7.1 on our block list");

    fn chosen(failures: &[(&str, &str)]) -> Reason {
        let mut diagnosis = Diagnosis::default();
        for (n, (status, text)) in failures.iter().enumerate() {
            let host = Host { name: format!("mx{n}"), addr: ([192, 0, 2, 1], 25).into() };
            diagnosis.add(&host, &ConnectFailure { status: (*status).into(), text: (*text).into() }, None);
        }
        diagnosis.into_reason()
    }

    #[test]
    fn the_host_that_said_most_is_quoted_in_any_order() {
        for pair in [REFUSED, SILENT, PASSWORD, BUSY, BLOCKED].windows(2) {
            assert!(chosen(&[pair[0], pair[1]]).text.ends_with(pair[1].1), "{pair:?}");
            assert!(chosen(&[pair[1], pair[0]]).text.ends_with(pair[1].1), "{pair:?}");
        }
        assert_eq!(chosen(&[BUSY, BUSY]).host.as_deref(), Some("mx0"));
    }
}
