//! How long mail stays in the folders that are cleaned up automatically.

/// Seconds that a message stays in a folder, counted from its save date (RFC 8514). Zero: no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// In Trash; then it is expunged.
    pub trash_seconds: u64,
    /// In Junk; then it is expunged.
    pub junk_seconds: u64,
    /// In INBOX; then it is moved to Archive.
    pub archive_seconds: u64,
}

impl Retention {
    /// Whether nothing is ever cleaned up.
    pub fn is_off(&self) -> bool {
        *self == Self::default()
    }
}
