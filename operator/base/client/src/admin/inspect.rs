//! Calls for what the directory holds for single addresses.

use std::time::Duration;

use futures::future::join_all;
use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    AddressState, GetAddressesRequest, GetAddressesResponse, inspect_client::InspectClient,
};
use tonic::transport::Channel;

use super::{AdminClient, AdminError, MAX_ANSWER, Node, READ_DEADLINE, timed};

/// Addresses in one call.
const ADDRESS_BATCH: usize = 500;

fn inspect(node: &Node) -> InspectClient<Channel> {
    InspectClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER)
}

impl AdminClient {
    /// The current state of each address, in the order asked. Needs a quorum of the directory.
    #[boxed]
    pub async fn addresses(&self, addresses: &[String]) -> Result<GetAddressesResponse, AdminError> {
        let mut all = GetAddressesResponse::default();
        for batch in addresses.chunks(ADDRESS_BATCH) {
            let (node, answer) = self
                .any_node(READ_DEADLINE, |node, deadline| {
                    let request = GetAddressesRequest { addresses: batch.to_vec(), current: true };
                    let mut node = inspect(node);
                    async move { node.get_addresses(timed(request, deadline)).await }
                })
                .await?;
            if answer.addresses.len() != batch.len() {
                let message = format!("{} results for {} addresses", answer.addresses.len(), batch.len());
                return Err(AdminError::Contract { node: self.nodes[node].address.clone(), message });
            }
            all.addresses.extend(answer.addresses);
            all.expects_accounts = answer.expects_accounts;
        }
        Ok(all)
    }

    /// An address as each node sees it, by node number. Needs no quorum, and leaves out nodes that do not answer
    /// within `timeout`.
    pub async fn address_on_each_node(&self, address: &str, timeout: Duration) -> Vec<(usize, AddressState)> {
        let asked = self.nodes.iter().enumerate().map(|(number, node)| {
            let request = GetAddressesRequest { addresses: vec![address.to_owned()], current: false };
            let mut node = inspect(node);
            async move {
                let answer = tokio::time::timeout(timeout, node.get_addresses(timed(request, timeout))).await;
                Some((number, answer.ok()?.ok()?.into_inner().addresses.pop()?))
            }
        });
        join_all(asked.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }
}
