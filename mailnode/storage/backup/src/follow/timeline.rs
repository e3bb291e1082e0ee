//! Tracks the newest state of a cluster that its repository holds, and keeps the backup that it starts from pinned.

mod polling;

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use quorumail_store::Timestamp;

use self::polling::Schedule;
use super::{
    Cut,
    cut::{copy_times, of_group},
    releases, runs,
};
use crate::{
    ArchiveEnd, BackupId, GroupManifest, Manifest, Repository, RepositoryError,
    ancestry::supersedes,
    archive::{Point, RunInfo, chain},
    format,
    gaps::open_gaps,
    inventory::Runs,
    repository::READS_AT_ONCE,
};

/// How long the archive may take to pass a new backup. After that, the backup is loaded instead.
const ARCHIVE_TIMEOUT_MILLIS: i64 = 600_000;

/// A pinned backup, and the archive after it.
#[derive(Debug)]
pub struct Timeline {
    repository: Repository,
    holder: String,
    base: Manifest,
    /// A newer backup that has not been adopted yet.
    candidate: Option<Manifest>,
    /// The names of all backups when the candidate was chosen.
    backups: Vec<String>,
    /// The runs since the base, and at least the last of each group; then the progress reports, as empty runs.
    archive: Runs,
    /// The instant up to which the archive is used; none if only the base is.
    until: Option<Timestamp>,
    /// The names of the progress reports, as last listed.
    reports: Vec<String>,
    /// None until a refresh has succeeded, and after a poll that did not finish.
    schedule: Option<Schedule>,
}

/// How far the archive continues one group of a backup.
struct GroupReach {
    until: Timestamp,
    is_passed: bool,
    /// Whether a run or a report lies beyond entries that the listed runs lack.
    has_gap: bool,
}

/// How far the archive continues a backup.
struct Reach {
    /// The instant that all groups have shipped; none if some group was copied later.
    until: Option<Timestamp>,
    /// That instant, or else the one up to which the backup is complete.
    complete: Timestamp,
    /// Whether the archive of every group has reached the backup.
    is_passed: bool,
    gap: Option<u32>,
}

impl Timeline {
    /// Pins a backup for `holder`, and releases the holder's other pins. The archive is not used before
    /// [`Timeline::refresh`].
    ///
    /// # Errors
    /// [`RepositoryError::Missing`] if the backup lacks a pack, and those of [`Repository::pin`].
    pub async fn open(
        repository: Repository,
        base: &BackupId,
        holder: &str,
    ) -> Result<Self, RepositoryError> {
        Ok(Self {
            base: pin_base(&repository, base, holder).await?,
            repository,
            holder: holder.to_owned(),
            candidate: None,
            backups: Vec::new(),
            archive: Runs::new(),
            until: None,
            reports: Vec::new(),
            schedule: None,
        })
    }

    /// Continues with a connection to the same repository that has newer credentials.
    pub fn reconnect(&mut self, repository: Repository) {
        self.repository = repository;
    }

