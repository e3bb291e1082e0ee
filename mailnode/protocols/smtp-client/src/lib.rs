//! The SMTP client: sends messages to one server and reports the outcome for every recipient.
//!
//! RFC 5321 3.3 and 4.5.3.2 (timeouts), RFC 3207 (STARTTLS), RFC 8314 (implicit TLS), RFC 4954 (AUTH), RFC 1870 (SIZE),
//! RFC 2920 (PIPELINING), RFC 6152 (8BITMIME), RFC 3461 (DSN), RFC 6531 (SMTPUTF8), RFC 8689 (REQUIRETLS), RFC 9422
//! (LIMITS), RFC 7672 (DANE). Choosing servers and retrying are left to the caller.

mod connection;
mod dane;
mod parameters;
mod peer;
mod reply;
mod security;
mod stuffing;
mod tls;
mod transaction;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use quorumail_message::Address;
use tokio::time::timeout;

pub use connection::{Connection, Sent};
pub use dane::{Tlsa, matches_host};
use peer::Trouble;
pub use security::{CertificateCheck, Problem, Security, TlsProblem};
pub use stuffing::Stuffing;
pub use tls::Tls;

/// Most recipients in one transaction: RFC 5321 4.5.3.1.8 lets no server refuse this many.
pub const MAX_RECIPIENTS: usize = 100;

/// Where to connect.
#[derive(Debug, Clone)]
pub struct Target {
    /// The server's name; what its certificate must be for in [`TlsMode::Required`].
    pub host: String,
    /// Where it listens.
    pub address: SocketAddr,
}

/// What of TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// None, even if offered.
    None,
    /// If offered and possible, with any certificate; else plain text. RFC 7435: who could fake a certificate could as
    /// well hide the offer, so a check would lose mail and protect nothing.
    #[default]
    Opportunistic,
    /// With a certificate that is valid for the host, or not at all.
    Required,
}

/// How to log in to a relay.
#[derive(Clone)]
pub struct Credentials {
    /// User name.
    pub username: String,
    /// Password. Sent under TLS only, or to this machine itself.
    pub password: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("username", &self.username).finish_non_exhaustive()
    }
}

/// How to speak to a server.
#[derive(Debug, Clone)]
pub struct Options {
    /// Our name in EHLO.
    pub helo: String,
    /// What of TLS.
    pub tls_mode: TlsMode,
    /// Certificates.
    pub tls: Arc<Tls>,
    /// For a relay that wants a log-in.
    pub credentials: Option<Credentials>,
    /// How long to wait.
    pub timeouts: Timeouts,
}

/// How long to wait. The defaults are those of RFC 5321 4.5.3.2, but for `connect` and `total`.
#[derive(Debug, Clone)]
#[allow(missing_docs)]
pub struct Timeouts {
    /// TCP alone.
    pub connect: Duration,
    pub greeting: Duration,
    /// EHLO, STARTTLS, AUTH, RSET.
    pub command: Duration,
    pub mail: Duration,
    pub rcpt: Duration,
    pub data_start: Duration,
    pub data_block: Duration,
    pub data_end: Duration,
    /// All of it: a server that is slow within each of the others must not hold a place for days.
    pub total: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
        Self {
            connect: Duration::from_secs(30),
            greeting: minutes(5),
            command: minutes(5),
            mail: minutes(5),
            rcpt: minutes(5),
            data_start: minutes(2),
            data_block: minutes(3),
            data_end: minutes(10),
            total: minutes(60),
        }
    }
}

/// The envelope of a message on its way out.
#[derive(Debug, Clone, Copy)]
pub struct Outgoing<'a> {
    /// None: the null reverse-path.
    pub reverse_path: Option<&'a Address>,
    /// One to [`MAX_RECIPIENTS`].
    pub recipients: &'a [Address],
    /// Whether the body has octets above 127.
    pub eight_bit: bool,
}

impl Outgoing<'_> {
    fn check(&self) {
        assert!(!self.recipients.is_empty(), "a message has a recipient");
        assert!(self.recipients.len() <= MAX_RECIPIENTS, "the caller splits long lists of recipients");
    }
}

/// What became of the message for one recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The server has taken it over.
    Delivered(Answer),
    /// Not now.
    Deferred(Answer),
    /// Never.
    Failed(Answer),
}

/// A server's reply, or what happened instead of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// RFC 5321 4.2; none when it is not a reply but our own finding.
    pub code: Option<u16>,
    /// RFC 3463; from the reply, or made up from its code.
    pub status: String,
    /// One line without CR and LF; bounded.
    pub text: String,
}

/// What became of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// In the order of the recipients.
    pub outcomes: Vec<Outcome>,
    /// Nothing was begun, and another server of the same domain may well take it (RFC 5321 5.1).
    pub try_next: bool,
    /// It went under TLS.
    pub tls: bool,
}

/// Sends one message on a connection of its own.
pub async fn deliver(target: &Target, outgoing: Outgoing<'_>, body: &[u8], options: &Options) -> Delivery {
    outgoing.check();
    let for_all = |outcome: Outcome, try_next| Delivery {
        outcomes: vec![outcome; outgoing.recipients.len()],
        try_next,
        tls: false,
    };
    let work = async {
        let mut connection = Connection::open(target, options).await?;
        let sent = connection.send(outgoing, body).await;
        Ok((connection, sent.delivery))
    };
    match timeout(options.timeouts.total, work).await {
        Ok(Ok((connection, delivery))) => {
            connection.close().await;
            delivery
        }
        // Even a 5yz greeting is more often a fault of this host than a verdict on the message.
        Ok(Err(outcome)) => for_all(outcome, true),
        Err(_) => for_all(Trouble::overdue().into_outcome(), false),
    }
}
