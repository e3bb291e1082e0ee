//! Lets a standby follow its source across a fork, after which the source has another UID. ADR 53.

use std::time::{Duration, Instant};

use quorumail_backup::Repository;

use super::Problem;

/// How long a result without a problem is reused, for each listing that it took. Part of the budget of an idle standby
/// in docs/reference/standby.md.
const PAUSE_PER_LISTING: Duration = Duration::from_secs(20);

/// The history that a standby follows.
#[derive(Default)]
pub(super) struct Followed {
    /// The configured UID, and the newest one that descends from it and has a backup.
    resolved: Option<(String, String)>,
    /// Until when `resolved` is reused.
    expires: Option<Instant>,
}

impl Followed {
    /// Makes the next [`Followed::resolve`] read the repository.
    pub(super) fn expire(&mut self) {
        self.expires = None;
    }

    /// Returns the UID to follow instead of `configured`. With it comes a problem if the source has forked again and has
    /// no backup since; the standby then holds an abandoned history, and must not be promoted.
    pub(super) async fn resolve(
        &mut self,
        repository: &Repository,
        configured: &str,
    ) -> Result<(String, Option<Problem>), Problem> {
        let known =
            self.resolved.as_ref().filter(|known| known.0 == configured).map(|known| known.1.as_str());
        if let Some(known) = known.filter(|_| self.expires.is_some_and(|at| Instant::now() < at)) {
            return Ok((known.to_owned(), None));
        }
        let forks = repository.forks_of(configured).await?;
        let (mut uid, mut is_abandoned, mut listings) = (configured, false, 1_u32);
        for fork in forks.iter().rev() {
            if known != Some(&fork.successor) {
                listings += 1;
                // Nodes that find the same fork at once each record it, and only one of those UIDs comes into use.
                if repository.tips(&fork.successor, Some(0)).await?.is_empty() {
                    continue;
                }
                if repository.newest(&fork.successor).await?.is_none() {
                    is_abandoned = true;
                    continue;
                }
            }
            uid = &fork.successor;
            break;
        }
        if uid != known.unwrap_or(configured) {
            tracing::warn!(
                abandoned = known.unwrap_or(configured),
                uid,
                "the source has forked; loading its new history"
            );
        }
        is_abandoned |= forks.iter().any(|fork| fork.predecessor == uid);
        self.resolved = Some((configured.to_owned(), uid.to_owned()));
        self.expires = (!is_abandoned).then(|| Instant::now() + PAUSE_PER_LISTING * listings);
        Ok((uid.to_owned(), is_abandoned.then(|| Problem::Forked(uid.to_owned()))))
    }
}
