//! The IMAP adapter's text search.

use quorumail_access::mailbox::FolderKey;
use quorumail_imap::{Failure, TextSearch};
use quorumail_opaque::async_impl;
use quorumail_text::{TextHits, TextKey};
use roaring::RoaringBitmap;

use super::{OpenMailbox, failure};

#[async_impl]
impl TextSearch for OpenMailbox {
    async fn search_text(
        &self,
        folder: u64,
        keys: &[TextKey],
        uids: &RoaringBitmap,
    ) -> Result<TextHits, Failure> {
        self.0.search_text(FolderKey(folder), keys, uids).await.map_err(failure)
    }
}
