//! Why the recipients of a queue entry wait, and the selection of queue entries by sender.
//!
//! Below format level 4 a queue entry has no origin, and an account can use many reverse-paths. The reason for the hold
//! therefore names the account.

use quorumail_message::EnhancedStatus;

use crate::{Address, HoldCause, QueueClass, QueueEntry, QueueRecipient, WaitReason};

#[expect(clippy::disallowed_fields, reason = "the accessors of the encoded field")]
impl QueueRecipient {
    /// Its [`last_error`](Self::last_error), decoded.
    pub fn wait_reason(&self) -> WaitReason<'_> {
        WaitReason::decode(&self.last_error)
    }

    /// Replaces that reason, and keeps the class.
    pub fn set_wait_reason(&mut self, reason: &WaitReason<'_>) {
        self.last_error = reason.to_string();
    }
}

impl QueueRecipient {
    /// Holds it for these causes. Without any, it stays as it is.
    pub fn hold(&mut self, causes: impl IntoIterator<Item = HoldCause>) {
        let reason = WaitReason::held(causes);
        if !reason.is_empty() {
            self.class = QueueClass::Held;
            self.set_wait_reason(&reason);
        }
    }

    /// Adds a cause to those of its hold; see [`WaitReason::with`]. Returns whether it did.
    pub fn add_hold(&mut self, cause: &HoldCause) -> bool {
        self.wait_reason().with(cause).map(|reason| self.set_wait_reason(&reason)).is_some()
    }

    /// The enhanced status code of the last attempt's failure.
    pub fn status(&self) -> Option<EnhancedStatus> {
        EnhancedStatus::find(self.wait_reason().failure()?.text)
    }

    /// Whether its mailbox is here and was full at the last attempt. RFC 3463 3.3: X.2.2, "Mailbox full".
    pub fn is_over_quota(&self) -> bool {
        let is_own = || self.wait_reason().failure().is_some_and(|failure| failure.reply.is_none());
        self.class == QueueClass::Local && self.status() == Some(EnhancedStatus::new(4, 2, 2)) && is_own()
    }

    /// Whether it is held only as a [`HoldCause::RefusedCopy`], or has just been released from such a hold.
    pub fn is_refused_copy(&self) -> bool {
        matches!(self.wait_reason().holds(), [HoldCause::RefusedCopy(_)])
    }

    /// The account whose sending limit caused the hold, if one did.
    pub fn limited_account(&self) -> Option<Address> {
        self.wait_reason().limited_account()?.parse().ok()
    }
}

impl QueueEntry {
    /// Whether `sender` is the reverse-path, or the account whose sending limit caused a hold.
    pub fn is_from(&self, sender: &Address) -> bool {
        self.reverse_path.as_ref() == Some(sender)
            || self.recipients.iter().any(|recipient| recipient.limited_account().as_ref() == Some(sender))
    }
}
