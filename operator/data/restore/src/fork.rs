//! Finds and describes a fork of the cluster's history. ADR 53.

use std::time::Duration;

use quorumail_backup::{BackupInfo, Origin, Repository, RepositoryConfig, RepositoryError};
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
    renewed(admin, admin.history(Some(wire(repository, 0))).await?).await
}

/// Makes the cluster leave the history with this UID, because its volumes were rolled back. Returns the fork.
///
/// # Errors
/// When the cluster or the repository does not respond, or the cluster is below format level 5.
pub async fn declare(
    admin: &AdminClient,
    uid: &str,
    repository: Option<&RepositoryConfig>,
) -> Result<Option<HistoryFork>, AdminError> {
    let status = admin.abandon_history(uid, repository.map(|config| wire(config, 0))).await?;
    renewed(admin, Some(status)).await
}

/// The backups without those of histories that a fork has abandoned, unless `named` is the UID of one.
///
/// # Errors
/// When the repository does not respond.
pub async fn without_abandoned(
    repository: &Repository,
    backups: &[BackupInfo],
    named: Option<&str>,
) -> Result<Vec<BackupInfo>, RepositoryError> {
    let mut forks = repository.lineages().await?;
    forks.retain(|fork| fork.origin == Origin::Fork && Some(fork.predecessor.as_str()) != named);
    let is_current = |info: &&BackupInfo| forks.iter().all(|fork| fork.predecessor != info.cluster.uid);
    Ok(backups.iter().filter(is_current).cloned().collect())
}

/// Waits until the identifiers have been renewed after a fork.
async fn renewed(
    admin: &AdminClient,
    mut status: Option<HistoryStatus>,
) -> Result<Option<HistoryFork>, AdminError> {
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
