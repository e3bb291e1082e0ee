//! The settings of a node: its identity, its peers, its timeouts and limits, and the transport options for peer
//! connections.

use std::ops::Range;
use std::time::Duration;

use futures::future::BoxFuture;
use tonic::transport::{Channel, Endpoint, Server};

use crate::cluster::level::{LEVELS, Levels};
use crate::cluster::topology::{Peer, Topology};
use crate::machine::NodeId;
use crate::transport::peer_stream::PeerConnection;

/// How many entries a replica may lag and still count as caught up; under load it always lags a little.
pub(crate) const CAUGHT_UP_LAG: u64 = 512;
/// A replica that lacks an entry for one to two of these periods is not in sync, however few entries it lacks. One
/// whose disk hangs still answers heartbeats.
pub(crate) const CAUGHT_UP_PERIOD: Duration = Duration::from_secs(3);

/// How much applied log is retained for lagging followers. Entries beyond either bound are purged, and a follower that
/// still needs them gets a snapshot.
///
/// The byte limit applies to the whole node and is counted in journal segments: it bounds the replay at startup, and
/// idle groups must not pin old segments. A follower needs the entries written during its restart. 1 GiB is most of a
/// minute at 20 MB/s, which is more than such a cluster sustains, and hours of an ordinary day. After a longer absence
/// a snapshot costs no more, and its bodies are on this disk anyway.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRetention {
    /// Entries per group; each takes about 40 bytes of memory.
    pub entries: u64,
    /// Bytes of the node's journal, by length of its segments; the newest segment is always kept.
    pub bytes: u64,
}

/// Settings of a node's consensus.
#[derive(Debug, Clone)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// Cluster id. Nodes with another one are refused, so that two clusters whose addresses were mixed up never merge.
    pub cluster: String,
    /// The version that is reported to peers.
    pub version: String,
    /// The format levels that this program reads and writes; by default those of 0.1.0.
    pub levels: Levels,
    /// The last level passed to [`StateMachine::reach_level`](crate::StateMachine::reach_level) on this disk; on an
    /// empty disk, the lowest of `levels`.
    pub level: u32,
    /// All nodes, as this one knows them when it starts.
    pub topology: Topology,
    /// Number of partitions that the cluster is created with: groups 1 to this. Group 0 always exists. It stays the
    /// same when the cluster [grows](crate::Consensus::grow).
    pub partitions: u32,
    /// Voters per partition; fewer when there are fewer nodes.
    pub replicas: usize,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// A silent leader counts as lost after the end of this range, and elections then start after a random delay within
    /// it.
    pub election_timeout: Range<Duration>,
    /// How much applied log is kept.
    pub log_retention: LogRetention,
    /// The most log that is retained on request; see [`Consensus::want_log`](crate::Consensus::want_log).
    pub wanted_log: LogRetention,
    /// How often the state machine is made durable and the log before it purged.
    pub checkpoint_interval: Duration,
    /// Recent log entries kept in memory, all groups of the node together, in bytes.
    pub cache_bytes: u64,
    /// Commands being proposed through this node at once, in bytes. More must wait.
    pub proposal_bytes: usize,
    /// Snapshots that this node sends at once; each may take some 8 MiB of memory, more while a body of more than 1 MiB
    /// is under way.
    pub snapshots_at_once: usize,
    /// The rate limit, in bytes per second, that all snapshots sent by this node share.
    pub snapshot_bytes_per_second: u64,
    /// Whether leadership returns to a group's preferred leader when it is healthy again, and moves away from a node
    /// whose disk or links are worse than another's.
    pub balance: bool,
}

