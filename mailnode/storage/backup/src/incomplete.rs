//! Backups that lack the partitions which had stopped (ADR 67).
//!
//! Such a manifest has another object name than a complete one, so whatever looks for a backup by its id does not find
//! it: it is no parent, base or start of an archive. Older versions take it for an unreadable backup, and therefore
//! prune no packs.

use quorumail_opaque::boxed;

use crate::{
    BackupId, Lease, Manifest, ManifestDraft, Repository, RepositoryError, Unreadable,
    format::{decode, encode},
    objects::TOMBSTONE,
    seal::Kind,
};

const SUFFIX: &str = "-incomplete";

/// The partitions that a backup lacks, ascending. Empty for a complete one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissingPartitions(pub Vec<u32>);

impl MissingPartitions {
    /// Such as "it is incomplete, and lacks partition 2, which had stopped". `None` for a complete backup.
    pub fn problem(&self) -> Option<String> {
        let names: Vec<String> = self.0.iter().map(|partition| format!("partition {partition}")).collect();
        (!names.is_empty())
            .then(|| format!("it is incomplete, and lacks {}, which had stopped", names.join(", ")))
    }
}

/// The name of the manifest of an incomplete backup.
pub(crate) fn object(id: &BackupId) -> String {
    format!("{}{SUFFIX}", id.object())
}

/// The inverse of [`object`].
pub(crate) fn from_object(name: &str) -> Option<BackupId> {
    name.strip_prefix("backups/")?.strip_suffix(SUFFIX)?.parse().ok()
}

impl Repository {
    /// [`Repository::finish`] for a draft without the `missing` partitions.
    ///
    /// # Errors
    /// As [`Repository::finish`].
    #[boxed]
    pub async fn finish_incomplete(
        &self,
        draft: ManifestDraft,
        missing: &[u32],
        lease: &Lease,
    ) -> Result<BackupId, RepositoryError> {
        let manifest = self.checked_manifest(draft).await?;
        let plain = encode(&(&manifest, missing));
        self.put_manifest(&object(&manifest.id), Kind::Incomplete, &plain, lease).await?;
        Ok(manifest.id)
    }

    /// Like [`Repository::manifest`], but also finds an incomplete backup. Use it only for one that a user has named.
    #[boxed]
    pub async fn any_manifest(
        &self,
        id: &BackupId,
    ) -> Result<(Manifest, MissingPartitions), RepositoryError> {
        match self.manifest(id).await {
            Err(RepositoryError::NoBackup(_)) => self.incomplete_manifest(id).await,
            complete => Ok((complete?, MissingPartitions::default())),
        }
    }

    async fn incomplete_manifest(
        &self,
        id: &BackupId,
    ) -> Result<(Manifest, MissingPartitions), RepositoryError> {
        let name = object(id);
        let sealed = match self.0.objects.get(&name).await {
            Err(RepositoryError::Missing { .. }) => return Err(RepositoryError::NoBackup(id.clone())),
            Ok(content) if content == TOMBSTONE => return Err(RepositoryError::NoBackup(id.clone())),
            sealed => sealed?,
        };
        let (manifest, missing) = decode(&name, &self.0.keys.open_object(&name, Kind::Incomplete, &sealed)?)?;
        Ok((manifest, MissingPartitions(missing)))
    }

    /// Like [`Repository::manifests`], for the incomplete backups, by id. An unreadable one goes by its object's name.
    pub(crate) async fn incomplete_manifests<T>(
        &self,
        mut keep: impl FnMut(Manifest, MissingPartitions) -> T,
    ) -> Result<(Vec<T>, Vec<Unreadable>), RepositoryError> {
        let (mut kept, mut unreadable) = (Vec::new(), Vec::new());
        for listed in self.0.objects.list_live("backups/").await? {
            let Some(id) = from_object(&listed.name) else { continue };
            match self.incomplete_manifest(&id).await {
                Ok((manifest, missing)) => kept.push(keep(manifest, missing)),
                // Removed since it was listed.
                Err(RepositoryError::NoBackup(_)) => {}
                Err(error) if error.is_damage() => {
                    unreadable.push(Unreadable { id: format!("{id}{SUFFIX}"), reason: error.to_string() });
                }
                Err(error) => return Err(error),
            }
        }
        Ok((kept, unreadable))
    }
}
