//! Pruning deletes expired or explicitly named backups, and then the data that no backup refers to.
//!
//! Manifests are deleted before packs, so an interrupted prune leaves only unreferenced objects, which the next one
//! deletes. An unreferenced pack may belong to an unfinished backup: it is kept for a grace period after it or its
//! checkpoint was written, and no backup runs during a prune. Pinned backups always stay. An incomplete backup
//! counts for no rule of the retention, and stays until its cluster has a later complete one.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use jiff::tz::TimeZone;
use quorumail_store::Timestamp;

use crate::{
    BackupId, BackupInfo, GroupManifest, Lease, Manifest, PackId, Pin, Repository, RepositoryError,
    Unreadable,
    archive::{self, RunInfo, Window},
    checkpoint::{CHECKPOINTS, Checkpoint},
    incomplete,
    inventory::windows_from,
    lease::LeaseKind,
    objects::Listed,
    pack_table::PackNumbers,
    pins::RELEASED,
    repository::READS_AT_ONCE,
    retention::{self, ArchiveKept, Reason, Retention},
};

/// The default grace period for unreferenced packs.
pub const PRUNE_GRACE: Duration = Duration::from_secs(24 * 60 * 60);

/// Objects that one request deletes. The limit keeps each request short.
const REMOVED_AT_ONCE: usize = 100;

/// What a prune did, or would do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Backups that stay, oldest first, and why.
    pub kept: Vec<(BackupId, Vec<Reason>)>,
    /// Deleted backups.
    pub removed: Vec<BackupId>,
    /// The number of deleted packs.
    pub packs: u64,
    /// Bytes of the deleted packs and archive runs.
    pub bytes: u64,
    /// The number of deleted archive runs.
    pub archive_runs: u64,
    /// Unreferenced packs and runs that are still within the grace period. A later prune deletes them.
    pub waiting: u64,
    /// Unreadable manifests, which block the deletion of packs and runs because they may refer to them. Delete these
    /// backups, or restore the objects.
    pub held_back: Vec<String>,
}

/// The progress of the search for unreferenced packs.
#[derive(Default)]
pub(crate) struct LookedThrough {
    packs: AtomicU64,
    total: AtomicU64,
}

impl Repository {
    /// The packs that prunes and deletions have examined since the repository was opened, and the number that backups
    /// refer to. Both are zero while the manifests are being read.
    pub fn looked_through(&self) -> (u64, u64) {
        let LookedThrough { packs, total } = &self.0.looked_through;
        (packs.load(Ordering::Relaxed), total.load(Ordering::Relaxed))
    }

    /// Deletes the backups that retention does not keep, and all unreferenced data. Backups that `wanted` rejects, such
    /// as manual ones or those of another policy, are left alone. With `dry_run` nothing is deleted. `grace` is
    /// [`PRUNE_GRACE`] outside tests.
    ///
    /// # Errors
    /// [`RepositoryError::AccessDenied`] if the store refuses or ignores a deletion, [`RepositoryError::Busy`] during a
    /// backup or another prune, and all errors of the repository. Earlier deletions are not undone; the next prune
    /// continues.
    pub async fn prune(
        &self,
        wanted: impl Fn(&BackupInfo) -> bool,
        retention: &Retention,
        zone: &TimeZone,
        grace: Duration,
        dry_run: bool,
    ) -> Result<Pruned, RepositoryError> {
        self.within_deadline(async {
            let lease = self.take_lease(LeaseKind::Exclusive, "a prune").await?;
            let pruning = Pruning { repository: self, lease: &lease, grace, dry_run };
            let pruned = pruning.by_retention(wanted, retention, zone).await;
            lease.release_or_warn().await;
            pruned
        })
        .await
    }

