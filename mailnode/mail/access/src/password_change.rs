//! Password changes by users, and resets by the support desk (docs/how-to/passwords.md).
//!
//! Both store a [`PasswordOverride`] in the directory, which ends the mailbox's sessions on every node, and then put a
//! notice into its INBOX.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_compose::{Message, Part};
use quorumail_events::{Generated, Stored};
use quorumail_locale::{Locale, translate};
use quorumail_message::{Address, Domain};
use quorumail_password::normalize;
use quorumail_store::{
    CommandId, Flags, GROUPS_LEVEL, MailboxRecord, Op, PasswordChange, PasswordOverride, QueueId, Quota,
    Refusal, SecurityChange, TAGGED_LEVEL, Timestamp,
};

use crate::{
    auth::{Authenticator, CodeError, Failure, Service},
    credential::{Credential, normalize_one_time},
    groups::{self, CommandFailure, DIRECTORY, Groups, INBOX},
    locale,
    throttle::Throttle,
};

/// Fewest characters of a password that a user chooses.
pub const MIN_LENGTH: usize = 12;
/// Most characters: 256 characters of UTF-8 are within [`MAX_PASSWORD`](crate::password::MAX_PASSWORD).
pub const MAX_LENGTH: usize = 256;
/// The text of [`ChangeError::Unavailable`] for a user whose password an LDAP server checks.
pub const KEPT_IN_DIRECTORY: &str = "Your password is that of your organisation's account; change it there. If you were \
    given a one-time password, then enter the organisation's password here as the new one.";
const MIN_DIFFERENT_CHARACTERS: usize = 5;
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// How far notices may take a full mailbox over its quota.
const NOTICE_ALLOWANCE: Quota = Quota { bytes: 1 << 20, messages: 100 };

/// Why a new password is not accepted. The messages are for the user who chose it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Weakness {
    /// Fewer than [`MIN_LENGTH`] characters.
    #[error("The new password is too short. Use at least {MIN_LENGTH} characters.")]
    TooShort,
    /// More than [`MAX_LENGTH`] characters.
    #[error("The new password is too long. Use at most {MAX_LENGTH} characters.")]
    TooLong,
    /// Mail programs could not send it.
    #[error("The new password contains a tab or another control character.")]
    ControlCharacter,
    /// A few repeated characters, or the address.
    #[error("The new password is too easy to guess. Try a few unrelated words.")]
    Guessable,
    /// It is the password that it would replace.
    #[error("The new password must differ from the current one.")]
    Unchanged,
}

/// Why a password was not set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The new password is not acceptable.
    #[error(transparent)]
    Weak(#[from] Weakness),
    /// Two-step verification is on, and the code is missing or not accepted.
    #[error(transparent)]
    Code(#[from] CodeError),
    /// No such mailbox. For a change also: wrong current password, or suspended mailbox.
    #[error("unknown mailbox or wrong password")]
    Denied,
    /// The one-time password is right, but has expired.
    #[error("the one-time password has expired")]
    Expired,
    /// Too many failed attempts, or too many changes.
    #[error("too many attempts")]
    Throttled,
    /// Nothing was changed.
    #[error("{0}")]
    Unavailable(String),
    /// The command was proposed, and may still take effect.
    #[error("the cluster did not confirm the new password: {0}")]
    Unconfirmed(String),
}

/// A reset by the support desk or an administrator.
pub struct Reset<'a> {
    /// The mailbox.
    pub address: &'a Address,
    /// The one-time password.
    pub password: &'a str,
    /// When it expires.
    pub expires: Timestamp,
    /// Where the user can object; named in the notice.
    pub contact: Option<&'a Address>,
    /// Also turns off two-step verification, for a user who has lost the phone.
    pub turn_off_totp: bool,
    /// Random. A reset that is repeated with the same id is applied once.
    pub id: u128,
}

/// Changes and resets passwords, and makes the changes of [`crate::security`].
pub struct Passwords {
    pub(crate) groups: Arc<Groups>,
    auth: Arc<Authenticator>,
    hostname: Domain,
    /// Counts successful changes, since each is a write to the directory.
    pub(crate) changes: Throttle,
}

