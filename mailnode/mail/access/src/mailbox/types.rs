//! Arguments, results and errors of mailbox operations.

use quorumail_store::{Flags, FolderInfo, MessageMeta, ModSeq, SpecialUse, Uid, UidValidity};

/// Why a mailbox operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MailboxError {
    /// The folder does not exist, or the user may not see it.
    #[error("no such folder")]
    NonExistent,
    /// A folder of this name exists.
    #[error("the folder already exists")]
    AlreadyExists,
    /// The change would exceed the quota.
    #[error("the mailbox is over quota")]
    OverQuota,
    /// The user may see the folder, but lacks a right that the operation needs.
    #[error("permission denied")]
    ReadOnly,
    /// The request is invalid, for this reason.
    #[error("{0}")]
    Cannot(String),
    /// No majority answered in time, the disk is nearly full, or the account is disabled. After a timeout a change may
    /// or may not have been applied.
    #[error("temporarily unavailable")]
    Unavailable,
    /// The body of a message cannot be read from any replica at the moment.
    #[error("a message is temporarily unreadable")]
    Unreadable,
}

/// Identifies a folder among all that a user sees, own and shared. It survives a rename.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FolderKey(pub u64);

/// A folder and its counters, as a user sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Folder {
    /// Names the folder in operations on its messages.
    pub id: FolderKey,
    /// Full name in UTF-8, with `/` between levels.
    pub name: String,
    /// RFC 6154.
    pub special_use: Option<SpecialUse>,
    /// Whether the user is subscribed to it.
    pub subscribed: bool,
    /// Whether the user can only read it.
    pub read_only: bool,
    /// RFC 9051 2.3.1.1.
    pub uid_validity: UidValidity,
    /// RFC 9051 2.3.1.1.
    pub uid_next: Uid,
    /// RFC 7162 3.1.2.
    pub highest_mod_seq: ModSeq,
    /// Number of messages.
    pub messages: u32,
    /// Number of messages without `\Seen`.
    pub unseen: u32,
    /// Total size of the messages in bytes.
    pub bytes: u64,
}

impl From<FolderInfo> for Folder {
    /// The folder as its owner sees it.
    fn from(folder: FolderInfo) -> Self {
        Self {
            id: FolderKey(folder.id.0),
            name: folder.name,
            special_use: folder.special_use,
            subscribed: folder.subscribed,
            read_only: false,
            uid_validity: folder.uid_validity,
            uid_next: folder.uid_next,
            highest_mod_seq: folder.highest_mod_seq,
            messages: folder.messages,
            unseen: folder.unseen,
            bytes: folder.bytes,
        }
    }
}

/// A folder with its UIDs and keywords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection {
    /// The folder.
    pub folder: Folder,
    /// Inclusive ranges of the UIDs in use, ascending.
    pub uids: Vec<(Uid, Uid)>,
    /// Keywords that its messages have or had.
    pub keywords: Vec<String>,
}

/// The state of a folder that a client already knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Since {
    /// Expunges after this MODSEQ are returned.
    pub mod_seq: ModSeq,
    /// Changes after this MODSEQ and UID are returned, in that order.
    pub after: (ModSeq, Uid),
    /// UIDs in use are returned from this one on.
    pub uid_next: Uid,
}

/// One page of the changes in a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    /// The current state of the folder.
    pub folder: Folder,
    /// Inclusive ranges of the UIDs in use from [`Since::uid_next`] on, ascending; of the whole folder if `vanished` is
    /// `None`.
    pub uids: Vec<(Uid, Uid)>,
    /// Expunged UIDs; `None` if the history does not reach back far enough.
    pub vanished: Option<Vec<Uid>>,
    /// New and changed messages.
    pub changed: Vec<MessageMeta>,
    /// [`Since::after`] for the next page, if there is one.
    pub more: Option<(ModSeq, Uid)>,
}

/// The result of a change of flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// The MODSEQ of this change; `None` if nothing had to change.
    pub mod_seq: Option<ModSeq>,
    /// UID, MODSEQ and flags of the messages that exist and were not skipped, ascending.
    pub messages: Vec<(Uid, ModSeq, Flags)>,
    /// UIDs that were skipped because they had been modified in the meantime (RFC 7162 3.1.3).
    pub modified: Vec<Uid>,
}
