//! One probe of one domain: renews the probe mailbox if necessary, sends and reads the messages, and classifies the
//! result. The callers schedule the probes.

use std::{borrow::Borrow, sync::Arc, time::Duration};

use quorumail_client::admin::AdminClient;
use quorumail_core::probe_account::{self, Account, AccountError};
use quorumail_desk::{kubernetes::components, platform::ProbeResult};
use quorumail_probe::{ImapError, Outcome, Probe, ProbeError, Service};
use rustls::RootCertStore;
use tokio::time::{Instant, timeout};

/// A probe mailbox is replaced after this time, which also deletes its content.
const RENEW_INTERVAL: Duration = Duration::from_secs(3600);

/// The fields of a [`Probe`] that do not depend on its mailbox.
pub struct Route {
    /// Submission with STARTTLS.
    pub submission: Service,
    /// SMTP for other servers; `None` if port 25 is not probed.
    pub smtp: Option<Service>,
    /// IMAP over TLS.
    pub imaps: Service,
    /// The certificates to trust.
    pub roots: RootCertStore,
    /// How long a message may take to appear once it was accepted.
    pub delivery_timeout: Duration,
}

/// The probe mailbox of a domain, and when to replace it. The first probe creates it.
#[derive(Default)]
pub struct ProbeMailbox(Option<(Account, Instant)>);

impl ProbeMailbox {
    /// Probes `domain` for at most `limit`, which includes `route` and `connect`. If one of these fails, the outcome is
    /// unknown. `connect` is awaited only to create a mailbox.
    pub async fn probe<C: Borrow<AdminClient>>(
        &mut self,
        domain: &str,
        limit: Duration,
        route: impl Future<Output = Result<Route, String>>,
        connect: impl Future<Output = Result<Arc<C>, String>>,
    ) -> Outcome {
        match timeout(limit, self.try_probe(domain, route, connect)).await {
            Ok(outcome) => outcome.unwrap_or_else(Outcome::Unknown),
            Err(_) => {
                Outcome::NotRead(Vec::new(), format!("the probe timed out after {} s", limit.as_secs()))
            }
        }
    }

    /// Fails if the probe could not be attempted.
    async fn try_probe<C: Borrow<AdminClient>>(
        &mut self,
        domain: &str,
        route: impl Future<Output = Result<Route, String>>,
        connect: impl Future<Output = Result<Arc<C>, String>>,
    ) -> Result<Outcome, String> {
        let Route { submission, smtp, imaps, roots, delivery_timeout } = route.await?;
        if self.0.as_ref().is_none_or(|(_, renew_at)| *renew_at <= Instant::now()) {
            let connection = connect.await?;
            let admin: &AdminClient = (*connection).borrow();
            let previous = self.0.as_ref().map(|(account, _)| account);
            match probe_account::make(admin, domain, previous).await {
                Ok(account) => self.0 = Some((account, Instant::now() + RENEW_INTERVAL)),
                Err(error @ (AccountError::Hash(_) | AccountError::Address(_))) => {
                    return Err(error.to_string());
                }
                Err(error) => return Ok(Outcome::NotSetUp(error.to_string())),
            }
        }
        let (account, _) = self.0.as_ref().ok_or("the probe mailbox does not exist")?;
        let (address, password) = (account.address.clone(), account.password.clone());
        let probe = Probe { submission, smtp, imaps, roots, address, password, within: delivery_timeout };
        match quorumail_probe::probe(&probe).await {
            Ok(passed) => Ok(Outcome::Passed(passed)),
            Err(failed) => {
                if failed.0.iter().any(|(_, error)| is_mailbox_missing(error)) {
                    // An administrator removed the mailbox, or a restore replaced the directory.
                    self.0 = None;
                }
                Ok(Outcome::of(&failed))
            }
        }
    }
}

fn is_mailbox_missing(error: &ProbeError) -> bool {
    match error {
        // RFC 4954 6: invalid credentials; RFC 3463 3.2: no such mailbox.
        ProbeError::NotSent { reason, .. } => {
            ["535", "5.7.8", "5.1.1"].iter().any(|code| reason.contains(code))
        }
        ProbeError::Imap { source: ImapError::Refused { command, .. }, .. } => {
            command.starts_with("AUTHENTICATE")
        }
        _ => false,
    }
}

