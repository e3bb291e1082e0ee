//! Polls a repository for a cluster's newest backup without reading any manifest twice.

use std::collections::{BTreeMap, BTreeSet};

use crate::{BackupId, Repository, RepositoryError};

/// Remembers to which clusters the backups of a repository belong.
#[derive(Debug, Default)]
pub struct BackupWatch {
    /// The cluster UID of each listed backup whose manifest has been read.
    clusters: BTreeMap<BackupId, String>,
}

impl BackupWatch {
    /// Like [`Repository::newest`], but costs one listing while nothing changes.
    pub async fn newest(
        &mut self,
        repository: &Repository,
        cluster_uid: &str,
    ) -> Result<Option<BackupId>, RepositoryError> {
        let found = repository.manifest_objects().await?;
        let mut listed: BTreeSet<BackupId> =
            found.iter().filter_map(|object| object.name.strip_prefix("backups/")?.parse().ok()).collect();
        self.clusters.retain(|id, _| listed.contains(id));
        while let Some(id) = listed.pop_last() {
            if !self.clusters.contains_key(&id) {
                let manifest = match repository.manifest(&id).await {
                    Err(error) if error.is_damage() || matches!(error, RepositoryError::NoBackup(_)) => {
                        continue;
                    }
                    read => read?,
                };
                self.clusters.insert(id.clone(), manifest.cluster.uid);
            }
            if self.clusters.get(&id).is_some_and(|uid| uid == cluster_uid) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }
}
