//! The SMTP adapter: converts between the types of `quorumail-smtp` and those of `quorumail-pipeline`.

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;
use quorumail_access::auth::{self, Authenticator, Purpose};
use quorumail_events::{Client, Refused};
use quorumail_listener::pipelining::ReadScope;
use quorumail_message::{Address, MailParameters};
use quorumail_opaque::async_impl;
use quorumail_pipeline::{AcceptRequest, Accepted, Inbound, Origin, Pipeline, Rejection};
use quorumail_smtp::{AuthFailure, Backend, Envelope, Identity, Refusal, Reject, Service};
use tokio_util::sync::CancellationToken;

/// Serves SMTP sessions.
pub struct SmtpAdapter {
    /// Checks passwords.
    pub auth: Arc<Authenticator>,
    /// Accepts mail.
    pub pipeline: Arc<Pipeline>,
}

#[async_impl]
impl Backend for SmtpAdapter {
    async fn authenticate(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<Identity, AuthFailure> {
        Ok(self.open_session(user, password, remote).await?.0)
    }

    async fn open_session(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Identity, CancellationToken), AuthFailure> {
        let (record, revoked) =
            self.auth.open_session(user, password, remote, Purpose::Send).await.map_err(auth_failure)?;
        Ok((Identity { address: record.address.clone() }, revoked))
    }

    fn token_discovery_url(&self) -> Option<&str> {
        Some(self.auth.provider()?.discovery_url())
    }

    async fn open_token_session(
        &self,
        user: Option<&str>,
        token: &str,
        remote: IpAddr,
    ) -> Result<(Identity, CancellationToken), AuthFailure> {
        let login =
            self.auth.token_login(auth::Service::Smtp, user, token, remote).await.map_err(auth_failure)?;
        Ok((Identity { address: login.credential.record.address.clone() }, login.revoked))
    }

    async fn sender(
        &self,
        sender: Option<&Address>,
        identity: Option<&Identity>,
        service: Service,
    ) -> Result<(), Reject> {
        let user = identity.map(|identity| &identity.address);
        self.pipeline.check_sender(sender, user, origin(service)).map_err(reject)
    }

    async fn recipient(&self, recipient: &Address, identity: Option<&Identity>) -> Result<(), Reject> {
        let user = identity.map(|identity| &identity.address);
        self.pipeline.check_recipient(recipient, user).await.map_err(reject)
    }

    async fn sender_from(
        &self,
        client: quorumail_smtp::Client<'_>,
        sender: Option<&Address>,
    ) -> Result<(), Reject> {
        self.sender(sender, client.identity, client.service).await?;
        if client.identity.is_some() {
            return Ok(());
        }
        let inbound = Inbound { remote: client.remote, helo: client.helo, reverse_path: sender };
        self.pipeline.check_inbound_sender(inbound).map_err(reject)
    }

    fn read_scope(&self) -> Option<Arc<dyn ReadScope>> {
        Some(crate::read_scope::begin())
    }

    async fn recipient_from(
        &self,
        client: quorumail_smtp::Client<'_>,
        recipient: &Address,
    ) -> Result<(), Reject> {
        if client.identity.is_some() {
            return self.recipient(recipient, client.identity).await;
        }
        let inbound = Inbound { remote: client.remote, helo: client.helo, reverse_path: client.reverse_path };
        self.pipeline.check_inbound_recipient(inbound, recipient).await.map_err(reject)
    }

    async fn accept(&self, envelope: Envelope, body: Bytes) -> Result<String, Reject> {
        self.accept_with(envelope, MailParameters::default(), body).await
    }

    fn keeps_parameters(&self) -> bool {
        self.pipeline.keeps_parameters()
    }

    async fn accept_with(
        &self,
        envelope: Envelope,
        parameters: MailParameters,
        body: Bytes,
    ) -> Result<String, Reject> {
        let envelope = quorumail_pipeline::Envelope {
            remote: envelope.remote,
            helo: envelope.helo,
            esmtp: envelope.esmtp,
            tls: envelope.tls,
            origin: origin(envelope.service),
            user: envelope.identity.map(|identity| identity.address),
            reverse_path: envelope.reverse_path,
            recipients: envelope.recipients,
            eight_bit: envelope.eight_bit,
        };
        let request = AcceptRequest::new(envelope, parameters, body);
        self.pipeline.accept_request(request).await.map(reply_text).map_err(reject)
    }

    fn refused(&self, refusal: Refusal) {
        let user = refusal.identity.map(|identity| identity.address.to_string());
        let event = Refused {
            client: Client { address: refusal.remote, helo: refusal.helo, tls: refusal.tls, user },
            command: refusal.command,
            from: refusal.reverse_path.map(String::from).unwrap_or_default(),
            to: refusal.recipients,
            reply: refusal.reply,
        };
        event.record();
    }
}

fn auth_failure(failure: auth::Failure) -> AuthFailure {
    match failure {
        auth::Failure::Denied => AuthFailure::Denied,
        auth::Failure::Throttled => AuthFailure::Throttled,
        auth::Failure::Unavailable => AuthFailure::Unavailable,
    }
}

fn origin(service: Service) -> Origin {
    match service {
        Service::Mx => Origin::Mx,
        Service::Submission => Origin::Submission,
    }
}

/// The text of the 250 reply.
fn reply_text(accepted: Accepted) -> String {
    match accepted {
        Accepted::Stored { id, uid: Some(uid) } => format!("stored as {id} uid {uid}"),
        Accepted::Stored { id, uid: None } => format!("stored as {id}"),
        Accepted::Queued(id) => format!("queued as {id}"),
        Accepted::Listed(id) | Accepted::Discarded(id) => format!("accepted as {id}"),
    }
}

fn reject(Rejection { code, enhanced, text }: Rejection) -> Reject {
    Reject { code, enhanced, text }
}