    /// Deletes backups by name, even unreadable ones, and then unreferenced data as a prune does. `with_instants`
    /// allows it even if that shortens a restore window of the continuous archive.
    ///
    /// # Errors
    /// As [`Repository::prune`]. Also, before anything is deleted: [`RepositoryError::NoBackup`] if one does not exist,
    /// [`RepositoryError::BadConfiguration`] if one is pinned, and [`RepositoryError::NeededByArchive`].
    pub async fn delete(
        &self,
        names: &[String],
        with_instants: bool,
        grace: Duration,
        dry_run: bool,
    ) -> Result<Pruned, RepositoryError> {
        self.within_deadline(async {
            let lease = self.take_lease(LeaseKind::Exclusive, "a removal of backups").await?;
            let pruned = self.delete_under(&lease, names, with_instants, grace, dry_run).await;
            lease.release_or_warn().await;
            pruned
        })
        .await
    }

    /// [`Repository::delete`] under the caller's exclusive lease.
    pub(crate) async fn delete_under(
        &self,
        lease: &Lease,
        names: &[String],
        with_instants: bool,
        grace: Duration,
        dry_run: bool,
    ) -> Result<Pruned, RepositoryError> {
        Pruning { repository: self, lease, grace, dry_run }.by_name(names, with_instants).await
    }
}

/// A backup, with its pack lists in compact form.
struct CompactBackup {
    manifest: Manifest,
    /// A bitmap of the packs that it refers to, by number. Many backups are in memory at once.
    packs: Vec<u64>,
}

impl CompactBackup {
    fn new(manifest: Manifest, numbers: &mut PackNumbers) -> Self {
        let mut packs: Vec<u64> = Vec::new();
        for used in manifest.packs() {
            let number = numbers.number(used.pack);
            let word = number as usize / 64;
            if packs.len() <= word {
                packs.resize(word + 1, 0);
            }
            packs[word] |= 1 << (number % 64);
        }
        Self { manifest: manifest.without_packs(), packs }
    }

    /// Whether this backup has every group of an incomplete one, in the same state or a later one.
    fn replaces(&self, incomplete: &Self) -> bool {
        let (own, other) = (&self.manifest, &incomplete.manifest);
        let is_covered =
            |part: &GroupManifest| own.group(part.group).is_some_and(|own| own.log_index >= part.log_index);
        own.cluster.uid == other.cluster.uid
            && own.started > other.started
            && other.groups.iter().all(is_covered)
    }

    fn uses(&self, number: u32) -> bool {
        self.packs.get(number as usize / 64).is_some_and(|word| (word >> (number % 64)) & 1 == 1)
    }
}

/// All backups in the repository.
struct Catalog {
    /// Oldest first.
    backups: Vec<CompactBackup>,
    incomplete: Vec<CompactBackup>,
    /// Numbers the packs that they refer to.
    numbers: PackNumbers,
    unreadable: Vec<Unreadable>,
    pins: Vec<Pin>,
}

/// The backups that a cluster's continuous archive starts from.
#[derive(Default)]
struct Bases {
    cluster_uid: String,
    /// The backups that are kept for the archive.
    backups: HashSet<BackupId>,
    /// When the first of them was taken. Earlier backups lose their archive. `None` if the whole archive is kept.
    begin: Option<Timestamp>,
}

impl Bases {
    fn new(backups: &[CompactBackup], kept: &ArchiveKept) -> Self {
        let manifests = backups.iter().map(|backup| &backup.manifest);
        let mut manifests: Vec<&Manifest> =
            manifests.filter(|manifest| manifest.cluster.uid == kept.cluster_uid).collect();
        manifests.sort_by_key(|manifest| manifest.taken_at());
        let taken: Vec<Timestamp> = manifests.iter().map(|manifest| manifest.taken_at()).collect();
        let mut needed = retention::bases(&taken, kept).into_iter();
        manifests.retain(|_| needed.next() == Some(true));
        Self {
            cluster_uid: kept.cluster_uid.clone(),
            backups: manifests.iter().map(|manifest| manifest.id.clone()).collect(),
            begin: manifests.first().map(|first| first.taken_at()),
        }
    }

