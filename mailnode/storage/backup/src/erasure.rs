//! Completes a repack: deletes the backups, packs and archive runs that may still hold data deleted before it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorumail_store::Timestamp;

use crate::{
    BackupId, Cluster, Lease, Manifest, MissingPartitions, Pruned, Repository, RepositoryError,
    lease::LeaseKind, repack::Repack,
};

/// Fences that are followed from an earlier cluster to the current one.
const MAX_SUCCESSIONS: usize = 64;

/// The result of [`Repository::erase`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasure {
    /// The erasure covers the data that the cluster had purged before this instant.
    pub purged_before: Timestamp,
    /// The deleted backups, packs and archive runs.
    pub pruned: Pruned,
    /// The reasons why some of that data may remain. Empty once the erasure is complete.
    pub obstacles: Vec<String>,
    /// Whether the bucket keeps the deleted objects as noncurrent versions, which its owner must delete.
    pub versions_remain: bool,
}

/// A backup, classified against a repack.
struct Candidate {
    id: BackupId,
    cluster_uid: String,
    uses_retired: bool,
    /// It predates the repack, or needs an archive run that does.
    is_early: bool,
    /// All of its packs exist, and none is marked as damaged.
    is_intact: bool,
    has_resources: bool,
}

impl Repository {
    /// Deletes a cluster's backups from before its latest [repack](Repository::repack), and all unreferenced data
    /// without a grace period. Pinned backups and those of other clusters stay. Repeat it until no obstacle is left.
    ///
    /// # Errors
    /// [`RepositoryError::BadConfiguration`] without a repack, or without an intact later backup. Nothing is deleted
    /// then. Otherwise as [`Repository::prune`].
    pub async fn erase(&self, cluster_uid: &str, dry_run: bool) -> Result<Erasure, RepositoryError> {
        let lease = self.take_lease(LeaseKind::Exclusive, "an erasure").await?;
        let erasure = self.within_deadline(self.erase_under(&lease, cluster_uid, dry_run)).await;
        lease.release_or_warn().await;
        erasure
    }

    async fn erase_under(
        &self,
        lease: &Lease,
        cluster_uid: &str,
        dry_run: bool,
    ) -> Result<Erasure, RepositoryError> {
        let object = Repack::object(cluster_uid);
        let repack = match self.read_repack(&object).await {
            Err(RepositoryError::Missing { .. }) => {
                let reason =
                    format!("{cluster_uid} has no pending repack; run `quorumail backup now --repack` first");
                return Err(RepositoryError::BadConfiguration(reason));
            }
            read => read?,
        };
        let all = self.candidates(cluster_uid, &repack).await?;
        let (own, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|backup| backup.cluster_uid == cluster_uid);
        let (old, clean): (Vec<_>, Vec<_>) =
            own.into_iter().partition(|backup| backup.is_early || backup.uses_retired);
        check_replacement(&old, &clean)?;

        let pins = self.pins().await?;
        let (mut names, mut obstacles) = (Vec::new(), Vec::new());
        for Candidate { id, .. } in &old {
            match pins.iter().find(|pin| pin.backup == *id) {
                Some(pin) => obstacles.push(format!("the backup {id} is pinned by {}", pin.holder)),
                None => names.push(id.to_string()),
            }
        }
        let clusters: BTreeSet<&str> = others.iter().map(|backup| backup.cluster_uid.as_str()).collect();
        for other in clusters {
            let shares_packs = others.iter().any(|backup| backup.cluster_uid == other && backup.uses_retired);
            if shares_packs || self.is_predecessor(other, cluster_uid).await? {
                obstacles.push(format!("the backups of cluster {other} may hold the same mail"));
            }
        }
        let pruned = self.delete_under(lease, &names, true, Duration::ZERO, dry_run).await?;
        obstacles.extend(pruned.held_back.iter().map(|reason| format!("a backup is unreadable: {reason}")));
        let versions_remain = !dry_run && self.keeps_deleted_objects().await?;
        if obstacles.is_empty() && !dry_run {
            match self.pack_sizes(|pack| repack.retired.contains(&pack)).await?.len() {
                0 => self.0.objects.delete(&object).await?,
                left => obstacles.push(format!("{left} retired packs still exist")),
            }
        }
        Ok(Erasure { purged_before: repack.backup.instant(), pruned, obstacles, versions_remain })
    }

