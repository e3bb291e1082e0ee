//! Lets a standby follow its source across a fork, after which the source has another UID. ADR 53.

use quorumail_backup::Repository;

use super::Problem;

/// The history that a standby follows.
#[derive(Default)]
pub(super) struct Followed {
    /// The configured UID, and the newest one that descends from it and has a backup.
    resolved: Option<(String, String)>,
}

impl Followed {
    /// Returns the UID to follow instead of `configured`. With it comes a problem if the source has forked again and has
    /// no backup since; the standby then holds an abandoned history, and must not be promoted.
    pub(super) async fn resolve(
        &mut self,
        repository: &Repository,
        configured: &str,
    ) -> Result<(String, Option<Problem>), Problem> {
        let known =
            self.resolved.as_ref().filter(|known| known.0 == configured).map(|known| known.1.as_str());
        let forks = repository.forks_of(configured).await?;
        let (mut uid, mut is_abandoned) = (configured, false);
        for fork in forks.iter().rev() {
            if known != Some(&fork.successor) {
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
        Ok((uid.to_owned(), is_abandoned.then(|| Problem::Forked(uid.to_owned()))))
    }
}
