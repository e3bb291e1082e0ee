//! Checks a backup before it replaces a base.
//!
//! A replica compares a body with the base before it drops its own copy. A later backup may store that body elsewhere:
//! after a repack, in another repository, or as a duplicate of other mail. That copy is about to become the only one.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_store::{Base, BodyId};

use crate::{
    BackupId, BaseReader, BlobRef, GroupManifest, PackId, Repository, RepositoryError,
    format::{BodyRun, RUN_BODIES},
    seal::Kind,
    take_remote::BATCH_BYTES,
};

impl Repository {
    /// Reads the bodies of `base` that `group`, a part of `backup`, has at another location. Returns the number of
    /// unreadable bodies and tables; the backup may replace the base only if that is 0. Their packs are marked as
    /// damaged, so that the next backup uploads the bodies again.
    ///
    /// # Errors
    /// When the repository is unavailable, or the group's root cannot be read.
    pub fn read_back<'a>(
        &'a self,
        backup: &'a BackupId,
        group: &'a GroupManifest,
        base: &'a Base,
    ) -> BoxFuture<'a, Result<u64, RepositoryError>> {
        Box::pin(async move {
            let Some(root) = group.root else { return Ok(0) };
            // A new reader, because a cached table proves nothing about the repository.
            let reader = BaseReader::new(self.clone());
            let runs = reader.runs(root).await?.to_vec();
            let mut check =
                ReadBack { reader, backup, group: group.group, base, failures: 0, damaged: BTreeSet::new() };
            let old_runs = unless_damaged(check.old_runs().await)?.unwrap_or_default();
            for (range, run) in runs {
                let old = old_runs.get(&range).copied();
                if range <= base.index / RUN_BODIES && old != Some(run) {
                    check.read_run(run, old).await?;
                }
            }
            for pack in check.damaged {
                self.0.objects.put(&format!("damaged/{pack}"), Bytes::new()).await?;
            }
            Ok(check.failures)
        })
    }
}

struct ReadBack<'a> {
    reader: BaseReader,
    backup: &'a BackupId,
    group: u32,
    base: &'a Base,
    failures: u64,
    damaged: BTreeSet<PackId>,
}

impl ReadBack<'_> {
    /// The base's runs by range; none if it is in another repository.
    async fn old_runs(&self) -> Result<HashMap<u64, BlobRef>, RepositoryError> {
        let repository = self.reader.repository();
        if repository.id() != self.base.repository {
            return Ok(HashMap::new());
        }
        let backup: BackupId = self.base.backup.parse()?;
        let manifest = repository.base_manifest(&backup).await?;
        let copy = manifest.groups.iter().find(|copy| copy.group == self.group);
        let Some(root) = copy.and_then(|copy| copy.root) else { return Ok(HashMap::new()) };
        let runs = self.reader.runs(root).await?;
        Ok(runs.iter().copied().collect())
    }

    /// A body that keeps its location is not read: if it is lost there, the base has lost it too.
    async fn read_run(&mut self, blob: BlobRef, old: Option<BlobRef>) -> Result<(), RepositoryError> {
        let read = self.reader.repository().read_blob(Kind::Run, &blob).await;
        let Some(plain) = unless_damaged(read)? else {
            self.fail(blob.pack);
            return Ok(());
        };
        let run = BodyRun::decode(&blob.pack.object(), &plain)?;
        let mut before = HashMap::<u64, BlobRef>::new();
        if let Some(old) = old
            && let Some(table) = unless_damaged(self.reader.bodies(old).await)?
        {
            before.extend(table.iter().copied());
        }
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for body in &run.bodies {
            let Some(place) = run.blob(body) else {
                self.fail(blob.pack);
                continue;
            };
            if body.id <= self.base.index && before.get(&body.id) != Some(&place) {
                batch.push((BodyId(body.id), place.pack));
                bytes += u64::from(body.len);
            }
            if bytes >= BATCH_BYTES {
                self.read_bodies(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
        }
        self.read_bodies(batch).await
    }

    async fn read_bodies(&mut self, batch: Vec<(BodyId, PackId)>) -> Result<(), RepositoryError> {
        let (ids, packs): (Vec<BodyId>, Vec<PackId>) = batch.into_iter().unzip();
        let bodies = self.reader.read(self.backup, self.group, &ids).await?;
        for (body, pack) in bodies.into_iter().zip(packs) {
            if body.is_err() {
                self.fail(pack);
            }
        }
        Ok(())
    }

    fn fail(&mut self, pack: PackId) {
        self.failures += 1;
        self.damaged.insert(pack);
    }
}

fn unless_damaged<T>(read: Result<T, RepositoryError>) -> Result<Option<T>, RepositoryError> {
    match read {
        Err(error) if error.is_damage() || matches!(error, RepositoryError::NoBackup(_)) => Ok(None),
        read => read.map(Some),
    }
}
