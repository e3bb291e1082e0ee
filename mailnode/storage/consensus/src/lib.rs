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
//! Imports run one way, from the later layers of this list to the earlier ones.
//!
//! 1. Storage, transport and plain state: `log`, `adapter`, `peer_stream`, `lane`, `link`, `network`, `group` and what
//!    they use.
//! 2. `node_core`: the state that the whole node shares.
//! 3. Components and tasks, which own their state and borrow the core: `propose`, `replicas`, `checkpoint`,
//!    `coordinator`, `growth`, `handshake`, `level_upgrade`, `leadership`, `liveness`, `quiescence` and others.
//! 4. `components` assembles them, and `background` spawns their tasks.
//! 5. The interfaces: `service` for peers; `node`, `bodies`, `committed`, `partitions` and `retire` for the server.

mod adapter;
mod append_pacing;
mod availability;
mod background;
mod batches;
mod bodies;
mod bootstrap;
mod checkpoint;
mod commit_deferral;
mod committed;
mod components;
mod config;
mod coordinator;
mod disk_health;
mod failover;
mod fatal;
mod group;
mod growth;
mod growth_plan;
mod handshake;
mod lane;
mod layout;
mod leadership;
mod level;
mod level_upgrade;
mod link;
mod liveness;
mod log;
mod machine;
mod membership;
mod metrics;
mod network;
mod node;
mod node_core;
mod open;
mod partitions;
mod peer_status;
mod peer_stream;
mod placement;
mod propose;
mod query_pool;
mod quiescence;
mod quiescence_state;
mod rate_limit;
mod read_point;
mod read_quorum;
mod record;
mod rejoin;
mod replica_tasks;
mod replicas;
mod retire;
mod runtime;
mod seed;
mod service;
mod slow_disk;
mod snapshot_in;
mod snapshot_out;
mod snapshot_senders;
mod snapshot_slot;
mod start_error;
mod status;
mod survey;
mod topology;
mod types;
mod unreadable;
mod wire;

pub use adapter::applied_index;
pub use availability::Writes;
pub use committed::{CommittedError, CommittedLog};
pub use config::{Config, ConnectError, Connector, LaneTransport, LogRetention, endpoint, server};
pub use coordinator::{GroupProgress, Progress};
pub use growth::{GrowError, MAX_GROWN_PARTITIONS, PartitionCount};
pub use level::{
    FIRST_LEVEL, FORWARDING_LEVEL, GROWTH_LEVEL, LEVELS, LevelError, Levels, RESTORING_LEVEL, RETIRING_LEVEL,
};
pub use machine::{Committed, GroupId, MachineError, NodeId, SnapshotReader, SnapshotWriter, StateMachine};
pub use metrics::{GroupMetrics, LATENCY_BUCKETS_US, LaneCounts, Metrics, PeerTraffic};
pub use node::Consensus;
pub use open::{OpenError, RecoveredLog, open_log, open_log_on};
pub use peer_stream::{PEER_STREAM_PROTOCOL, PeerConnection};
pub use placement::{Current, DIRECTORY_VOTERS, Placement, founding, placement};
pub use propose::{MAX_COMMAND_BYTES, ProposeError};
pub use read_point::ReadPoint;
pub use record::{COMMAND_OFFSET, command_index};
pub use runtime::offload;
#[cfg(feature = "simulation")]
pub use runtime::seed_random_numbers;
pub use seed::Seed;
pub use service::PeerService;
pub use start_error::StartError;
pub use status::GroupStatus;
pub use topology::{MAX_NODES, Peer, Topology, TopologyError};
pub use wire::MAX_MESSAGE_BYTES;
