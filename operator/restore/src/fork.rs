//! Finds and describes a fork of the cluster's history. ADR 53.

use std::{fmt, time::Duration};

use jiff::Timestamp;
use quorumail_backup::{Repository, RepositoryConfig};
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::HistoryStatus;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::take::{TakeError, wire};

/// A backup waits this long for the new UIDVALIDITY values. A later one would only save their renewal after a recovery.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The fork that gave a cluster its current UID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HistoryFork {
    /// The UID under which the repository keeps the abandoned history.
    pub abandoned: String,
    /// The cluster's UID since.
    pub cluster: String,
    /// When it was found.
    pub found_at: Timestamp,
}

impl HistoryFork {
    /// `None` if the cluster has not forked.
    pub fn of(status: Option<HistoryStatus>) -> Option<Self> {
        let HistoryStatus { cluster, fork } = status?;
        let fork = fork?;
        let found_at = Timestamp::from_millisecond(fork.found_at).unwrap_or_default();
        Some(Self { abandoned: fork.predecessor, cluster, found_at })
    }
}

impl fmt::Display for HistoryFork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the history forked, found at {:.0}: the volumes were rolled back, and the repository holds changes under {} \
             that this cluster lacks. It continues as {}. Run `quorumail standby salvage` to get that mail back",
            self.found_at, self.abandoned, self.cluster
        )
    }
}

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
