//! Format levels: the first level of each feature, and the levels that this version supports.
//!
//! Consensus agrees on the level in use without knowing what it means. `docs/reference/formats.md` describes each
//! level.

use std::ops::RangeInclusive;

/// From this level on, mailboxes may forward their mail.
pub const FORWARDING_LEVEL: u32 = 2;
/// From this level on, one command may restore many messages, a folder that already holds mail can get its old UIDs
/// back, and a queue entry is restored at most once.
pub const RESTORING_LEVEL: u32 = 2;
/// From this level on, deleted mailing lists are kept for a grace period.
pub const RETIRING_LEVEL: u32 = 2;
/// From this level on, commands and directory records have [tagged fields](crate::tagged).
pub const TAGGED_LEVEL: u32 = 3;
/// From this level on, mailboxes have shares, Sieve scripts, metadata, save dates and retention, and one command may
/// deliver a body to several of them.
pub const MAILBOX_DATA_LEVEL: u32 = TAGGED_LEVEL;
/// From this level on, a command may carry any [`Operation`](crate::Operation), and references to accounts are ids.
pub const ACCOUNTS_LEVEL: u32 = 4;
/// From this level on, bodies have hashes, and each group records the identity of its history.
pub const HISTORY_LEVEL: u32 = 5;
/// From this level on, bodies may be [compressed](crate::compression) in commands, journals and snapshots.
pub const COMPRESSION_LEVEL: u32 = HISTORY_LEVEL;
/// From this level on, a mailing list may be a group, and may have digests and the other [`ListSettings`].
///
/// [`ListSettings`]: crate::ListSettings
pub const GROUPS_LEVEL: u32 = 6;
/// From this level on, the command that creates a mailbox or a list may choose its partition.
pub const PLACEMENT_LEVEL: u32 = 7;
/// From this level on, the renewal after a fork also skips UIDs.
pub const FORK_UIDS_LEVEL: u32 = PLACEMENT_LEVEL;
/// From this level on, the outcomes of outgoing mail are stored.
pub const OUTCOMES_LEVEL: u32 = PLACEMENT_LEVEL;
/// From this level on, removed names are recorded.
pub const REMOVALS_LEVEL: u32 = PLACEMENT_LEVEL;
/// The format level from which a message joins the thread of any reference that its mailbox remembers.
pub const REFERENCES_LEVEL: u32 = PLACEMENT_LEVEL;
/// From this level on, the tables of a node's index may be compressed.
pub const COMPRESSED_INDEX_LEVEL: u32 = PLACEMENT_LEVEL;
/// The levels that this version reads and writes.
pub const KNOWN_LEVELS: RangeInclusive<u32> = 1..=PLACEMENT_LEVEL;
