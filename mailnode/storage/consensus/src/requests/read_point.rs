//! Several reads for one quorum round: a [`ReadPoint`] names a replica that a majority has confirmed as current.

use bytes::Bytes;

use crate::machine::NodeId;

/// The replica on one node has applied everything that was acknowledged before the read that returned this.
///
/// It is valid for that replica only: another one may be behind what the reader has already seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadPoint {
    pub(crate) node: NodeId,
    pub(crate) index: u64,
}

/// Appends a log index to a forwarded query or its answer. Zero stands for none.
pub(crate) fn with_index(payload: Bytes, index: u64) -> Bytes {
    let mut bytes = Vec::from(payload);
    bytes.reserve_exact(size_of::<u64>());
    bytes.extend_from_slice(&index.to_le_bytes());
    bytes.into()
}

/// Reverses [`with_index`].
pub(crate) fn split_index(bytes: &Bytes) -> Option<(Bytes, u64)> {
    let (payload, index) = bytes.split_last_chunk()?;
    Some((bytes.slice(..payload.len()), u64::from_le_bytes(*index)))
}
