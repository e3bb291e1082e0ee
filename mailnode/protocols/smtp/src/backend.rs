//! What an SMTP session asks of the rest: who may log in, who is a recipient, and to keep a message.

use std::{net::IpAddr, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_listener::pipelining::ReadScope;
use quorumail_message::{Address, MailParameters};
use tokio_util::sync::CancellationToken;

/// Which listener a session came in by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Service {
    /// Port 25: mail from other systems for addresses of this cluster. No authentication.
    Mx,
    /// Ports 587 and 465: mail from our people (RFC 6409). Only after authentication.
    Submission,
}

/// Who logged in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The mailbox's address.
    pub address: Address,
}

/// Why a log-in failed. The client is told no more than this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthFailure {
    /// Unknown user, wrong password or no permission: all the same to the client. 535 5.7.8.
    Denied,
    /// Too many failures from this address or for this user; nothing was checked. 454 4.7.0.
    Throttled,
    /// The directory cannot be asked at the moment. 454 4.7.0.
    Unavailable,
}

/// A refusal or delay in the protocol's words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reject {
    /// 4yz or 5yz. RFC 5321 4.2.
    pub code: u16,
    /// RFC 3463, for example `5.1.1`.
    pub enhanced: &'static str,
    /// One line, without CR or LF.
    pub text: String,
}

/// RFC 5321 2.3.1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    /// The client's network address.
    pub remote: IpAddr,
    /// Its name from EHLO or HELO: printable ASCII without spaces, or empty if it sent neither command.
    pub helo: String,
    /// Whether it said EHLO (RFC 5321 4.4: `with ESMTP`).
    pub esmtp: bool,
    /// Whether the session is under TLS.
    pub tls: bool,
    /// By which listener it came.
    pub service: Service,
    /// Who logged in; always present for [`Service::Submission`].
    pub identity: Option<Identity>,
    /// None: the null reverse-path `<>`.
    pub reverse_path: Option<Address>,
    /// At least one; without repetitions.
    pub recipients: Vec<Address>,
    /// Whether the body has octets above 127, so that its way on needs 8BITMIME (RFC 6152). It is found by looking,
    /// not taken from BODY=, which clients set carelessly both ways.
    pub eight_bit: bool,
}

/// A MAIL, RCPT or DATA command that got a 4yz or 5yz reply, from the backend or from the session itself.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// The client's IP address.
    pub remote: IpAddr,
    /// As in [`Envelope::helo`].
    pub helo: String,
    /// Whether the session uses TLS.
    pub tls: bool,
    /// Who logged in.
    pub identity: Option<Identity>,
    /// `MAIL`, `RCPT`, `DATA` or `BDAT`.
    pub command: &'static str,
    /// `None` for `<>`, and if there is no valid one.
    pub reverse_path: Option<Address>,
    /// The refused recipient, which may be malformed, or all recipients of a refused message.
    pub recipients: Vec<String>,
    /// The reply with its codes, without CRLF.
    pub reply: String,
}

/// The client of a session, and the state of its transaction.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Client<'a> {
    /// Its IP address.
    pub remote: IpAddr,
    /// As in [`Envelope::helo`].
    pub helo: &'a str,
    /// The listener that it connected to.
    pub service: Service,
    /// Who logged in.
    pub identity: Option<&'a Identity>,
    /// The reverse-path of the open transaction; `None` for `<>`, and before MAIL is accepted.
    pub reverse_path: Option<&'a Address>,
}

/// The rest of the mail server, as an SMTP session sees it.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Checks a user name and password.
    async fn authenticate(&self, user: &str, password: &str, remote: IpAddr)
    -> Result<Identity, AuthFailure>;

    /// Called for AUTH. Override it to return a token as well, which ends the session when it is cancelled because the
    /// password was replaced; by default it calls [`Backend::authenticate`].
    async fn open_session(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Identity, CancellationToken), AuthFailure> {
        Ok((self.authenticate(user, password, remote).await?, CancellationToken::new()))
    }

    /// The discovery URL of the OpenID Connect provider whose tokens [`Backend::open_token_session`] accepts. OAUTHBEARER
    /// and XOAUTH2 are offered only if there is one.
    fn token_discovery_url(&self) -> Option<&str> {
        None
    }

    /// As [`Backend::open_session`], with a bearer token. `user` is whom the client claims to be, if it says so.
    async fn open_token_session(
        &self,
        _user: Option<&str>,
        _token: &str,
        _remote: IpAddr,
    ) -> Result<(Identity, CancellationToken), AuthFailure> {
        Err(AuthFailure::Denied)
    }

    /// Whether `identity` (or anybody, without one) may send with this reverse-path.
    async fn sender(
        &self,
        sender: Option<&Address>,
        identity: Option<&Identity>,
        service: Service,
    ) -> Result<(), Reject>;

    /// Whether mail for this recipient is taken: addresses of this cluster always, others only with an identity.
    async fn recipient(&self, recipient: &Address, identity: Option<&Identity>) -> Result<(), Reject>;

    /// Called for MAIL. Override it if the decision depends on the client; by default it calls [`Backend::sender`].
    async fn sender_from(&self, client: Client<'_>, sender: Option<&Address>) -> Result<(), Reject> {
        self.sender(sender, client.identity, client.service).await
    }

    /// Called for RCPT. Override it if the decision depends on the client or the reverse-path; by default it calls
    /// [`Backend::recipient`].
    async fn recipient_from(&self, client: Client<'_>, recipient: &Address) -> Result<(), Reject> {
        self.recipient(recipient, client.identity).await
    }

    /// A scope for the calls of [`Backend::recipient_from`] whose commands have arrived. By default none.
    fn read_scope(&self) -> Option<Arc<dyn ReadScope>> {
        None
    }

    /// Keeps the message: answers only once a majority has it on disk. `body` is as received (CRLF lines, dots
    /// unstuffed) without trace headers; the backend adds Received (RFC 5321 4.4). Answers the text of the 250 reply.
    async fn accept(&self, envelope: Envelope, body: Bytes) -> Result<String, Reject>;

    /// Whether [`Backend::accept_with`] honours its parameters. Asked when a session starts; DSN, SMTPUTF8 and REQUIRETLS
    /// are offered only if it does.
    fn keeps_parameters(&self) -> bool {
        false
    }

    /// Called for each message, with the parameters of its MAIL and RCPT commands. By default it calls [`Backend::accept`].
    async fn accept_with(
        &self,
        envelope: Envelope,
        _parameters: MailParameters,
        body: Bytes,
    ) -> Result<String, Reject> {
        self.accept(envelope, body).await
    }

    /// Reports a refusal, for the mail log. Must not block.
    fn refused(&self, _refusal: Refusal) {}
}
