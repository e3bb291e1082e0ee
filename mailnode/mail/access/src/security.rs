//! Changes of two-step verification and app passwords (docs/how-to/passwords.md).
//!
//! Each change is one command to the directory, so it takes effect on every node at once. The user gets a notice.

use std::{net::IpAddr, time::Duration};

use bytes::Bytes;
use quorumail_store::{
    AppPassword, MAX_APP_PASSWORDS, MAX_RECOVERY_CODES, MailboxId, MailboxRecord, Op, Refusal, SecretHash,
    SecurityChange, TAGGED_LEVEL, Timestamp, Totp,
};

use crate::{
    generated::{APP_PASSWORD, RECOVERY_CODE},
    groups::{self, CommandFailure, DIRECTORY, Groups},
    password_change::Passwords,
    sealing,
    totp::TotpKey,
};

/// Most characters of an app password's name.
pub const MAX_NAME_LENGTH: usize = 60;
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a change was not made. The messages are for the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    /// The code that should confirm a new authenticator app is wrong.
    #[error("The code is wrong. Check that the clock of your phone is right, and try again.")]
    WrongCode,
    /// The name is empty, too long or not one line.
    #[error("Give the app password a name of at most {MAX_NAME_LENGTH} characters, such as \"Phone\".")]
    InvalidName,
    /// Another app password has the name.
    #[error(
        "You already have an app password with this name. Choose another name, or revoke that one first."
    )]
    NameTaken,
    /// The mailbox has [`MAX_APP_PASSWORDS`].
    #[error("You have {MAX_APP_PASSWORDS} app passwords, which is the limit. Revoke one first.")]
    TooMany,
    /// The change no longer applies, or the session has ended.
    #[error("Your settings were changed meanwhile, perhaps in another window. Check them and try again.")]
    Outdated,
    /// Too many changes in a short time.
    #[error("There were too many changes. Wait a few minutes and try again.")]
    Throttled,
    /// The change may still take effect.
    #[error("The change could not be confirmed. Check in a few minutes whether it was saved.")]
    Unconfirmed,
}

/// A signed-in user who asks for a change. The caller has confirmed that it is the user.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    /// The user's mailbox.
    pub account: &'a MailboxRecord,
    /// The browser session. The change is refused if that has ended.
    pub session: SecretHash,
    /// Named in the notice.
    pub client: IpAddr,
}

/// Names an app password or a browser session in pages and records.
pub fn id(hash: SecretHash) -> String {
    blake3::Hash::from_bytes(hash.0).to_hex()[..16].to_owned()
}

/// Proposes an [`Op::ChangeSecurity`]. It is unavailable below format level 3.
pub async fn commit(
    groups: &Groups,
    mailbox: MailboxId,
    by: Option<SecretHash>,
    change: SecurityChange,
) -> Result<(), CommandFailure> {
    if groups.consensus.level() < TAGGED_LEVEL {
        return Err(CommandFailure::Unavailable(format!("the cluster is below format level {TAGGED_LEVEL}")));
    }
    let operation = sealing::sealed(groups, Op::ChangeSecurity { mailbox, by, change });
    groups
        .execute(DIRECTORY, groups::random_command(), operation, Bytes::new(), WRITE_TIMEOUT)
        .await
        .map(drop)
}

impl Passwords {
    /// Turns on two-step verification if `code` is right for `key`, and returns the recovery codes. Ends the other
    /// browser sessions, and the connections that logged in with the main password.
    pub async fn enable_totp(
        &self,
        by: Requester<'_>,
        key: TotpKey,
        code: &str,
    ) -> Result<Vec<String>, SecurityError> {
        let enabled_at = groups::now();
        let last_step = key.step_of(code, enabled_at).ok_or(SecurityError::WrongCode)?;
        let (shown, recovery_codes) = recovery_codes();
        let totp = Totp {
            secret: key.0,
            enabled_at,
            last_step,
            recovery_codes,
            failures: 0,
            failed_at: Timestamp(0),
        };
        let text = "From now on you need a code from your authenticator app to sign in,\r\n\
                    and each of your mail programs needs an app password.";
        self.apply(by, SecurityChange::EnableTotp(totp), "Two-step verification was turned on", text).await?;
        Ok(shown)
    }