    /// Lists what every group has archived since the last call. Cuts then end at `until`, or else as late as possible.
    ///
    /// # Errors
    /// [`RepositoryError::OutsideWindow`] if the archive does not lead to `until`.
    pub fn refresh(&mut self, until: Option<Timestamp>) -> BoxFuture<'_, Result<(), RepositoryError>> {
        Box::pin(async move {
            self.schedule = None;
            // First the reports, so that the runs which they cover are listed.
            self.list_reports().await?;
            let groups = self.base.groups.iter().map(|group| group.group).collect();
            self.list_runs(groups).await?;
            self.list_added_partitions().await?;
            self.schedule = Some(Schedule::new());
            let latest = self.reach(&self.base).until;
            let window = copy_times(&self.base).max().zip(latest);
            if let Some(asked) = until
                && !window.is_some_and(|(first, last)| (first..=last).contains(&asked))
            {
                let (windows, backup) = (Vec::from_iter(window), Some(self.base.id.clone()));
                return Err(RepositoryError::OutsideWindow { asked, windows, backup });
            }
            self.until = until.or(latest);
            Ok(())
        })
    }

    async fn list_reports(&mut self) -> Result<(), RepositoryError> {
        self.reports = self.repository.report_names(&self.base.cluster.uid).await?;
        self.read_reports().await
    }

    /// Replaces the reports. Those of a partition without an announcement show that the announcement is missing.
    async fn read_reports(&mut self) -> Result<(), RepositoryError> {
        let reports = self.repository.read_reports(&self.base.cluster.uid, &self.reports).await?;
        self.archive.retain(|_, runs| {
            runs.retain(|run| run.bytes > 0);
            !runs.is_empty()
        });
        for report in reports {
            self.archive.entry(report.group).or_default().push(report);
        }
        Ok(())
    }

    /// Call it after listing the directory: a partition is announced before the directory's archive refers to it.
    async fn list_added_partitions(&mut self) -> Result<(), RepositoryError> {
        loop {
            let known = self.base.groups.len();
            self.base = with_added(&self.repository, self.base.clone()).await?;
            if self.base.groups.len() == known {
                return Ok(());
            }
            let added = self.base.groups[known..].iter().map(|group| group.group).collect();
            self.list_runs(added).await?;
        }
    }

    /// Updates the runs of these groups of the base.
    async fn list_runs(&mut self, groups: BTreeSet<u32>) -> Result<(), RepositoryError> {
        let mut listings = Vec::new();
        for group in self.base.groups.iter().filter(|group| groups.contains(&group.group)) {
            let (repository, uid) = (self.repository.clone(), self.base.cluster.uid.clone());
            let (number, copied) = (group.group, group.log_index);
            let (mut known, reported): (Vec<RunInfo>, Vec<RunInfo>) =
                of_group(&self.archive, number).iter().cloned().partition(|run| run.bytes > 0);
            listings.push(async move {
                // The listing restarts before a gap, in case it is filled later.
                let reached = runs::end(copied, &known);
                let last = known.iter().rfind(|run| run.first <= reached + 1);
                let index = last.map_or(copied, |run| run.first.saturating_sub(1));
                let expected = reported.iter().map(|run| run.last).max().unwrap_or(0);
                known.extend(runs::list(&repository, &uid, number, index, expected).await?);
                known.sort_by_key(|run| (run.first, run.last, run.last_at));
                known.dedup_by_key(|run| (run.first, run.last, run.last_at));
                let needed = known.last().map_or(copied, |run| run.last.min(copied));
                known.retain(|run| run.last >= needed);
                known.extend(reported);
                Ok::<_, RepositoryError>((number, known))
            });
        }
        let listed: Runs = stream::iter(listings).buffer_unordered(READS_AT_ONCE).try_collect().await?;
        self.archive.extend(listed);
        Ok(())
    }

    /// Makes the newest backup the base once the archive has passed it, or is not expected to. If `is_final`, it does
    /// so only if that saves more changes. Call it after [`Timeline::refresh`]. After an error, the base is as before.
    pub fn adopt_newest(&mut self, is_final: bool) -> BoxFuture<'_, Result<(), RepositoryError>> {
        Box::pin(async move {
            self.list_backups().await?;
            self.adopt_candidate(is_final).await
        })
    }

    /// Updates the candidate. Returns the pages that the listing takes while nothing changes.
    async fn list_backups(&mut self) -> Result<u64, RepositoryError> {
        let before = self.listed_pages();
        let backups = self.repository.manifest_objects().await?;
        let pages = self.listed_pages() - before;
        let backups: Vec<String> = backups.into_iter().map(|listed| listed.name).collect();
        if backups != self.backups {
            let newest = self.repository.newest(&self.base.cluster.uid).await?;
            self.candidate =
                newest.filter(|newest| supersedes(newest, &self.base)).map(Manifest::without_packs);
            self.backups = backups;
        }
        Ok(pages)
    }

    fn listed_pages(&self) -> u64 {
        self.repository.0.objects.listed_pages()
    }

    async fn adopt_candidate(&mut self, is_final: bool) -> Result<(), RepositoryError> {
        let Some(mut candidate) = self.candidate.clone() else { return Ok(()) };
        let added = self.base.groups.get(candidate.groups.len()..).unwrap_or_default();
        if added.iter().any(|group| !group.position.is_empty()) {
            return Ok(());
        }
        candidate.groups.extend_from_slice(added);
        let (old, new) = (self.reach(&self.base), self.reach(&candidate));
        let is_overdue = format::now() > candidate.finished.plus_millis(ARCHIVE_TIMEOUT_MILLIS);
        let cannot_wait = is_final || is_overdue || old.gap.is_some() || old.until.is_none();
        let is_free = !is_final && new.is_passed && new.until.is_some();
        // The time of a base that no archive continues may be from a fast clock.
        let is_ahead = new.complete > old.complete
            || (!old.is_passed && copy_times(&self.base).max() > copy_times(&candidate).max());
        if is_free || (cannot_wait && is_ahead) {
            pin_base(&self.repository, &candidate.id, &self.holder).await?;
            tracing::info!(backup = %candidate.id, "adopted a newer backup of the source");
            (self.base, self.candidate, self.until) = (candidate, None, new.until);
        }
        Ok(())
    }

    /// A group whose archive continues only after missing entries.
    pub fn gap(&self) -> Option<u32> {
        self.reach(&self.base).gap
    }

    /// Where cuts end, and the gaps that hide later changes.
    pub fn end(&self) -> ArchiveEnd {
        ArchiveEnd {
            backup: self.base.id.clone(),
            until: self.until,
            gaps: open_gaps(&self.base, &self.archive),
        }
    }

    /// A cut that needs no reads, because it omits each group's last run if a part of that is too new.
    pub fn approximate_cut(&self) -> Cut {
        match self.until {
            Some(until) => Cut::of_whole_runs(&self.base, &self.archive, until),
            None => Cut::of_backup(&self.base),
        }
    }

    /// The cut to open a cluster at. `has_open_moves` describes the directory at the approximate cut.
    pub fn exact_cut(&self, has_open_moves: bool) -> BoxFuture<'_, Result<Cut, RepositoryError>> {
        Box::pin(async move {
            let mut cut = self.approximate_cut();
            if self.until.is_some() {
                cut.extend(&self.repository, &self.archive).await?;
                releases::exclude_early(&mut cut, &self.repository, &self.archive, has_open_moves).await?;
            }
            Ok(cut)
        })
    }

    fn reach(&self, backup: &Manifest) -> Reach {
        let (mut until, mut is_passed, mut gap) = (Timestamp(i64::MAX), true, None);
        for group in &backup.groups {
            let reach = self.group_reach(group);
            until = until.min(reach.until);
            is_passed &= reach.is_passed;
            gap = gap.or(reach.has_gap.then_some(group.group));
        }
        let until = copy_times(backup).all(|copied| copied <= until).then_some(until);
        let complete = until.or_else(|| copy_times(backup).min()).unwrap_or(backup.started);
        Reach { until, complete, is_passed, gap }
    }

    fn group_reach(&self, group: &GroupManifest) -> GroupReach {
        let all = of_group(&self.archive, group.group);
        let chained = chain(Point { log_index: group.log_index, at: group.applied_at }, all);
        let end = chained.last().map_or(group.log_index, |run| run.last);
        GroupReach {
            until: chained.iter().map(|run| run.last_at).fold(group.applied_at, Timestamp::max),
            is_passed: !chained.is_empty(),
            has_gap: all.iter().any(|run| run.last > end),
        }
    }
}

async fn with_added(repository: &Repository, base: Manifest) -> Result<Manifest, RepositoryError> {
    repository.with_added_partitions(base, Timestamp(i64::MAX)).await
}

/// Makes a backup the holder's only pin, unless a pack has gone missing. A backup that the holder has pinned already is
/// not checked again: a standby that has restarted must still be able to take over.
fn pin_base<'a>(
    repository: &'a Repository,
    id: &'a BackupId,
    holder: &'a str,
) -> BoxFuture<'a, Result<Manifest, RepositoryError>> {
    Box::pin(async move {
        let pins = repository.pins().await?;
        if !pins.iter().any(|pin| pin.backup == *id && pin.holder == holder) {
            repository.check_packs(&repository.base_manifest(id).await?).await?;
        }
        let manifest = repository.share_pin(id, holder).await?;
        if let Err(error) = repository.release_pins(holder, std::slice::from_ref(id), Duration::ZERO).await {
            tracing::warn!(%error, "failed to unpin the previous backup");
        }
        Ok(manifest.without_packs())
    })
}
