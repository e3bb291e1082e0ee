//! A probe: one message is submitted as a person's program does it, another is brought as another server does it, and both are read
//! back by IMAP.
//!
//! It proves what no status can: that accounts, certificates, submission, mail from outside, delivery and reading work together.
//! Bounded in time and memory, whatever the server answers. It leaves nothing in the mailbox. RFC 5321 (SMTP), RFC 6409 (submission),
//! RFC 3501 and RFC 9051 (IMAP).

pub mod drill;
pub mod echo;
mod failure_text;
mod outcome;

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorumail_compose::{Message, Part};
use quorumail_imap_client::Imap;
use quorumail_listener::tls::client_config;
use quorumail_message::Address;
use quorumail_smtp_client::{
    Credentials, Delivery, Options, Outcome as SmtpOutcome, Outgoing, Target, Timeouts, Tls, TlsMode, deliver,
};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

pub use quorumail_imap_client::ImapError;

pub use self::outcome::Outcome;

/// Header that names the message of a probe.
const HEADER: &str = "X-Quorumail-Probe";
/// The name in EHLO, and the domain of who writes from outside. RFC 2606 2: it is nobody's, so no DMARC record asks that the message be
/// refused, as that of the probed domain would: it comes from an address that is not listed, and is not signed.
const OUTSIDE: &str = "probe.invalid";
/// For a TCP connection and its TLS.
const CONNECT: Duration = Duration::from_secs(10);
/// For one command of SMTP or IMAP.
const COMMAND: Duration = Duration::from_secs(30);
/// For all of SMTP: within the time of an operator's probe, so that it is known which way did not answer.
const SEND: Duration = Duration::from_secs(35);
/// Between two looks into the mailbox, at first; it doubles up to the other.
const LOOK: Duration = Duration::from_millis(100);
const LOOK_AT_MOST: Duration = Duration::from_secs(2);

/// How a message comes in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// From a person's program: by submission, with a log-in.
    Submission,
    /// From another server: by port 25, without one.
    Incoming,
}

impl Way {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Submission, Self::Incoming];

    /// For programs: a label of metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Submission => "submission",
            Self::Incoming => "incoming",
        }
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Submission => "submission",
            Self::Incoming => "incoming mail (port 25)",
        })
    }
}

/// Why a probe failed: one way or both.
#[derive(Debug, thiserror::Error)]
#[error("{}", failure_text::encode(.0))]
pub struct Failed(pub Vec<(Way, ProbeError)>);

impl Failed {
    /// Which ways.
    pub fn ways(&self) -> Vec<Way> {
        self.0.iter().map(|(way, _)| *way).collect()
    }
}

/// Why a message did not come back.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// The name of a host is not known.
    #[error("failed to resolve {host}: {reason}")]
    Resolve {
        /// Which host.
        host: String,
        /// In words.
        reason: String,
    },
    /// The certificates to be trusted, or the name that a server must have.
    #[error("{0}")]
    Setup(String),
    /// The message was not taken.
    #[error("{host} did not accept a message over SMTP: {reason}")]
    NotSent {
        /// Which host.
        host: String,
        /// The server's words, or what happened instead.
        reason: String,
    },
    /// IMAP.
    #[error("{}{host}: {source}", failure_text::IMAP_MARK)]
    Imap {
        /// Which host.
        host: String,
        /// What went wrong.
        source: ImapError,
    },
    /// It did not arrive.
    #[error("a message was accepted over SMTP but was not in the mailbox {0} s later")]
    NotFound(u64),
    /// It arrived as something else.
    #[error("the message read back differs from the one sent")]
    Changed,
}

/// A service, and the name that its certificate must be for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// Name in the certificate.
    pub name: String,
    /// Where it is reached.
    pub host: String,
    /// On which port.
    pub port: u16,
}

/// What is probed.
#[derive(Debug, Clone)]
pub struct Probe {
    /// Submission with STARTTLS.
    pub submission: Service,
    /// SMTP for other servers, with STARTTLS; `None`: mail from outside is not tried.
    pub smtp: Option<Service>,
    /// IMAP with TLS from the start.
    pub imaps: Service,
    /// What certificates are trusted.
    pub roots: RootCertStore,
    /// The mailbox that sends to itself and is sent to; also the name to log in with.
    pub address: Address,
    /// Its password.
    pub password: String,
    /// How long the message may take once it was sent.
    pub within: Duration,
}

/// How long a probe took, on the way that took longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Passed {
    /// Until the message was taken.
    pub sent: Duration,
    /// From then until it was read.
    pub read: Duration,
}