impl Config {
    /// The defaults of production.
    pub fn new(
        node: NodeId,
        cluster: impl Into<String>,
        topology: impl Into<Topology>,
        partitions: u32,
        replicas: usize,
    ) -> Config {
        Config {
            node,
            cluster: cluster.into(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            levels: LEVELS,
            level: LEVELS.min,
            topology: topology.into(),
            partitions,
            replicas,
            heartbeat: Duration::from_millis(100),
            election_timeout: Duration::from_millis(350)..Duration::from_millis(500),
            log_retention: LogRetention { entries: 50_000, bytes: 1 << 30 },
            wanted_log: LogRetention { entries: 1_000_000, bytes: 8 << 30 },
            checkpoint_interval: Duration::from_secs(30),
            cache_bytes: 128 << 20,
            proposal_bytes: 128 << 20,
            snapshots_at_once: 2,
            snapshot_bytes_per_second: 64 << 20,
            balance: true,
        }
    }

    /// The interval between the pulses that each node sends to each peer. In production it is half a lease, and
    /// the interval of the node's other frequent checks, so that they share a wake-up.
    pub(crate) fn pulse_interval(&self) -> Duration {
        self.heartbeat * 5 / 2
    }

    /// How long a leader waits for the reply to a heartbeat. Replies renew its lease and confirm reads, so this must
    /// tolerate a slow network and busy nodes. The engine requires it to be below the election timeout.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        self.election_timeout.start * 6 / 7
    }

    /// How long a probe may take: 1.5 s in production, which a busy node or a link between continents keeps.
    pub(crate) fn probe_timeout(&self) -> Duration {
        (self.lease() * 3).max(Duration::from_millis(1500))
    }

    /// A leader that has heard from a majority within this time is sure that no other one has been elected.
    pub(crate) fn lease(&self) -> Duration {
        self.election_timeout.end
    }
}

/// Why a peer cannot be called at all, as opposed to not responding.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach node {node}: {reason}")]
pub struct ConnectError {
    /// The peer's id.
    pub node: NodeId,
    /// The cause, as text.
    pub reason: String,
}

/// How to reach a peer. Called again after every loss of a connection, so renewed certificates take effect.
pub trait Connector: Send + Sync + 'static {
    /// A channel that connects when it is first used. Build it on [`endpoint`], which has the settings that
    /// consensus relies on to notice a lost peer quickly.
    fn channel(&self, peer: &Peer) -> Result<Channel, ConnectError>;

    /// Connects for a lane and negotiates its transport; the caller limits the time. The default is always gRPC.
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<LaneTransport, ConnectError>> {
        Box::pin(std::future::ready(self.channel(peer).map(LaneTransport::Grpc)))
    }
}

/// The transport of a lane, which carries appends, heartbeats or forwarded commands to one peer.
pub enum LaneTransport {
    /// A connection that the peer passes to [`Consensus::accept_stream`](crate::Consensus::accept_stream).
    Stream(Box<dyn PeerConnection>),
    /// A gRPC channel, for a peer that does not support peer streams.
    Grpc(Channel),
}

/// The lowest rate at which a node is expected to receive, store and apply commands.
const MIN_BYTES_PER_SECOND: u64 = 1 << 20;

/// The time that a timeout allows for this many bytes. Without it, a large command on a slow network or an overloaded
/// node times out on every attempt, and each attempt adds to the load.
pub(crate) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1000 / MIN_BYTES_PER_SECOND)
}

/// A peer that does not accept a connection in this time counts as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1000);
/// The interval and the timeout of pings on a connection. A silently lost peer is detected within their sum.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// HTTP/2 flow control: large enough that one append of a large body does not wait for window updates.
const STREAM_WINDOW: u32 = 8 << 20;
const CONNECTION_WINDOW: u32 = 32 << 20;

/// Adds the settings that every channel to a peer needs: short connect timeout, keepalive, large windows, no delay.
pub fn endpoint(endpoint: Endpoint) -> Endpoint {
    endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .tcp_keepalive(Some(KEEPALIVE_INTERVAL))
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
}

/// Adds the settings that the server of the peer service needs: keepalive and large windows. The listener must set
/// TCP_NODELAY on accepted sockets.
pub fn server(server: Server) -> Server {
    server
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
}
