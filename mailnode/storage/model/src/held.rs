//! Queued mail that exceeded a sending limit, and the selection of queue entries by sender.
//!
//! Below format level 4 a queue entry has no origin, and an account can use many reverse-paths. The reason for the hold
//! therefore names the account.

use crate::{Address, QueueEntry, QueueRecipient};

const PREFIX: &str = "sending limit exceeded by ";

/// The [`QueueRecipient::last_error`] of mail that is held because `account` exceeded its limit.
pub fn sending_limit_reason(account: &Address, recipients_per_hour: u32) -> String {
    format!("{PREFIX}{account} ({recipients_per_hour} recipients per hour)")
}

impl QueueRecipient {
    /// The account whose sending limit caused the hold, if one did.
    pub fn limited_account(&self) -> Option<Address> {
        self.last_error.strip_prefix(PREFIX)?.rsplit_once(" (")?.0.parse().ok()
    }
}

impl QueueEntry {
    /// Whether `sender` is the reverse-path, or the account whose sending limit caused a hold.
    pub fn is_from(&self, sender: &Address) -> bool {
        self.reverse_path.as_ref() == Some(sender)
            || self.recipients.iter().any(|recipient| recipient.limited_account().as_ref() == Some(sender))
    }
}
