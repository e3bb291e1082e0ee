//! Calls for the logins and passwords of mailboxes.

use std::{net::IpAddr, time::Duration};

use quorumail_proto::admin::{
    GetCredentialFingerprintRequest, VerifyLoginRequest, accounts_client::AccountsClient,
    verify_login_response::Outcome,
};
use tonic::transport::Channel;

use super::{AdminClient, AdminError, MAX_ANSWER, Node, timed};

/// A throttled login waits up to 20 s for its turn, and then for a thread.
const LOGIN_DEADLINE: Duration = Duration::from_secs(35);
/// For a call that a node answers from memory while a page waits.
const MEMORY_DEADLINE: Duration = Duration::from_secs(4);

/// The result of checking a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Login {
    /// The password is right.
    Accepted {
        /// The mailbox's own address in lower case, whichever alias of its domain was typed.
        address: String,
        /// See [`AdminClient::credential_fingerprint`].
        fingerprint: String,
    },
    /// Unknown user, wrong or one-time password, or suspended mailbox.
    Refused,
    /// Refused after too many failures for this user or from this client.
    Throttled,
}

fn accounts(node: &Node) -> AccountsClient<Channel> {
    AccountsClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER)
}

impl AdminClient {
    /// Checks a mailbox's password. Any one live node can answer; no quorum is needed.
    pub async fn verify_login(
        &self,
        address: &str,
        password: &str,
        client_ip: IpAddr,
    ) -> Result<Login, AdminError> {
        let request = VerifyLoginRequest {
            address: address.to_owned(),
            password: password.to_owned(),
            client_ip: client_ip.to_string(),
        };
        let (_, answer) = self
            .any_node(LOGIN_DEADLINE, |node, deadline| {
                let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
                async move { node.verify_login(request).await }
            })
            .await?;
        Ok(match answer.outcome() {
            Outcome::Accepted => Login::Accepted { address: answer.address, fingerprint: answer.fingerprint },
            Outcome::Refused => Login::Refused,
            Outcome::Throttled => Login::Throttled,
        })
    }

    /// An opaque value that changes with a mailbox's password; `None` if the mailbox is deleted or suspended, or has a
    /// one-time password. Any one live node answers from memory.
    pub async fn credential_fingerprint(&self, address: &str) -> Result<Option<String>, AdminError> {
        let request = GetCredentialFingerprintRequest { address: address.to_owned() };
        let (_, answer) = self
            .any_node(MEMORY_DEADLINE, |node, deadline| {
                let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
                async move { node.get_credential_fingerprint(request).await }
            })
            .await?;
        Ok(Some(answer.fingerprint).filter(|fingerprint| !fingerprint.is_empty()))
    }
}
