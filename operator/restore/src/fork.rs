//! Finds and describes a fork of the cluster's history. ADR 53.

use std::time::Duration;

use quorumail_backup::{Repository, RepositoryConfig};
use quorumail_client::admin::{AdminClient, AdminError};
pub use quorumail_client::proofs::HistoryFork;
use quorumail_proto::admin::HistoryStatus;
use tokio::time::{Instant, sleep};

use crate::take::{TakeError, wire};

/// A backup waits this long for the new UIDVALIDITY values. A later one would only save their renewal after a recovery.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Has the cluster compare its history with the repository's, and returns its latest fork, new or not.
pub(crate) async fn check(
    admin: &AdminClient,
    repository: &RepositoryConfig,
) -> Result<Option<HistoryFork>, AdminError> {
    let mut status = admin.history(Some(wire(repository, 0))).await?;
    let deadline = Instant::now() + RENEWAL_TIMEOUT;
    let is_renewing = |status: &HistoryStatus| status.fork.as_ref().is_some_and(|fork| !fork.renewed);
    while status.as_ref().is_some_and(is_renewing) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        status = admin.history(None).await?;
    }
    Ok(HistoryFork::of(status))
}

/// The cluster's fork, if this backup is its first one since.
///
/// # Errors
/// When the cluster or the repository does not respond.
pub async fn before(
    admin: &AdminClient,
    config: &RepositoryConfig,
    backup: &str,
) -> Result<Option<HistoryFork>, TakeError> {
    let Some(fork) = HistoryFork::of(admin.history(None).await?) else { return Ok(None) };
    let manifest = Repository::open(config.clone()).await?.manifest(&backup.parse()?).await?;
    Ok(manifest.parent.is_none().then_some(fork))
}
