//! Initialises the groups of a new cluster, without initialising again a group that already exists on another node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::machine::NodeId;
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::transport::handshake::Handshake;

/// The interval between polls of the other voters while a group may need to be bootstrapped.
const BOOTSTRAP_PAUSE: Duration = Duration::from_millis(100);

/// Initialises a group, unless it already exists somewhere. Only one node may initialise a given group.
///
/// Enough other nodes must first report that they do not know the group for one of them to know it if it existed. While
/// the topology has never changed, that is a majority of its voters, excluding this node, which may have lost its disk.
/// After a change the group could be anywhere, so all nodes must report it.
pub(crate) async fn bootstrap(core: Arc<Core>, handshake: Arc<Handshake>, group: Arc<Group>) {
    let voters = &core.founding[&group.id].voters;
    loop {
        if group.log.is_initialised() {
            return;
        }
        let topology = core.topology();
        let mut others = if topology.is_original() { voters.clone() } else { topology.ids() };
        others.retain(|other| *other != core.config.node);
        let needed =
            if topology.is_original() { (voters.len() / 2 + 1).min(others.len()) } else { others.len() };
        let replies = futures::future::join_all(others.iter().map(|other| handshake.hello(*other))).await;
        let replies: Vec<_> = replies.into_iter().flatten().collect();
        if let Some(reply) = replies.iter().find(|reply| reply.initialised.contains(&group.id.0)) {
            tracing::info!(
                group = group.id.0,
                known_to = reply.node,
                "the group exists; waiting for its leader"
            );
            return;
        }
        // One of them may just have reported a newer topology, with other nodes to ask.
        if replies.len() >= needed && core.topology().generation == topology.generation {
            break;
        }
        tokio::time::sleep(BOOTSTRAP_PAUSE).await;
    }
    group.log.prove().await;
    let members: BTreeMap<NodeId, openraft::EmptyNode> =
        voters.iter().map(|voter| (*voter, openraft::EmptyNode {})).collect();
    match group.raft.initialize(members).await {
        Ok(()) => tracing::info!(group = group.id.0, ?voters, "initialised the group"),
        Err(error) => tracing::info!(group = group.id.0, %error, "did not initialise the group"),
    }
    core.let_elect(&group);
}
