//! Calls for legal holds, and for restoring deleted mailboxes and recoverable messages.

use quorumail_proto::admin::{
    DeletedMessagePiece, LegalHoldChange, ListLegalHoldChangesRequest, RestoreDeletedMailboxRequest,
    retained_mail_client::RetainedMailClient,
};

use super::{
    AdminClient, AdminError, READ_DEADLINE, WRITE_DEADLINE, quarantine::PIECE_BYTES,
    references::if_supported, timed,
};

impl AdminClient {
    /// The next changes of legal holds with numbers above `after`. Older mailnodes have none.
    pub async fn legal_hold_changes(&self, after: u64) -> Result<Vec<LegalHoldChange>, AdminError> {
        let answer = self.any_node(READ_DEADLINE, |node, deadline| {
            let mut node = RetainedMailClient::new(node.channel.clone());
            let request = timed(ListLegalHoldChangesRequest { after }, deadline);
            async move { node.list_legal_hold_changes(request).await }
        });
        Ok(if_supported(answer.await)?.map(|answer| answer.changes).unwrap_or_default())
    }

    /// Creates a deleted mailbox, and returns the name to import its mail under; `None` if it needs no restore.
    pub async fn restore_deleted_mailbox(
        &self,
        request: &RestoreDeletedMailboxRequest,
    ) -> Result<Option<String>, AdminError> {
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let mut node = RetainedMailClient::new(node.channel.clone());
            let request = timed(request.clone(), deadline);
            async move { node.restore_deleted_mailbox(request).await }
        });
        let target = answer.await?.1.target;
        Ok((!target.is_empty()).then_some(target))
    }

    /// Adds a recoverable message, unless it was added before. `first` has everything but the body.
    pub async fn restore_deleted_message(
        &self,
        first: &DeletedMessagePiece,
        body: &[u8],
    ) -> Result<(), AdminError> {
        let answer = self.any_node(WRITE_DEADLINE, |node, deadline| {
            let (mut node, mut pieces) = (RetainedMailClient::new(node.channel.clone()), vec![first.clone()]);
            for piece in body.chunks(PIECE_BYTES) {
                pieces.push(DeletedMessagePiece { body: piece.to_vec(), ..Default::default() });
            }
            async move { node.restore_deleted_message(timed(tokio_stream::iter(pieces), deadline)).await }
        });
        answer.await.map(drop)
    }
}
