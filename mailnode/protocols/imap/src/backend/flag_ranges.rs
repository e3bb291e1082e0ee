//! The flags of UID ranges, for commands that span a folder.

use async_trait::async_trait;

use super::{Failure, FlagChange, Flags};

/// Most ranges that a session passes in one call.
pub const MAX_UID_RANGES: usize = 1000;

/// Messages with consecutive UIDs that have the same flags and MODSEQ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlagRun {
    /// The first UID and the last.
    pub uids: (u32, u32),
    /// RFC 7162.
    pub mod_seq: u64,
    /// The position of their flags in [`FlagTable::sets`].
    pub set: usize,
}

/// The flags of the first messages in some UID ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FlagTable {
    /// The combinations of flags that occur.
    pub sets: Vec<Flags>,
    /// Ascending by UID.
    pub runs: Vec<FlagRun>,
    /// The UID from which the ranges have not been processed, above the first one; `None` if all have.
    pub next: Option<u32>,
}

/// The outcome of [`FlagRanges::store_ranges`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRanges {
    /// The folder's highest MODSEQ before the change.
    pub previous_mod_seq: u64,
    /// The MODSEQ of this change; `None` if nothing had to change.
    pub mod_seq: Option<u64>,
    /// The flags now, of the messages that were not skipped.
    pub table: FlagTable,
    /// UIDs that were skipped because they changed after what the client knows (RFC 7162 3.1.3).
    pub modified: Vec<u32>,
}

/// Reads and changes flags at a lower cost per message than [`Mailbox`](super::Mailbox). Ranges are inclusive,
/// ascending and disjoint.
#[async_trait]
pub trait FlagRanges: Send + Sync {
    /// The flags of the first messages in the ranges.
    async fn flags(&self, folder: u64, ranges: &[(u32, u32)]) -> Result<FlagTable, Failure>;

    /// Changes the flags of the first messages in the ranges. `None`: nothing was done, and the session must use
    /// [`Mailbox::store`](super::Mailbox::store) for this folder.
    async fn store_ranges(
        &self,
        folder: u64,
        ranges: &[(u32, u32)],
        change: FlagChange,
        flags: Flags,
        unchanged_since: Option<u64>,
    ) -> Result<Option<StoredRanges>, Failure>;
}
