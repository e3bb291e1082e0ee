//! Calls for the logins and passwords of mailboxes.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use jiff::Timestamp;
use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    Account, GetCredentialFingerprintRequest, GetDeclaredHashesRequest, ListAccountsRequest, Mailbox,
    ResetPasswordRequest, ResolveRecipientsRequest, RestoreAccountsRequest, RestoredAccount,
    VerifyLoginRequest, accounts_client::AccountsClient, address_state::Kind, verify_login_response::Outcome,
};
use rand::RngExt as _;
use tonic::{Code, transport::Channel};

use super::{AdminClient, AdminError, MAX_ANSWER, Node, READ_DEADLINE, WRITE_DEADLINE, timed};
use crate::probe_mailbox::is_made_by_probe;

/// Letters and digits that are not mistaken for one another. Twelve of them are 58 bits.
const ONE_TIME_ALPHABET: &[u8] = b"abcdefghjkmnpqrtuvwxyz2346789";
/// A throttled login waits up to 20 s for its turn, and then for a thread.
const LOGIN_DEADLINE: Duration = Duration::from_secs(35);
/// For a call that a node answers from memory while a page waits.
pub(super) const MEMORY_DEADLINE: Duration = Duration::from_secs(4);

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
    /// Two-step verification is on; [`AdminClient::verify_code`] must follow.
    CodeRequired {
        /// To be sent with the code. Empty if the password must be entered again.
        challenge: String,
        /// Why the last code was refused, for the user.
        error: Option<String>,
    },
}

/// The result of a reset. Not `Debug`, so that it cannot reach a log.
pub struct OneTimePassword {
    /// Good only for choosing a new password at `/account/`.
    pub password: String,
    /// When it expires.
    pub expires: Timestamp,
    /// Whether the notice is in the user's mailbox.
    pub notified: bool,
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
            ..VerifyLoginRequest::default()
        };
        self.verify(request).await
    }

    /// Checks the code or recovery code that [`Login::CodeRequired`] asked for. Only a recovery code needs a quorum.
    pub async fn verify_code(
        &self,
        challenge: &str,
        code: &str,
        client_ip: IpAddr,
    ) -> Result<Login, AdminError> {
        let (challenge, code, client_ip) = (challenge.to_owned(), code.to_owned(), client_ip.to_string());
        self.verify(VerifyLoginRequest { challenge, code, client_ip, ..VerifyLoginRequest::default() }).await
    }

    #[boxed]
    async fn verify(&self, request: VerifyLoginRequest) -> Result<Login, AdminError> {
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
            Outcome::CodeRequired => Login::CodeRequired {
                challenge: answer.challenge,
                error: Some(answer.code_error).filter(|error| !error.is_empty()),
            },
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

    /// Replaces a mailbox's password with a new one-time password, revokes its app passwords, ends its sessions and
    /// notifies it. `contact` is the support desk's address.
    #[boxed]
    pub async fn reset_password(
        &self,
        address: &str,
        expires: Timestamp,
        contact: Option<&str>,
        turn_off_totp: bool,
    ) -> Result<OneTimePassword, AdminError> {
        let request = ResetPasswordRequest {
            address: address.to_owned(),
            password: one_time_password(),
            expires: expires.as_millisecond(),
            contact: contact.unwrap_or_default().to_owned(),
            id: rand::random::<[u8; 16]>().into(),
            turn_off_totp,
        };
        let (_, answer) = self
            .any_node(WRITE_DEADLINE, |node, deadline| {
                let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
                async move { node.reset_password(request).await }
            })
            .await?;
        Ok(OneTimePassword { password: request.password, expires, notified: answer.notified })
    }

    /// The hashes that these mailboxes were last put with, by address. Mailnodes of 0.1.0 report none.
    pub async fn declared_hashes(
        &self,
        addresses: Vec<String>,
    ) -> Result<HashMap<String, String>, AdminError> {
        if addresses.is_empty() {
            return Ok(HashMap::new());
        }
        let request = GetDeclaredHashesRequest { addresses };
        let answer = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
                async move { node.get_declared_hashes(request).await }
            })
            .await;
        match answer {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Ok(HashMap::new()),
            answer => Ok(answer?.1.hashes),
        }
    }

    /// The settings of the mailboxes whose hashes [`Self::declared_hashes`] returns, by address: the live one, or else
    /// the deleted one that was created last, if it can be revived. Mailnodes that lack the calls report none.
    #[boxed]
    pub async fn declared_settings(
        &self,
        addresses: &[String],
    ) -> Result<HashMap<String, Mailbox>, AdminError> {
        let states = match self.addresses(addresses).await {
            Err(AdminError::Refused { code: Code::Unimplemented, .. }) => Vec::new(),
            answer => answer?.addresses,
        };
        let (now, mut found) = (Timestamp::now().as_millisecond(), HashMap::new());
        for (address, state) in addresses.iter().zip(states) {
            let settings = if state.kind() == Kind::Mailbox {
                state.mailbox.filter(|_| state.owner.eq_ignore_ascii_case(address))
            } else {
                let last = self.deleted_mailboxes(address).await?.pop();
                last.filter(|deleted| deleted.purge_at > now).and_then(|deleted| deleted.was)
            };
            found.extend(settings.map(|settings| (address.clone(), settings)));
        }
        Ok(found)
    }

    /// Last logins and password states: of the named mailboxes, or of all if none is named. Probes' are left out.
    #[boxed]
    pub async fn accounts(&self, addresses: Vec<String>) -> Result<Vec<Account>, AdminError> {
        let request = ListAccountsRequest { addresses };
        let (_, mut answer) = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
                async move { node.list_accounts(request).await }
            })
            .await?;
        answer.accounts.retain(|account| !is_made_by_probe(&account.address, &account.revision));
        Ok(answer.accounts)
    }

    /// The mailboxes that get mail for any of these addresses, directly or by forwarding or list membership.
    pub async fn resolve_recipients(&self, addresses: Vec<String>) -> Result<Vec<String>, AdminError> {
        let request = ResolveRecipientsRequest { addresses };
        let (_, answer) = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
                async move { node.resolve_recipients(request).await }
            })
            .await?;
        Ok(answer.mailboxes)
    }

    /// Puts the passwords and login histories of at most 1,000 mailboxes back.
    pub async fn restore_accounts(&self, restored: Vec<RestoredAccount>) -> Result<(), AdminError> {
        let request = RestoreAccountsRequest { accounts: restored };
        self.any_node(WRITE_DEADLINE, |node, deadline| {
            let (mut node, request) = (accounts(node), timed(request.clone(), deadline));
            async move { node.restore_accounts(request).await }
        })
        .await
        .map(drop)
    }
}

/// Three groups of four characters, such as `k7mq-x3vd-9hpt`.
fn one_time_password() -> String {
    let mut rng = rand::rng();
    let mut character = || char::from(ONE_TIME_ALPHABET[rng.random_range(0..ONE_TIME_ALPHABET.len())]);
    [(); 3].map(|()| (0..4).map(|_| character()).collect::<String>()).join("-")
}
