//! Calls for the key-value data of mailboxes. `mailbox_data.proto` documents them.

use quorumail_proto::admin::{
    RestoreMailboxDataRequest, RestoreMailboxDataResponse, mailbox_data_client::MailboxDataClient,
};

use super::{AdminClient, AdminError, WRITE_DEADLINE, timed};

impl AdminClient {
    /// Adds the records that a mailbox lacks. May be repeated.
    pub async fn restore_mailbox_data(
        &self,
        request: &RestoreMailboxDataRequest,
    ) -> Result<RestoreMailboxDataResponse, AdminError> {
        self.any_node(WRITE_DEADLINE, |node, deadline| {
            let mut node = MailboxDataClient::new(node.channel.clone());
            let request = timed(request.clone(), deadline);
            async move { node.restore_mailbox_data(request).await }
        })
        .await
        .map(|(_, response)| response)
    }
}
