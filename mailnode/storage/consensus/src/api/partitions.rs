//! The number of partitions of a running cluster: reading it, watching it and raising it.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::api::node::Consensus;
use crate::api::status::{self, GroupStatus};
use crate::cluster::growth::{GrowError, PartitionCount};

impl Consensus {
    /// The number of partitions in use, as of this node's directory replica. It only grows.
    pub fn partitions(&self) -> u32 {
        self.0.core.layout().active
    }

    /// [`Consensus::partitions`], and every later value.
    pub fn watch_partitions(&self) -> watch::Receiver<u32> {
        self.0.growth.count.subscribe()
    }

    /// The number of partitions, with the state of its growth.
    pub fn partition_count(&self) -> PartitionCount {
        let layout = self.0.core.layout();
        let step = self.0.coordinator.growth_step().filter(|_| layout.active < layout.target);
        PartitionCount { initial: layout.initial, active: layout.active, target: layout.target, step }
    }

    /// Like [`Consensus::status`], but with the partitions that are not in use yet, as far as this node knows.
    pub fn status_of_all_replicas(&self) -> Vec<GroupStatus> {
        self.0.core.groups().iter().map(|group| status::status_of(&self.0.core, group)).collect()
    }

    /// Requests that the cluster have this many partitions, and returns once the request is durable. The cluster then
    /// founds the new partitions by itself, whichever nodes fail meanwhile. Repeating a request has no effect.
    ///
    /// # Errors
    /// See [`GrowError`].
    pub fn grow(&self, partitions: u32, within: Duration) -> BoxFuture<'_, Result<(), GrowError>> {
        Box::pin(self.0.growth.request(partitions, within))
    }
}
