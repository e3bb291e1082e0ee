//! Closes the nodes that a recovery has left behind, through the repository. ADR 66.
//!
//! Such a node cannot hear the survivors, so the fence is read only at a start and while a peer is silent. A node that
//! finds one restarts, and then waits like a volume that returns (`returning.rs`).

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorumail_access::groups::Groups;
use quorumail_backup::{Cluster, RecoveryFence, Repository, RepositoryError};
use quorumail_maintenance::mounted::Mounted;
use quorumail_polling::poll_pause;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{Plan, Recovery, repository, survey};

/// Between two reads while a peer is silent.
const READ_INTERVAL: Duration = Duration::from_secs(2);
/// After a failed read, while no peer is silent.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// For one read. It is also how long the repository may delay a start.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Between attempts to read the current directory.
const DIRECTORY_INTERVAL: Duration = Duration::from_millis(100);

/// Fences every history that the plan ends.
pub(super) async fn write(repository: &Repository, plan: &Plan) -> Result<(), RepositoryError> {
    let fence = RecoveryFence::new(plan.successor(), plan.history, plan.rank);
    for uid in plan.abandoned.iter().chain([&plan.predecessor]) {
        repository.put_recovery_fence(uid, &fence).await?;
    }
    Ok(())
}

impl Recovery {
    /// Starts watching the fence. The result says, after the first attempt to read it, whether the node may serve mail.
    pub(crate) fn watch_fence(
        self: &Arc<Self>,
        groups: Arc<Groups>,
        mounted: Mounted,
        stop: CancellationToken,
    ) -> BoxFuture<'static, bool> {
        let ((attempted, first_attempt), recovery) = (oneshot::channel(), Arc::clone(self));
        let watching = Arc::clone(self).follow_fence(groups, mounted, attempted);
        tokio::spawn(stop.run_until_cancelled_owned(watching));
        Box::pin(async move {
            drop(first_attempt.await);
            !recovery.restart.is_cancelled()
        })
    }

    /// Drops `attempted` after the first attempt. Never returns.
    async fn follow_fence(
        self: Arc<Self>,
        groups: Arc<Groups>,
        mounted: Mounted,
        attempted: oneshot::Sender<()>,
    ) {
        let (mut attempted, mut is_current, mut is_failing) = (Some(attempted), false, false);
        // When the fence is read even if no peer is silent.
        let mut due = Some(Instant::now());
        loop {
            let has_silent_peer = !groups.consensus.silent_peers().is_empty();
            if has_silent_peer || due.is_some_and(|due| due <= Instant::now()) {
                // A fence that is written before the peers return must not be found only at their next absence.
                due = has_silent_peer.then(Instant::now);
                if self.has_repository().await {
                    // A replica that lags may still have the identity of a predecessor.
                    while !is_current && !groups.directory_is_current_or_stopped().await {
                        sleep(DIRECTORY_INTERVAL).await;
                    }
                    is_current = true;
                    let failure = match timeout(READ_TIMEOUT, self.read_fence(&groups, &mounted)).await {
                        Ok(read) => read.err().map(|error| format!("{error:#}")),
                        Err(_) => Some("the repository does not respond".to_owned()),
                    };
                    if let Some(reason) = failure.as_ref().filter(|_| !is_failing) {
                        tracing::warn!(
                            reason,
                            "failed to check whether the cluster was recovered; will retry"
                        );
                    }
                    is_failing = failure.is_some();
                    due = failure.map(|_| Instant::now() + RETRY_INTERVAL).or(due);
                }
            }
            attempted.take();
            poll_pause(READ_INTERVAL).await;
        }
    }

    async fn read_fence(&self, groups: &Groups, mounted: &Mounted) -> anyhow::Result<()> {
        let Some(founding) = survey::founding(groups) else { return Ok(()) };
        let Some(repository) = repository::open(mounted).await? else { return Ok(()) };
        let uid = Cluster::uid_of(&self.config.cluster, founding);
        let Some(fence) = repository.recovery_fence(&uid).await? else { return Ok(()) };
        if !self.state().is_closed_by(&fence) {
            return Ok(());
        }
        // Pulses alone prove nothing: after a freeze, they may have waited in a socket since before the recovery.
        if groups.consensus.silent_peers().is_empty()
            && self.first_unconfirmed(&self.survey(groups).await).is_none()
        {
            return Ok(self.update(|state| state.void_fence = Some(fence.successor))?);
        }
        tracing::warn!(successor = fence.successor, "the cluster was recovered without this node");
        let recorded = self.update(|state| state.fenced_by = Some(fence.successor));
        self.restart.cancel();
        Ok(recorded?)
    }
}
