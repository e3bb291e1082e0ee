//! Atomic edits of a mailbox's messages, and the preconditions under which an operation is applied.

use crate::{Flags, FolderId, MailboxId, MessageKey, Rights, Timestamp, Uid, UidValidity};

/// Most messages that the edits of one command name.
pub const MAX_EDITED: usize = 4096;
/// The text of a [`Refusal::Conflict`](crate::Refusal::Conflict): the state that a client requires is over.
pub const STATE_MISMATCH: &str = "the state has changed";
/// The text of a [`Refusal::Conflict`](crate::Refusal::Conflict): the proposer must read again.
pub const CONCURRENT_CHANGE: &str = "another client has made a conflicting change";

/// A condition of [`Operation::Guarded`](crate::Operation::Guarded).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Precondition {
    /// The state of the emails is unchanged. Otherwise [`STATE_MISMATCH`].
    EmailState {
        /// The user to whom the state was issued.
        viewer: MailboxId,
        /// A JMAP state.
        state: String,
    },
    /// The folders and their counters have this hash. Otherwise [`STATE_MISMATCH`].
    Folders([u8; 32]),
    /// A part of the mailbox data is unchanged. Otherwise [`STATE_MISMATCH`].
    Records {
        /// The prefix of the keys.
        prefix: String,
        /// The number of records.
        count: u64,
        /// Their highest version; 0 without any.
        version: u64,
    },
    /// Since a state, no copy of these messages has entered or left a folder that the user could read. Otherwise
    /// [`CONCURRENT_CHANGE`].
    Messages {
        /// The user to whom the state was issued.
        viewer: MailboxId,
        /// The JMAP state in which the messages were read.
        state: String,
        /// Messages whose flags may have changed.
        present: Vec<MessageKey>,
        /// Messages whose flags must not have changed.
        unchanged: Vec<MessageKey>,
    },
    /// A name still refers to the same folder. Otherwise [`Refusal::NotFound`](crate::Refusal::NotFound).
    SameFolder {
        /// The folder's full name.
        name: String,
        /// Its UIDVALIDITY.
        uid_validity: UidValidity,
    },
    /// The folder of this name has no messages. Otherwise [`CONCURRENT_CHANGE`].
    EmptyFolder(String),
}

/// A step of [`Operation::EditMessages`](crate::Operation::EditMessages). All messages that it names must exist.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageEdit {
    /// Adds the command's body as a message. Several appends share the body.
    Append {
        /// The target.
        folder: FolderId,
        /// The initial flags.
        flags: Flags,
        /// The internal date.
        internal_date: Timestamp,
    },
    /// Copies or moves messages.
    Copy {
        /// The source.
        folder: FolderId,
        /// The messages.
        uids: Vec<Uid>,
        /// The target.
        to: FolderId,
        /// Whether the originals are removed.
        is_move: bool,
        /// Flags that the copies gain.
        add: Flags,
        /// Flags that the copies lose.
        remove: Flags,
        /// The user's rights on the target. The copies keep only the flags that these permit (RFC 4314 4).
        rights: Rights,
    },
    /// Changes flags.
    Flag {
        /// The folder.
        folder: FolderId,
        /// The messages.
        uids: Vec<Uid>,
        /// Flags to set.
        add: Flags,
        /// Flags to clear.
        remove: Flags,
    },
    /// Expunges messages whatever their flags. They are kept as deleted mail.
    Remove {
        /// The folder.
        folder: FolderId,
        /// The messages.
        uids: Vec<Uid>,
    },
    /// Expunges messages that the command's body replaces. They are kept as deleted mail only under a legal hold.
    Supersede {
        /// The folder.
        folder: FolderId,
        /// The messages.
        uids: Vec<Uid>,
    },
}

impl MessageEdit {
    /// The number of messages that it names.
    pub fn messages(&self) -> usize {
        match self {
            Self::Append { .. } => 1,
            Self::Copy { uids, .. }
            | Self::Flag { uids, .. }
            | Self::Remove { uids, .. }
            | Self::Supersede { uids, .. } => uids.len(),
        }
    }
}
