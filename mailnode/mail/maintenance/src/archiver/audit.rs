//! Compares what the archiver has shipped with what the repository holds, and ships lost runs again.
//!
//! A node reads the repository's header in every round, and lists the backups once per `max_lag`, or in every round
//! while there is a problem. For each group that it leads, it lists the runs since the newest backup, at an average of
//! one page per two `max_lag`.

use std::time::{Duration, Instant};

use quorumail_access::groups;
use quorumail_backup::{
    ArchiveGap, BackupWatch, Manifest, Repository, RepositoryError, follow::ArchiveProbe,
};
use quorumail_consensus::GroupId;
use quorumail_store::Timestamp;

use super::{Course, Rounds, Standing};

/// The longest time between two listings of the backups.
const BACKUPS_INTERVAL: Duration = Duration::from_secs(60);
/// The longest time between two checks of a group, for each page of its runs.
const GROUP_INTERVAL: Duration = Duration::from_secs(600);
/// After this time, a round leaves the remaining checks to the next one, so that they do not delay shipping.
const ROUND_BUDGET: Duration = Duration::from_secs(2);

/// What is known of the repository.
#[derive(Debug, Default)]
pub(super) struct Audit {
    repository_id: Option<String>,
    watch: BackupWatch,
    /// The cluster's newest backup, without its list of packs.
    base: Option<Manifest>,
    listed_at: Option<Instant>,
}

/// What is known of a group that this node leads. The default is due for a check.
#[derive(Debug, Default)]
pub(super) struct GroupAudit {
    probe: ArchiveProbe,
    checked_at: Option<Instant>,
}

/// Why a group cannot be restored as far as it was shipped.
#[derive(Debug, Clone)]
pub(super) struct Shortfall {
    message: String,
    /// The last instant that can be restored.
    through: Option<Timestamp>,
    /// The same on the monotonic clock, or else when the shortfall was found.
    since: Instant,
}

impl Shortfall {
    fn new(message: String, through: Option<Timestamp>) -> Self {
        let millis = through.map_or(0, |at| groups::now().0.saturating_sub(at.0));
        let (age, now) = (Duration::from_millis(u64::try_from(millis).unwrap_or(0)), Instant::now());
        Self { message, through, since: now.checked_sub(age).unwrap_or(now) }
    }

    /// Makes the lag count only what can be restored.
    pub(super) fn limit(&self, standing: &mut Standing) {
        standing.trouble.get_or_insert_with(|| self.message.clone());
        standing.through = self.through;
        standing.waiting = Some(standing.waiting.map_or(self.since, |since| since.min(self.since)));
    }
}

