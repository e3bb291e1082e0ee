//! The replicated state of greylisting.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// An attempt that waits for its retry, or a client that has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GreylistEntry {
    /// A hash of the attempt or the client.
    pub key: u128,
    /// Whether it has passed.
    pub passed: bool,
    /// The time of the first attempt, or of the last renewal if it has passed.
    pub since: Timestamp,
    /// From this time on the entry is ignored, and its space is reused.
    pub expires: Timestamp,
}
