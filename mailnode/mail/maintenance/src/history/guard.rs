//! Lets the archive continue only the history that it belongs to.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorumail_access::groups::Groups;
use quorumail_backup::{Cluster, Repository, RepositoryError, TipOf};
use quorumail_store::{Founding, HISTORY_LEVEL};

use super::{Checked, check};

/// A rollback restarts the node, which then checks at once. Later checks find a second cluster with the same UID.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

pub(crate) struct ArchiveGuard {
    groups: Arc<Groups>,
    name: String,
    checked: Checked,
    checked_at: Option<Instant>,
}

impl ArchiveGuard {
    pub(crate) fn new(groups: Arc<Groups>, uid: &str) -> Self {
        Self { groups, name: Cluster::name_in(uid).to_owned(), checked: Checked::default(), checked_at: None }
    }

    /// The UID under which the next round ships.
    pub(crate) async fn uid(&mut self, repository: &Repository) -> Result<&str, RepositoryError> {
        let founding = self.groups.directory().founding().unwrap_or(Founding(0));
        if self.checked_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
            || !self.checked.unchecked.is_empty()
            || self.checked.uid != Cluster::uid_of(&self.name, founding.0)
        {
            self.checked = check(&self.groups, &self.name, repository, None).await?;
            self.checked_at = Some(Instant::now());
        }
        Ok(&self.checked.uid)
    }

    pub(crate) fn may_ship(&self, group: u32) -> bool {
        !self.checked.unchecked.contains(&group)
    }

    /// Records the tip of a group whose run is about to be shipped.
    pub(crate) async fn before_run(
        &self,
        repository: &Repository,
        group: u32,
    ) -> Result<(), RepositoryError> {
        if self.groups.consensus.level() < HISTORY_LEVEL {
            return Ok(());
        }
        let store = self.groups.store.clone();
        let history = tokio::task::spawn_blocking(move || store.history(group)).await;
        let history = history.map_err(|_| RepositoryError::Cancelled)??;
        repository.put_tip(&self.checked.uid, (group, TipOf::Archive), history).await
    }
}
