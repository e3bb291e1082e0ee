//! Notices that a disk has lost data that it had synced, which Raft assumes never happens. ADR 74.
//!
//! Nodes remember how far each other's logs have reached (`memory`), and compare their logs before they replicate or
//! vote (`exchange`). A node that has lost something doubts all its replicas (`doubt`), which then rejoin their groups.
//! If the comparison comes too late, it finds two histories, and keeps them apart (`fork`). `watch` saves and reports.

pub(crate) mod doubt;
pub(crate) mod exchange;
pub(crate) mod fork;
pub(crate) mod memory;
pub(crate) mod watch;
