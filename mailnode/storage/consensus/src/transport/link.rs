//! The connections to the peers, shared by all groups. Each peer has three lanes and one channel for unary calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};
use quorumail_proto::peer::forward_request::Kind;
use quorumail_proto::peer::{ForwardReply, ForwardRequest, LaneFrame, lane_frame, lane_reply};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::cluster::topology::Peer;
use crate::config::Connector;
use crate::health::link_health::LinkHealth;
use crate::health::peer_status::PeerPulse;
use crate::health::unreadable::Unreadable;
use crate::machine::{GroupId, NodeId, StateMachine};
use crate::metrics::Counters;
use crate::snapshots::snapshot_senders::SnapshotSenders;
use crate::strand::Strand;
use crate::transport::append_pacing::AppendPacer;
use crate::transport::clearance::Clearance;
use crate::transport::lane::{Calls, Lane, client, status_text};

/// Forwarded commands share the log's stream, and so its writes, while both lanes together have at most this many bytes
/// in flight. Beyond that, they and the appends could delay each other.
const SHARED_STREAM_BYTES: usize = 2 << 20;

/// Everything needed to talk to one peer.
pub(crate) struct Link {
    pub(crate) peer: Peer,
    connector: Arc<dyn Connector>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) log: Lane,
    pub(crate) pacer: Arc<AppendPacer>,
    pub(crate) heartbeats: Lane,
    commands: Lane,
    channel: Mutex<Option<Channel>>,
    /// The liveness of the peer's process.
    pub(crate) pulse: PeerPulse,
    /// The results of the probes.
    pub(crate) health: LinkHealth,
    /// The comparison of the logs.
    pub(crate) clearance: Clearance,
    /// When the peer last failed to answer the question that confirms a read.
    pub(crate) unanswered_question: Mutex<Option<Instant>>,
    /// Whether pulses to it have been started.
    pulsing: AtomicBool,
    /// Cancelled when the peer leaves the cluster, and when the node stops.
    pub(crate) stop: CancellationToken,
}

impl Link {
    fn new(
        peer: Peer,
        connector: Arc<dyn Connector>,
        counters: Arc<Counters>,
        strand: &Strand,
        stop: CancellationToken,
    ) -> Link {
        let lane = || Lane::new(peer.clone(), connector.clone(), counters.clone(), strand.clone());
        Link {
            log: lane(),
            heartbeats: lane(),
            commands: lane(),
            pacer: Arc::default(),
            channel: Mutex::new(None),
            pulse: PeerPulse::default(),
            health: LinkHealth::default(),
            clearance: Clearance::default(),
            unanswered_question: Mutex::new(None),
            pulsing: AtomicBool::new(false),
            stop,
            peer,
            connector,
            counters,
        }
    }

    /// A client over the channel for calls; connects on use.
    pub(crate) fn client(&self) -> Result<Calls, String> {
        Ok(client(self.peer.id, self.channel()?))
    }

    /// The channel for calls.
    pub(crate) fn channel(&self) -> Result<Channel, String> {
        let mut channel = self.channel.lock();
        if channel.is_none() {
            *channel = Some(self.fresh_channel()?);
        }
        Ok(channel.clone().expect("was just set"))
    }

    /// Whether the logs were compared with those of the peer's present process.
    pub(crate) fn is_compared(&self) -> bool {
        self.clearance.is_current(&self.pulse)
    }

    /// Whether the two replicas of the group may work together.
    pub(crate) fn is_clear(&self, group: GroupId) -> bool {
        self.is_compared() && !self.clearance.has_conflict(group)
    }

    /// Like [`Link::is_clear`], after a new comparison if one is needed.
    pub(crate) async fn clear(&self, group: GroupId) -> Result<(), String> {
        if !self.is_compared() {
            self.clearance.next_attempt().await;
            if !self.is_compared() {
                return Err(format!("node {} does not respond to the comparison of the logs", self.peer.id));
            }
        }
        match self.clearance.has_conflict(group) {
            true => Err(format!("node {} has another history of group {}", self.peer.id, group.0)),
            false => Ok(()),
        }
    }

