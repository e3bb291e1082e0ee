//! Provides a running backup with the bodies that its replica has left to the base.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use quorumail_store::{Base, BodyId, StoredBody};

use crate::{
    BackupId, BaseReader, BlobRef, GroupManifest, Manifest, PackId, Repository, RepositoryError,
    format::{GroupRoot, decode},
    seal::Kind,
};

/// Bytes of remote bodies that are fetched at once, unless a single one is longer.
pub(crate) const BATCH_BYTES: u64 = 4 << 20;

/// The result of fetching a remote body.
pub(crate) enum RemoteBody {
    Read(Bytes),
    /// It is unreadable at this location, in a pack of this length. The backup keeps the reference, so that
    /// restoring the pack restores the body.
    Damaged(BlobRef, u64),
    /// It is unreadable, and has no location in the backup's repository.
    Omitted,
}

/// The base of the group that is being backed up.
pub(crate) struct GroupBase {
    base: Base,
    group: u32,
    /// `None` if the node cannot open the base's repository.
    reader: Option<BaseReader>,
    /// The base's manifest, if it is in the backup's repository.
    pub(crate) manifest: Option<GroupManifest>,
}

impl GroupBase {
    /// Succeeds even if the base is gone, because a replica that holds all its bodies does not need it.
    pub(crate) async fn open(
        target: Repository,
        mounted: Option<BaseReader>,
        base: Base,
        group: u32,
    ) -> Result<Self, RepositoryError> {
        if base.repository != target.id() {
            let reader = mounted.filter(|reader| reader.repository().id() == base.repository);
            return Ok(Self { base, group, reader, manifest: None });
        }
        let backup: BackupId = base.backup.parse()?;
        let manifest = match target.base_manifest(&backup).await {
            Ok(manifest) => manifest.groups.into_iter().find(|held| held.group == group),
            Err(error) if error.is_damage() || matches!(error, RepositoryError::NoBackup(_)) => None,
            Err(error) => return Err(error),
        };
        Ok(Self { base, group, reader: Some(BaseReader::new(target)), manifest })
    }

    /// Returns an entry for each id.
    ///
    /// Fails if the base's tables are unreadable. A backup without the locations would let a prune delete intact mail.
    pub(crate) async fn fetch(
        &self,
        ids: Vec<BodyId>,
    ) -> Result<HashMap<BodyId, RemoteBody>, RepositoryError> {
        let group = self.group;
        let reader = self.reader.as_ref().ok_or_else(|| {
            RepositoryError::BadConfiguration(format!(
                "group {group} keeps mail in the repository {}, which this node cannot open; restore its access",
                self.base.repository
            ))
        })?;
        let backup: BackupId = self.base.backup.parse()?;
        let blobs = reader.locate(&backup, group, &ids).await?;
        let bodies = reader.read(&backup, group, &ids).await?;
        let mut reasons = bodies.iter().filter_map(|body| body.as_ref().err());
        if let Some(reason) = reasons.next() {
            let count = 1 + reasons.count();
            tracing::error!(group, count, %reason, "message bodies in the base are unreadable; the backup continues");
        }
        if self.manifest.is_some() {
            let unreadable = bodies.iter().zip(&blobs).filter(|(body, _)| body.is_err());
            let packs: HashSet<PackId> =
                unreadable.filter_map(|(_, blob)| Some(blob.as_ref()?.pack)).collect();
            reader.repository().mark_damaged(packs).await?;
        }
        let fetched = bodies.into_iter().zip(blobs).map(|(body, blob)| match body {
            Ok(bytes) => RemoteBody::Read(bytes),
            Err(_) => blob.and_then(|blob| self.damaged(blob)).unwrap_or(RemoteBody::Omitted),
        });
        Ok(ids.into_iter().zip(fetched).collect())
    }

    fn damaged(&self, blob: BlobRef) -> Option<RemoteBody> {
        let used = self.manifest.as_ref()?.packs.iter().find(|used| used.pack == blob.pack)?;
        Some(RemoteBody::Damaged(blob, used.bytes))
    }
}

/// The ids of the first bodies that fit into one fetch; at least one.
pub(crate) fn batch<'a>(bodies: impl Iterator<Item = &'a StoredBody>) -> Vec<BodyId> {
    let (mut ids, mut bytes) = (Vec::new(), 0);
    for body in bodies {
        bytes += u64::from(body.len);
        if bytes > BATCH_BYTES && !ids.is_empty() {
            break;
        }
        ids.push(body.id);
    }
    ids
}

impl Repository {
    /// Whether a group's backup has no location for some of its bodies, because they were unreadable in a base in
    /// another repository. It must not replace that base, which may yet be repaired.
    pub async fn omits_bodies(&self, group: &GroupManifest) -> Result<bool, RepositoryError> {
        let Some(blob) = &group.root else { return Ok(false) };
        let plain = self.read_blob(Kind::Root, blob).await?;
        let root: GroupRoot = decode(&blob.pack.object(), &plain)?;
        Ok(root.runs.iter().any(|run| run.is_incomplete()))
    }

    /// Marks those of the packs that exist, so that [`Repository::check_bodies`] counts their bodies.
    pub(crate) async fn mark_damaged(&self, packs: HashSet<PackId>) -> Result<(), RepositoryError> {
        for pack in packs {
            let mark = format!("damaged/{pack}");
            if self.0.objects.has(&pack.object()).await? && !self.0.objects.has(&mark).await? {
                self.0.objects.put(&mark, Bytes::new()).await?;
            }
        }
        Ok(())
    }

    /// Checks that a new backup's packs exist. Those of the cluster's bases are exempt: no replica may be able to
    /// replace them, and their loss must not stop the backups of all other mail. [`Repository::check_bodies`] reports
    /// it.
    pub(crate) async fn check_packs(&self, manifest: &Manifest) -> Result<(), RepositoryError> {
        let wanted: HashSet<PackId> = manifest.packs().map(|used| used.pack).collect();
        let sizes = self.pack_sizes(|pack| wanted.contains(&pack)).await?;
        let mut missing: HashSet<PackId> = manifest
            .packs()
            .filter(|used| sizes.get(&used.pack) != Some(&used.bytes))
            .map(|used| used.pack)
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        let count = missing.len();
        for pin in self.pins().await? {
            if pin.holder == manifest.cluster.uid && !missing.is_empty() {
                let base = self.base_manifest(&pin.backup).await?;
                for used in base.packs() {
                    missing.remove(&used.pack);
                }
            }
        }
        if let Some(pack) = missing.into_iter().min() {
            return Err(RepositoryError::Missing { object: pack.object() });
        }
        tracing::error!(
            count,
            "packs of the base are missing or truncated; run a verification to see what is affected"
        );
        Ok(())
    }
}
