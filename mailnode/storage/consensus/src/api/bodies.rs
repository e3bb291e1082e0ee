//! Fetches message bodies from the other replicas of a group, to repair bodies that are corrupt on this node.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_proto::peer::BodyRequest;

use crate::api::node::Consensus;
use crate::machine::{GroupId, NodeId};

impl Consensus {
    /// The other nodes that hold a replica of the group, its leader first; empty when there is no replica here.
    pub fn other_replicas(&self, group: GroupId) -> Vec<NodeId> {
        let Some(held) = self.0.core.group(group) else { return Vec::new() };
        let leader = held.leader.borrow().node;
        let mut others: Vec<NodeId> = held.membership().nodes().map(|(node, _)| *node).collect();
        others.retain(|node| *node != self.0.core.config.node);
        others.sort_unstable_by_key(|node| (Some(*node) != leader, *node));
        others
    }

    /// Fetches the body of the command at a log index from another node's replica; `None` if that replica has no such
    /// body. The bytes have passed that node's checksum; the caller knows the expected length.
    ///
    /// # Errors
    /// When the node does not respond in time, holds no replica, or cannot read the body either.
    pub fn fetch_body(
        &self,
        from: NodeId,
        group: GroupId,
        index: u64,
        within: Duration,
    ) -> BoxFuture<'_, Result<Option<Bytes>, String>> {
        Box::pin(async move {
            let link = self.0.core.links.get(from).ok_or_else(|| format!("node {from} is not configured"))?;
            let mut client = link.client()?;
            let asked = client.fetch_body(BodyRequest { group: group.0, index });
            match tokio::time::timeout(within, asked).await {
                Ok(Ok(reply)) => Ok(reply.into_inner().body),
                Ok(Err(status)) => Err(link.failed(&status)),
                Err(_) => Err(format!("no response within {within:?}")),
            }
        })
    }
}
