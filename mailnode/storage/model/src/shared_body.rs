//! The part of a message that several recipients in one partition have in common. Used from
//! [`MAILBOX_DATA_LEVEL`](crate::MAILBOX_DATA_LEVEL) on.

use serde::{Deserialize, Serialize};

use crate::UploadId;

/// The BLAKE3 hash of shared bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ContentHash(pub [u8; 32]);

/// The bytes that follow a command's own body in [`Op::WithSharedBody`](crate::Op::WithSharedBody).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedBody {
    /// Identifies the bytes. The store relies on the proposer for it.
    pub hash: ContentHash,
    /// Their length.
    pub len: u32,
    /// The upload that brought them to the partition. `None`: an earlier command did, under the same hash.
    pub upload: Option<UploadId>,
    /// Number of the upload's chunks.
    pub chunks: u32,
}
