//! AUTHENTICATE with a bearer token: OAUTHBEARER (RFC 7628) and XOAUTH2.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorumail_listener::bearer::Mechanism;

use super::{Done, Reply, Session};
use crate::LoginFailure;

impl Session {
    /// RFC 7628 3: only under TLS.
    pub(super) fn offers_tokens(&self) -> bool {
        self.connection.is_tls() && self.shared.backend.token_discovery_url().is_some()
    }

    pub(super) async fn authenticate_token(
        &mut self,
        mechanism: Mechanism,
        initial: Option<Vec<u8>>,
    ) -> Done {
        if self.mailbox.is_some() {
            return Err(Reply::bad("already logged in").into());
        }
        if !self.offers_tokens() {
            return Err(Reply::no("[PRIVACYREQUIRED]", "TLS is required for login").into());
        }
        let response = match initial {
            Some(response) => response,
            None => self.challenge().await?,
        };
        let Some(bearer) = mechanism.parse(&response) else {
            return Err(Reply::bad("invalid bearer token response").into());
        };
        let shared = Arc::clone(&self.shared);
        let login = shared.backend.token_login(bearer.user.as_deref(), &bearer.token, self.remote);
        let outcome = tokio::time::timeout(shared.config.limits.backend, login).await;
        let outcome = outcome.unwrap_or(Err(LoginFailure::Unavailable));
        if matches!(outcome, Err(LoginFailure::Denied)) {
            // RFC 7628 3.2.2: the reason comes as a challenge, and the failure after the client's dummy response.
            let challenge =
                mechanism.error_challenge(shared.backend.token_discovery_url().unwrap_or_default());
            self.connection.out.line(&format!("+ {}", STANDARD.encode(challenge)));
            let until = self.until();
            if let Err(why) = self.connection.next_line(until).await? {
                return Err(self.bye(why).into());
            }
        }
        self.conclude_login(outcome).await
    }
}
