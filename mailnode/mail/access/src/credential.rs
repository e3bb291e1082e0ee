//! The password that is in force for a mailbox: the one that its resource declares, or one that a user or the support
//! desk set in its place.

use std::{borrow::Cow, sync::Arc};

use quorumail_store::{AccountSecurity, MailboxRecord, PasswordOverride, SecretHash, Timestamp, Totp};

use crate::generated::APP_PASSWORD;

/// What a client logged in with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Proof {
    Password,
    AppPassword(SecretHash),
    /// The word of an identity provider.
    Vouched,
}

/// A mailbox and its password, as read from the directory at one moment.
#[derive(Clone)]
pub struct Credential {
    /// The mailbox.
    pub record: Arc<MailboxRecord>,
    /// Takes the place of the record's password.
    pub password: Option<Arc<PasswordOverride>>,
    /// Its second factor and app passwords.
    pub security: Option<Arc<AccountSecurity>>,
}

impl Credential {
    /// The hash that logins are checked against; empty if there is none.
    pub fn hash(&self) -> &str {
        self.password.as_ref().map_or(&self.record.password_hash, |password| &password.hash)
    }

    /// The second factor, while two-step verification is on.
    pub fn totp(&self) -> Option<&Totp> {
        self.security.as_ref()?.totp.as_ref()
    }

    /// The proof that `typed` gives, if it is one of the mailbox's app passwords.
    pub(crate) fn app_password(&self, typed: &str) -> Option<Proof> {
        let (known, hash) = (&self.security.as_ref()?.app_passwords, APP_PASSWORD.hash(typed)?);
        known.iter().any(|password| password.hash == hash).then_some(Proof::AppPassword(hash))
    }

    /// When the password expires, if it is a one-time password.
    pub fn one_time_until(&self) -> Option<Timestamp> {
        self.password.as_ref()?.expires
    }

    /// What the user typed, in the form that was hashed.
    pub(crate) fn normalize<'a>(&self, typed: &'a str) -> Cow<'a, str> {
        if self.one_time_until().is_some() { normalize_one_time(typed).into() } else { typed.into() }
    }

    /// Whether the right password opens a regular session.
    pub fn is_usable(&self) -> bool {
        !self.record.suspended && !self.hash().is_empty() && self.one_time_until().is_none()
    }

    /// Changes whenever the password or the second factor does. Reveals nothing about the password, because it covers
    /// the hash's salt.
    pub fn fingerprint(&self) -> String {
        let mut hasher = blake3::Hasher::new_derive_key("quorumail credential fingerprint 1");
        hasher.update(&self.record.id.0.to_be_bytes()).update(self.hash().as_bytes());
        if let Some(totp) = self.totp() {
            hasher.update(&totp.enabled_at.0.to_be_bytes());
        }
        hasher.finalize().to_hex()[..32].to_owned()
    }
}

/// One-time passwords are read out on the phone, so case, spaces and dashes do not count.
pub(crate) fn normalize_one_time(typed: &str) -> String {
    typed.chars().filter(|c| c.is_alphanumeric()).map(|c| c.to_ascii_lowercase()).collect()
}
