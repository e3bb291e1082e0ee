//! The records of support desks: ordered key-value spaces whose values the store does not interpret. Used from
//! [`TAGGED_LEVEL`](crate::TAGGED_LEVEL) on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Bytes of a record's key, and of a space's name.
pub const MAX_RECORD_KEY_BYTES: usize = 512;
/// Bytes of a record's value.
pub const MAX_RECORD_BYTES: usize = 256 << 10;
/// Writes of one commit; it may have as many conditions.
pub const MAX_COMMIT_WRITES: usize = 2000;
/// Bytes of the keys and values of one commit.
pub const MAX_COMMIT_BYTES: usize = 8 << 20;
/// Records in one reply.
pub const MAX_PAGE_RECORDS: usize = 1000;

/// Writes to one space that take effect together, if all conditions hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCommit {
    /// The desk's address, in lower case.
    pub space: String,
    /// Checked against the state before the writes.
    pub conditions: Vec<RecordCondition>,
    /// Applied in order.
    pub writes: Vec<RecordWrite>,
}

/// A version that a record must have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCondition {
    /// The record's key.
    pub key: String,
    /// 0: the record must be absent.
    pub version: u64,
}

/// Puts or deletes a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordWrite {
    /// The record's key.
    pub key: String,
    /// `None` deletes the record.
    pub value: Option<Bytes>,
    /// The version that a restored record had in its backup. 0: the commit's own.
    pub version: u64,
}

/// A record in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRecord {
    /// Unique in its space.
    pub key: String,
    /// Its content.
    pub value: Bytes,
    /// Higher than that of every earlier commit to the space, and at least the commit's time in Unix microseconds.
    /// Versions from a backup can therefore be compared with those of another cluster.
    pub version: u64,
}

/// What is read from a space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordQuery {
    /// The records with these keys, in this order; absent ones are left out.
    Get(Vec<String>),
    /// Records in the order of their keys' bytes.
    Scan {
        /// What their keys start with.
        prefix: String,
        /// Only keys that come after this one in the direction of the scan.
        after: Option<String>,
        /// At most this many, and never more than [`MAX_PAGE_RECORDS`].
        limit: u32,
        /// Whether the keys descend.
        reverse: bool,
    },
    /// The number of keys with this prefix.
    Count(String),
}

/// The answer to a [`RecordQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPage {
    /// Empty for a count.
    pub records: Vec<StoredRecord>,
    /// Of a get: how many of the keys were looked up before the page was full. Of a count: the result.
    pub count: u64,
    /// Whether a scan has further records.
    pub more: bool,
}

impl RecordCommit {
    /// Checks the commit against the limits.
    ///
    /// # Errors
    /// Says which limit it exceeds.
    pub fn check(&self) -> Result<(), String> {
        if self.space.is_empty() || self.space.len() > MAX_RECORD_KEY_BYTES || self.space.contains('\0') {
            return Err("the name of the record space is invalid".to_owned());
        }
        if self.writes.len().max(self.conditions.len()) > MAX_COMMIT_WRITES {
            return Err(format!("a commit has at most {MAX_COMMIT_WRITES} writes and as many conditions"));
        }
        let conditions = self.conditions.iter().map(|condition| (&condition.key, 0));
        let writes = self.writes.iter().map(|write| (&write.key, write.value.as_ref().map_or(0, Bytes::len)));
        let mut total = 0;
        for (key, bytes) in conditions.chain(writes) {
            if key.is_empty() || key.len() > MAX_RECORD_KEY_BYTES {
                return Err(format!("a record's key must have 1 to {MAX_RECORD_KEY_BYTES} bytes"));
            }
            if bytes > MAX_RECORD_BYTES {
                return Err(format!(
                    "record {key:?} has {bytes} bytes, over the limit of {MAX_RECORD_BYTES}"
                ));
            }
            total += key.len() + bytes;
        }
        if total > MAX_COMMIT_BYTES {
            return Err(format!("a commit has {total} bytes, over the limit of {MAX_COMMIT_BYTES}"));
        }
        Ok(())
    }
}
