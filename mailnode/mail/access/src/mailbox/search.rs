//! Searching and sorting a folder, with the full-text index and the digests of a replica of its partition.

use bytes::Bytes;
use quorumail_consensus::GroupId;
use quorumail_store::{DigestRows, DigestRowsQuery, MailboxId, SearchQuery, Uid};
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
        let reply = self.query_index((located.group, located.mailbox), query.encode()).await?;
        Ok(query.into_hits(&reply))
    }

    /// One stored digest for any number of the first of `uids`. [`Mailbox::messages`] computes the missing ones.
    pub async fn digest_rows(
        &self,
        folder: FolderKey,
        uids: Vec<Uid>,
        kind: Option<u8>,
    ) -> Result<DigestRows, MailboxError> {
        self.record()?;
        let located = self.locate_key(folder, Rights::READ).await?;
        let query = DigestRowsQuery { mailbox: located.mailbox, folder: located.folder, uids, kind };
        Ok(DigestRows::from_reply(&self.query_index((located.group, located.mailbox), query.encode()).await?))
    }

    pub(super) async fn query_index(
        &self,
        home: (GroupId, MailboxId),
        query: Bytes,
    ) -> Result<Bytes, MailboxError> {
        let (_, reply) = self.groups.query_mailbox(home, query, READ_TIMEOUT).await.map_err(|error| {
            tracing::warn!(group = home.0.0, %error, "a search could not be completed");
            MailboxError::Unavailable
        })?;
        Ok(reply)
    }
}
