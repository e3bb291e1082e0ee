//! The backend of QUOTA (RFC 9208).

use async_trait::async_trait;

use super::Failure;

/// The usage and limits of one mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaRoot {
    /// Empty for the user's own mailbox.
    pub name: String,
    /// Total size of the messages in bytes.
    pub bytes: u64,
    /// Number of messages.
    pub messages: u64,
    /// Limit of `bytes`.
    pub max_bytes: Option<u64>,
    /// Limit of `messages`.
    pub max_messages: Option<u64>,
}

/// Reads quotas.
#[async_trait]
pub trait Quotas: Send + Sync {
    /// A quota root by name; [`Failure::NonExistent`] if the user may not see it.
    async fn root(&self, name: &str) -> Result<QuotaRoot, Failure>;

    /// The quota root that a folder counts against, if any.
    async fn root_of(&self, folder: &str) -> Result<Option<QuotaRoot>, Failure>;

    /// The total size in bytes of a folder's messages with `\Deleted`.
    async fn deleted_bytes(&self, folder: u64) -> Result<u64, Failure>;
}
