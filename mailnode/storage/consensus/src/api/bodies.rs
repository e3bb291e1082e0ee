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

    /// The body that the command at a log index brought, from another node's replica; none when that one has none of that
    /// name. What comes is what stood on that node's disk under a checksum; the caller knows how long it must be.
    ///
    /// # Errors
    /// In words, when the node does not answer in time, holds no replica, or cannot read it either.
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
