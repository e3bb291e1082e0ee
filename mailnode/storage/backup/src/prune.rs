//! Pruning: backups go that retention lets go or that people name, then what no backup refers to any more.
//!
//! Manifests go first, packs after them: killed in between, only things remain that nothing refers to, and the next prune
//! removes them. A pack that no manifest names may belong to a backup that is under way: it is left until it is old, and
//! nobody makes a backup while a prune runs. Pinned backups always stay.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use jiff::tz::TimeZone;
use quorumail_store::Timestamp;

use crate::{
    BackupId, BackupInfo, Lease, Manifest, PackId, Pin, Repository, RepositoryError, Unreadable,
    archive::{self, RunInfo, Window},
    inventory::windows_from,
    lease::LeaseKind,
    objects::Listed,
    pack_table::PackNumbers,
    pins::RELEASED,
    repository::READS_AT_ONCE,
    retention::{self, ArchiveKept, Reason, Retention},
};

/// Packs that nothing refers to are left for so long, as a rule.
pub const PRUNE_GRACE: Duration = Duration::from_secs(24 * 60 * 60);

/// Objects that one request removes, so that each is short.
const REMOVED_AT_ONCE: usize = 100;

/// What a prune did, or would do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Backups that stay, oldest first, and why.
    pub kept: Vec<(BackupId, Vec<Reason>)>,
    /// Backups that went.
    pub removed: Vec<BackupId>,
    /// Packs that went.
    pub packs: u64,
    /// Bytes of packs and of the archive that went.
    pub bytes: u64,
    /// Runs of the archive that went.
    pub archive_runs: u64,
    /// Packs and runs that nothing needs and that are too young to go: a later prune removes them.
    pub waiting: u64,
    /// Why packs and archive were left alone: manifests that cannot be read, which may refer to them. Remove these backups,
    /// or restore the objects.
    pub held_back: Vec<String>,
}

/// How far the packs of a repository were looked through for those that nothing refers to.
#[derive(Default)]
pub(crate) struct LookedThrough {
    packs: AtomicU64,
    total: AtomicU64,
}

impl Repository {
    /// Packs that prunes and removals have looked at since the repository was opened, and how many backups refer to: zero of zero while
    /// the backups are still read.
    pub fn looked_through(&self) -> (u64, u64) {
        let LookedThrough { packs, total } = &self.0.looked_through;
        (packs.load(Ordering::Relaxed), total.load(Ordering::Relaxed))
    }

    /// Removes backups that retention lets go, and what no backup refers to. Backups that are not `wanted` here (those of
    /// another policy, those made by hand) are left alone. With `dry_run` nothing is removed. `grace` is [`PRUNE_GRACE`]
    /// outside tests.
    ///
    /// # Errors
    /// [`RepositoryError::AccessDenied`] if the store refuses or ignores a deletion,
    /// [`RepositoryError::Busy`] while a backup is made or another prune runs, and all that the repository may answer. What
    /// was removed until then stays removed; another prune goes on.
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

    /// Removes backups by name, those that cannot be read as well, and then as a prune does what none of the others refers to.
    /// `with_instants`: also where a continuous archive leads on from them to instants that could not be restored without.
    ///
    /// # Errors
    /// As [`Repository::prune`]; [`RepositoryError::NoBackup`] when one is not there,
    /// [`RepositoryError::BadConfiguration`] when one is pinned, and
    /// [`RepositoryError::NeededByArchive`]: nothing was removed then.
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

/// A backup without what its manifest says of packs.
struct Known {
    manifest: Manifest,
    /// A bit for each pack by number, set when the backup refers to it: many backups are known at a time.
    packs: Vec<u64>,
}

impl Known {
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

