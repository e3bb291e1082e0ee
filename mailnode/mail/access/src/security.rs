//! Changes of two-step verification and app passwords (docs/how-to/passwords.md).
//!
//! Each change is one command to the directory, so it takes effect on every node at once. The user gets a notice.

use std::{net::IpAddr, time::Duration};

use bytes::Bytes;
use quorumail_locale::{Locale, translate};
use quorumail_store::{
    AppPassword, MAX_APP_PASSWORDS, MAX_RECOVERY_CODES, MailboxId, MailboxRecord, Op, Refusal, SecretHash,
    SecurityChange, TAGGED_LEVEL, Timestamp, Totp,
};

use crate::{
    generated::{APP_PASSWORD, RECOVERY_CODE},
    groups::{self, CommandFailure, DIRECTORY, Groups},
    locale,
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
    /// browser sessions, and the connections that logged in with the main password. From format level 5 on, it also
    /// replaces the app of a user who has two-step verification.
    pub async fn enable_totp(
        &self,
        by: Requester<'_>,
        key: TotpKey,
        code: &str,
    ) -> Result<Vec<String>, SecurityError> {
        let last_step = key.step_of(code, groups::now()).ok_or(SecurityError::WrongCode)?;
        let (shown, totp) = new_factor(key.0, last_step);
        let was_on = self.groups.directory().security(by.account.id).is_some_and(|old| old.totp.is_some());
        let locale = locale::of_mailbox(&self.groups, by.account).await;
        let (subject, consequence): (fn(&Locale) -> String, _) = if was_on {
            let text = translate!(locale, "An earlier app and the old recovery codes no longer work.");
            (|locale| translate!(locale, "An authenticator app was set up"), text)
        } else {
            let text = translate!(
                locale,
                "From now on you need a code from your authenticator app to sign in,\n\
                 and each of your mail programs needs an app password."
            );
            (|locale| translate!(locale, "Two-step verification was turned on"), text)
        };
        self.apply(by, SecurityChange::EnableTotp(totp), Announcement { locale, subject, consequence })
            .await?;
        Ok(shown)
    }

    /// Turns off two-step verification. App passwords keep working.
    pub async fn disable_totp(&self, by: Requester<'_>) -> Result<(), SecurityError> {
        let locale = locale::of_mailbox(&self.groups, by.account).await;
        let subject = |locale: &Locale| translate!(locale, "Two-step verification was turned off");
        let consequence = translate!(locale, "From now on your password alone opens your mailbox.");
        self.apply(by, SecurityChange::DisableTotp, Announcement { locale, subject, consequence }).await
    }

    /// Replaces the recovery codes, and returns the new ones.
    pub async fn renew_recovery_codes(&self, by: Requester<'_>) -> Result<Vec<String>, SecurityError> {
        let (shown, hashes) = recovery_codes();
        let locale = locale::of_mailbox(&self.groups, by.account).await;
        let subject = |locale: &Locale| translate!(locale, "New recovery codes were created");
        let consequence = translate!(locale, "The old codes no longer work.");
        self.apply(
            by,
            SecurityChange::SetRecoveryCodes(hashes),
            Announcement { locale, subject, consequence },
        )
        .await?;
        Ok(shown)
    }

    /// Creates an app password and returns it. Only its hash is kept.
    pub async fn create_app_password(&self, by: Requester<'_>, name: &str) -> Result<String, SecurityError> {
        let name = valid_name(name).ok_or(SecurityError::InvalidName)?;
        let (shown, hash) = APP_PASSWORD.create();
        let password = AppPassword { hash, name: name.to_owned(), created: groups::now() };
        let locale = locale::of_mailbox(&self.groups, by.account).await;
        let subject = |locale: &Locale| translate!(locale, "An app password was created");
        let consequence = translate!(
            locale,
            "Its name is \"{name}\".\nA mail program can use it to read and send your mail.",
            name
        );
        self.apply(
            by,
            SecurityChange::AddAppPassword(password),
            Announcement { locale, subject, consequence },
        )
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
        announcement: Announcement,
    ) -> Result<(), SecurityError> {
        self.throttle_change(by.account, by.client).await?;
        let adds = matches!(change, SecurityChange::AddAppPassword(_));
        let committed = commit(&self.groups, by.account.id, Some(by.session), change).await;
        committed.map_err(|failure| refused(failure, adds))?;
        self.announce(by.account, by.client, false, announcement).await;
        Ok(())
    }

    pub(crate) async fn throttle_change(
        &self,
        account: &MailboxRecord,
        client: IpAddr,
    ) -> Result<(), SecurityError> {
        let key = account.address.key();
        self.changes
            .familiar_attempt(client, &key, Duration::ZERO)
            .await
            .map(drop)
            .ok_or(SecurityError::Throttled)
    }

    /// Logs a change, and sends the user a notice.
    pub(crate) async fn announce(
        &self,
        account: &MailboxRecord,
        client: IpAddr,
        in_console: bool,
        Announcement { locale, subject, consequence }: Announcement,
    ) {
        let (address, change, subject) = (&account.address, subject(&Locale::default()), subject(&locale));
        tracing::info!(mailbox = %address, %client, change, "account security changed");
        let mut text = if in_console {
            translate!(
                locale,
                "{subject} for your mailbox {address},\nin the console from the address {client}.",
                subject,
                address,
                client
            )
        } else {
            translate!(
                locale,
                "{subject} for your mailbox {address},\non the account page from the address {client}.",
                subject,
                address,
                client
            )
        };
        text += &translate!(
            locale,
            "\n\n{consequence}\n\nIf this was not you, contact your mail administrator at once.\n",
            consequence
        );
        self.notify_in(&locale, account, rand::random(), (&subject, &text), None).await;
    }
}

/// The notice of a change.
pub(crate) struct Announcement {
    pub(crate) locale: Locale,
    /// Names the change, for any locale: the log is English.
    pub(crate) subject: fn(&Locale) -> String,
    pub(crate) consequence: String,
}

/// The trimmed name of an app password or a passkey, if it is one short line.
pub(crate) fn valid_name(name: &str) -> Option<&str> {
    let name = name.trim();
    ((1..=MAX_NAME_LENGTH).contains(&name.chars().count()) && !name.chars().any(char::is_control))
        .then_some(name)
}

/// New recovery codes as they are shown, and the record that turns on two-step verification.
pub(crate) fn new_factor(secret: [u8; 20], last_step: u64) -> (Vec<String>, Totp) {
    let ((shown, recovery_codes), enabled_at) = (recovery_codes(), groups::now());
    (shown, Totp { secret, enabled_at, last_step, recovery_codes, failures: 0, failed_at: Timestamp(0) })
}

/// The codes as they are shown, and their hashes.
fn recovery_codes() -> (Vec<String>, Vec<SecretHash>) {
    (0..MAX_RECOVERY_CODES).map(|_| RECOVERY_CODE.create()).unzip()
}

pub(crate) fn refused(failure: CommandFailure, adds_app_password: bool) -> SecurityError {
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