    /// Forwards a command or a query to the peer.
    pub(crate) async fn forward(&self, request: ForwardRequest) -> Result<ForwardReply, String> {
        let _room = self.commands.room(request.payload.len()).await;
        // Queries keep to their own lane, because their replies can be large.
        let shares = request.kind() == Kind::Propose
            && self.log.in_flight() + self.commands.in_flight() <= SHARED_STREAM_BYTES;
        let request = lane_frame::Request::Forward(request);
        let sent = if shares { self.log.try_send(request) } else { Err(request) };
        let broke = || "the stream was interrupted".to_owned();
        let mut session = match sent {
            Ok(session) => session,
            Err(request) => {
                let session = self.commands.session(false).await?;
                let frame = LaneFrame { session: session.id, request: Some(request) };
                session.frames().send(frame).await.map_err(|_| broke())?;
                session
            }
        };
        match session.replies.recv().await.ok_or_else(broke)?? {
            lane_reply::Answer::Forward(reply) => Ok(reply),
            _ => Err("unexpected response type".to_owned()),
        }
    }

    /// Returns true exactly once; that caller starts the pulses and the probes.
    pub(crate) fn begin_pulse(&self) -> bool {
        !self.pulsing.swap(true, Ordering::AcqRel)
    }

    /// A client over a channel of its own; connects on use.
    pub(crate) fn fresh_client(&self) -> Result<Calls, String> {
        Ok(client(self.peer.id, self.fresh_channel()?))
    }

    /// A channel that nothing else uses; connects on use.
    pub(crate) fn fresh_channel(&self) -> Result<Channel, String> {
        self.connector.channel(&self.peer).map_err(|error| error.to_string())
    }

    /// Whether appends or forwarded requests wait for the peer's reply.
    pub(crate) fn has_unanswered_requests(&self) -> bool {
        self.log.in_flight() + self.commands.in_flight() > 0
    }

    /// A channel for the offers of one snapshot; connects on use.
    pub(crate) fn offer_channel(&self) -> Result<Channel, String> {
        self.connector.channel(&self.peer).map_err(|error| error.to_string())
    }

    /// Records a failed call. After a transport failure the next call uses a new channel, which picks up renewed
    /// certificates and a changed address.
    pub(crate) fn failed(&self, status: &tonic::Status) -> String {
        if matches!(status.code(), tonic::Code::Unavailable | tonic::Code::Unknown) {
            self.counters.peer_failed();
            self.channel.lock().take();
        }
        status_text(status)
    }
}

/// The links to all peers.
pub(crate) struct Links {
    links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    stop: CancellationToken,
    connector: Arc<dyn Connector>,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) sending: SnapshotSenders,
    pub(crate) unreadable: Arc<Unreadable>,
    /// Runs the lanes and the engines of all groups.
    pub(crate) strand: Strand,
}

impl Links {
    pub(crate) fn new(
        node: NodeId,
        peers: &[Peer],
        connector: Arc<dyn Connector>,
        machine: Arc<dyn StateMachine>,
        counters: Arc<Counters>,
        sending: SnapshotSenders,
        stop: CancellationToken,
    ) -> Links {
        let unreadable = Arc::new(Unreadable::new(counters.clone()));
        let links = Links {
            links: RwLock::default(),
            connector,
            machine,
            counters,
            sending,
            unreadable,
            strand: Strand::default(),
            stop,
        };
        links.set(node, peers);
        links
    }

    /// Updates the links to match `peers`. Links whose address is unchanged are kept.
    pub(crate) fn set(&self, node: NodeId, peers: &[Peer]) {
        let mut links = self.links.write();
        links.retain(|id, link| {
            let stays = peers.iter().any(|peer| peer.id == *id && peer.address == link.peer.address);
            if !stays {
                link.stop.cancel();
            }
            stays
        });
        for peer in peers.iter().filter(|peer| peer.id != node) {
            let new = || {
                let stop = self.stop.child_token();
                Arc::new(Link::new(
                    peer.clone(),
                    self.connector.clone(),
                    self.counters.clone(),
                    &self.strand,
                    stop,
                ))
            };
            links.entry(peer.id).or_insert_with(new);
        }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.read().get(&node).cloned()
    }

    /// Bytes of commands sent to all peers and not yet answered.
    pub(crate) fn in_flight(&self) -> usize {
        self.links.read().values().map(|link| link.log.in_flight()).sum()
    }

    /// Sends the next pulse to every peer immediately.
    pub(crate) fn hurry(&self) {
        self.links.read().values().for_each(|link| link.pulse.hurry.notify_one());
    }

    pub(crate) fn all(&self) -> Vec<Arc<Link>> {
        self.links.read().values().cloned().collect()
    }
}
