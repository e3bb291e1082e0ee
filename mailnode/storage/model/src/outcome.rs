//! Outcomes: the result of applying a command, and its encoding.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::Op;
use crate::{Flags, FolderId, MailboxId, MessageError, ModSeq, PartitionId, Uid, UidValidity, query};

/// What became of a message that was to be put back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoredAs {
    /// It was added.
    New,
    /// It was there already and is as it was.
    There,
    /// It was there once, and has been moved or expunged since.
    Gone,
}

/// What applying a command answers. Deterministic, and remembered for repeated commands.
pub type Outcome = Result<Applied, Refusal>;

/// The newest version of an outcome's encoding, its first byte; the rest is postcard.
pub const OUTCOME_FORMAT: u8 = 4;
/// That of all outcomes but [`Applied::RestoredMessages`], which only the newest commands have.
const COMMON_OUTCOME: u8 = 3;
/// The oldest version that is still read. Versions 2 to 4 have more kinds.
const OLDEST_OUTCOME: u8 = 1;

/// The bytes that applying a command answers.
pub fn encode_outcome(outcome: &Outcome) -> Bytes {
    let is_newest = matches!(outcome, Ok(Applied::RestoredMessages(_)));
    query::encode(if is_newest { OUTCOME_FORMAT } else { COMMON_OUTCOME }, outcome)
}

/// Reads the encoded outcome of a command, as applying it answers.
///
/// # Errors
/// For other bytes.
pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, MessageError> {
    query::decode("outcome", OLDEST_OUTCOME..=OUTCOME_FORMAT, bytes)
}

/// The answer of a command that took effect (or had already).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// Nothing more to say.
    Done,
    /// Of [`Op::PutMailbox`], [`Op::PutForwardingMailbox`], [`Op::DeleteMailbox`], [`Op::PutList`] and [`Op::PutArchivedList`].
    Mailbox {
        /// Its id.
        id: MailboxId,
        /// Where it lives.
        partition: PartitionId,
    },
    /// Of [`Op::Append`].
    Appended {
        /// Which folder.
        folder: FolderId,
        /// Its UIDVALIDITY.
        uid_validity: UidValidity,
        /// The new message's UID.
        uid: Uid,
    },
    /// Of [`Op::CreateFolder`].
    Folder(FolderId),
    /// Of [`Op::StoreFlags`]: what was changed, and what was left alone because of `unchanged_since`.
    Stored {
        /// The MODSEQ that this command gave, and no other did; none when every message had the flags already.
        mod_seq: Option<ModSeq>,
        /// UID, MODSEQ and flags as they are now, ascending by UID; with its old MODSEQ, a message that had the flags
        /// already.
        changed: Vec<(Uid, ModSeq, Flags)>,
        /// RFC 7162 3.1.3 MODIFIED.
        modified: Vec<Uid>,
    },
    /// Of [`Op::Copy`]: the target's UIDVALIDITY and pairs of source and target UID, ascending by source.
    Copied {
        /// Of the target.
        uid_validity: UidValidity,
        /// Source, target.
        uids: Vec<(Uid, Uid)>,
    },
    /// Of [`Op::Expunge`]: the UIDs that went, ascending. Without UIDs in the command: proposed again, it takes out more
    /// until none are left.
    Expunged(Vec<Uid>),
    /// Of [`Op::DeleteFolder`], [`Op::PurgeMailbox`] and [`Op::DropDeleted`]: not all is gone yet; of [`Op::ReclaimFolder`]: the
    /// folder is not ready yet. To be proposed again, as another command. Of [`Op::RenameFolder`] for INBOX: the first messages
    /// have moved, the others are left to be moved by [`Op::Copy`].
    More,
    /// Of [`Op::RestoreFolder`] and [`Op::ReclaimFolder`].
    RestoredFolder {
        /// Which folder.
        folder: FolderId,
        /// Its UIDVALIDITY.
        uid_validity: UidValidity,
        /// Whether it was missing.
        made: bool,
    },
    /// Of [`Op::RestoreMessage`].
    Restored {
        /// Which folder.
        folder: FolderId,
        /// Its UIDVALIDITY.
        uid_validity: UidValidity,
        /// The UID that the message got, now or before.
        uid: Uid,
        /// What became of it.
        was: RestoredAs,
    },
    /// Of [`Op::Undelete`].
    Undeleted {
        /// How many of the messages were still kept, and came back.
        messages: u64,
    },
    /// Of [`Op::RestoreMessages`]: for each message, in their order, the UID that it got, now or before, and what became of it;
    /// or why it alone was refused.
    RestoredMessages(Vec<Result<(Uid, RestoredAs), Refusal>>),
    /// Of [`Op::Quarantine`]: number and queue id of each message that left the quarantine.
    LeftQuarantine(Vec<(u64, Option<crate::QueueId>)>),
    /// Of [`Op::StoreFlagRanges`].
    StoredRanges(crate::StoredRanges),
    /// Of [`MoveChange::Request`](crate::MoveChange::Request).
    MoveRequested(crate::MoveId),
}

/// Why a command was refused; nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// A folder, mailbox, domain or entry is not there.
    #[error("{0} does not exist")]
    NotFound(String),
    /// RFC 5530 ALREADYEXISTS.
    #[error("{0} already exists")]
    AlreadyExists(String),
    /// A name belongs to somebody else.
    #[error("{0}")]
    Conflict(String),
    /// The mailbox is full.
    #[error("{}", crate::AdminRefusal::OverQuota.text())]
    OverQuota,
    /// Chunks of the upload are missing; it may be tried again with a new one. Not remembered.
    #[error("the upload is incomplete")]
    Incomplete,
    /// The command makes no sense (a bad folder name, INBOX deleted ...).
    #[error("{0}")]
    Invalid(String),
    /// The mailbox is frozen for a move, or has not arrived yet. Look up its partition again and repeat the command. Not
    /// remembered, and the command's uploads are kept.
    #[error("the mailbox is being moved to another partition")]
    Moving,
    /// The mailbox has left this partition. Look up its partition again and repeat the command. Not
    /// remembered, and the command's uploads are kept.
    #[error("the mailbox has moved to another partition")]
    Moved,
}
