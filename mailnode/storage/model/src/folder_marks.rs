//! A folder's recent messages and its first unseen one (RFC 3501 6.3.1). Used from
//! [`MAILBOX_DATA_LEVEL`](crate::MAILBOX_DATA_LEVEL) on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    FolderId, Uid,
    mailbox_data::{STATE_PREFIX, folder_prefix},
};

/// What SELECT reports in addition to a [`Selection`](crate::Selection).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderMarks {
    /// No session has claimed the messages from this UID on as recent.
    pub recent_from: Uid,
    /// The lowest UID without `\Seen`; `None` if there is none, or if the search was cut short.
    pub first_unseen: Option<Uid>,
    /// After a long search: a value for [`FolderMarks::unseen_key`] that shortens the next one.
    pub unseen_hint: Option<Bytes>,
}

impl FolderMarks {
    /// The key of the mailbox data whose version is [`FolderMarks::recent_from`]. Absent: UID 1.
    pub fn recent_key(folder: FolderId) -> String {
        format!("{STATE_PREFIX}{}recent", folder_prefix(folder))
    }

    /// The key of the mailbox data that holds a [`FolderMarks::unseen_hint`].
    pub fn unseen_key(folder: FolderId) -> String {
        format!("{STATE_PREFIX}{}unseen", folder_prefix(folder))
    }
}

/// Counts that a [`FolderInfo`](crate::FolderInfo) lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderCounts {
    /// As in [`FolderMarks`].
    pub recent_from: Uid,
    /// Number of messages from that UID on.
    pub recent: u32,
    /// Number of messages with `\Deleted`.
    pub deleted: u32,
}
