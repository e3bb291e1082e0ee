//! What the server needs from the mail store.

use std::{net::IpAddr, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_listener::{pipelining::ReadScope, session::LoginFailure};
use quorumail_memory::Budget;
use tokio_util::sync::CancellationToken;

/// The store cannot do it now. A change may or may not have been applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("temporarily unavailable")]
pub struct Unavailable;

/// Checks logins and opens maildrops.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// The user's maildrop, and a token that is cancelled when the password is replaced.
    async fn login(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Box<dyn Maildrop>, CancellationToken), LoginFailure>;

    /// The budget for the messages that are being sent.
    fn memory(&self) -> Arc<Budget>;
}

/// A message of a maildrop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message {
    /// Its UID in the INBOX.
    pub uid: u32,
    /// In octets.
    pub size: u32,
}

/// A user's INBOX as it was at the login.
#[async_trait]
pub trait Maildrop: Send + Sync {
    /// The UIDVALIDITY of the INBOX.
    fn uid_validity(&self) -> u32;

    /// By ascending UID.
    fn messages(&self) -> &[Message];

    /// A scope for the commands that have arrived. By default none.
    fn read_scope(&self) -> Option<Arc<dyn ReadScope>> {
        None
    }

    /// `None` if the message has been removed since.
    async fn body(&self, uid: u32) -> Result<Option<Box<dyn Body>>, Unavailable>;

    /// Removes up to 1,000 messages, and returns once that is durable.
    async fn remove(&self, uids: &[u32]) -> Result<(), Unavailable>;

    /// Marks up to 1,000 messages as read.
    async fn mark_seen(&self, uids: &[u32]) -> Result<(), Unavailable>;
}

/// The octets of one message.
#[async_trait]
pub trait Body: Send + Sync {
    /// Reads a range of at most [`SMALL_MESSAGE`](quorumail_memory::SMALL_MESSAGE) octets.
    async fn read(&self, range: Range<u32>) -> Result<Bytes, Unavailable>;
}
