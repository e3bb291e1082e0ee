//! The call that starts and reports the rebuild of a node's full-text index.

use quorumail_opaque::boxed;
use quorumail_proto::{
    admin::{SearchIndexRequest, SearchIndexStatus, search_index_client::SearchIndexClient},
    message,
};

use super::{AdminClient, AdminError, WRITE_DEADLINE, timed};

impl AdminClient {
    /// The state of one node's index, after starting or stopping its `rebuild`.
    #[boxed]
    pub async fn search_index(
        &self,
        node: usize,
        rebuild: Option<bool>,
    ) -> Result<SearchIndexStatus, AdminError> {
        let channel = self.nodes.get(node).map(|node| node.channel.clone());
        self.one(node, WRITE_DEADLINE, |_, deadline| async move {
            let mut node =
                SearchIndexClient::new(channel.ok_or_else(|| tonic::Status::not_found("no such node"))?);
            node.manage_search_index(timed(message!(SearchIndexRequest { rebuild }), deadline)).await
        })
        .await
    }
}
