//! Retries calls to unresponsive mailnodes. The limit is a time, not a number of attempts, because a single-node
//! cluster is down for as long as its pod takes to start.

use std::{future::Future, time::Duration};

use quorumail_client::admin::AdminError;
use tokio::time::Instant;

/// A pod that moves to another Kubernetes node may wait six minutes for its volume alone.
const RETRY_TIMEOUT: Duration = Duration::from_secs(600);
/// The delay before a retry. A killed node is back within seconds, and its groups have new leaders.
const PAUSE: Duration = Duration::from_secs(2);

/// The time that remains for retries.
#[derive(Debug)]
pub(super) struct RetryBudget {
    /// When progress was last made.
    since: Instant,
    turn: usize,
}

impl RetryBudget {
    pub(super) fn new() -> Self {
        Self { since: Instant::now(), turn: 0 }
    }

    /// The number of earlier attempts, which selects the next mailnode.
    pub(super) fn turn(&self) -> usize {
        self.turn
    }

    /// Restarts the timeout after progress.
    pub(super) fn renew(&mut self) {
        self.since = Instant::now();
    }

    fn is_over(&self, now: Instant) -> bool {
        now.duration_since(self.since) >= RETRY_TIMEOUT
    }

    /// Logs why an attempt failed, and waits before the next.
    ///
    /// # Errors
    /// When there has been no progress for too long.
    pub(super) async fn again(&mut self, what: &str, reason: &str) -> Result<(), AdminError> {
        if self.is_over(Instant::now()) {
            let minutes = RETRY_TIMEOUT.as_secs() / 60;
            let text =
                format!("{what}: failed after {} attempts in {minutes} minutes; {reason}", self.turn + 1);
            return Err(AdminError::Unreachable(text));
        }
        self.turn += 1;
        tracing::warn!(what, reason, "restore is waiting for a mailnode");
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

/// Repeats an idempotent call until a mailnode can be reached.
pub(super) async fn with_retries<T, F>(what: &str, call: impl Fn() -> F) -> Result<T, AdminError>
where
    F: Future<Output = Result<T, AdminError>>,
{
    let mut retries = RetryBudget::new();
    loop {
        match call().await {
            Err(AdminError::Unreachable(reason)) => retries.again(what, &reason).await?,
            other => return other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mailnode_that_starts_slowly_is_waited_for_from_the_last_thing_that_was_done() {
        let mut retries = RetryBudget::new();
        let begun = retries.since;
        assert!(!retries.is_over(begun + Duration::from_secs(400)));
        assert!(retries.is_over(begun + RETRY_TIMEOUT));
        retries.renew();
        assert!(!retries.is_over(retries.since + Duration::from_secs(400)));
    }
}