    /// Whether an archive may continue a backup, of this cluster or another.
    fn may_continue(&self, manifest: &Manifest) -> bool {
        manifest.cluster.uid != self.cluster_uid
            || self.begin.is_none_or(|begin| manifest.taken_at() >= begin)
    }
}

/// What a prune does with an object.
enum Verdict {
    Keep,
    /// Keep it, and all objects up to this name.
    KeepUpTo(String),
    /// Keep it until its grace period ends.
    Defer,
    /// Delete it, together with the named marker, if any.
    Delete(Option<String>),
}

/// Counts the objects of one kind that were deleted, or would be.
#[derive(Default)]
struct Cleared {
    objects: u64,
    bytes: u64,
    waiting: u64,
}

struct Pruning<'a> {
    repository: &'a Repository,
    lease: &'a Lease,
    grace: Duration,
    dry_run: bool,
}

impl Pruning<'_> {
    async fn catalog(&self) -> Result<Catalog, RepositoryError> {
        let mut numbers = PackNumbers::default();
        let (mut backups, mut unreadable) =
            self.repository.manifests(|manifest| CompactBackup::new(manifest, &mut numbers)).await?;
        let known: HashSet<String> = backups
            .iter()
            .map(|backup| backup.manifest.id.to_string())
            .chain(unreadable.iter().map(|bad| bad.id.clone()))
            .collect();
        // A manifest that was not found a moment ago but is listed again still counts as a backup.
        for Listed { name, .. } in self.repository.manifest_objects().await? {
            let id = name["backups/".len()..].to_owned();
            if !known.contains(&id) {
                unreadable.push(Unreadable { id, reason: "it is listed but could not be read".to_owned() });
            }
        }
        let pins = self.repository.pins().await?;
        for pin in &pins {
            if backups.iter().any(|backup| backup.manifest.id == pin.backup) {
                continue;
            }
            let id = pin.backup.to_string();
            unreadable.retain(|bad| bad.id != id);
            match self.repository.base_manifest(&pin.backup).await {
                // Insert it as the oldest, so that it does not displace a restorable backup from the retention.
                Ok(manifest) => backups.insert(0, CompactBackup::new(manifest, &mut numbers)),
                Err(error) if error.is_damage() => {
                    unreadable.push(Unreadable { id, reason: error.to_string() })
                }
                Err(error) => return Err(error),
            }
        }
        let compact = |manifest, _| CompactBackup::new(manifest, &mut numbers);
        let (incomplete, damaged) = self.repository.incomplete_manifests(compact).await?;
        unreadable.extend(damaged);
        Ok(Catalog { backups, incomplete, numbers, unreadable, pins })
    }

    async fn by_retention(
        &self,
        wanted: impl Fn(&BackupInfo) -> bool,
        retention: &Retention,
        zone: &TimeZone,
    ) -> Result<Pruned, RepositoryError> {
        let Catalog { backups, incomplete, numbers, unreadable, pins } = self.catalog().await?;
        let bases = match &retention.archive {
            Some(kept) => Bases::new(&backups, kept),
            None => Bases::default(),
        };
        let is_wanted: Vec<bool> = backups.iter().map(|backup| wanted(&backup.manifest.info())).collect();
        let instants: Vec<_> = backups.iter().map(|backup| backup.manifest.started).collect();
        let newest_first: Vec<usize> = (0..backups.len()).rev().filter(|number| is_wanted[*number]).collect();
        let reasons = retention::keep_in_order(&instants, &newest_first, retention, zone);
        let mut pruned = Pruned { held_back: unreadable.iter().map(describe).collect(), ..Pruned::default() };
        let (mut going, mut staying) = (Vec::new(), Vec::new());
        for ((backup, mut reasons), is_wanted) in backups.into_iter().zip(reasons).zip(is_wanted) {
            let id = backup.manifest.id.clone();
            if !is_wanted {
                reasons = vec![Reason::Unlimited];
            } else if bases.backups.contains(&id) {
                reasons.push(Reason::Archive);
            }
            if reasons.is_empty() && pins.iter().any(|pin| pin.backup == id) {
                reasons.push(Reason::Unlimited);
            }
            if reasons.is_empty() {
                going.push(id.object());
                pruned.removed.push(id);
            } else {
                pruned.kept.push((id, reasons));
                staying.push(backup);
            }
        }
        let (replaced, incomplete): (Vec<_>, Vec<_>) = incomplete.into_iter().partition(|backup| {
            wanted(&backup.manifest.info()) && staying.iter().any(|later| later.replaces(backup))
        });
        going.extend(replaced.iter().map(|backup| incomplete::object(&backup.manifest.id)));
        pruned.removed.extend(replaced.into_iter().map(|backup| backup.manifest.id));
        self.remove("backups/", None, going).await?;
        self.clear_up((&staying, &incomplete), &numbers, &bases, &mut pruned).await?;
        Ok(pruned)
    }

    async fn by_name(&self, names: &[String], with_instants: bool) -> Result<Pruned, RepositoryError> {
        let Catalog { backups, mut incomplete, numbers, mut unreadable, pins } = self.catalog().await?;
        if let Some(pin) = pins.iter().find(|pin| names.contains(&pin.backup.to_string())) {
            return Err(RepositoryError::BadConfiguration(format!(
                "the backup {} is pinned by {}, which reads mail from it; see `quorumail backup pin list`",
                pin.backup, pin.holder
            )));
        }
        for name in names {
            let is_there =
                backups.iter().chain(&incomplete).any(|backup| backup.manifest.id.to_string() == *name)
                    || unreadable.iter().any(|bad| bad.id == *name);
            if !is_there {
                return Err(RepositoryError::NoBackup(name.parse()?));
            }
        }
        let (going, staying): (Vec<_>, Vec<_>) =
            backups.into_iter().partition(|backup| names.contains(&backup.manifest.id.to_string()));
        if !with_instants {
            self.keep_instants(&going, &staying).await?;
        }
        unreadable.retain(|bad| !names.contains(&bad.id));
        let mut pruned = Pruned {
            kept: staying.iter().map(unlimited).collect(),
            removed: names.iter().filter_map(|name| name.parse().ok()).collect(),
            held_back: unreadable.iter().map(describe).collect(),
            ..Pruned::default()
        };
        let object = |name: &String| match incomplete.iter().find(|one| one.manifest.id.to_string() == *name)
        {
            Some(backup) => incomplete::object(&backup.manifest.id),
            None => format!("backups/{name}"),
        };
        self.remove("backups/", None, names.iter().map(object).collect()).await?;
        incomplete.retain(|backup| !names.contains(&backup.manifest.id.to_string()));
        self.clear_up((&staying, &incomplete), &numbers, &Bases::default(), &mut pruned).await?;
        Ok(pruned)
    }

    /// Fails if deleting the `going` backups would shorten a restore window.
    async fn keep_instants(
        &self,
        going: &[CompactBackup],
        staying: &[CompactBackup],
    ) -> Result<(), RepositoryError> {
        let clusters: BTreeSet<&str> =
            going.iter().map(|backup| backup.manifest.cluster.uid.as_str()).collect();
        for uid in clusters {
            let runs = self.repository.inventory(uid).await?.runs();
            let of_it = |backup: &&CompactBackup| backup.manifest.cluster.uid == uid;
            let left = staying.iter().filter(of_it).map(|backup| &backup.manifest);
            let left = windows_from(left, &runs);
            let all = going.iter().chain(staying).filter(of_it).map(|backup| &backup.manifest);
            let is_left = |window: &Window| {
                let holds = |left: &Window| left.earliest <= window.earliest && window.latest <= left.latest;
                window.earliest == window.latest || left.iter().any(holds)
            };
            if let Some(lost) = windows_from(all, &runs).iter().find(|window| !is_left(window)) {
                return Err(RepositoryError::NeededByArchive { from: lost.earliest, to: lost.latest });
            }
        }
        Ok(())
    }

    /// Deletes the data that no remaining backup needs. An unreadable backup prevents that, because it may need any of
    /// it. No archive continues an incomplete backup.
    async fn clear_up(
        &self,
        (staying, incomplete): (&[CompactBackup], &[CompactBackup]),
        numbers: &PackNumbers,
        bases: &Bases,
        pruned: &mut Pruned,
    ) -> Result<(), RepositoryError> {
        // A prune that has nothing else to delete does not need the right to.
        if let Err(error) = self.remove_tombstones().await {
            tracing::info!(%error, "released locks and pins remain in the repository");
        }
        if !pruned.held_back.is_empty() {
            return Ok(());
        }
        let now = self.repository.store_clock(self.lease).await?.ok_or(RepositoryError::LeaseLost)?;
        let grace = i64::try_from(self.grace.as_millis()).unwrap_or(i64::MAX);
        let old_before = Timestamp(now.0.saturating_sub(grace));
        let packs = self.packs((staying, incomplete), numbers, old_before).await?;
        let runs = self.archive(staying, bases, old_before).await?;
        (pruned.packs, pruned.archive_runs) = (packs.objects, runs.objects);
        pruned.bytes = packs.bytes + runs.bytes;
        pruned.waiting = packs.waiting + runs.waiting;
        Ok(())
    }

    async fn remove_tombstones(&self) -> Result<(), RepositoryError> {
        for prefix in ["locks/", "backups/", RELEASED] {
            let mut going = Vec::new();
            for listed in self.repository.0.objects.list(prefix).await? {
                if self.repository.is_discarded(&listed).await? {
                    going.push(listed.name);
                }
            }
            self.remove(prefix, None, going).await?;
        }
        Ok(())
    }

    /// Deletes the old checkpoints, and returns the packs of the others.
    async fn checkpoints(&self, old_before: Timestamp) -> Result<HashSet<PackId>, RepositoryError> {
        let (mut packs, mut going) = (HashSet::new(), Vec::new());
        let mut listed = self.repository.0.objects.list(CHECKPOINTS).await?;
        listed.retain(|found| Checkpoint::is_object(&found.name));
        for found in listed {
            if found.modified <= old_before {
                going.push(found.name);
            } else if let Some(checkpoint) = Checkpoint::read(self.repository, &found.name).await? {
                packs.extend(checkpoint.root.packs.iter().map(|pack| pack.id));
            }
        }
        if let Err(error) = self.remove(CHECKPOINTS, None, going).await {
            tracing::info!(%error, "old checkpoints remain in the repository");
        }
        Ok(packs)
    }

    async fn packs(
        &self,
        (staying, incomplete): (&[CompactBackup], &[CompactBackup]),
        numbers: &PackNumbers,
        old_before: Timestamp,
    ) -> Result<Cleared, RepositoryError> {
        let is_used = |pack: PackId| {
            numbers
                .known(pack)
                .is_some_and(|number| staying.iter().chain(incomplete).any(|backup| backup.uses(number)))
        };
        let unfinished = self.checkpoints(old_before).await?;
        let looked_through = &self.repository.0.looked_through;
        looked_through.total.fetch_add(numbers.len(), Ordering::Relaxed);
        let fate = |found: &Listed| {
            looked_through.packs.fetch_add(1, Ordering::Relaxed);
            match PackId::from_object(&found.name).filter(|pack| !is_used(*pack)) {
                None => Verdict::Keep,
                Some(pack) if found.modified > old_before || unfinished.contains(&pack) => Verdict::Defer,
                Some(pack) => Verdict::Delete(Some(format!("damaged/{pack}"))),
            }
        };
        self.clear("packs/", fate).await
    }

    /// Deletes the runs that end before the oldest backup that their archive continues, and the progress reports of
    /// clusters without a remaining backup.
    async fn archive(
        &self,
        staying: &[CompactBackup],
        bases: &Bases,
        old_before: Timestamp,
    ) -> Result<Cleared, RepositoryError> {
        let mut needed_after = BTreeMap::<(&str, u32), u64>::new();
        let leading = staying.iter().filter(|backup| bases.may_continue(&backup.manifest));
        // For each cluster, the partitions above this one are missing from one of these backups.
        let mut in_all = BTreeMap::<&str, u32>::new();
        for backup in leading.clone() {
            let last = in_all.entry(&backup.manifest.cluster.uid).or_insert(u32::MAX);
            *last = backup.manifest.last_partition().min(*last);
        }
        for group in leading.flat_map(|backup| &backup.manifest.groups) {
            let index = needed_after.entry((&group.cluster_uid, group.group)).or_insert(u64::MAX);
            *index = group.log_index.min(*index);
        }
        let clusters: HashSet<&str> = staying.iter().map(|backup| &*backup.manifest.cluster.uid).collect();
        let fate = |found: &Listed| {
            let goes = if found.modified > old_before { Verdict::Defer } else { Verdict::Delete(None) };
            if let Some(cluster) = archive::report_cluster(&found.name) {
                // A cluster that is gone never rewrites its report, and its archive reaches only as far as the report
                // says.
                return if clusters.contains(&*cluster) { Verdict::Keep } else { goes };
            }
            let Some(run) = RunInfo::from_object(&found.name, found.bytes) else { return Verdict::Keep };
            let is_added = in_all.get(run.cluster_uid.as_str()).is_some_and(|last| run.group > *last);
            if is_added && run.is_announcement() {
                return Verdict::KeepUpTo(archive::behind_runs(&run.cluster_uid, run.group));
            }
            match needed_after.get(&(run.cluster_uid.as_str(), run.group)) {
                // Runs ascend, so the rest, possibly a month of them, need not be listed.
                Some(index) if run.first > index.saturating_add(1) => {
                    Verdict::KeepUpTo(archive::behind_runs(&run.cluster_uid, run.group))
                }
                Some(index) if run.last > *index => Verdict::Keep,
                // The run is obsolete, or the cluster's first backup will cover it.
                _ => goes,
            }
        };
        self.clear("archive/", fate).await
    }

    /// Deletes the objects under `prefix` that `fate` selects.
    async fn clear(
        &self,
        prefix: &str,
        fate: impl Fn(&Listed) -> Verdict,
    ) -> Result<Cleared, RepositoryError> {
        let (mut cleared, mut after) = (Cleared::default(), None::<String>);
        loop {
            let page = self.repository.0.objects.page(prefix, after.as_deref()).await?;
            let (mut going, page_start) = (Vec::new(), after.clone());
            for found in page.objects {
                if after.as_ref().is_some_and(|after| found.name <= *after) {
                    continue;
                }
                match fate(&found) {
                    Verdict::Keep => {}
                    Verdict::KeepUpTo(name) => after = Some(name),
                    Verdict::Defer => cleared.waiting += 1,
                    Verdict::Delete(with) => {
                        cleared.objects += 1;
                        cleared.bytes += found.bytes;
                        going.extend(with);
                        going.push(found.name);
                    }
                }
            }
            self.remove(prefix, page_start, going).await?;
            if page.last.is_none() {
                return Ok(cleared);
            }
            after = after.max(page.last);
        }
    }

    /// Deletes objects, and checks that those below `prefix`, which all sort after `after`, are gone.
    async fn remove(
        &self,
        prefix: &str,
        after: Option<String>,
        names: Vec<String>,
    ) -> Result<(), RepositoryError> {
        if self.dry_run {
            return Ok(());
        }
        let remove = |names: Vec<String>| async move {
            if !self.lease.is_valid() {
                return Err(RepositoryError::LeaseLost);
            }
            self.repository.0.objects.delete_all(&names).await
        };
        let parts: Vec<Vec<String>> = names.chunks(REMOVED_AT_ONCE).map(<[String]>::to_vec).collect();
        stream::iter(parts).map(remove).buffer_unordered(READS_AT_ONCE).try_collect::<()>().await?;
        self.repository.0.objects.confirm_deleted(prefix, after, &names).await
    }
}

