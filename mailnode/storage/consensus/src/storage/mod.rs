//! The Raft logs in the node's journal: their records, recovery at start, checkpoints and purging, and the first
//! records of a cluster that starts from loaded state or from a minority of its replicas.

pub(crate) mod checkpoint;
pub(crate) mod contents;
pub(crate) mod forced_log;
pub(crate) mod log;
pub(crate) mod log_reader;
pub(crate) mod open;
pub(crate) mod rebuild;
pub(crate) mod record;
pub(crate) mod seed;
pub(crate) mod terms;
pub(crate) mod tip;
