//! What a user has set for incoming mail. It is a directory entry, because SMTP consults it before it replies. Used from
//! [`TAGGED_LEVEL`](crate::TAGGED_LEVEL) on.

use serde::{Deserialize, Serialize};

use crate::Forwarding;

/// Entries of a user's allow list, and of the deny list.
pub const MAX_USER_SENDERS: usize = 500;
/// Addresses that a user forwards to.
pub const MAX_USER_FORWARDED_TO: usize = 5;
/// Bytes of one entry of a sender list.
const MAX_SENDER_BYTES: usize = 318;

/// A user's forwarding and sender lists. The entry stays when it becomes empty, so that no restore brings back what
/// the user has removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailSettings {
    /// Counts the changes; 0 for a mailbox that has no entry.
    pub version: u64,
    /// Has no effect while the mailbox's [`user_forwarding`](crate::MailboxRecord::user_forwarding) forbids it.
    pub forwarding: Option<Forwarding>,
    /// As [`FilterPolicy::allow`](crate::FilterPolicy::allow).
    pub allow: Vec<String>,
    /// As [`FilterPolicy::deny`](crate::FilterPolicy::deny).
    pub deny: Vec<String>,
}

impl MailSettings {
    /// Checks the limits.
    ///
    /// # Errors
    /// Says which limit it exceeds.
    pub fn check(&self) -> Result<(), String> {
        let targets = self.forwarding.as_ref().map_or(1, |forwarding| forwarding.to.len());
        if !(1..=MAX_USER_FORWARDED_TO).contains(&targets) {
            Err(format!("mail can be forwarded to 1 to {MAX_USER_FORWARDED_TO} addresses"))
        } else if self.allow.len().max(self.deny.len()) > MAX_USER_SENDERS {
            Err(format!("a list may have at most {MAX_USER_SENDERS} senders"))
        } else if self.allow.iter().chain(&self.deny).any(|sender| sender.len() > MAX_SENDER_BYTES) {
            Err(format!("a sender may have at most {MAX_SENDER_BYTES} bytes"))
        } else {
            Ok(())
        }
    }
}