/// The result that follows `previous`, for the support desks; `None` if the outcome says nothing about mail.
pub fn desk_result(domain: &str, outcome: &Outcome, previous: Option<&ProbeResult>) -> Option<ProbeResult> {
    let why = match outcome {
        Outcome::Unknown(_) => return None,
        Outcome::Passed(passed) => return Some(ProbeResult::of(domain, &Ok(*passed), previous)),
        Outcome::NotSetUp(why) | Outcome::NotSent(_, why) | Outcome::NotRead(_, why) => why,
    };
    Some(ProbeResult::new(domain, components(why), why.clone(), previous))
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use jiff::Timestamp;
    use quorumail_client::pki;
    use quorumail_desk::platform::Component;
    use quorumail_probe::{Passed, Way};
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    use super::*;

    const DOMAIN: &str = "example.org";
    const LIMIT: Duration = Duration::from_secs(60);

    fn mailbox(renew_in: Duration) -> ProbeMailbox {
        let account = Account { address: "probe@example.org".parse().unwrap(), password: String::new() };
        ProbeMailbox(Some((account, Instant::now() + renew_in)))
    }

    /// The route to a server that sends `greeting` and closes the connection.
    async fn server(greeting: &'static str) -> Result<Route, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.write_all(greeting.as_bytes()).await;
            }
        });
        let service = Service { name: "localhost".to_owned(), host: "127.0.0.1".to_owned(), port };
        let certificate = pki::self_signed(&["localhost".to_owned()], Timestamp::now()).unwrap();
        let roots = quorumail_probe::roots(certificate.cert.as_bytes()).unwrap();
        Ok(Route { submission: service.clone(), smtp: None, imaps: service, roots, delivery_timeout: LIMIT })
    }

    async fn no_admin() -> Result<Arc<AdminClient>, String> {
        Err("no admin API".to_owned())
    }

    #[tokio::test]
    async fn only_a_missing_or_expired_mailbox_needs_the_admin_api() {
        let busy = "421 4.3.0 try later\r\n";
        for mut unusable in [ProbeMailbox::default(), mailbox(Duration::ZERO)] {
            let outcome = unusable.probe(DOMAIN, LIMIT, server(busy), no_admin()).await;
            assert_eq!(outcome, Outcome::Unknown("no admin API".to_owned()));
        }
        let outcome = mailbox(RENEW_INTERVAL).probe(DOMAIN, LIMIT, server(busy), no_admin()).await;
        assert_eq!(outcome.ways(), [Way::Submission], "{outcome:?}");
    }

    #[tokio::test]
    async fn a_mailbox_outlasts_an_outage_but_not_a_rejection() {
        for (reply, is_kept) in [("421 4.3.0 try later\r\n", true), ("554 5.1.1 no such mailbox\r\n", false)]
        {
            let mut mailbox = mailbox(RENEW_INTERVAL);
            let outcome = mailbox.probe(DOMAIN, LIMIT, server(reply), no_admin()).await;
            assert_eq!(mailbox.0.is_some(), is_kept, "{outcome:?}");
        }
    }

    #[tokio::test]
    async fn a_timeout_counts_as_a_failure_and_an_unknown_route_does_not() {
        let mut mailbox = ProbeMailbox::default();
        let late = mailbox.probe(DOMAIN, Duration::ZERO, pending(), no_admin()).await;
        let first = desk_result(DOMAIN, &late, None).unwrap();
        assert_eq!(first.message, "the probe timed out after 0 s");
        assert_eq!(first.failed, [Component::Sending, Component::Receiving]);
        assert_eq!(desk_result(DOMAIN, &late, Some(&first)).unwrap().failures, 2);

        let unknown = mailbox.probe(DOMAIN, LIMIT, ready(Err("no Secret".to_owned())), no_admin()).await;
        assert!(desk_result(DOMAIN, &unknown, Some(&first)).is_none());

        let passed = Outcome::Passed(Passed { sent: LIMIT, read: LIMIT });
        let recovered = desk_result(DOMAIN, &passed, Some(&first)).unwrap();
        assert_eq!((recovered.failures, recovered.latency), (0, Some(2 * LIMIT)));
    }

    #[test]
    fn a_mailbox_that_is_gone_is_recreated_and_only_then() {
        let imap = |command: &str| ProbeError::Imap {
            host: "mc".into(),
            source: ImapError::Refused { command: command.into(), words: "NO".into() },
        };
        assert!(
            is_mailbox_missing(&imap("AUTHENTICATE PLAIN")) && !is_mailbox_missing(&imap("SELECT INBOX"))
        );
        let sent = |reason: &str| ProbeError::NotSent { host: "mc".into(), reason: reason.into() };
        assert!(
            is_mailbox_missing(&sent("535 5.7.8 who are you"))
                && !is_mailbox_missing(&sent("451 4.3.0 try later"))
        );
        assert!(
            is_mailbox_missing(&sent("5.1.1 there is no such mailbox"))
                && !is_mailbox_missing(&ProbeError::NotFound(30))
        );
    }
}