impl Passwords {
    /// Notices are from the postmaster of `hostname`.
    pub fn new(groups: Arc<Groups>, auth: Arc<Authenticator>, hostname: Domain) -> Self {
        Self { groups, auth, hostname, changes: Throttle::default() }
    }

    /// Replaces a user's password or one-time password with one that the user chose. `code` is needed while two-step
    /// verification is on. App passwords keep working.
    pub async fn change(
        &self,
        user: &str,
        current: &str,
        new: &str,
        code: &str,
        client: IpAddr,
    ) -> Result<(), ChangeError> {
        let is_external = |found: &Credential| quorumail_ldap::is_marker(&found.record.password_hash);
        let normal = normalize(new);
        let strength = check_strength(user, &normal);
        let known = self.auth.credential(user.parse().ok().as_ref());
        if !known.is_some_and(|found| is_external(&found) && found.one_time_until().is_some()) {
            strength?;
        }
        self.require_current_directory().await?;
        let login =
            self.auth.account_login(user, current, client).await.map_err(|failure| match failure {
                Failure::Denied => ChangeError::Denied,
                Failure::Throttled => ChangeError::Throttled,
                Failure::Unavailable => busy(),
            })?;
        if login.one_time_until().is_some_and(|expires| expires <= groups::now()) {
            return Err(ChangeError::Expired);
        }
        if login.normalize(&normalize(current)) == login.normalize(&normal) {
            return Err(Weakness::Unchanged.into());
        }
        if login.totp().is_some() {
            self.auth.verify_code(Service::Account, &login, code, client, true).await?;
        }
        let key = login.record.address.key();
        drop(self.changes.attempt(client, &key, Duration::ZERO).await.ok_or(ChangeError::Throttled)?);
        // Conditional, so that a one-time password works once and a reset is not undone with the old password.
        let change = PasswordChange::Replace(login.hash().to_owned());
        let (id, locale) = (rand::random(), locale::of_mailbox(&self.groups, &login.record).await);
        if !is_external(&login) {
            strength?;
            // An older node compares a password only as it is typed.
            let stored = if self.groups.consensus.level() >= GROUPS_LEVEL { normal.as_str() } else { new };
            self.set(&login.record, stored, None, change, id).await?;
        } else if login.one_time_until().is_some()
            && self.auth.verify_in_directory(&login.record, new).await.ok_or_else(busy)?
        {
            // Ends a reset: the directory's password is in force again.
            self.set_hash(&login.record, login.record.password_hash.clone(), None, change, id).await?;
        } else {
            return Err(ChangeError::Unavailable(KEPT_IN_DIRECTORY.to_owned()));
        }
        let advice = if login.security.as_ref().is_some_and(|security| !security.app_passwords.is_empty()) {
            translate!(
                locale,
                "Your app passwords still work. Revoke any that you do not recognise\n\
                 on the security page of your account."
            )
        } else if login.totp().is_some() {
            translate!(locale, "Mail programs need an app password from the security page of your account.")
        } else {
            translate!(locale, "Enter the new password in each of your mail programs.")
        };
        let text = translate!(
            locale,
            "The password of your mailbox {address} was changed on the account page\n\
             from the address {client}.\n\n\
             {advice}\n\n\
             If you did not change it, contact your mail administrator at once.\n",
            address = login.record.address,
            client,
            advice,
        );
        let subject = translate!(locale, "Your password was changed");
        self.notify_in(&locale, &login.record, id, (&subject, &text), None).await;
        Ok(())
    }

