//! A repack retires the packs that may hold deleted data. Later backups upload their live contents again.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use crate::{
    BackupId, BaseReader, Manifest, PackId, Repository, RepositoryError,
    format::{decode, encode, escape},
    pack,
    repository::READS_AT_ONCE,
    seal::Kind,
};

const REPACKS: &str = "repacks/";

/// A cluster's latest repack. It is stored until the erasure is complete.
#[derive(Serialize, Deserialize)]
pub(crate) struct Repack {
    /// The backup that defines which data is live.
    pub(crate) backup: BackupId,
    /// Its log index, by group.
    pub(crate) positions: BTreeMap<u32, u64>,
    pub(crate) retired: HashSet<PackId>,
}

impl Repack {
    pub(crate) fn object(cluster_uid: &str) -> String {
        format!("{REPACKS}{}", escape(cluster_uid))
    }
}

impl Repository {
    /// Retires every pack that holds anything but message bodies of `backup`, except those that only other clusters
    /// use. Deletes nothing. `progress` receives the number of bodies examined, and their total.
    ///
    /// # Errors
    /// [`RepositoryError::Busy`] during a prune, and any failure to read the backup's tables.
    pub async fn repack(
        &self,
        backup: &BackupId,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<(), RepositoryError> {
        let lease = self.lease("a repack").await?;
        let retired = self.retire_packs(backup, progress).await;
        lease.release_or_warn().await;
        retired
    }

    async fn retire_packs(
        &self,
        backup: &BackupId,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<(), RepositoryError> {
        let manifest = self.manifest(backup).await?;
        let mut packs = self.pack_sizes(|_| true).await?;
        let mut is_own = HashMap::<PackId, bool>::new();
        self.manifests(|other| {
            for used in other.packs() {
                *is_own.entry(used.pack).or_default() |= other.cluster.uid == manifest.cluster.uid;
            }
        })
        .await?;
        packs.retain(|pack, _| is_own.get(pack) != Some(&false));

        let mut checks = Vec::new();
        for (pack, live) in self.live_ranges(&manifest, progress).await? {
            if let (Some(end), Some(&bytes)) = (live.unbroken_until(), packs.get(&pack)) {
                checks.push((pack, bytes, end));
            }
        }
        let check = |(pack, bytes, end): (PackId, u64, usize)| async move {
            (pack, pack::end_of_blobs(self, pack, bytes).await.map(|found| found == end))
        };
        let mut checks = stream::iter(checks).map(check).buffer_unordered(READS_AT_ONCE);
        while let Some((pack, is_all_live)) = checks.next().await {
            match is_all_live {
                Ok(true) => {
                    packs.remove(&pack);
                }
                Err(error) if !error.is_damage() => return Err(error),
                _ => {}
            }
        }

        let positions = manifest.groups.iter().map(|group| (group.group, group.log_index)).collect();
        let repack = Repack { backup: backup.clone(), positions, retired: packs.into_keys().collect() };
        let name = Repack::object(&manifest.cluster.uid);
        self.0.objects.put(&name, self.0.keys.seal_object(&name, Kind::Repack, &encode(&repack)).into()).await
    }

    /// The manifest's `live_bytes` cannot replace this: they count a blob once for each body that shares it.
    async fn live_ranges(
        &self,
        manifest: &Manifest,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<HashMap<PackId, LiveRanges>, RepositoryError> {
        let reader = BaseReader::new(self.clone());
        let mut live = HashMap::<PackId, LiveRanges>::new();
        let (mut done, total) = (0, manifest.info().counts.bodies);
        for group in &manifest.groups {
            let Some(root) = group.root else { continue };
            for (_, run) in reader.runs(root).await?.iter() {
                for (_, blob) in reader.bodies(*run).await?.iter() {
                    live.entry(blob.pack).or_default().add(blob.offset, blob.len);
                    done += 1;
                }
                progress(done, total);
            }
        }
        Ok(live)
    }

    pub(crate) async fn read_repack(&self, name: &str) -> Result<Repack, RepositoryError> {
        let sealed = self.0.objects.get(name).await?;
        decode(name, &self.0.keys.open_object(name, Kind::Repack, &sealed)?)
    }

    /// The packs that a new backup must not reuse: damaged and retired ones.
    pub(crate) async fn unusable_packs(&self) -> Result<HashSet<PackId>, RepositoryError> {
        let mut packs = self.damaged_packs().await?;
        for listed in self.0.objects.list(REPACKS).await? {
            match self.read_repack(&listed.name).await {
                Ok(repack) => packs.extend(repack.retired),
                Err(error) if error.is_damage() => tracing::warn!(%error, "ignoring an unreadable repack"),
                Err(error) => return Err(error),
            }
        }
        Ok(packs)
    }
}

/// The byte ranges of a pack that are in use, from start to end. Adjacent ranges are merged to save memory.
#[derive(Default)]
struct LiveRanges(BTreeMap<u32, u32>);

impl LiveRanges {
    fn add(&mut self, offset: u32, len: u32) {
        let start = match self.0.range(..=offset).next_back() {
            Some((_, end)) if *end > offset => return,
            Some((start, end)) if *end == offset => *start,
            _ => offset,
        };
        let end = offset.saturating_add(len);
        let end = self.0.remove(&end).unwrap_or(end);
        self.0.insert(start, end);
    }

    /// The end of the only range, if that starts at the pack's first blob.
    fn unbroken_until(&self) -> Option<usize> {
        let (start, end) = self.0.first_key_value()?;
        (self.0.len() == 1 && *start as usize == pack::HEADER_LEN).then_some(*end as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_blob_does_not_hide_a_dead_one() {
        let mut live = LiveRanges::default();
        for offset in [44, 24, 24, 44] {
            live.add(offset, 10);
            assert_eq!(live.unbroken_until(), None);
        }
        for _ in 0..2 {
            live.add(34, 10);
            assert_eq!(live.unbroken_until(), Some(54));
        }
    }
}