    fn uses(&self, number: u32) -> bool {
        self.packs.get(number as usize / 64).is_some_and(|word| (word >> (number % 64)) & 1 == 1)
    }
}

/// All backups that there are.
struct There {
    /// Oldest first.
    backups: Vec<Known>,
    /// Of the packs that they refer to.
    numbers: PackNumbers,
    unreadable: Vec<Unreadable>,
    pins: Vec<Pin>,
}

/// What the continuous archive of a cluster leads on from.
#[derive(Default)]
struct Bases {
    cluster_uid: String,
    /// Backups that stay for it.
    backups: HashSet<BackupId>,
    /// When the first of them was taken: of those before it only the backup itself is left. None where all of the archive stays.
    begin: Option<Timestamp>,
}

impl Bases {
    fn new(backups: &[Known], kept: &ArchiveKept) -> Self {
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

    /// Whether an archive may lead on from a backup, of this cluster or another.
    fn lead_on_from(&self, manifest: &Manifest) -> bool {
        manifest.cluster.uid != self.cluster_uid
            || self.begin.is_none_or(|begin| manifest.taken_at() >= begin)
    }
}

/// What becomes of an object.
enum Fate {
    Stays,
    /// It stays, and so do all up to this name.
    StaysUpTo(String),
    /// It goes when it is older.
    Waits,
    /// It goes, and with it an object that says something of it.
    Goes(Option<String>),
}

/// Objects of one sort that went, or would go.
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
    async fn there(&self) -> Result<There, RepositoryError> {
        let mut numbers = PackNumbers::default();
        let (mut backups, mut unreadable) =
            self.repository.manifests(|manifest| Known::new(manifest, &mut numbers)).await?;
        let known: HashSet<String> = backups
            .iter()
            .map(|backup| backup.manifest.id.to_string())
            .chain(unreadable.iter().map(|bad| bad.id.clone()))
            .collect();
        // What was not found a moment ago and is listed again is a backup all the same.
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
                // As the oldest, so that it takes no place in the retention from a backup that can be restored.
                Ok(manifest) => backups.insert(0, Known::new(manifest, &mut numbers)),
                Err(error) if error.is_damage() => {
                    unreadable.push(Unreadable { id, reason: error.to_string() })
                }
                Err(error) => return Err(error),
            }
        }
        Ok(There { backups, numbers, unreadable, pins })
    }

    async fn by_retention(
        &self,
        wanted: impl Fn(&BackupInfo) -> bool,
        retention: &Retention,
        zone: &TimeZone,
    ) -> Result<Pruned, RepositoryError> {
        let There { backups, numbers, unreadable, pins } = self.there().await?;
        let bases = match &retention.archive {
            Some(kept) => Bases::new(&backups, kept),
            None => Bases::default(),
        };
        let is_wanted: Vec<bool> = backups.iter().map(|backup| wanted(&backup.manifest.info())).collect();
        let instants: Vec<_> = backups.iter().map(|backup| backup.manifest.started).collect();
        let newest_first: Vec<usize> = (0..backups.len()).rev().filter(|number| is_wanted[*number]).collect();
        let reasons = retention::keep_in_order(&instants, &newest_first, retention, zone);
        let mut pruned = Pruned { held_back: unreadable.iter().map(told).collect(), ..Pruned::default() };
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
        self.remove("backups/", None, going).await?;
        self.clear_up(&staying, &numbers, &bases, &mut pruned).await?;
        Ok(pruned)
    }

    async fn by_name(&self, names: &[String], with_instants: bool) -> Result<Pruned, RepositoryError> {
        let There { backups, numbers, mut unreadable, pins } = self.there().await?;
        if let Some(pin) = pins.iter().find(|pin| names.contains(&pin.backup.to_string())) {
            return Err(RepositoryError::BadConfiguration(format!(
                "the backup {} is pinned by {}, which reads mail from it; see `quorumail backup pin list`",
                pin.backup, pin.holder
            )));
        }
        for name in names {
            let is_there = backups.iter().any(|backup| backup.manifest.id.to_string() == *name)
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
            held_back: unreadable.iter().map(told).collect(),
            ..Pruned::default()
        };
        self.remove("backups/", None, names.iter().map(|name| format!("backups/{name}")).collect()).await?;
        self.clear_up(&staying, &numbers, &Bases::default(), &mut pruned).await?;
        Ok(pruned)
    }

    /// Refuses that stretches of time, any instant of which can be restored, become shorter without some backups.
    async fn keep_instants(&self, going: &[Known], staying: &[Known]) -> Result<(), RepositoryError> {
        let clusters: BTreeSet<&str> =
            going.iter().map(|backup| backup.manifest.cluster.uid.as_str()).collect();
        for uid in clusters {
            let runs = self.repository.inventory(uid).await?.runs();
            let of_it = |backup: &&Known| backup.manifest.cluster.uid == uid;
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

    /// Removes what no backup needs that stays. While one cannot be read nothing goes: it may need any of it.
    async fn clear_up(
        &self,
        staying: &[Known],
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
        let packs = self.packs(staying, numbers, old_before).await?;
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

    async fn packs(
        &self,
        staying: &[Known],
        numbers: &PackNumbers,
        old_before: Timestamp,
    ) -> Result<Cleared, RepositoryError> {
        let is_used = |pack: PackId| {
            numbers.known(pack).is_some_and(|number| staying.iter().any(|backup| backup.uses(number)))
        };
        let looked_through = &self.repository.0.looked_through;
        looked_through.total.fetch_add(numbers.len(), Ordering::Relaxed);
        let fate = |found: &Listed| {
            looked_through.packs.fetch_add(1, Ordering::Relaxed);
            match PackId::from_object(&found.name).filter(|pack| !is_used(*pack)) {
                None => Fate::Stays,
                Some(_) if found.modified > old_before => Fate::Waits,
                Some(pack) => Fate::Goes(Some(format!("damaged/{pack}"))),
            }
        };
        self.clear("packs/", fate).await
    }

    /// Runs that end before the oldest backup of their group that the archive leads on from, and what nodes told of clusters of which
    /// no backup stays.
    async fn archive(
        &self,
        staying: &[Known],
        bases: &Bases,
        old_before: Timestamp,
    ) -> Result<Cleared, RepositoryError> {
        let mut needed_after = BTreeMap::<(&str, u32), u64>::new();
        let leading = staying.iter().filter(|backup| bases.lead_on_from(&backup.manifest));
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
            let goes = if found.modified > old_before { Fate::Waits } else { Fate::Goes(None) };
            if let Some(cluster) = archive::told_of(&found.name) {
                // Of a cluster that is no more it is never written again, and its archive reaches no further than this tells.
                return if clusters.contains(&*cluster) { Fate::Stays } else { goes };
            }
            let Some(run) = RunInfo::from_object(&found.name, found.bytes) else { return Fate::Stays };
            let is_added = in_all.get(run.cluster_uid.as_str()).is_some_and(|last| run.group > *last);
            if is_added && run.is_announcement() {
                return Fate::StaysUpTo(archive::behind_runs(&run.cluster_uid, run.group));
            }
            match needed_after.get(&(run.cluster_uid.as_str(), run.group)) {
                // They ascend: a month of them need not be looked at.
                Some(index) if run.first > index.saturating_add(1) => {
                    Fate::StaysUpTo(archive::behind_runs(&run.cluster_uid, run.group))
                }
                Some(index) if run.last > *index => Fate::Stays,
                // Of no use, or the cluster's first backup will hold more than this.
                _ => goes,
            }
        };
        self.clear("archive/", fate).await
    }

    /// Removes what is to go below a prefix.
    async fn clear(&self, prefix: &str, fate: impl Fn(&Listed) -> Fate) -> Result<Cleared, RepositoryError> {
        let (mut cleared, mut after) = (Cleared::default(), None::<String>);
        loop {
            let page = self.repository.0.objects.page(prefix, after.as_deref()).await?;
            let (mut going, page_start) = (Vec::new(), after.clone());
            for found in page.objects {
                if after.as_ref().is_some_and(|after| found.name <= *after) {
                    continue;
                }
                match fate(&found) {
                    Fate::Stays => {}
                    Fate::StaysUpTo(name) => after = Some(name),
                    Fate::Waits => cleared.waiting += 1,
                    Fate::Goes(with) => {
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

fn unlimited(backup: &Known) -> (BackupId, Vec<Reason>) {
    (backup.manifest.id.clone(), vec![Reason::Unlimited])
}

fn told(bad: &Unreadable) -> String {
    format!("{}: {}", bad.id, bad.reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        BackupKey, Cluster, Counts, GroupManifest, Limits, Location, PackUse, RepositoryConfig, Trigger,
        pack::PackWriter,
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
        let known = [0..70, 60..140, 0..0].map(|packs| Known::new(manifest(packs.map(pack)), &mut numbers));
        for number in 0..150 {
            let is_used =
                |backup: &Known| numbers.known(pack(number)).is_some_and(|known| backup.uses(known));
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
