//! Lists a cluster's backups, and how far its archive continues each of them.
//!
//! A month of archive has a million runs. Callers that poll keep an [`Inventory`], so that only new runs are listed.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    time::{Duration, Instant},
};

use futures::{StreamExt, future::BoxFuture, stream};
use quorumail_store::Timestamp;

use crate::{
    ArchiveEnd, ArchiveGap, Manifest, Repository, RepositoryError,
    ancestry::{Descent, oldest_first},
    archive::{Point, RunInfo, Window, intersect, join, runs_below, windows},
    gaps::{covered_gaps, open_gaps},
    growth::added_until,
    objects::{Listed, Objects},
    repository::READS_AT_ONCE,
};

/// This many of a group's newest runs are listed again each time, because another node may have shipped one that sorts
/// before them.
const RELISTED_RUNS: usize = if cfg!(test) { 2 } else { 100 };
/// How often everything is listed again, because a run may have been lost from the middle.
const FULL_LISTING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Runs by group.
pub(crate) type Runs = BTreeMap<u32, Vec<RunInfo>>;

/// A cluster's backups and archive, as last listed.
#[derive(Debug)]
pub struct Inventory {
    cluster_uid: String,
    begun: Instant,
    /// By object name; `None` for a backup of another cluster.
    backups: BTreeMap<String, Option<Manifest>>,
    /// The listed manifest objects.
    listed: Vec<Listed>,
    groups: BTreeMap<u32, Archived>,
    /// The progress reports, as runs without commands.
    reports: Vec<RunInfo>,
}

/// The runs of a group.
#[derive(Debug, Default)]
struct Archived {
    /// The name of the first run. A prune deletes the oldest runs, so if this one is gone, others may be too.
    first: Option<String>,
    /// The name of the last run in `joined`.
    last: Option<String>,
    /// The older runs, with contiguous ones merged.
    joined: Vec<RunInfo>,
    /// The newest runs, unmerged.
    newest: VecDeque<RunInfo>,
}

impl Archived {
    /// Lists the new runs, or all of them after a prune.
    async fn look(&mut self, objects: &Objects, below: &str) -> Result<(), RepositoryError> {
        let is_there = match &self.first {
            Some(first) => objects.has(first).await?,
            None => true,
        };
        if !is_there {
            *self = Self::default();
        }
        self.newest.clear();
        let after = self.last.clone();
        objects.gather(below, after.as_deref(), |found| self.add(found)).await
    }

    fn add(&mut self, Listed { name, bytes, .. }: Listed) {
        let Some(run) = RunInfo::from_object(&name, bytes) else { return };
        self.first.get_or_insert(name);
        self.newest.push_back(run);
        if self.newest.len() > RELISTED_RUNS
            && let Some(run) = self.newest.pop_front()
        {
            self.last = Some(run.object());
            join_run(&mut self.joined, run);
        }
    }

    fn runs(&self) -> impl Iterator<Item = &RunInfo> {
        self.joined.iter().chain(&self.newest)
    }
}

impl Inventory {
    /// An empty inventory, which [`Repository::look`] fills.
    pub fn new(cluster_uid: &str) -> Self {
        Self {
            cluster_uid: cluster_uid.to_owned(),
            begun: Instant::now(),
            backups: BTreeMap::new(),
            listed: Vec::new(),
            groups: BTreeMap::new(),
            reports: Vec::new(),
        }
    }

    /// The cluster that it describes.
    pub fn cluster_uid(&self) -> &str {
        &self.cluster_uid
    }

    /// The restore windows, ascending: the instants that all groups of a backup reach.
    pub fn windows(&self) -> Vec<Window> {
        windows_from(self.manifests(), &self.runs())
    }

    /// The newest state that can be restored; `None` without a backup.
    pub fn latest(&self) -> Option<ArchiveEnd> {
        let runs = self.runs();
        self.newest_base(&runs).map(|manifest| end_of(manifest, &runs))
    }

    /// The newest state that can be restored from one backup of the cluster.
    pub fn latest_from(&self, manifest: &Manifest) -> ArchiveEnd {
        end_of(manifest, &self.runs())
    }

