//! Exchanges message bodies between the replicas of a group, to repair those that are corrupt or missing.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_proto::peer::BodyRequest;

use crate::api::node::Consensus;
use crate::components::Components;
use crate::machine::{GroupId, NodeId};
use crate::replica::group::Group;
use crate::runtime::offload;
use crate::storage::log_reader::command_at;

/// How long a request for a body waits until this replica has applied the body's entry.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// What another replica has of a body.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum BodyAnswer {
    /// The bytes, which have passed that node's checksum.
    Found(Bytes),
    /// It has no such body.
    Absent,
    /// Why it cannot read the body either.
    Unreadable(String),
}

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
            match self.ask_for_body(from, group, index, within).await? {
                BodyAnswer::Found(body) => Ok(Some(body)),
                BodyAnswer::Absent => Ok(None),
                BodyAnswer::Unreadable(reason) => Err(reason),
            }
        })
    }

    /// Like [`Consensus::fetch_body`].
    ///
    /// # Errors
    /// When the node does not respond in time or holds no replica, so that it is unknown what it has.
    pub fn ask_for_body(
        &self,
        from: NodeId,
        group: GroupId,
        index: u64,
        within: Duration,
    ) -> BoxFuture<'_, Result<BodyAnswer, String>> {
        Box::pin(async move {
            let link = self.0.core.links.get(from).ok_or_else(|| format!("node {from} is not configured"))?;
            let mut client = link.client()?;
            let asked = client.fetch_body(BodyRequest { group: group.0, index });
            match tokio::time::timeout(within, asked).await {
                Ok(Ok(reply)) => Ok(reply.into_inner().body.map_or(BodyAnswer::Absent, BodyAnswer::Found)),
                Ok(Err(status)) if status.code() == tonic::Code::DataLoss => {
                    Ok(BodyAnswer::Unreadable(link.failed(&status)))
                }
                Ok(Err(status)) => Err(link.failed(&status)),
                Err(_) => Err(format!("no response within {within:?}")),
            }
        })
    }
}

/// Reads a body of a local replica for a peer.
pub(crate) async fn for_peer(node: &Components, group: &Group, index: u64) -> Result<Option<Bytes>, String> {
    // A leader applies an entry, and may fail to read its body, before its followers hear of the commit. A replica that
    // needs a snapshot would wait in vain for each of many bodies.
    let next = group.applied.borrow().next_index();
    if group.stalled_at.load(Relaxed) != next
        && tokio::time::timeout(APPLY_TIMEOUT, group.wait_applied(index)).await.is_err()
    {
        group.stalled_at.store(next, Relaxed);
    }
    let _turn = node.body_reads.acquire().await.map_err(|error| error.to_string())?;
    let (id, machine, journal) = (group.id, node.core.machine.clone(), node.core.journal.clone());
    let (next, level) = {
        let applied = group.applied.borrow();
        (applied.next_index(), applied.level)
    };
    // That snapshot would replace the log, which may have the last copy.
    let unapplied = group.log.position(index).filter(|_| index >= next);
    let read = move || match unapplied {
        Some(record) => {
            let command = command_at(&journal, record).map_err(|error| error.to_string())?;
            Ok(command.and_then(|command| machine.unapplied_body(level, &command)))
        }
        None => machine.body(id, index).map_err(|error| error.to_string()),
    };
    offload(read).await.map_err(|error| error.to_string())?
}