    /// Replaces a mailbox's password with a one-time password and revokes its app passwords. Returns whether the
    /// notice was delivered.
    pub async fn reset(&self, reset: Reset<'_>) -> Result<bool, ChangeError> {
        self.require_current_directory().await?;
        let record = self.groups.directory().login(reset.address).ok_or(ChangeError::Denied)?;
        let password = normalize_one_time(reset.password);
        if password.len() < MIN_LENGTH {
            return Err(Weakness::TooShort.into());
        }
        let locale = locale::of_mailbox(&self.groups, &record).await;
        self.set(&record, &password, Some(reset.expires), PasswordChange::Reset, reset.id).await?;
        // After the reset, so that the old password never opens the mailbox alone.
        let was_turned_off = reset.turn_off_totp && self.turn_off_totp(&record, reset.id).await?;
        let address = &record.address;
        let mut text = match reset.contact {
            Some(_) => translate!(
                locale,
                "The password of your mailbox {address} was reset by the support desk.",
                address
            ),
            None => translate!(
                locale,
                "The password of your mailbox {address} was reset by an administrator.",
                address
            ),
        };
        text += &translate!(
            locale,
            "\nThe old password and any app passwords no longer work,\n\
             and your mail programs were disconnected.\n\n\
             The one-time password that was issued is only good for choosing a new password,\n\
             until {time}.\n\n",
            time = locale.time(reset.expires.0),
        );
        if was_turned_off {
            text += &translate!(
                locale,
                "Two-step verification was turned off too. Turn it on again\n\
                 on the security page of your account.\n\n"
            );
        }
        text += &match reset.contact {
            Some(contact) => {
                translate!(locale, "If you did not ask for this, contact {contact} at once.\n", contact)
            }
            None => {
                translate!(locale, "If you did not ask for this, contact your mail administrator at once.\n")
            }
        };
        let subject = translate!(locale, "Your password was reset");
        Ok(self.notify_in(&locale, &record, reset.id, (&subject, &text), reset.contact).await)
    }

    /// Returns whether it was on.
    async fn turn_off_totp(&self, record: &MailboxRecord, reset_id: u128) -> Result<bool, ChangeError> {
        let op = Op::ChangeSecurity { mailbox: record.id, by: None, change: SecurityChange::DisableTotp };
        // The reset's own id is taken by the new password.
        match self.groups.propose(DIRECTORY, CommandId(!reset_id), op, Bytes::new(), WRITE_TIMEOUT).await {
            Ok(_) => Ok(true),
            Err(CommandFailure::Refused(_)) => Ok(false),
            Err(CommandFailure::Unavailable(reason)) => Err(ChangeError::Unconfirmed(reason)),
        }
    }

    async fn require_current_directory(&self) -> Result<(), ChangeError> {
        if self.groups.consensus.level() < TAGGED_LEVEL {
            let text = "passwords can be set only after every mailnode runs this version; `quorumail status` \
                        shows which one does not";
            return Err(ChangeError::Unavailable(text.to_owned()));
        }
        self.groups.directory_is_current().await.map_err(|error| ChangeError::Unavailable(error.to_string()))
    }

    async fn set(
        &self,
        record: &MailboxRecord,
        password: &str,
        expires: Option<Timestamp>,
        change: PasswordChange,
        id: u128,
    ) -> Result<(), ChangeError> {
        let hash = self.auth.hash(password).await.ok_or_else(busy)?;
        self.set_hash(record, hash, expires, change, id).await
    }

    async fn set_hash(
        &self,
        record: &MailboxRecord,
        hash: String,
        expires: Option<Timestamp>,
        change: PasswordChange,
        id: u128,
    ) -> Result<(), ChangeError> {
        let password = PasswordOverride { hash, set_at: groups::now(), expires, restored_over: None };
        let op = Op::SetPassword { mailbox: record.id, password, change };
        match self.groups.propose(DIRECTORY, CommandId(id), op, Bytes::new(), WRITE_TIMEOUT).await {
            Ok(_) => {
                tracing::info!(mailbox = %record.address, one_time = expires.is_some(), "password set");
                Ok(())
            }
            Err(CommandFailure::Refused(Refusal::Conflict(_) | Refusal::NotFound(_))) => {
                Err(ChangeError::Denied)
            }
            Err(CommandFailure::Refused(refusal)) => Err(ChangeError::Unavailable(refusal.to_string())),
            Err(CommandFailure::Unavailable(reason)) => Err(ChangeError::Unconfirmed(reason)),
        }
    }

