//! Carries Raft messages between nodes: their encoding, the connections that all groups share, and the batching and
//! pacing of appends. The server side is [`crate::api::service`].

pub(crate) mod append_pacing;
pub(crate) mod batches;
pub(crate) mod clearance;
pub(crate) mod commit_deferral;
pub(crate) mod handshake;
pub(crate) mod lane;
pub(crate) mod link;
pub(crate) mod network;
pub(crate) mod peer_stream;
pub(crate) mod wire;
