//! Limits that the store enforces when it applies a command, and that proposers check beforehand.

/// Most keys that one domain signs with: two algorithms, each while it is rotated, twice over.
pub const MAX_DKIM_KEYS: usize = 8;
/// Most addresses that one mailbox sends its mail on to.
pub const MAX_FORWARDED_TO: usize = 20;
/// Most members of one mailing list.
pub const MAX_LIST_MEMBERS: usize = 10_000;
/// Longest sum of the addresses of one list's members, in bytes: the record is one command and one value.
pub const MAX_LIST_BYTES: usize = 512 * 1024;
/// Posts of one list that wait for a moderator; a further one is refused.
pub const MAX_HELD_POSTS: u32 = 200;
/// Posts of one list that are being expanded; a further one is refused.
pub const MAX_EXPANDING_POSTS: u32 = 1000;
/// Addresses of one list of which something is remembered besides its record.
pub const MAX_SUBSCRIBERS: u32 = 10_000;
/// Members that one step of an expansion serves at most.
pub const MAX_EXPANDED: usize = 1000;
/// An address is served no more from so many bounces on.
pub const SUSPENDING_BOUNCES: u32 = 5;
/// Bounces further apart than this, in milliseconds, are counted from one again.
pub const BOUNCE_MEMORY_MILLIS: i64 = 14 * 24 * 60 * 60 * 1000;
/// Most messages that one command takes in.
pub const MAX_RESTORED: usize = 1000;
/// Most messages that one command brings back.
pub const MAX_UNDELETED: usize = 1000;
/// Most messages that one command appends.
pub const MAX_APPENDED: usize = 1000;