impl Rounds<'_> {
    /// Returns whether this is another repository than before. Shipping continues at the same log indexes, which
    /// precede the first backup in a new repository.
    pub(super) fn adopt(&mut self, repository: &Repository) -> bool {
        let before = self.audit.repository_id.replace(repository.id().to_owned());
        if before.is_none_or(|id| id == repository.id()) {
            return false;
        }
        tracing::warn!(
            repository = repository.location(),
            "the repository was replaced; archiving to the new one"
        );
        self.audit = Audit { repository_id: self.audit.repository_id.take(), ..Audit::default() };
        (self.claims, self.told) = (None, None);
        for course in self.courses.values_mut() {
            (course.announced, course.audit) = (None, GroupAudit::default());
        }
        true
    }

    /// Fails if the repository was deleted or replaced: nobody could decrypt what is written with its key.
    pub(super) async fn check_repository(&self, repository: &Repository) -> Result<(), RepositoryError> {
        if repository.is_in_place().await? {
            return Ok(());
        }
        Err(self.unrestorable(format!("the repository at {} was deleted or replaced", repository.location())))
    }

    fn unrestorable(&self, reason: String) -> RepositoryError {
        for standing in self.inner.report.lock().groups.values_mut() {
            standing.through = None;
        }
        RepositoryError::BadConfiguration(reason)
    }

    /// Checks the groups that are due, the longest waiting first.
    pub(super) async fn audit_groups(&mut self, repository: &Repository) -> Result<(), RepositoryError> {
        let is_led = |group: &u32| self.courses.get(group).is_some_and(|course| course.next.is_some());
        self.inner.shortfalls.lock().retain(|group, _| is_led(group));
        if !self.courses.keys().any(is_led) {
            return Ok(());
        }
        self.find_base(repository).await?;
        let (interval, begun) = ((self.max_lag * 2).min(GROUP_INTERVAL), Instant::now());
        let mut due = Vec::new();
        for (group, Course { next, audit, .. }) in &self.courses {
            if let Some(next) = next
                && audit.checked_at.is_none_or(|at| at.elapsed() >= interval * audit.probe.pages())
            {
                due.push((audit.checked_at, *group, *next));
            }
        }
        due.sort_unstable();
        for (_, group, next) in due {
            let mut course = self.courses.remove(&group).unwrap_or_default();
            let found = self.audit_group(repository, group, next, &mut course).await;
            self.courses.insert(group, course);
            self.record(group, found?);
            if begun.elapsed() >= ROUND_BUDGET {
                break;
            }
        }
        Ok(())
    }

    async fn find_base(&mut self, repository: &Repository) -> Result<(), RepositoryError> {
        // A group that is checked for the first time must not be compared with an outdated backup.
        let is_new = |course: &Course| course.next.is_some() && course.audit.checked_at.is_none();
        let is_recent = |at: Instant| at.elapsed() < self.max_lag.min(BACKUPS_INTERVAL);
        // A new backup ends a shortfall, and a planned switch may be waiting for that.
        let is_sound = self.inner.shortfalls.lock().is_empty();
        if is_sound && self.audit.listed_at.is_some_and(is_recent) && !self.courses.values().any(is_new) {
            return Ok(());
        }
        if repository.keys().await?.is_empty() {
            let reason =
                format!("all key slots at {} are gone, so nothing can be restored", repository.location());
            return Err(self.unrestorable(reason));
        }
        let newest = self.audit.watch.newest(repository, &self.cluster).await?;
        if newest.as_ref() != self.audit.base.as_ref().map(|base| &base.id) {
            self.audit.base = match newest {
                Some(id) => Some(repository.manifest(&id).await?),
                None => None,
            };
            for group in self.audit.base.iter_mut().flat_map(|base| &mut base.groups) {
                group.packs = Vec::new();
            }
            for course in self.courses.values_mut() {
                course.audit.checked_at = None;
            }
        }
        self.audit.listed_at = Some(Instant::now());
        Ok(())
    }

    async fn audit_group(
        &self,
        repository: &Repository,
        group: u32,
        next: u64,
        course: &mut Course,
    ) -> Result<Option<Shortfall>, RepositoryError> {
        let shortfall = match &self.audit.base {
            None => {
                let message = "the repository has no backup of this cluster, without which the archive cannot be \
                               restored; take a backup";
                Some(Shortfall::new(message.to_owned(), None))
            }
            Some(base) => match course.audit.probe.check(repository, base, group, next).await {
                Ok(None) => None,
                Ok(Some(gap)) => Some(self.repair(&gap, course).await),
                Err(error) if error.is_damage() => {
                    Some(Shortfall::new(format!("{error}, and take a backup"), Some(base.started)))
                }
                Err(error) => return Err(error),
            },
        };
        course.audit.checked_at = Some(Instant::now());
        Ok(shortfall)
    }

    /// Makes the next round ship from the gap on, if the log still has it. The next check ends the shortfall.
    async fn repair(&self, gap: &ArchiveGap, course: &mut Course) -> Shortfall {
        let (consensus, group) = (&self.inner.consensus, GroupId(gap.group));
        if consensus.committed(group, gap.first, 1).await.is_err() {
            return Shortfall::new(
                format!("{gap}, which the log no longer has; take a backup"),
                Some(gap.from),
            );
        }
        consensus.want_log(group, Some(gap.first));
        (course.next, course.through) = (Some(gap.first), None);
        course.waiting = Instant::now().checked_sub(self.max_lag).or(Some(Instant::now()));
        self.inner.note(gap.group, |standing| standing.through = None);
        Shortfall::new(format!("{gap}; they are being archived again"), Some(gap.from))
    }

    fn record(&self, group: u32, found: Option<Shortfall>) {
        let mut shortfalls = self.inner.shortfalls.lock();
        match (shortfalls.remove(&group), found) {
            (Some(known), Some(found)) if known.message == found.message => {
                drop(shortfalls.insert(group, known))
            }
            (_, Some(found)) => {
                tracing::warn!(group, problem = found.message, "the archive cannot be restored to its end");
                shortfalls.insert(group, found);
            }
            (Some(_), None) => tracing::info!(group, "the archive can be restored to its end again"),
            (None, None) => {}
        }
    }
}
