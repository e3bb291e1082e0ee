//! Text search in a folder, with the full-text index of a replica of its partition.

use quorumail_store::SearchQuery;
use quorumail_text::{TextHits, TextKey};
use roaring::RoaringBitmap;

use super::{FolderKey, Mailbox, MailboxError, READ_TIMEOUT, Rights};

impl Mailbox {
    /// Does one bounded step of a search for each of `keys` among `uids`; call it again for the remaining ones. The
    /// result includes everything that was acknowledged before the call.
    ///
    /// Messages are left undecided, for the caller to check with [`TextKey::matches`], if they are too large to be read
    /// without reserving memory, if only their header is needed and they are not indexed, if a key is not
    /// [indexed](TextKey::is_indexed), or if the partition is served by a node of an older release.
    pub async fn search_text(
        &self,
        folder: FolderKey,
        keys: &[TextKey],
        uids: &RoaringBitmap,
    ) -> Result<TextHits, MailboxError> {
        self.record()?;
        let located = self.locate_key(folder, Rights::READ).await?;
        let query = SearchQuery {
            mailbox: located.mailbox,
            folder: located.folder,
            keys: keys.to_vec(),
            uids: uids.clone(),
        };
        let reply = self.groups.query_mailbox((located.group, located.mailbox), query.encode(), READ_TIMEOUT);
        let (_, reply) = reply.await.map_err(|error| {
            tracing::warn!(group = located.group.0, %error, "a search could not be completed");
            MailboxError::Unavailable
        })?;
        Ok(query.into_hits(&reply))
    }
}
