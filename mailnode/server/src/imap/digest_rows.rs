//! The IMAP adapter's bulk reads of digests.

use quorumail_access::mailbox::FolderKey;
use quorumail_imap::{Digest, DigestRows, Failure, Millis, Rows};
use quorumail_opaque::async_impl;

use super::{OpenMailbox, failure, uids_in};

struct StoredRows(quorumail_store::DigestRows);

impl Rows for StoredRows {
    fn iter(&self) -> Box<dyn Iterator<Item = (Millis, u32, &[u8])> + Send + '_> {
        Box::new(self.0.iter().map(|(date, size, digest)| (date.0, size, digest)))
    }
}

#[async_impl]
impl DigestRows for OpenMailbox {
    async fn rows(
        &self,
        folder: u64,
        uids: &[u32],
        digest: Option<Digest>,
    ) -> Result<Box<dyn Rows>, Failure> {
        let rows = self.0.digest_rows(FolderKey(folder), uids_in(uids), digest.map(Digest::number)).await;
        Ok(Box::new(StoredRows(rows.map_err(failure)?)))
    }
}
