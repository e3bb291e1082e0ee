//! The calls that compare an old volume with the cluster, and the way to a refused volume.

use std::time::Duration;

use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    AccountCandidates, FindAccountRequest, FindContentsRequest, FindQueuedRequest, GetLogDigestRequest,
    ListLostBodiesRequest, LostBodies, Presence, Presences, salvage_client::SalvageClient,
};
use tonic::transport::Channel;

use super::{AdminClient, AdminError, MAX_ANSWER, Node, READ_DEADLINE};

/// A search reads the index of a whole mailbox, and bodies that may be in cold storage.
const SEARCH_DEADLINE: Duration = Duration::from_secs(300);

fn client(node: &Node) -> SalvageClient<Channel> {
    SalvageClient::new(node.channel.clone()).max_decoding_message_size(MAX_ANSWER)
}

impl AdminClient {
    /// The connection to one node, for the service `OldVolume`. `None` if there is no such node.
    pub fn node_channel(&self, node: usize) -> Option<Channel> {
        self.nodes.get(node).map(|node| node.channel.clone())
    }

    /// The encoded digest of a group's log.
    #[boxed]
    pub async fn log_digest(&self, request: &GetLogDigestRequest) -> Result<Vec<u8>, AdminError> {
        let answer = self.any_node(SEARCH_DEADLINE, |node, _| {
            let (mut node, request) = (client(node), request.clone());
            async move { node.get_log_digest(request).await }
        });
        Ok(answer.await?.1.digest)
    }

    /// The accounts that have an id or an address.
    #[boxed]
    pub async fn find_account(&self, request: &FindAccountRequest) -> Result<AccountCandidates, AdminError> {
        let answer = self.any_node(READ_DEADLINE, |node, _| {
            let (mut node, request) = (client(node), request.clone());
            async move { node.find_account(request).await }
        });
        Ok(answer.await?.1)
    }

    /// Whether a mailbox has, or has had, each of some messages.
    #[boxed]
    pub async fn find_contents(&self, request: &FindContentsRequest) -> Result<Vec<Presence>, AdminError> {
        let answer = self.any_node(SEARCH_DEADLINE, |node, _| {
            let (mut node, request) = (client(node), request.clone());
            async move { node.find_contents(request).await }
        });
        self.presences(answer.await?, request.contents.len())
    }

    /// Whether a partition has, or has had, each of some queue entries or list posts.
    #[boxed]
    pub async fn find_queued(&self, request: &FindQueuedRequest) -> Result<Vec<Presence>, AdminError> {
        let answer = self.any_node(SEARCH_DEADLINE, |node, _| {
            let (mut node, request) = (client(node), request.clone());
            async move { node.find_queued(request).await }
        });
        self.presences(answer.await?, request.ids.len())
    }

    /// The bodies that one node cannot read.
    #[boxed]
    pub async fn lost_bodies(&self, node: usize) -> Result<LostBodies, AdminError> {
        let missing = || AdminError::Unreachable(format!("mailnode {node} does not exist"));
        let mut client = client(self.nodes.get(node).ok_or_else(missing)?);
        let call = move |_, _| async move { client.list_lost_bodies(ListLostBodiesRequest::default()).await };
        self.one(node, SEARCH_DEADLINE, call).await
    }

    fn presences(
        &self,
        (node, answer): (usize, Presences),
        asked: usize,
    ) -> Result<Vec<Presence>, AdminError> {
        let presences: Vec<Presence> = answer.presences().collect();
        if presences.len() != asked {
            let message = format!("{} results for {asked} items", presences.len());
            return Err(AdminError::Contract { node: self.nodes[node].address.clone(), message });
        }
        Ok(presences)
    }
}