    /// Appends a notice to the INBOX, past filters and forwarding. Returns whether it is there.
    ///
    /// `id` names the message.
    pub async fn notify(
        &self,
        record: &MailboxRecord,
        id: u128,
        subject: &str,
        text: &str,
        reply_to: Option<&Address>,
    ) -> bool {
        self.notify_in(&Locale::default(), record, id, (subject, text), reply_to).await
    }

    /// [`notify`](Self::notify) for a notice that is written in `locale`. Read that before the change that is reported,
    /// so that a client cannot avoid the notice by disconnecting meanwhile.
    pub async fn notify_in(
        &self,
        locale: &Locale,
        record: &MailboxRecord,
        id: u128,
        (subject, text): (&str, &str),
        reply_to: Option<&Address>,
    ) -> bool {
        let (host, now, message_id) = (&self.hostname, groups::now(), QueueId(id));
        let sender = locale::sender_name(translate!(locale, "Mail account"));
        let message = Message::notice(&sender, host, &record.address, message_id)
            .addresses("Reply-To", reply_to)
            .subject(subject)
            .finish(now.0, Part::text(&locale.marked(text)));
        let raised = |limit: u64, by: u64| if limit == 0 { 0 } else { limit.saturating_add(by) };
        let op = Op::Append {
            mailbox: record.id,
            folder: INBOX.to_owned(),
            flags: Flags::default(),
            internal_date: now,
            quota: Quota {
                bytes: raised(record.quota.bytes, NOTICE_ALLOWANCE.bytes),
                messages: raised(record.quota.messages, NOTICE_ALLOWANCE.messages),
            },
        };
        let group = Groups::group(record.partition);
        if let Err(error) = self.groups.propose(group, CommandId(id), op, message.into(), WRITE_TIMEOUT).await
        {
            tracing::warn!(mailbox = %record.address, %error, "failed to deliver a security notice");
            return false;
        }
        let (id, mailbox) = (message_id.to_string(), record.address.to_string());
        Generated { id: id.clone(), parent: None, cause: "password", to: vec![mailbox.clone()] }.record();
        Stored { id, mailbox, folder: INBOX.to_owned(), reason: String::new() }.record();
        true
    }
}

fn busy() -> ChangeError {
    ChangeError::Unavailable("passwords cannot be checked right now".to_owned())
}

/// NIST SP 800-63B 3.1.1.2: a minimum length and no rules of composition.
fn check_strength(user: &str, password: &str) -> Result<(), Weakness> {
    let length = password.chars().count();
    let (user, lower) = (user.to_lowercase(), password.to_lowercase());
    let is_own_name = lower == user || user.split('@').any(|part| part == lower);
    if length < MIN_LENGTH {
        Err(Weakness::TooShort)
    } else if length > MAX_LENGTH {
        Err(Weakness::TooLong)
    } else if password.chars().any(char::is_control) {
        Err(Weakness::ControlCharacter)
    } else if is_own_name || lower.chars().collect::<BTreeSet<_>>().len() < MIN_DIFFERENT_CHARACTERS {
        Err(Weakness::Guessable)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_password_is_judged_by_its_characters_not_its_bytes() {
        let longest: String = "🙂🙃😀😁😂".chars().cycle().take(MAX_LENGTH).collect();
        assert!(longest.len() <= crate::password::MAX_PASSWORD);
        for (password, expected) in [
            ("plum kettle orbit", Ok(())),
            ("äöüßéèàçñøåæ", Ok(())),
            (&longest, Ok(())),
            (&format!("{longest}x"), Err(Weakness::TooLong)),
            ("äöüßéèàçñøå", Err(Weakness::TooShort)),
            ("", Err(Weakness::TooShort)),
            ("plum\tkettle orbit", Err(Weakness::ControlCharacter)),
            ("abababababababab", Err(Weakness::Guessable)),
            ("Alice.Example@example.org", Err(Weakness::Guessable)),
            ("alice.example", Err(Weakness::Guessable)),
        ] {
            assert_eq!(check_strength("alice.example@example.org", password), expected, "{password}");
        }
    }
}
