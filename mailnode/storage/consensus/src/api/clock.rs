//! The cluster's time, as this node knows it. ADR 64.

use std::sync::Arc;
use std::time::SystemTime;

use crate::api::node::Consensus;
use crate::health::clock::Clocks;

/// This node's wall clock, corrected by those of its peers. It does not keep the node alive. Clones share it.
#[derive(Debug, Clone)]
pub struct ClusterClock(Arc<Clocks>);

/// One reading of a [`ClusterClock`].
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ClusterTime {
    /// The best estimate of the time. It can go back.
    pub now: SystemTime,
    /// Whether data may expire by it: a majority of the clocks agrees, or the only clock has not jumped.
    pub is_trusted: bool,
    /// The time that has certainly come: `now`, but without a jump ahead that no other clock has confirmed.
    pub due: SystemTime,
}

impl ClusterClock {
    /// The current time.
    pub fn read(&self) -> ClusterTime {
        let (now, is_trusted, due) = self.0.time();
        ClusterTime { now, is_trusted, due }
    }
}

impl Consensus {
    /// The clock for everything that is recorded or decided on this node.
    pub fn clock(&self) -> ClusterClock {
        ClusterClock(Arc::clone(&self.0.core.clocks))
    }
}