/// The certificates of a PEM file, as roots of trust. A self-signed certificate that is no authority is trusted for itself.
pub fn roots(pem: &[u8]) -> Result<RootCertStore, ProbeError> {
    let failed = |error: &dyn std::fmt::Display| {
        ProbeError::Setup(format!("failed to read the trusted certificate: {error}"))
    };
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| failed(&error))?;
        roots.add(certificate).map_err(|error| failed(&error))?;
    }
    if roots.is_empty() {
        return Err(failed(&"no certificate found"));
    }
    Ok(roots)
}

/// Sends a message each way and reads both. They go side by side: a way that hangs does not hold up the other.
pub async fn probe(probe: &Probe) -> Result<Passed, Failed> {
    let incoming = async {
        match &probe.smtp {
            Some(service) => one(probe, Way::Incoming, service).await.map(Some),
            None => Ok(None),
        }
    };
    match tokio::join!(one(probe, Way::Submission, &probe.submission), incoming) {
        (Ok(a), Ok(b)) => Ok(b.filter(|b| a.sent + a.read < b.sent + b.read).unwrap_or(a)),
        (submission, incoming) => {
            let errors = [submission.err(), incoming.err()];
            let failed = Way::ALL.into_iter().zip(errors).filter_map(|(way, error)| Some((way, error?)));
            Err(Failed(failed.collect()))
        }
    }
}

async fn one(probe: &Probe, way: Way, service: &Service) -> Result<Passed, ProbeError> {
    let token = format!("{:032x}", rand::random::<u128>());
    let message = message(way, &probe.address, &token, Timestamp::now());
    let begun = Instant::now();
    send(probe, way, service, &probe.address, &message).await?;
    let taken = Instant::now();
    let found = read(probe, &token, taken + probe.within).await?;
    // Servers put their trace in front (RFC 5321 4.4) and leave the rest as it is.
    if !found.ends_with(&message) {
        return Err(ProbeError::Changed);
    }
    Ok(Passed { sent: taken - begun, read: taken.elapsed() })
}

fn message(way: Way, address: &Address, token: &str, now: Timestamp) -> Vec<u8> {
    let author = match way {
        Way::Submission => address.to_string(),
        Way::Incoming => format!("probe@{OUTSIDE}"),
    };
    Message::default()
        .from("", author)
        .to([address])
        .subject("Probe")
        .message_id(format!("{token}@{}", address.domain()))
        .auto_generated()
        .field(HEADER, token)
        .finish(now.as_millisecond(), Part::text("Sent and read again by a probe; it can be deleted."))
}

async fn send(
    probe: &Probe,
    way: Way,
    service: &Service,
    recipient: &Address,
    message: &[u8],
) -> Result<(), ProbeError> {
    let (reverse_path, credentials) = match way {
        Way::Submission => {
            let credentials =
                Credentials { username: probe.address.to_string(), password: probe.password.clone() };
            (Some(&probe.address), Some(credentials))
        }
        // Without a reverse-path no report is ever sent back, which would count as mail that nobody takes.
        Way::Incoming => (None, None),
    };
    let timeouts = Timeouts {
        connect: CONNECT,
        greeting: COMMAND,
        command: COMMAND,
        mail: COMMAND,
        rcpt: COMMAND,
        data_start: COMMAND,
        data_block: COMMAND,
        data_end: COMMAND,
        total: SEND,
    };
    let options = Options {
        helo: OUTSIDE.to_owned(),
        // RFC 8461 4.2: other servers that go by MTA-STS ask for a certificate that is good for the host as well.
        tls_mode: TlsMode::Required,
        tls: Arc::new(Tls::with_roots(probe.roots.clone())),
        credentials,
        timeouts,
    };
    let recipients = [recipient.clone()];
    let outgoing = Outgoing { reverse_path, recipients: &recipients, eight_bit: false };
    let target = Target { host: service.name.clone(), address: resolve(service).await? };
    let Delivery { outcomes, .. } = deliver(&target, outgoing, message, &options).await;
    match outcomes.into_iter().next() {
        Some(SmtpOutcome::Delivered(_)) => Ok(()),
        Some(SmtpOutcome::Deferred(answer) | SmtpOutcome::Failed(answer)) => {
            Err(ProbeError::NotSent { host: service.host.clone(), reason: answer.text })
        }
        None => unreachable!("there is an outcome for every recipient"),
    }
}

type Session = Imap<TlsStream<TcpStream>>;

/// Opens an IMAP session of the probe's mailbox.
async fn log_in(probe: &Probe) -> Result<Session, ProbeError> {
    let service = &probe.imaps;
    let failed = |source: ImapError| ProbeError::Imap { host: service.host.clone(), source };
    let name = ServerName::try_from(service.name.clone())
        .map_err(|_| ProbeError::Setup(format!("{} is not a valid host name", service.name)))?;
    let config = client_config(probe.roots.clone());
    let address = resolve(service).await?;
    let connect = async {
        let tcp = TcpStream::connect(address).await?;
        TlsConnector::from(Arc::new(config)).connect(name, tcp).await
    };
    let silent = |_| failed(ImapError::Silent);
    let stream = timeout(CONNECT, connect).await.map_err(silent)?.map_err(|error| failed(error.into()))?;
    let mut imap = Imap::new(stream, COMMAND).await.map_err(failed)?;
    imap.log_in(&probe.address.to_string(), &probe.password).await.map_err(failed)?;
    Ok(imap)
}

