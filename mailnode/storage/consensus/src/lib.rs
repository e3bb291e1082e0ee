//! Raft groups on top of the node's journal and the peer transport.
//!
//! Group 0 (the directory: up to five voters, with every other node as a learner) and the partitions (three voters
//! each, spread over the nodes) share one journal and the connections to each peer. The crate knows nothing about mail:
//! commands, queries and responses are bytes. No other crate imports openraft.
//!
//! The set of nodes is a [`Topology`], which can change at run time ([`Consensus::reconfigure`]). The leader of the
//! directory plans the placement of the groups, and the leader of each group changes its membership accordingly.
//! Partitions can be added at run time as well ([`Consensus::grow`]).
//!
//! [`open_log`] replays the journal, [`Consensus::start`] starts the groups, and [`Consensus::peer_service`] and
//! [`Consensus::accept_stream`] serve the other nodes. [`Consensus::propose`] returns once the command is on the disks
//! of a majority and has been applied. [`Consensus::query`] reads a state that contains everything acknowledged before
//! the call. [`Consensus::fetch_body`] and [`Consensus::retire_log`] repair corruption on this node's disk.
//!
//! # Structure
//!
//! The folders group the modules by concern: `storage`, `transport`, `replica`, `snapshots`, `requests`, `cluster`,
//! `health`, `witness` and `api`. Across them, imports run one way, from the later layers of this list to the earlier
//! ones.
//!
//! 1. Storage, transport and plain state: `log`, `adapter`, `peer_stream`, `lane`, `link`, `network`, `group` and what
//!    they use.
//! 2. `node_core`: the state that the whole node shares.
//! 3. Components and tasks, which own their state and borrow the core: `propose`, `replicas`, `checkpoint`,
//!    `coordinator`, `growth`, `handshake`, `level_upgrade`, `leadership`, `liveness`, `quiescence` and others.
//! 4. `components` assembles them, and `background` spawns their tasks.
//! 5. The interfaces: `service` for peers; `node`, `bodies`, `committed`, `partitions` and `retire` for the server.

mod api;
mod background;
mod cluster;
mod components;
mod config;
mod health;
mod machine;
mod metrics;
mod node_core;
mod replica;
mod requests;
mod runtime;
mod short_work;
mod snapshots;
mod storage;
mod strand;
mod transport;
mod types;
mod witness;

pub use api::bodies::BodyAnswer;
pub use api::clock::{ClusterClock, ClusterTime};
pub use api::committed::{CommittedError, CommittedLog};
pub use api::node::Consensus;
pub use api::redundancy::NoIntactMajority;
pub use api::replica_logs::ReplicaLog;
pub use api::service::PeerService;
pub use api::start_error::StartError;
pub use api::status::GroupStatus;
pub use api::stopped::SkipError;
pub use cluster::coordinator::{GroupProgress, Progress};
pub use cluster::growth::{GrowError, MAX_GROWN_PARTITIONS, PartitionCount};
pub use cluster::level::{
    FIRST_LEVEL, FORWARDING_LEVEL, GROWTH_LEVEL, LEVELS, LevelError, Levels, RESTORING_LEVEL, RETIRING_LEVEL,
};
pub use cluster::placement::{Current, DIRECTORY_VOTERS, Placement, founding, placement};
pub use cluster::topology::{MAX_NODES, Peer, Topology, TopologyError};
pub use config::{Config, ConnectError, Connector, LaneTransport, LogRetention, endpoint, server};
pub use health::availability::Writes;
pub use health::problems::{Problem, ProblemKind};
pub use machine::{
    BodyClaimer, Committed, GroupId, MachineError, NodeId, SnapshotReader, SnapshotWriter, StateMachine,
};
pub use metrics::{GroupMetrics, LATENCY_BUCKETS_US, LaneCounts, Metrics, PeerTraffic};
pub use replica::adapter::applied_index;
pub use requests::propose::{MAX_COMMAND_BYTES, ProposeError};
pub use requests::read_point::ReadPoint;
pub use runtime::offload;
#[cfg(feature = "simulation")]
pub use runtime::seed_random_numbers;
pub use storage::forced_log::ForcedLog;
pub use storage::open::{OpenError, RecoveredLog, open_log, open_log_on, open_log_on_with, open_log_with};
pub use storage::rebuild::PurgedLogs;
pub use storage::record::{COMMAND_OFFSET, command_index};
pub use storage::seed::Seed;
pub use transport::peer_stream::{PEER_STREAM_PROTOCOL, PeerConnection};
pub use transport::wire::MAX_MESSAGE_BYTES;
