//! The flags of many messages in compact form, for commands and queries that span a folder.

use serde::{Deserialize, Serialize};

use crate::{Flags, ModSeq, Uid};

/// Most UID ranges in one command or query.
pub const MAX_UID_RANGES: usize = 1000;

/// The UIDs from `first` to `last`, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UidRange {
    /// The lowest UID.
    pub first: Uid,
    /// The highest UID.
    pub last: Uid,
}

/// Messages with consecutive UIDs that have the same flags and MODSEQ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlagRun {
    /// Their UIDs.
    pub uids: UidRange,
    /// RFC 7162.
    pub mod_seq: ModSeq,
    /// The position of their flags in [`FlagTable::sets`].
    pub set: u32,
}

/// The flags of the first messages in some UID ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlagTable {
    /// Each combination of flags once.
    pub sets: Vec<Flags>,
    /// Ascending by UID.
    pub runs: Vec<FlagRun>,
    /// The UID from which the ranges have not been processed; `None` if all have.
    pub next: Option<Uid>,
}

/// The outcome of [`Op::StoreFlagRanges`](crate::Op::StoreFlagRanges).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRanges {
    /// The folder's highest MODSEQ before the command.
    pub previous_mod_seq: ModSeq,
    /// The MODSEQ of this change; `None` if nothing had to change.
    pub mod_seq: Option<ModSeq>,
    /// The flags now, of the messages that were not skipped.
    pub table: FlagTable,
    /// Messages that were skipped because of `unchanged_since` (RFC 7162 3.1.3).
    pub modified: Vec<Uid>,
}