/// Polls the mailbox until the message is there, and returns it.
async fn read(probe: &Probe, token: &str, until: Instant) -> Result<Vec<u8>, ProbeError> {
    let failed = |source: ImapError| ProbeError::Imap { host: probe.imaps.host.clone(), source };
    let search = |mut imap: Session| async move {
        imap.select("INBOX").await?;
        let mut pause = LOOK;
        loop {
            if let Some(uid) = imap.find(HEADER, token).await? {
                let found = imap.fetch(uid).await?;
                imap.remove(uid).await?;
                imap.log_out().await;
                return Ok(found);
            }
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(LOOK_AT_MOST);
        }
    };
    let session = async { search(log_in(probe).await?).await.map_err(failed) };
    timeout_at(until, session).await.unwrap_or(Err(ProbeError::NotFound(probe.within.as_secs())))
}

async fn resolve(service: &Service) -> Result<SocketAddr, ProbeError> {
    let failed = |reason: String| ProbeError::Resolve { host: service.host.clone(), reason };
    let found = timeout(CONNECT, tokio::net::lookup_host((service.host.as_str(), service.port))).await;
    let mut found =
        found.map_err(|_| failed("timed out".to_owned()))?.map_err(|error| failed(error.to_string()))?;
    found.next().ok_or_else(|| failed("no addresses found".to_owned()))
}

/// The authorities of this system, the certificate (for one that is signed by itself), and the authority that comes with it.
pub fn trusted(certificate: &str, authority: Option<&str>) -> Result<RootCertStore, String> {
    let mut roots = roots(certificate.as_bytes()).map_err(|error| error.to_string())?;
    if let Some(authority) = authority.filter(|authority| !authority.trim().is_empty()) {
        let more = self::roots(authority.as_bytes()).map_err(|error| error.to_string())?;
        roots.roots.extend(more.roots);
    }
    roots.roots.extend(system_roots().roots);
    Ok(roots)
}

/// The authorities that this system trusts, which may be none. A certificate that cannot be read is skipped.
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

#[cfg(test)]
mod tests {
    use quorumail_client::pki;

    use super::*;

    #[test]
    fn the_message_says_what_it_is_and_only_a_submitted_one_is_by_the_mailbox() {
        let address: Address = "me@example.org".parse().unwrap();
        for (way, author) in [(Way::Submission, "me@example.org"), (Way::Incoming, "probe@probe.invalid")] {
            let text = message(way, &address, "abc", Timestamp::from_second(0).unwrap());
            let text = String::from_utf8(text).unwrap();
            let from = format!("From: <{author}>");
            for line in [
                from.as_str(),
                "X-Quorumail-Probe: abc",
                "Message-ID: <abc@example.org>",
                "To: <me@example.org>",
            ] {
                assert!(text.contains(&format!("{line}\r\n")), "{text}");
            }
            assert!(text.split("\r\n").all(|line| line.len() <= 78 && !line.contains('\n')), "{text}");
        }
    }

    #[test]
    fn a_failure_says_which_way_and_what_both_share_once() {
        let refused = |reason: &str| ProbeError::NotSent { host: "mc".into(), reason: reason.into() };
        let alone = Failed(vec![(Way::Incoming, refused("later"))]);
        assert_eq!(
            alone.to_string(),
            "incoming mail (port 25): mc did not accept a message over SMTP: later"
        );
        assert_eq!(alone.ways(), [Way::Incoming]);
        let both = |a, b| Failed(vec![(Way::Submission, a), (Way::Incoming, b)]).to_string();
        let same = both(ProbeError::NotFound(30), ProbeError::NotFound(30));
        assert_eq!(same.matches("30 s later").count(), 1, "{same}");
        assert!(same.starts_with("submission and incoming mail (port 25): "), "{same}");
        let different = both(refused("full"), ProbeError::NotFound(30));
        assert!(different.contains("full; incoming mail (port 25): a message"), "{different}");
    }

    #[test]
    fn a_self_signed_certificate_is_a_root_and_nonsense_is_none() {
        let own = pki::self_signed(&["mail.example.org".to_owned()], Timestamp::now()).unwrap();
        assert_eq!(roots(own.cert.as_bytes()).unwrap().len(), 1);
        assert!(roots(b"").unwrap_err().to_string().contains("no certificate found"));
    }
}