fn unlimited(backup: &CompactBackup) -> (BackupId, Vec<Reason>) {
    (backup.manifest.id.clone(), vec![Reason::Unlimited])
}

fn describe(bad: &Unreadable) -> String {
    format!("{}: {}", bad.id, bad.reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        BackupKey, Cluster, Counts, Limits, Location, PackUse, RepositoryConfig, Trigger, pack::PackWriter,
    };

    #[tokio::test]
    async fn what_nothing_refers_to_goes_however_much_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let location = Location::Directory(dir.path().join("repository"));
        let key = BackupKey::parse(&[0xf0; 32]).unwrap();
        let config = RepositoryConfig { location, key, limits: Limits::default() };
        let repository = Repository::create_or_open(config).await.unwrap();
        let objects = &repository.0.objects;
        for _ in 0..10 {
            let (pack, bytes) = PackWriter::new(&repository.0.keys).finish();
            objects.put(&pack.object(), bytes).await.unwrap();
        }
        let (all, utc) = (Retention::default(), TimeZone::UTC);
        let prune = |dry_run| repository.prune(|_| true, &all, &utc, Duration::ZERO, dry_run);
        let young = repository.prune(|_| true, &all, &utc, PRUNE_GRACE, false).await.unwrap();
        assert_eq!((young.packs, young.waiting), (0, 10));
        assert_eq!(repository.looked_through(), (10, 0), "no backup told of them");
        assert_eq!(prune(true).await.unwrap().packs, 10);
        assert_eq!(objects.list("packs/").await.unwrap().len(), 10);
        assert_eq!(prune(false).await.unwrap().packs, 10);
        assert!(objects.list("packs/").await.unwrap().is_empty());
    }

    #[test]
    fn each_backup_is_known_with_the_packs_that_it_refers_to() {
        let mut numbers = PackNumbers::default();
        let pack = |number: u8| PackId([number; 16]);
        let known =
            [0..70, 60..140, 0..0].map(|packs| CompactBackup::new(manifest(packs.map(pack)), &mut numbers));
        for number in 0..150 {
            let is_used =
                |backup: &CompactBackup| numbers.known(pack(number)).is_some_and(|known| backup.uses(known));
            let expected = [(0..70).contains(&number), (60..140).contains(&number), false];
            assert_eq!(known.iter().map(is_used).collect::<Vec<_>>(), expected, "{number}");
        }
    }

    fn manifest(packs: impl Iterator<Item = PackId>) -> Manifest {
        let group = GroupManifest {
            group: 1,
            cluster_uid: "c".to_owned(),
            position: Vec::new(),
            log_index: 1,
            applied_at: Timestamp(1),
            root: None,
            counts: Counts::default(),
            packs: packs.map(|pack| PackUse { pack, bytes: 9, live_bytes: 9 }).collect(),
            uploaded_bytes: 0,
        };
        Manifest {
            id: BackupId::new(Timestamp(1)),
            repository: String::new(),
            key_id: String::new(),
            cluster: Cluster::default(),
            started: Timestamp(1),
            finished: Timestamp(1),
            parent: None,
            trigger: Trigger::Manual(String::new()),
            groups: vec![group],
            resources: None,
            version: String::new(),
        }
    }
}
