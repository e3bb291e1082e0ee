//! The backend of MULTIAPPEND (RFC 3502) and REPLACE (RFC 8508).

use async_trait::async_trait;
use bytes::Bytes;

use super::{Failure, Flags, Millis};

/// A message that a client uploaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMessage {
    /// Initial flags.
    pub flags: Flags,
    /// INTERNALDATE; `None` for the current time.
    pub date: Option<Millis>,
    /// The message.
    pub body: Bytes,
}

/// Adds messages atomically.
#[async_trait]
pub trait Appending: Send + Sync {
    /// Starts to add messages to a folder.
    async fn begin<'a>(&'a self, folder: &str) -> Result<Box<dyn AppendTransaction + 'a>, Failure>;

    /// Adds a message to the folder `to`, and expunges the message `uid` of `folder`, but not before the new one is
    /// durable. Returns UIDVALIDITY and UID of the new message.
    async fn replace(
        &self,
        folder: u64,
        uid: u32,
        to: &str,
        message: NewMessage,
    ) -> Result<(u32, u32), Failure>;
}

/// Messages that appear in their folder together. Dropping it without a commit discards them.
#[async_trait]
pub trait AppendTransaction: Send {
    /// Stages messages, so that the caller can release their memory.
    async fn stage(&mut self, messages: Vec<NewMessage>) -> Result<(), Failure>;

    /// Adds all staged messages or none. Returns UIDVALIDITY and the first of their consecutive UIDs.
    async fn commit(&mut self) -> Result<(u32, u32), Failure>;
}
