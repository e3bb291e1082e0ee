//! How long a restore waits for mailnodes that do not answer: by time and not by tries, as a cluster of one node is away for as
//! long as its pod takes to start.

use std::{future::Future, time::Duration};

use quorumail_client::admin::AdminError;
use tokio::time::Instant;

/// A pod that moves to another Kubernetes node waits for its volume for six minutes alone.
const GIVE_UP: Duration = Duration::from_secs(600);
/// Before it is tried again: a node that was killed is back in seconds, and its groups have other leaders.
const PAUSE: Duration = Duration::from_secs(2);

/// What is left of it.
#[derive(Debug)]
pub(super) struct RetryBudget {
    /// When something was done last.
    since: Instant,
    turn: usize,
}

impl RetryBudget {
    pub(super) fn new() -> Self {
        Self { since: Instant::now(), turn: 0 }
    }

    /// How often it was tried before: which mailnode is next.
    pub(super) fn turn(&self) -> usize {
        self.turn
    }

    /// Something was done, and the wait begins anew.
    pub(super) fn renew(&mut self) {
        self.since = Instant::now();
    }

    fn is_over(&self, now: Instant) -> bool {
        now.duration_since(self.since) >= GIVE_UP
    }

    /// Waits before the next try of something that failed for this reason.
    ///
    /// # Errors
    /// When nothing was done for too long.
    pub(super) async fn again(&mut self, what: &str, reason: &str) -> Result<(), AdminError> {
        if self.is_over(Instant::now()) {
            let minutes = GIVE_UP.as_secs() / 60;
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

/// The answer of a call that may be repeated, once a mailnode can be reached.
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
        assert!(retries.is_over(begun + GIVE_UP));
        retries.renew();
        assert!(!retries.is_over(retries.since + Duration::from_secs(400)));
    }
}
