//! Reports messages that users copy or move between their own folders, so that a spam filter can learn from them.

use quorumail_consensus::GroupId;
use quorumail_store::{FolderId, MailboxId, Uid};

/// A committed copy or move within one mailbox.
#[derive(Debug, Clone, Copy)]
pub struct Copied<'a> {
    /// The mailbox's partition.
    pub group: GroupId,
    /// The mailbox.
    pub mailbox: MailboxId,
    /// The source folder.
    pub from: FolderId,
    /// The name of the target folder, as the client wrote it.
    pub to: &'a str,
    /// Pairs of source and target UID.
    pub uids: &'a [(Uid, Uid)],
}

/// Receives each copy and move.
pub trait CopyObserver: Send + Sync {
    /// Called before the client gets its reply, so it must not block.
    fn copied(&self, copied: Copied<'_>);
}