    /// Turns off two-step verification. App passwords keep working.
    pub async fn disable_totp(&self, by: Requester<'_>) -> Result<(), SecurityError> {
        let text = "From now on your password alone opens your mailbox.";
        self.apply(by, SecurityChange::DisableTotp, "Two-step verification was turned off", text).await
    }

    /// Replaces the recovery codes, and returns the new ones.
    pub async fn renew_recovery_codes(&self, by: Requester<'_>) -> Result<Vec<String>, SecurityError> {
        let (shown, hashes) = recovery_codes();
        let (change, text) = (SecurityChange::SetRecoveryCodes(hashes), "The old codes no longer work.");
        self.apply(by, change, "New recovery codes were created", text).await?;
        Ok(shown)
    }

    /// Creates an app password and returns it. Only its hash is kept.
    pub async fn create_app_password(&self, by: Requester<'_>, name: &str) -> Result<String, SecurityError> {
        let name = name.trim();
        if name.is_empty() || name.chars().count() > MAX_NAME_LENGTH || name.chars().any(char::is_control) {
            return Err(SecurityError::InvalidName);
        }
        let (shown, hash) = APP_PASSWORD.create();
        let password = AppPassword { hash, name: name.to_owned(), created: groups::now() };
        let text =
            format!("Its name is \"{name}\".\r\nA mail program can use it to read and send your mail.");
        self.apply(by, SecurityChange::AddAppPassword(password), "An app password was created", &text)
            .await?;
        Ok(shown)
    }

    /// Revokes an app password, which ends its connections on every node. Never throttled.
    pub async fn revoke_app_password(
        &self,
        by: Requester<'_>,
        hash: SecretHash,
    ) -> Result<(), SecurityError> {
        let change = SecurityChange::RevokeAppPassword(hash);
        commit(&self.groups, by.account.id, Some(by.session), change)
            .await
            .map_err(|failure| refused(failure, false))
    }

    async fn apply(
        &self,
        by: Requester<'_>,
        change: SecurityChange,
        subject: &str,
        consequence: &str,
    ) -> Result<(), SecurityError> {
        let (address, client) = (&by.account.address, by.client);
        let key = address.key();
        drop(
            self.changes
                .familiar_attempt(client, &key, Duration::ZERO)
                .await
                .ok_or(SecurityError::Throttled)?,
        );
        let adds = matches!(change, SecurityChange::AddAppPassword(_));
        let committed = commit(&self.groups, by.account.id, Some(by.session), change).await;
        committed.map_err(|failure| refused(failure, adds))?;
        tracing::info!(mailbox = %address, %client, change = subject, "account security changed");
        let text = format!(
            "{subject} for your mailbox {address},\r\n\
             on the account page from the address {client}.\r\n\r\n\
             {consequence}\r\n\r\n\
             If this was not you, contact your mail administrator at once.\r\n",
        );
        self.notify(by.account, rand::random(), subject, &text, None).await;
        Ok(())
    }
}

/// The codes as they are shown, and their hashes.
fn recovery_codes() -> (Vec<String>, Vec<SecretHash>) {
    (0..MAX_RECOVERY_CODES).map(|_| RECOVERY_CODE.create()).unzip()
}

fn refused(failure: CommandFailure, adds_app_password: bool) -> SecurityError {
    match failure {
        CommandFailure::Refused(Refusal::AlreadyExists(_)) if adds_app_password => SecurityError::NameTaken,
        CommandFailure::Refused(Refusal::Invalid(_)) if adds_app_password => SecurityError::TooMany,
        CommandFailure::Refused(_) => SecurityError::Outdated,
        CommandFailure::Unavailable(reason) => {
            tracing::warn!(reason, "failed to change account security");
            SecurityError::Unconfirmed
        }
    }
}
