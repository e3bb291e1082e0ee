//! Calls for the rights on other users' folders. `sharing.proto` documents them.

use quorumail_proto::admin::{
    ListGrantsRequest, ListedGrant, RestoreAclRequest, RestoreAclResponse, sharing_client::SharingClient,
};

use super::{AdminClient, AdminError, MAX_ANSWER, READ_DEADLINE, WRITE_DEADLINE, timed};

impl AdminClient {
    /// What a mailbox grants to others, then what others grant to it.
    pub async fn list_grants(&self, address: &str) -> Result<Vec<ListedGrant>, AdminError> {
        let (_, response) = self
            .any_node(READ_DEADLINE, |node, deadline| {
                let mut node = SharingClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER);
                let request = timed(ListGrantsRequest { address: address.to_owned() }, deadline);
                async move { node.list_grants(request).await }
            })
            .await?;
        Ok(response.grants)
    }

    /// Adds the ACL entries of a backup to a mailbox. May be repeated.
    pub async fn restore_acl(&self, request: &RestoreAclRequest) -> Result<RestoreAclResponse, AdminError> {
        let (_, response) = self
            .any_node(WRITE_DEADLINE, |node, deadline| {
                let mut node = SharingClient::new(node.channel.clone());
                let request = timed(request.clone(), deadline);
                async move { node.restore_acl(request).await }
            })
            .await?;
        Ok(response)
    }
}
