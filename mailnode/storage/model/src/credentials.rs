//! Account state that no resource declares: passwords set by users or the support desk, and login times.

use serde::{Deserialize, Serialize};

use crate::{MailboxId, Timestamp};

/// Most entries of one [`Op::RecordLogins`](crate::Op::RecordLogins).
pub const MAX_RECORDED_LOGINS: usize = 1000;

/// A password that a user or the support desk set. It takes the place of the mailbox's
/// [`password_hash`](crate::MailboxRecord::password_hash) until that changes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordOverride {
    /// argon2id. Empty once the mailbox's own hash has changed; the entry stays so that no restore brings it back.
    pub hash: String,
    /// When it was set.
    pub set_at: Timestamp,
    /// Set for a one-time password, which is good only for choosing a new password before this time.
    pub expires: Option<Timestamp>,
    /// If it was restored: the mailbox's own hash in the backup. A change to that hash does not end it, because the
    /// operator puts generated passwords back only after the restore.
    pub restored_over: Option<String>,
}

impl std::fmt::Debug for PasswordOverride {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PasswordOverride")
            .field("set_at", &self.set_at)
            .field("expires", &self.expires)
            .finish_non_exhaustive()
    }
}

/// What is known of the logins to a mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginHistory {
    /// The mailbox.
    pub mailbox: MailboxId,
    /// Nothing is known of logins before this time.
    pub since: Timestamp,
    /// The last recorded login. Further logins within a day of it are not recorded.
    pub last: Option<Timestamp>,
}

impl LoginHistory {
    /// What two histories of one mailbox say together.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        Self { mailbox: self.mailbox, since: self.since.min(other.since), last: self.last.max(other.last) }
    }
}

/// A change of a mailbox's [`PasswordOverride`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PasswordChange {
    /// Replaces whatever is in force, and revokes the app passwords.
    Reset,
    /// Refused with [`Refusal::Conflict`](crate::Refusal::Conflict) unless this hash is still in force.
    Replace(String),
    /// From a backup. Does nothing if the mailbox has ever had an override.
    Restore,
}
