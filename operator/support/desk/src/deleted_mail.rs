//! Lists the deleted messages that the mailnodes still keep.

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::{DeletedMessage, ListDeletedRequest};

/// Messages that are listed, or restored, in one call.
pub const BATCH: usize = 500;

/// How much deleted mail a mailbox has.
#[derive(Debug, Clone, Copy, Default)]
pub struct DeletedUsage {
    /// Number of messages.
    pub messages: u64,
    /// Their total size.
    pub bytes: u64,
}

/// Visits each deleted message of a mailbox, in the order of deletion. Without `headers`, senders and subjects are
/// empty and no message is read.
pub async fn for_each(
    admin: &AdminClient,
    address: &str,
    headers: bool,
    mut visit: impl FnMut(DeletedMessage),
) -> Result<DeletedUsage, AdminError> {
    let mut after = 0;
    loop {
        let request = ListDeletedRequest {
            address: address.to_owned(),
            after,
            limit: BATCH as u32,
            without_headers: !headers,
        };
        let page = admin.list_deleted(request).await?;
        let Some(last) = page.messages.last() else {
            return Ok(DeletedUsage { messages: page.kept_messages, bytes: page.kept_bytes });
        };
        after = last.number;
        page.messages.into_iter().for_each(&mut visit);
    }
}