    async fn candidates(
        &self,
        cluster_uid: &str,
        repack: &Repack,
    ) -> Result<Vec<Candidate>, RepositoryError> {
        // A run that spans the repack can be pruned only once every backup is past its end.
        let mut floors = BTreeMap::new();
        for (&group, &index) in &repack.positions {
            let runs = self.runs_from(cluster_uid, group, index).await?;
            floors.insert(
                group,
                runs.iter().filter(|run| run.first <= index).map(|run| run.last).fold(index, u64::max),
            );
        }
        let (sizes, damaged) = (self.pack_sizes(|_| true).await?, self.damaged_packs().await?);
        let classify = |manifest: Manifest, missing: &[u32]| {
            let uses_retired = manifest.packs().any(|used| repack.retired.contains(&used.pack));
            let is_intact = manifest
                .packs()
                .all(|used| sizes.get(&used.pack) == Some(&used.bytes) && !damaged.contains(&used.pack));
            // Its id alone would not do, because a clock may have been wrong.
            let is_later = manifest.id > repack.backup
                || manifest.parent.as_ref() == Some(&repack.backup)
                || manifest.groups.iter().any(|group| {
                    repack.positions.get(&group.group).is_some_and(|index| group.log_index > *index)
                });
            let is_early = !is_later
                || floors
                    .iter()
                    .filter(|(group, _)| !missing.contains(group))
                    .any(|(group, floor)| manifest.group(*group).is_none_or(|held| held.log_index < *floor));
            let has_resources = manifest.resources.is_some();
            Candidate {
                id: manifest.id,
                cluster_uid: manifest.cluster.uid,
                uses_retired,
                is_early,
                is_intact,
                has_resources,
            }
        };
        let (mut candidates, _) = self.manifests(|manifest| classify(manifest, &[])).await?;
        // It is erased like any other, but replaces none.
        let incomplete = |manifest, missing: MissingPartitions| Candidate {
            is_intact: false,
            ..classify(manifest, &missing.0)
        };
        candidates.extend(self.incomplete_manifests(incomplete).await?.0);
        for pin in self.pins().await? {
            if candidates.iter().all(|known| known.id != pin.backup) {
                // Only the pin's copy of the manifest is left, which a restore does not list.
                let manifest = self.base_manifest(&pin.backup).await?;
                candidates.push(Candidate { is_intact: false, ..classify(manifest, &[]) });
            }
        }
        Ok(candidates)
    }

    /// Whether `other` has the cluster's name, or fences lead from it to the cluster.
    async fn is_predecessor(&self, other: &str, cluster_uid: &str) -> Result<bool, RepositoryError> {
        let mut current = other.to_owned();
        for _ in 0..MAX_SUCCESSIONS {
            if Cluster::name_in(&current) == Cluster::name_in(cluster_uid) {
                return Ok(true);
            }
            let Some(fence) = self.fence(&current).await? else { break };
            current = fence.successor;
        }
        Ok(false)
    }
}

/// Refuses to delete the `old` backups unless a `clean` one can replace them.
fn check_replacement(old: &[Candidate], clean: &[Candidate]) -> Result<(), RepositoryError> {
    let needs_resources = old.iter().any(|backup| backup.has_resources);
    let reason = if !clean.iter().any(|backup| backup.is_intact) {
        "there is no intact backup yet that is independent of the data to erase; take another backup with all \
         mailnodes updated, and verify it"
    } else if needs_resources && !clean.iter().any(|backup| backup.is_intact && backup.has_resources) {
        "no backup since the repack holds the Kubernetes resources; create a MailBackup, or wait for the next \
         scheduled one"
    } else {
        return Ok(());
    };
    Err(RepositoryError::BadConfiguration(reason.to_owned()))
}