    /// Gaps that a later backup covers, so that only the instants up to that backup cannot be restored. An archive that
    /// was stopped and started again leaves such a gap too.
    pub fn covered_gaps(&self) -> Vec<ArchiveGap> {
        let runs = self.runs();
        self.newest_base(&runs).map(|manifest| covered_gaps(manifest, &runs)).unwrap_or_default()
    }

    /// The backup that leads to the newest state.
    fn newest_base(&self, runs: &Runs) -> Option<&Manifest> {
        // An older backup can be ahead only through the archive, whatever its clock said.
        let last = self.manifests().next_back().map(|last| &last.id);
        let may_lead = |manifest: &&Manifest| {
            Some(&manifest.id) == last || latest_of(manifest, runs) > Some(manifest.taken_at())
        };
        self.manifests().filter(may_lead).max_by_key(|manifest| {
            // Changes made during the backup may be in one of its groups and not in another.
            latest_of(manifest, runs).or_else(|| manifest.groups.iter().map(|group| group.applied_at).min())
        })
    }

    /// Bytes of all runs.
    pub fn archive_bytes(&self) -> u64 {
        self.groups.values().flat_map(Archived::runs).map(|run| run.bytes).sum()
    }

    /// The backups, oldest first, without their pack lists.
    fn manifests(&self) -> impl DoubleEndedIterator<Item = &Manifest> {
        let known = self.listed.iter().filter_map(|listed| {
            let manifest = self.backups.get(&listed.name)?.as_ref()?;
            Some((Descent::new(manifest, listed.modified), manifest))
        });
        oldest_first(known).into_iter()
    }

    /// The runs and progress reports, with contiguous older runs merged.
    pub(crate) fn runs(&self) -> Runs {
        let mut runs: Runs = self
            .groups
            .iter()
            .map(|(group, archived)| (*group, archived.runs().cloned().collect()))
            .collect();
        for report in &self.reports {
            runs.entry(report.group).or_default().push(report.clone());
        }
        runs
    }
}

impl Repository {
    /// Updates an inventory incrementally. After an error, the next call continues where this one stopped.
    ///
    /// Boxed, because the compiler cannot otherwise prove that the future is `Send`.
    pub fn look<'a>(&'a self, inventory: &'a mut Inventory) -> BoxFuture<'a, Result<(), RepositoryError>> {
        Box::pin(async move {
            if inventory.begun.elapsed() >= FULL_LISTING_INTERVAL {
                *inventory = Inventory::new(&inventory.cluster_uid);
            }
            self.refresh_backups(inventory).await?;
            // Read the reports first, so that the listings include the runs that they cover.
            let reports = self.shipped_runs(&inventory.cluster_uid).await?;
            let held: Vec<u32> = inventory
                .manifests()
                .flat_map(|manifest| &manifest.groups)
                .map(|group| group.group)
                .collect();
            for group in held {
                inventory.groups.entry(group).or_default();
            }
            let cluster_uid = inventory.cluster_uid.clone();
            // Partitions that were added after the newest backup.
            while let Some(next) = inventory.groups.keys().next_back().and_then(|last| last.checked_add(1)) {
                if self.first_run(&cluster_uid, next).await?.is_none() {
                    break;
                }
                inventory.groups.insert(next, Archived::default());
            }
            let looks: Vec<_> = mem::take(&mut inventory.groups)
                .into_iter()
                .map(|(group, archived)| self.refresh_runs(runs_below(&cluster_uid, group), group, archived))
                .collect();
            let mut looks = stream::iter(looks).buffer_unordered(READS_AT_ONCE);
            let mut failed = None;
            while let Some((group, archived, looked)) = looks.next().await {
                inventory.groups.insert(group, archived);
                failed = failed.or(looked.err());
            }
            inventory.reports = reports;
            failed.map_or(Ok(()), Err)
        })
    }

