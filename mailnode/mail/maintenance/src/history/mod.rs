//! Keeps one linear history under each cluster UID. ADR 53.
//!
//! Before a cluster adds to a repository, [`check`] compares its log with the tips that the repository has recorded. If
//! the log does not continue them, as after a rollback of the volumes, the cluster takes a new UID. [`run`] then renews
//! the identifiers that clients know. It also hashes the bodies that older versions stored.

mod check;
mod guard;
mod hashing;
mod renewal;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
pub use check::{Checked, abandon, abandon_in_mounted, check};
pub(crate) use guard::ArchiveGuard;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_consensus::GroupId;
use quorumail_store::{Applied, GroupHistory, HistoryStep, Operation};
use tokio_util::sync::CancellationToken;

/// For each command and query.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until `stop`.
pub async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    tokio::select! {
        () = renewal::run(&groups) => {}
        () = hashing::run(&groups) => {}
        () = stop.cancelled() => {}
    }
}

/// Proposes a step with a new id.
pub async fn propose(groups: &Groups, group: GroupId, step: HistoryStep) -> Result<Applied, CommandFailure> {
    groups.execute(group, groups::random_command(), Operation::History(step), Bytes::new(), TIMEOUT).await
}

/// A group's history, including everything that was acknowledged before the call.
pub async fn read(groups: &Groups, group: GroupId) -> Result<GroupHistory, String> {
    let reply = groups.query_bytes(group, Bytes::from_static(GroupHistory::QUERY), TIMEOUT).await;
    GroupHistory::decode(&reply.map_err(|error| error.to_string())?)
}
