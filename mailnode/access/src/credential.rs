//! The password that is in force for a mailbox.

use std::sync::Arc;

use quorumail_store::MailboxRecord;

/// A mailbox and its password, as read from the directory at one moment.
#[derive(Clone)]
pub struct Credential {
    /// The mailbox.
    pub record: Arc<MailboxRecord>,
}

impl Credential {
    /// The hash that logins are checked against; empty if there is none.
    pub(crate) fn hash(&self) -> &str {
        &self.record.password_hash
    }

    /// Whether the right password opens a regular session.
    pub fn is_usable(&self) -> bool {
        !self.record.suspended && !self.hash().is_empty()
    }

    /// Changes whenever the password does. Reveals nothing about it, because it covers the hash's salt.
    pub fn fingerprint(&self) -> String {
        let mut hasher = blake3::Hasher::new_derive_key("quorumail credential fingerprint 1");
        hasher.update(&self.record.id.0.to_be_bytes()).update(self.hash().as_bytes());
        hasher.finalize().to_hex()[..32].to_owned()
    }
}