    async fn refresh_backups(&self, inventory: &mut Inventory) -> Result<(), RepositoryError> {
        let found = self.manifest_objects().await?;
        inventory.backups.retain(|name, _| found.binary_search_by(|listed| listed.name.cmp(name)).is_ok());
        inventory.listed.clone_from(&found);
        let new = found.into_iter().filter(|listed| !inventory.backups.contains_key(&listed.name)).collect();
        let cluster_uid = inventory.cluster_uid.clone();
        let read = |manifest: Manifest| {
            let is_ours = manifest.cluster.uid == cluster_uid;
            (manifest.id.object(), is_ours.then(|| manifest.without_packs()))
        };
        // An unreadable manifest is retried by the next call.
        let (read, _) = self.read_manifests(new, read).await?;
        inventory.backups.extend(read);
        Ok(())
    }

    /// Returns `archived` even after an error.
    async fn refresh_runs(
        &self,
        below: String,
        group: u32,
        mut archived: Archived,
    ) -> (u32, Archived, Result<(), RepositoryError>) {
        let looked = archived.look(&self.0.objects, &below).await;
        (group, archived, looked)
    }

    /// Lists the backups and the archive of a cluster.
    pub async fn inventory(&self, cluster_uid: &str) -> Result<Inventory, RepositoryError> {
        let mut inventory = Inventory::new(cluster_uid);
        self.look(&mut inventory).await?;
        Ok(inventory)
    }

    /// A cluster's restore windows, see [`Inventory::windows`].
    pub async fn window(&self, cluster_uid: &str) -> Result<Vec<Window>, RepositoryError> {
        Ok(self.inventory(cluster_uid).await?.windows())
    }

    /// The newest backup of a cluster from which an instant can be restored, with [`Repository::load`] and `until`.
    ///
    /// # Errors
    /// [`RepositoryError::OutsideWindow`], which lists the restore windows.
    pub async fn for_instant(&self, cluster_uid: &str, at: Timestamp) -> Result<Manifest, RepositoryError> {
        let inventory = self.inventory(cluster_uid).await?;
        let runs = inventory.runs();
        let reaches = |manifest: &&Manifest| {
            windows_of(manifest, &runs).iter().any(|window| (window.earliest..=window.latest).contains(&at))
        };
        let newest = inventory.manifests().rev().find(reaches).map(|newest| newest.id.clone());
        if let Some(newest) = newest {
            return self.manifest(&newest).await;
        }
        let windows = inventory.windows().iter().map(|window| (window.earliest, window.latest)).collect();
        let is_before = |manifest: &&Manifest| manifest.groups.iter().all(|group| group.applied_at <= at);
        let backup = inventory.manifests().rev().find(is_before).map(|newest| newest.id.clone());
        Err(RepositoryError::OutsideWindow { asked: at, windows, backup })
    }

    /// The last instant to which the archive continues all groups of a backup; `None` if it does not.
    pub async fn archived_until(&self, manifest: &Manifest) -> Result<Option<Timestamp>, RepositoryError> {
        let inventory = self.inventory(&manifest.cluster.uid).await?;
        Ok(latest_of(manifest, &inventory.runs()))
    }

    /// The backup from which a cluster's newest state can be restored, and the instant to which the archive continues
    /// it, unless the backup itself is the newest state. `None` without a backup. [`Inventory::latest`] also reports
    /// whether a gap hides later changes.
    pub async fn newest_state(
        &self,
        cluster_uid: &str,
    ) -> Result<Option<(Manifest, Option<Timestamp>)>, RepositoryError> {
        match self.inventory(cluster_uid).await?.latest() {
            Some(end) => Ok(Some((self.manifest(&end.backup).await?, end.until))),
            None => Ok(None),
        }
    }
}

/// Appends a run, and merges it with the previous one if they are contiguous and no clock went back. A month has a
/// million runs, and usually only their reach matters, which merging preserves from every starting point.
fn join_run(runs: &mut Vec<RunInfo>, run: RunInfo) {
    if let Some(last) = runs.last_mut()
        && (last.first..=last.last.saturating_add(1)).contains(&run.first)
        && run.last >= last.last
        && run.last_at >= last.last_at
    {
        (last.last, last.last_at, last.bytes) = (run.last, run.last_at, last.bytes + run.bytes);
    } else {
        runs.push(run);
    }
}

