//! One digest of many messages at once, from a backend that stores digests.

use async_trait::async_trait;

use super::{Failure, Millis};
use crate::Digest;

/// Reads what sorting, threading and header searches need, without an allocation for each message.
#[async_trait]
pub trait DigestRows: Send + Sync {
    /// Rows for any number of the first of `uids`, in at most 1 MiB. If there are none, the session asks
    /// [`Mailbox::messages`](super::Mailbox::messages).
    async fn rows(&self, folder: u64, uids: &[u32], digest: Option<Digest>)
    -> Result<Box<dyn Rows>, Failure>;
}

/// The result of [`DigestRows::rows`].
pub trait Rows: Send + Sync {
    /// The internal date, the size and the digest of each message.
    fn iter(&self) -> Box<dyn Iterator<Item = (Millis, u32, &[u8])> + Send + '_>;
}
