//! Runs the [driver of a takeover](quorumail_mover::takeover) on this node.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_access::groups::{self, Groups};
use quorumail_backup::{Lineage, Origin};
use quorumail_consensus::GroupId;
use quorumail_mover::takeover::{self, Successor};
use quorumail_store::{Applied, Directory, Founding, HistoryStep, Operation};

use crate::history;

/// For each command and query.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns once the cluster has the identity `successor`. Every node awaits this before it serves or changes mail.
pub fn run(groups: &Groups, successor: Founding, new_uid_validity: bool) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        if groups.directory().founding() != Some(successor) {
            takeover::run(&LocalNode(groups), successor, new_uid_validity).await;
        }
    })
}

/// Enters the generation of `lineage` in all groups. It must succeed before [`run`] begins, unless there is no lineage.
pub async fn begin(groups: &Groups, successor: Founding, lineage: &Lineage) -> Result<(), String> {
    let (directory, partitions) = LocalNode(groups).current_directory().await?;
    if directory.founding() == Some(successor) {
        return Ok(());
    }
    let step = HistoryStep::Begin {
        successor,
        generation: lineage.generation,
        has_sibling: lineage.has_sibling,
        // Only a fence stops the predecessor.
        holds_queue: lineage.origin == Origin::Recovery,
    };
    let steps: Vec<_> =
        (0..=partitions).map(|group| history::propose(groups, GroupId(group), step.clone())).collect();
    futures::future::try_join_all(steps).await.map(drop).map_err(|error| error.to_string())
}

struct LocalNode<'a>(&'a Groups);

impl Successor for LocalNode<'_> {
    fn execute(&self, group: u32, operation: Operation) -> BoxFuture<'_, Result<Applied, String>> {
        let applied =
            self.0.execute(GroupId(group), groups::random_command(), operation, Bytes::new(), TIMEOUT);
        Box::pin(async move { applied.await.map_err(|error| error.to_string()) })
    }

    fn read(&self, group: u32, query: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        let reply = self.0.consensus.query(GroupId(group), query, TIMEOUT);
        Box::pin(async move { reply.await.map_err(|error| error.to_string()) })
    }

    fn current_directory(&self) -> BoxFuture<'_, Result<(Directory, u32), String>> {
        Box::pin(async move {
            self.0.directory_is_current().await.map_err(|error| error.to_string())?;
            Ok((self.0.directory(), self.0.partition_count()))
        })
    }
}
