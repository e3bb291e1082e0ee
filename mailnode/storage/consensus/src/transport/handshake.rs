//! The client side of the Hello call, in which two nodes exchange their identity, format levels and topology.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorumail_proto::peer::{HelloReply, HelloRequest};
use tokio::time::{Instant, sleep_until};

use crate::cluster::level_upgrade::LevelUpgrade;
use crate::cluster::topology::{self, Topology, TopologyError};
use crate::machine::NodeId;
use crate::node_core::Core;

/// How long another node may take to answer Hello.
const HELLO_TIMEOUT: Duration = Duration::from_millis(1000);
/// The least time between the starts of two rounds of Hello to all nodes.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// The replies of all nodes that responded to one round of Hello.
struct Round {
    number: u64,
    started: Instant,
    replies: Arc<[HelloReply]>,
}

/// Sends Hello to peers.
pub(crate) struct Handshake {
    core: Arc<Core>,
    levels: Arc<LevelUpgrade>,
    /// Why the topology of each peer was last rejected. Bounded by the number of nodes in the current topology.
    refused: Mutex<BTreeMap<NodeId, TopologyError>>,
    rounds_started: AtomicU64,
    /// Locked while a round is in progress.
    last_round: tokio::sync::Mutex<Option<Round>>,
}

impl Handshake {
    pub(crate) fn new(core: Arc<Core>, levels: Arc<LevelUpgrade>) -> Handshake {
        Handshake {
            core,
            levels,
            refused: Mutex::default(),
            rounds_started: AtomicU64::new(0),
            last_round: tokio::sync::Mutex::default(),
        }
    }

    /// Asks all other nodes, and returns replies that were given after the call began. Concurrent callers share a
    /// round: otherwise the calls of a node with an empty disk would grow with its replicas times the nodes.
    pub(crate) async fn hello_all(&self) -> Arc<[HelloReply]> {
        let earlier = self.rounds_started.load(Ordering::SeqCst);
        let mut last = self.last_round.lock().await;
        if let Some(round) = last.as_ref() {
            if round.number > earlier {
                return round.replies.clone();
            }
            sleep_until(round.started + ROUND_INTERVAL).await;
        }
        let (number, started) = (self.rounds_started.fetch_add(1, Ordering::SeqCst) + 1, Instant::now());
        let mut others = self.core.topology().ids();
        others.retain(|other| *other != self.core.config.node);
        let replies = futures::future::join_all(others.iter().map(|other| self.hello(*other))).await;
        let replies: Arc<[HelloReply]> = replies.into_iter().flatten().collect();
        *last = Some(Round { number, started, replies: replies.clone() });
        replies
    }

    /// Asks a node for its identity and state; whichever side has the older topology adopts the newer one. Returns
    /// `None` if the node does not respond or belongs to another cluster.
    pub(crate) async fn hello(&self, node: NodeId) -> Option<HelloReply> {
        let reply = self.send_hello(node, None).await?;
        let mine = self.core.topology();
        if let Some(newer) = reply.topology.clone() {
            let adopted = topology::from_wire(newer).and_then(|newer| self.core.adopt(newer));
            self.warn_if_refused(node, adopted.err());
        } else {
            self.warn_if_refused(node, None);
        }
        if reply.topology.is_none() && reply.generation < mine.generation {
            return self.send_hello(node, Some(&mine)).await;
        }
        Some(reply)
    }

    /// Warns that a peer's topology was rejected; once, for as long as the error stays the same.
    fn warn_if_refused(&self, node: NodeId, error: Option<TopologyError>) {
        let mut refused = self.refused.lock();
        match error {
            None => drop(refused.remove(&node)),
            Some(error) if refused.get(&node) == Some(&error) => {}
            Some(error) => {
                tracing::warn!(node, %error, "rejected the topology of a peer");
                refused.insert(node, error);
            }
        }
    }

    async fn send_hello(&self, node: NodeId, topology_to_send: Option<&Topology>) -> Option<HelloReply> {
        let link = self.core.links.get(node)?;
        let mut client = link.client().ok()?;
        let request = HelloRequest {
            node: self.core.config.node,
            version: self.core.config.version.clone(),
            cluster: self.core.config.cluster.clone(),
            generation: self.core.topology().generation,
            fingerprint: self.core.topology().fingerprint(),
            topology: topology_to_send.map(topology::to_wire),
            level: self.levels.reached(),
            min_level: self.core.config.levels.min,
            max_level: self.core.config.levels.max,
        };
        match tokio::time::timeout(HELLO_TIMEOUT, client.hello(request)).await {
            Ok(Ok(reply)) => {
                let reply = reply.into_inner();
                if reply.cluster != self.core.config.cluster || reply.node != node {
                    return None;
                }
                // An unsupported level has already triggered the node's shutdown.
                self.levels.refuse_unknown(reply.level).ok()?;
                self.levels.warn_if_outdated(node, reply.max_level);
                Some(reply)
            }
            Ok(Err(status)) => {
                let reason = link.failed(&status);
                tracing::debug!(node, %reason, "hello call failed");
                None
            }
            Err(_) => None,
        }
    }
}