/// The restore windows of some backups of a cluster, ascending.
pub(crate) fn windows_from<'m>(manifests: impl Iterator<Item = &'m Manifest>, runs: &Runs) -> Vec<Window> {
    join(manifests.flat_map(|manifest| windows_of(manifest, runs)).collect())
}

/// The restore windows of one backup.
fn windows_of(manifest: &Manifest, runs: &Runs) -> Vec<Window> {
    let groups = manifest.groups.iter().map(|group| {
        let point = Point { log_index: group.log_index, at: group.applied_at };
        windows(&[point], runs.get(&group.group).map_or(&[], Vec::as_slice))
    });
    let added =
        added_until(manifest, runs).map(|latest| vec![Window { earliest: Timestamp(i64::MIN), latest }]);
    groups.chain(added).reduce(|some, others| intersect(&some, &others)).unwrap_or_default()
}

fn end_of(manifest: &Manifest, runs: &Runs) -> ArchiveEnd {
    ArchiveEnd {
        backup: manifest.id.clone(),
        until: latest_of(manifest, runs),
        gaps: open_gaps(manifest, runs),
    }
}

/// The last instant that can be restored from one backup.
fn latest_of(manifest: &Manifest, runs: &Runs) -> Option<Timestamp> {
    windows_of(manifest, runs).last().map(|window| window.latest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert_eq, proptest};
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;
    use crate::{
        BackupId, BackupKey, Cluster, Counts, GroupManifest, Limits, Location, ManifestDraft,
        RepositoryConfig, Trigger, archive::RunBuilder,
    };

    const UID: &str = "mail/main_000000000000000a";

    /// Writes a backup whose groups end just before the log indexes in `next`.
    async fn back_up(repository: &Repository, next: [u64; 2]) -> BackupId {
        let lease = repository.lease("a test").await.unwrap();
        let group = |group: u32| GroupManifest {
            group,
            cluster_uid: UID.to_owned(),
            position: Vec::new(),
            log_index: next[group as usize] - 1,
            applied_at: time(next[group as usize] - 1),
            root: None,
            counts: Counts::default(),
            packs: Vec::new(),
            uploaded_bytes: 0,
        };
        let draft = ManifestDraft {
            cluster: Cluster { uid: UID.to_owned(), ..Cluster::default() },
            started: time(next[0] + next[1]),
            parent: None,
            trigger: Trigger::Manual(String::new()),
            groups: vec![group(0), group(1)],
            resources: None,
            version: String::new(),
        };
        let id = repository.finish(draft, &lease).await.unwrap();
        lease.release().await.unwrap();
        id
    }

    /// The time of the command with this log index.
    fn time(index: u64) -> Timestamp {
        Timestamp(index as i64 * 10)
    }

    async fn ship(repository: &Repository, group: u32, first: u64, next: u64) {
        let mut run = RunBuilder::new(UID, group, first).unwrap();
        for index in first..next {
            run.push(index, Some((time(index), b"a command"))).unwrap();
        }
        repository.ship(run.finish(Timestamp(0))).await.unwrap();
    }

    #[tokio::test]
    async fn a_busy_group_of_an_older_version_needs_no_progress_report() {
        let dir = tempfile::tempdir().unwrap();
        let (location, key) =
            (Location::Directory(dir.path().to_owned()), BackupKey::parse(&[b'k'; 32]).unwrap());
        let config = RepositoryConfig { location, key, limits: Limits::default() };
        let repository = Repository::create_or_open(config).await.unwrap();
        let mut manifest = repository.manifest(&back_up(&repository, [2, 2]).await).await.unwrap();
        ship(&repository, 0, 2, 9).await;
        ship(&repository, 1, 2, 5).await;
        let runs = repository.inventory(UID).await.unwrap().runs();
        assert_eq!(open_gaps(&manifest, &runs).len(), 1);
        manifest.version = "0.3.0".to_owned();
        assert_eq!(open_gaps(&manifest, &runs), []);
    }

    #[tokio::test]
    async fn who_looks_again_and_again_knows_what_who_looks_for_the_first_time_finds() {
        let seed: u64 =
            std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(rand::random);
        println!("SEED={seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let dir = tempfile::tempdir().unwrap();
        let location = Location::Directory(dir.path().join("repository"));
        let key = BackupKey::parse(&[0xf0; 32]).unwrap();
        let config = RepositoryConfig { location, key, limits: Limits::default() };
        let repository = Repository::create_or_open(config).await.unwrap();
        let objects = &repository.0.objects;
        let mut kept = Inventory::new(UID);
        // For each group, the first index of its last run and of its next one.
        let (mut last, mut next) = ([1, 1], [1, 1]);
        let mut backups = vec![back_up(&repository, next).await];
        for _ in 0..80 {
            let group = random.random_range(0..2u32);
            let at = group as usize;
            match random.random_range(0..12) {
                0 => backups.push(back_up(&repository, next).await),
                1 if backups.len() > 1 => objects.delete(&backups.remove(0).object()).await.unwrap(),
                // A prune.
                2 => {
                    let runs = objects.list(&runs_below(UID, group)).await.unwrap();
                    if let Some(oldest) = runs.first() {
                        objects.delete(&oldest.name).await.unwrap();
                    }
                }
                // Log entries are lost.
                3 => next[at] += 2,
                // Another node ships the last run's entries again, and more.
                4 => {
                    next[at] += 1;
                    ship(&repository, group, last[at], next[at]).await;
                }
                _ => {
                    last[at] = next[at];
                    next[at] += random.random_range(1..4);
                    ship(&repository, group, last[at], next[at]).await;
                }
            }
            if random.random_range(0..3) > 0 {
                repository.look(&mut kept).await.unwrap();
                let found = repository.inventory(UID).await.unwrap();
                assert_eq!(kept.windows(), found.windows());
                assert_eq!(kept.archive_bytes(), found.archive_bytes());
            }
        }
        back_up(&repository, next).await;
        let end = next[0].max(next[1]) + 5;
        for (group, first) in (0..).zip(next) {
            ship(&repository, group, first, end).await;
        }
        repository.look(&mut kept).await.unwrap();
        assert_eq!(kept.windows().last().map(|window| window.latest), Some(time(end - 1)));
    }

    fn run(first: u64, last: u64, at: i64) -> RunInfo {
        let below = runs_below(UID, 0);
        let name = format!("{below}{first:020}-{last:020}-{at:013}-{at:013}-0000000a");
        RunInfo::from_object(&name, 0).unwrap()
    }

    fn joined(runs: &[RunInfo]) -> Vec<RunInfo> {
        let mut joined = Vec::new();
        runs.iter().cloned().for_each(|run| join_run(&mut joined, run));
        joined
    }

    #[test]
    fn runs_without_a_gap_are_one() {
        let runs = [run(1, 10, 110), run(11, 20, 120), run(21, 20, 125), run(31, 40, 140), run(41, 50, 150)];
        let spans: Vec<_> = joined(&runs).iter().map(|run| (run.first, run.last, run.last_at.0)).collect();
        assert_eq!(spans, [(1, 20, 125), (31, 50, 150)]);
    }

    proptest! {
        #[test]
        fn joined_runs_lead_as_far_from_every_point(
            late in prop::collection::vec(0i64..30, 1..15),
            parts in prop::collection::vec(any::<(prop::sample::Index, prop::sample::Index)>(), 0..9),
        ) {
            let count = late.len() as u64;
            let time = |index: u64| index as i64 * 10 + late[index as usize - 1];
            let mut runs: Vec<RunInfo> = parts
                .iter()
                .map(|(some, other)| {
                    let (some, other) = (some.index(late.len()) as u64 + 1, other.index(late.len()) as u64 + 1);
                    let (first, last) = (some.min(other), some.max(other));
                    run(first, last, (first..=last).map(time).max().unwrap())
                })
                .collect();
            runs.sort_unstable_by_key(|run| (run.first, run.last));
            for log_index in 0..=count {
                let at = Timestamp((1..=log_index).map(time).max().unwrap_or(0));
                let point = [Point { log_index, at }];
                prop_assert_eq!(windows(&point, &joined(&runs)), windows(&point, &runs));
            }
        }
    }
}
