//! Cold storage, and the work that it shares with other clusters: indexing large mailboxes ahead, advancing the base,
//! and loading a base's indexes after a recovery. ADR 46.
//!
//! Every step can be repeated, so none of these tasks keeps its progress. Copy-back is in [`crate::remote`].

mod base;
mod derived;
mod dropping;
mod indexing;
mod pass;
mod rebuild;
pub(crate) mod throttle;

use std::{sync::Arc, time::Duration};

use quorumail_access::{disk::Disk, groups::Groups};
use quorumail_polling::coarse_sleep;
use quorumail_store::{ACCOUNTS_LEVEL, Store, StoreError};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{metrics::ColdMetrics, mounted::Mounted};

/// Between two checks for work.
const TICK_INTERVAL: Duration = Duration::from_secs(2);
/// For a command or a query.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Between two warnings of one task.
const WARNING_INTERVAL: Duration = Duration::from_secs(300);

/// The reason for a failed attempt, which is only logged.
struct Failure(String);

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

struct Context {
    groups: Arc<Groups>,
    mounted: Mounted,
    disk: Arc<Disk>,
    metrics: ColdMetrics,
}

/// Starts the tasks, which run until `stop` is cancelled. `cluster` is the cluster's name; its UID must be final.
pub fn start(
    groups: &Arc<Groups>,
    cluster: &str,
    mounted: &Mounted,
    disk: &Arc<Disk>,
    metrics: ColdMetrics,
    stop: &CancellationToken,
) {
    let context = Arc::new(Context {
        groups: Arc::clone(groups),
        mounted: mounted.clone(),
        disk: Arc::clone(disk),
        metrics,
    });
    tokio::spawn(stop.clone().run_until_cancelled_owned(derived::run(Arc::clone(&context))));
    tokio::spawn(stop.clone().run_until_cancelled_owned(base::run(Arc::clone(&context), cluster.to_owned())));
    tokio::spawn(stop.clone().run_until_cancelled_owned(rebuild::run(Arc::clone(&context))));
    tokio::spawn(stop.clone().run_until_cancelled_owned(pass::run(context)));
}

impl Context {
    /// Waits for the next check, and until the cluster has reached the format level that these tasks need.
    async fn tick(&self) {
        coarse_sleep(TICK_INTERVAL).await;
        while self.groups.consensus.level() < ACCOUNTS_LEVEL {
            coarse_sleep(TICK_INTERVAL).await;
        }
    }

    /// Runs a blocking call of the store.
    async fn store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Failure> {
        let store = self.groups.store.clone();
        Ok(tokio::task::spawn_blocking(move || work(&store)).await??)
    }
}

/// Whether work that was `last` done then is due again. Ticks are exact, so the one at the end of the interval may come
/// a moment too early, and must count.
fn is_due(last: Option<Instant>, interval: Duration) -> bool {
    last.is_none_or(|last| last.elapsed() + TICK_INTERVAL / 4 >= interval)
}

/// Logs a task's failures at a limited rate.
#[derive(Default)]
struct Warnings(Option<Instant>);

impl Warnings {
    fn check<T>(&mut self, action: &str, result: Result<T, Failure>) -> Option<T> {
        if let Err(Failure(reason)) = &result
            && self.0.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL)
        {
            tracing::warn!(%reason, "failed to {action}; will retry");
            self.0 = Some(Instant::now());
        }
        result.ok()
    }
}
