//! Runs the [driver of a takeover](quorumail_mover::takeover) on this node.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_access::groups::{self, Groups};
use quorumail_consensus::GroupId;
use quorumail_mover::takeover::{self, Successor};
use quorumail_store::{Applied, Directory, Founding, Operation};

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
