//! The call that adds partitions.

use std::time::Duration;

use quorumail_opaque::boxed;
use quorumail_proto::admin::{GrowPartitionsRequest, partitions_client::PartitionsClient};

use super::{AdminClient, AdminError, timed};

/// A little longer than a node waits for the directory.
const GROW_DEADLINE: Duration = Duration::from_secs(10);

impl AdminClient {
    /// Requests that the cluster have this many partitions. It then creates them by itself;
    /// [`Self::cluster_status`] reports the progress.
    #[boxed]
    pub async fn grow_partitions(&self, partitions: u32) -> Result<(), AdminError> {
        self.any_node(GROW_DEADLINE, |node, deadline| {
            let mut node = PartitionsClient::new(node.channel.clone());
            async move { node.grow(timed(GrowPartitionsRequest { partitions }, deadline)).await }
        })
        .await?;
        Ok(())
    }
}
