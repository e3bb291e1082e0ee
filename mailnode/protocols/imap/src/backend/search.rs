//! Text search by a backend that has a full-text index.

use async_trait::async_trait;
use quorumail_text::{TextHits, TextKey};
use roaring::RoaringBitmap;

use super::Failure;

/// Searches text without sending the messages to the session.
#[async_trait]
pub trait TextSearch: Send + Sync {
    /// Does a bounded part of a search for [indexed](TextKey::is_indexed) keys among `uids`. At least one of them is
    /// not among the remaining ones of the result.
    async fn search_text(
        &self,
        folder: u64,
        keys: &[TextKey],
        uids: &RoaringBitmap,
    ) -> Result<TextHits, Failure>;
}
