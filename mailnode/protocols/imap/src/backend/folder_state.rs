//! State of folders beyond their counters: recent messages, the first unseen one, and subscriptions by name.

use async_trait::async_trait;

use super::{Failure, Selection};

/// What SELECT reports to an IMAP4rev1 client in addition to a [`Selection`]. RFC 3501 6.3.1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FolderMarks {
    /// No session has claimed the messages from this UID on as recent.
    pub recent_from: u32,
    /// The lowest UID without `\Seen`; `None` if there is none, or if it would take too long to find.
    pub first_unseen: Option<u32>,
}

/// Counts for STATUS that a [`Folder`](super::Folder) lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FolderCounts {
    /// As in [`FolderMarks`].
    pub recent_from: u32,
    /// Number of messages from that UID on.
    pub recent: u32,
    /// Number of messages with `\Deleted`.
    pub deleted: u32,
}

/// Without it no message is ever recent, and only folders that exist can be subscribed.
#[async_trait]
pub trait FolderState: Send + Sync {
    /// Like [`Mailbox::select`](super::Mailbox::select), with the marks if the folder has any.
    async fn select_marked(&self, name: &str) -> Result<(Selection, Option<FolderMarks>), Failure>;
    /// `None` if the backend does not have the counts at present.
    async fn counts(&self, folder: u64) -> Result<Option<FolderCounts>, Failure>;
    /// Claims the unclaimed messages below `uid_next` as recent, and returns the first UID that this call claimed:
    /// `uid_next` if there was none. `expected` is the caller's guess of [`FolderMarks::recent_from`].
    async fn claim_recent(&self, folder: u64, expected: u32, uid_next: u32) -> Result<u32, Failure>;
    /// Subscribed names in addition to the folders that say so themselves. They need not exist.
    async fn subscriptions(&self) -> Result<Vec<String>, Failure>;
}
