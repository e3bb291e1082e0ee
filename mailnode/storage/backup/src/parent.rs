//! The blobs that an incremental backup can reuse from its parent.

use std::collections::HashMap;

use crate::{
    GroupManifest, PackId, PackUse, Repository, RepositoryError,
    format::{BlobRef, BodyRun, ChunkEntry, GroupRoot, Hash, RunEntry, decode},
    known::KnownBodies,
    seal::Kind,
};

/// If the parent uses less than this percentage of a pack, its live blobs are uploaded again, so that it can be pruned.
const SHARED_PERCENT: u64 = 30;
/// How many of the parent's newest runs are loaded into the deduplication cache before the first new body is stored.
const RUNS_REMEMBERED: usize = 16;

/// The parent of a group's backup.
pub(crate) struct Parent {
    pub(crate) root: GroupRoot,
    /// `None` for a checkpoint.
    pub(crate) root_blob: Option<BlobRef>,
    /// Length of each pack that may be referred to again.
    packs: HashMap<PackId, u64>,
    chunks: HashMap<Hash, usize>,
}

impl Parent {
    /// `None` if the parent is unusable: of another group, from a later state, or unreadable.
    pub(crate) async fn read(
        repository: &Repository,
        parent: &GroupManifest,
        group: u32,
        log_index: u64,
    ) -> Result<Option<Self>, RepositoryError> {
        if parent.group != group || parent.log_index > log_index {
            return Ok(None);
        }
        let Some(root_blob) = parent.root else { return Ok(None) };
        let packs = usable_packs(repository, parent).await?;
        let root = match repository.read_blob(Kind::Root, &root_blob).await {
            Ok(plain) => decode::<GroupRoot>(&root_blob.pack.object(), &plain),
            Err(error) => Err(error),
        };
        let root = match root {
            Ok(root) => root,
            Err(error) if error.is_damage() => {
                tracing::warn!(group, %error, "the previous backup cannot be read; uploading everything again");
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        Ok(Some(Self::new(root, Some(root_blob), packs)))
    }

    /// The attempt that wrote the checkpoint has already replaced the packs with little live data.
    pub(crate) async fn from_checkpoint(
        repository: &Repository,
        root: GroupRoot,
    ) -> Result<Self, RepositoryError> {
        let packs = root.packs.iter().map(|pack| (pack.id, pack.bytes)).collect();
        let packs = intact_packs(repository, packs).await?;
        Ok(Self::new(root, None, packs))
    }

    fn new(root: GroupRoot, root_blob: Option<BlobRef>, packs: HashMap<PackId, u64>) -> Self {
        let chunks = root.chunks.iter().enumerate().map(|(number, chunk)| (chunk.hash, number)).collect();
        Self { root, root_blob, packs, chunks }
    }

    /// The length of a pack that may be referred to again.
    pub(crate) fn pack_bytes(&self, pack: PackId) -> Option<u64> {
        self.packs.get(&pack).copied()
    }

    /// The parent's blob of a chunk, when it may be used again.
    pub(crate) fn chunk(&self, hash: &Hash) -> Option<(&ChunkEntry, BlobRef)> {
        let chunk = &self.root.chunks[*self.chunks.get(hash)?];
        Some((chunk, self.usable(self.root.blob(chunk.hash, chunk.at)?)?))
    }

    /// The parent's run of a range.
    pub(crate) fn run(&self, range: u64) -> Option<&RunEntry> {
        let found = self.root.runs.binary_search_by_key(&range, |run| run.range).ok()?;
        Some(&self.root.runs[found])
    }

    /// The run's blob, when it may be used again.
    pub(crate) fn run_blob(&self, run: &RunEntry) -> Option<BlobRef> {
        self.usable(self.root.blob(run.hash, run.at)?)
    }

    /// Whether all packs that hold bodies of the run may be used again.
    pub(crate) fn may_share(&self, run: &RunEntry) -> bool {
        run.uses.iter().all(|(pack, _)| {
            self.root.packs.get(*pack as usize).is_some_and(|pack| self.packs.contains_key(&pack.id))
        })
    }

    pub(crate) fn usable(&self, blob: BlobRef) -> Option<BlobRef> {
        self.packs.contains_key(&blob.pack).then_some(blob)
    }

    /// Reads a run. `None` if it is damaged, so that its bodies are uploaded again.
    pub(crate) async fn read_run(
        &self,
        repository: &Repository,
        run: &RunEntry,
    ) -> Result<Option<BodyRun>, RepositoryError> {
        let Some(blob) = self.root.blob(run.hash, run.at) else { return Ok(None) };
        let read = match repository.read_blob(Kind::Run, &blob).await {
            Ok(plain) => BodyRun::decode(&blob.pack.object(), &plain),
            Err(error) => Err(error),
        };
        match read {
            Ok(run) => Ok(Some(run)),
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "part of the previous backup cannot be read; uploading its bodies again");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Caches the parent's newest bodies, which are the most likely to recur.
    pub(crate) async fn newest_bodies(
        &self,
        repository: &Repository,
        known: &mut KnownBodies,
    ) -> Result<(), RepositoryError> {
        for entry in self.root.runs.iter().rev().take(RUNS_REMEMBERED) {
            if let Some(run) = self.read_run(repository, entry).await? {
                for body in &run.bodies {
                    if let Some(blob) = run.blob(body).and_then(|blob| self.usable(blob)) {
                        known.remember(blob);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Those of `packs` that exist with the given length, and are neither damaged nor retired.
async fn intact_packs(
    repository: &Repository,
    mut packs: HashMap<PackId, u64>,
) -> Result<HashMap<PackId, u64>, RepositoryError> {
    let there = repository.pack_sizes(|pack| packs.contains_key(&pack)).await?;
    let unusable = repository.unusable_packs().await?;
    packs.retain(|pack, bytes| there.get(pack).copied() == Some(*bytes) && !unusable.contains(pack));
    Ok(packs)
}

/// The parent's packs that are intact and contain enough live data.
async fn usable_packs(
    repository: &Repository,
    parent: &GroupManifest,
) -> Result<HashMap<PackId, u64>, RepositoryError> {
    let wanted = parent.packs.iter().map(|used| (used.pack, used.bytes)).collect();
    let intact = intact_packs(repository, wanted).await?;
    let is_shared = |used: &PackUse, live_bytes: u64| {
        live_bytes.saturating_mul(100) >= used.bytes.saturating_mul(SHARED_PERCENT)
    };
    let of_all = if parent.packs.iter().all(|used| is_shared(used, used.live_bytes)) {
        HashMap::new()
    } else {
        live_bytes_of_all_groups(repository, parent).await?
    };
    let usable = parent.packs.iter().filter(|used| {
        let live_bytes = of_all.get(&used.pack).copied().unwrap_or(used.live_bytes);
        intact.contains_key(&used.pack) && is_shared(used, live_bytes)
    });
    Ok(usable.map(|used| (used.pack, used.bytes)).collect())
}

/// The bytes of each pack that all groups of the parent's backup use together. After a restore, the mail in one pack
/// may be spread over many groups. Empty unless that backup is the cluster's newest.
async fn live_bytes_of_all_groups(
    repository: &Repository,
    parent: &GroupManifest,
) -> Result<HashMap<PackId, u64>, RepositoryError> {
    let mut live_bytes = HashMap::<PackId, u64>::new();
    let newest = repository.newest(&parent.cluster_uid).await?;
    if let Some(backup) = newest.filter(|backup| backup.group(parent.group) == Some(parent)) {
        for used in backup.packs() {
            let sum = live_bytes.entry(used.pack).or_default();
            *sum = sum.saturating_add(used.live_bytes);
        }
    }
    Ok(live_bytes)
}
