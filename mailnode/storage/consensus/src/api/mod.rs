//! The interfaces of a node: [`Consensus`](crate::Consensus) for the server, and [`PeerService`](crate::PeerService)
//! for the other nodes.

pub(crate) mod bodies;
pub(crate) mod clock;
pub(crate) mod committed;
pub(crate) mod forks;
pub(crate) mod health;
pub(crate) mod node;
pub(crate) mod partitions;
pub(crate) mod redundancy;
pub(crate) mod replica_logs;
pub(crate) mod retire;
pub(crate) mod service;
pub(crate) mod start_error;
pub(crate) mod status;
pub(crate) mod stopped;
