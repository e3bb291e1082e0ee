//! Finds a cluster's newest backup without reading all manifests, or any twice.

use std::collections::BTreeMap;

use quorumail_store::Timestamp;

use crate::{
    BackupId, Manifest, Repository, RepositoryError,
    ancestry::{Descent, oldest_first},
};

/// Backups below the cluster's highest id that are read regardless of when they were stored, because a copy of a
/// repository has new modification times.
const NEIGHBOURS: usize = 4;

/// Remembers the ancestry of a repository's backups.
#[derive(Debug, Default)]
pub struct BackupWatch {
    /// The listed backups whose manifests have been read.
    known: BTreeMap<BackupId, Descent>,
}

impl BackupWatch {
    /// Like [`Repository::newest`], but costs one listing while nothing changes.
    pub async fn newest(
        &mut self,
        repository: &Repository,
        cluster_uid: &str,
    ) -> Result<Option<BackupId>, RepositoryError> {
        let found = repository.manifest_objects().await?;
        let mut listed: BTreeMap<BackupId, Timestamp> = found
            .iter()
            .filter_map(|object| Some((object.name.strip_prefix("backups/")?.parse().ok()?, object.modified)))
            .collect();
        self.known.retain(|id, _| listed.contains_key(id));
        // A backup that follows the one with the highest id was stored after it.
        let (mut candidates, mut highest_stored, mut neighbours) = (Vec::new(), None, 0..NEIGHBOURS);
        while let Some((id, stored)) = listed.pop_last() {
            let is_neighbour = highest_stored.is_some() && neighbours.next().is_some();
            if !is_neighbour && Some(stored) < highest_stored {
                continue;
            }
            let descent = self.descent(repository, id, stored).await?;
            if let Some(descent) = descent.filter(|descent| descent.cluster_uid == cluster_uid) {
                highest_stored.get_or_insert(stored);
                candidates.push((descent.clone(), descent.id));
            }
        }
        Ok(oldest_first(candidates).pop())
    }

    /// Returns `None` for a backup that is gone or unreadable.
    async fn descent(
        &mut self,
        repository: &Repository,
        id: BackupId,
        stored: Timestamp,
    ) -> Result<Option<Descent>, RepositoryError> {
        if let Some(descent) = self.known.get(&id) {
            return Ok(Some(descent.clone()));
        }
        match repository.manifest(&id).await {
            Ok(manifest) => Ok(Some(self.known.entry(id).or_insert(Descent::new(&manifest, stored)).clone())),
            Err(RepositoryError::NoBackup(_)) => Ok(None),
            Err(error) if error.is_damage() => {
                tracing::warn!(%id, %error, "a backup cannot be read");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

impl Repository {
    /// The newest backup of a cluster by ancestry: the parent of its next one. Skips unreadable backups.
    pub async fn newest(&self, cluster_uid: &str) -> Result<Option<Manifest>, RepositoryError> {
        match BackupWatch::default().newest(self, cluster_uid).await? {
            Some(id) => self.manifest(&id).await.map(Some),
            None => Ok(None),
        }
    }
}
