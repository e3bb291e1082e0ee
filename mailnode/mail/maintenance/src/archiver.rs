//! The continuous archive: what the groups that this node leads commit is shipped to a repository of backups, so that a
//! restore can end at any instant.
//!
//! Whoever wants an archive tells every node where ([`Archiver::start`], again after a restart: the credentials are in
//! memory only). Each group is shipped by its leader, in runs of its committed log, oldest first. Where to go on is read from
//! the repository, so a change of leaders costs a listing and leaves no gap; two that take each other for deposed ship
//! the same runs. Replicas that do not lead keep their log from there on, for they may lead next. What has been purged
//! before it was shipped is a gap: it is reported, and the next backup ends it. The module `audit` checks that what was
//! shipped can still be restored.
//!
//! When everything of a group is shipped, the node asks a majority whether there is more, as a read does. Only then
//! it says in the repository up to which instant the archive is complete.

mod audit;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorumail_access::{groups, sealing::Keyring};
use quorumail_backup::{
    Cluster, Repository, RepositoryConfig, RepositoryError,
    archive::{MAX_LAG, RUN_BYTES, RunBuilder, Shipped},
};
use quorumail_consensus::{CommittedError, Consensus, GroupId};
use quorumail_store::{Proposal, Timestamp};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use self::audit::{Audit, GroupAudit, Shortfall};
use crate::history::ArchiveGuard;

/// Bounds of the time within which what is committed should be shipped.
pub const LAG: std::ops::RangeInclusive<Duration> = Duration::from_secs(2)..=MAX_LAG;
/// Read from the log at a time, in bytes.
const READ_BYTES: u64 = 1 << 20;
/// So many entries that wait are shipped before their time.
const SHIPPED_AT_ONCE: u64 = 2000;
/// How often a replica that does not lead looks how far the leader has shipped, and the pause between rounds at most.
const LOOK: Duration = Duration::from_secs(60);
/// Within which a majority must say whether there is more.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// After a failure, before the next try: it doubles up to the largest.
const PAUSES: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30);
/// The longest time between two rounds that read the cluster's fence, unless rounds are rarer.
const FENCE_INTERVAL: Duration = Duration::from_secs(10);
/// How long [`Archiver::hurry`] lasts.
const HURRY_DURATION: Duration = Duration::from_secs(120);

/// What is to be archived where.
#[derive(Debug, Clone)]
pub struct Target {
    /// The repository; it must exist.
    pub repository: RepositoryConfig,
    /// What this cluster is called there.
    pub cluster: String,
    /// Within what time, see [`LAG`].
    pub max_lag: Duration,
    /// Uid of the BackupPolicy that asks; empty: a person does.
    pub policy: String,
    /// Equal for what is the same target.
    pub digest: blake3::Hash,
}

/// How far one group is, as seen from here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Standing {
    /// Whether this node ships it.
    pub ships: bool,
    /// The log index that is shipped next.
    pub next: u64,
    /// Up to when everything acknowledged is known to be in the repository.
    pub through: Option<Timestamp>,
    /// Since when something committed may have been waiting to be shipped: the last look at which nothing waited.
    pub waiting: Option<Instant>,
    /// Why this group does not go on, or cannot be restored as far as it was shipped.
    pub trouble: Option<String>,
}

impl Standing {
    /// For how long, at most, the oldest of what is known to wait has been waiting.
    pub fn lag(&self) -> Duration {
        self.waiting.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// All of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Whether an archive is wanted.
    pub running: bool,
    /// Why nothing goes on, in words.
    pub error: Option<String>,
    /// By group.
    pub groups: BTreeMap<u32, Standing>,
}

impl Report {
    /// Groups that this node ships.
    pub fn shipped(&self) -> impl Iterator<Item = &Standing> {
        self.groups.values().filter(|standing| standing.ships)
    }

    /// How many of them do not go on, or have a gap.
    pub fn in_trouble(&self) -> usize {
        self.shipped().filter(|standing| self.error.is_some() || standing.trouble.is_some()).count()
    }
}

/// For the metrics: since the node was started.
#[derive(Debug, Default)]
pub struct Totals {
    /// Bytes of commands shipped.
    pub bytes: AtomicU64,
    /// Runs shipped.
    pub runs: AtomicU64,
    /// Rounds that failed.
    pub failures: AtomicU64,
    /// Times that log had been purged before it was shipped.
    pub gaps: AtomicU64,
}

/// Ships what this node leads. Clones share it.
#[derive(Clone)]
pub struct Archiver(Arc<Inner>);

struct Inner {
    consensus: Consensus,
    node: u64,
    keyring: Arc<Keyring>,
    /// See [`Archiver::follow_history`].
    groups: OnceLock<Arc<groups::Groups>>,
    wanted: watch::Sender<Option<Target>>,
    /// When it is not wanted any more, unless it is asked for again; none: never.
    until: Mutex<Option<Instant>>,
    report: Mutex<Report>,
    /// By group. They override the report.
    shortfalls: Mutex<BTreeMap<u32, Shortfall>>,
    totals: Totals,
    /// The UID of the cluster that has fenced this one.
    successor: OnceLock<String>,
    /// The id of the repository that was opened last for the current target.
    repository_id: Mutex<String>,
    hurried_at: Mutex<Option<Instant>>,
    wake: Notify,
}

/// What is remembered of a group between rounds.
#[derive(Debug, Default)]
struct Course {
    /// Next log index to ship, while this node has led the group without a break.
    next: Option<u64>,
    /// A log index before which everything is known to be shipped.
    known: Option<u64>,
    /// Since when something may be waiting.
    waiting: Option<Instant>,
    /// The last look at which nothing waited.
    clear: Option<Instant>,
    /// When a replica that does not lead looked last.
    looked: Option<Instant>,
    /// The watermark of the last run that was shipped before `next`.
    through: Option<Timestamp>,
    audit: GroupAudit,
    /// For the directory: the partitions up to this one need not be announced.
    announced: Option<u32>,
}

/// Takes away what the BackupPolicy with this uid wants, or, where it is empty, whatever is wanted. What another one asked for since stays.
/// Answers whether there was anything to take.
fn end(wanted: &mut Option<Target>, policy: &str) -> bool {
    wanted.take_if(|target| policy.is_empty() || target.policy == policy).is_some()
}

impl Archiver {
    /// Ships nothing until it is told where to.
    pub fn new(consensus: Consensus, node: u64) -> Self {
        Self::with_keyring(consensus, node, Arc::default())
    }

    /// Like [`Archiver::new`], and also ships the keys that second factors in the log are encrypted with.
    pub fn with_keyring(consensus: Consensus, node: u64, keyring: Arc<Keyring>) -> Self {
        Self(Arc::new(Inner {
            keyring,
            groups: OnceLock::new(),
            consensus,
            node,
            wanted: watch::Sender::new(None),
            until: Mutex::new(None),
            report: Mutex::default(),
            shortfalls: Mutex::default(),
            totals: Totals::default(),
            successor: OnceLock::new(),
            repository_id: Mutex::default(),
            hurried_at: Mutex::new(None),
            wake: Notify::new(),
        }))
    }

    /// Makes every archive check that it continues the cluster's history, and follow the cluster's UID across a fork.
    pub fn follow_history(&self, groups: Arc<groups::Groups>) {
        self.0.groups.get_or_init(|| groups);
    }

    /// Ships to there from now on, for so long or, without a time, until it is told otherwise; what was shipped to
    /// another place before stays as it is. Asked for the same again, it goes on.
    pub fn start(&self, target: Target, keep: Option<Duration>) {
        *self.0.until.lock() = keep.map(|keep| Instant::now() + keep);
        self.0.wanted.send_if_modified(|wanted| {
            let is_new = wanted.as_ref().is_none_or(|before| before.digest != target.digest);
            if is_new {
                tracing::info!(repository = %target.repository.location, max_lag = ?target.max_lag, "continuous archiving started");
                *wanted = Some(target);
            }
            is_new
        });
    }

    /// Ships nothing from now on, and keeps no log for it; see [`end`]. Answers whether nothing is wanted any more.
    pub fn stop(&self, policy: &str) -> bool {
        self.0.wanted.send_if_modified(|wanted| end(wanted, policy));
        self.0.wanted.borrow().is_none()
    }

    /// How far it is.
    pub fn report(&self) -> Report {
        let mut report = self.0.report.lock().clone();
        for (group, shortfall) in self.0.shortfalls.lock().iter() {
            if let Some(standing) = report.groups.get_mut(group).filter(|standing| standing.ships) {
                shortfall.limit(standing);
            }
        }
        report
    }

    /// Uid of the BackupPolicy that wants it; empty where none does.
    pub fn policy(&self) -> String {
        self.0.wanted.borrow().as_ref().map(|target| target.policy.clone()).unwrap_or_default()
    }

    /// The location of the repository that it ships to, and that repository's id once it was opened.
    pub fn destination(&self) -> Option<(String, String)> {
        let location = self.0.wanted.borrow().as_ref()?.repository.location.to_string();
        Some((location, self.0.repository_id.lock().clone()))
    }

    /// What was done.
    pub fn totals(&self) -> &Totals {
        &self.0.totals
    }

    /// The UID of the cluster that has fenced this one, once the fence has been read. Archiving continues: the
    /// successor ignores later runs, and a salvage reads them.
    pub(crate) fn successor(&self) -> Option<String> {
        self.0.successor.get().cloned()
    }

    /// Reads the fence now if there is an archive, and returns the UID of the successor.
    pub async fn read_fence(&self) -> Result<Option<String>, RepositoryError> {
        let target = self.0.wanted.borrow().clone();
        if let Some(target) = target {
            let founding = self.0.groups.get().and_then(|groups| groups.directory().founding());
            let current =
                founding.map(|founding| Cluster::uid_of(Cluster::name_in(&target.cluster), founding.0));
            let repository = Repository::open(target.repository).await?;
            self.0.read_fence(&repository, &current.unwrap_or(target.cluster)).await?;
        }
        Ok(self.successor())
    }

    /// Reads the fence of the cluster with this UID, whether or not there is an archive.
    pub(crate) async fn read_fence_in(
        &self,
        repository: &Repository,
        cluster: &str,
    ) -> Result<(), RepositoryError> {
        self.0.read_fence(repository, cluster).await
    }

    /// Ships with the shortest lag for a while, because a planned switch or a verification waits for the archive.
    pub fn hurry(&self) {
        *self.0.hurried_at.lock() = Some(Instant::now());
        self.0.wake.notify_one();
    }

    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut wanted = self.0.wanted.subscribe();
        loop {
            let target = wanted.borrow_and_update().clone();
            self.0.repository_id.lock().clear();
            let ship = async {
                match target {
                    Some(target) => self.ship(target).await,
                    None => {
                        self.0.rest();
                        std::future::pending().await
                    }
                }
            };
            tokio::select! {
                () = stop.cancelled() => return,
                changed = wanted.changed() => if changed.is_err() { return },
                () = ship => {
                    tracing::warn!("continuous archiving stopped: the request for it was not renewed in time");
                    self.stop("");
                }
            }
        }
    }

    /// Round after round, until nobody wants it any more.
    async fn ship(&self, target: Target) {
        let mut pause = *PAUSES.start();
        let mut rounds = Rounds {
            inner: &self.0,
            cluster: target.cluster.clone(),
            guard: self.0.groups.get().map(|groups| ArchiveGuard::new(Arc::clone(groups), &target.cluster)),
            max_lag: target.max_lag,
            courses: BTreeMap::new(),
            told: None,
            claims: None,
            fence_read_at: None,
            audit: Audit::default(),
        };
        let mut shipped_keys = Vec::new();
        while !self.0.is_over() {
            let failed = match Repository::open(target.repository.clone()).await {
                Err(error) => error,
                Ok(repository) => loop {
                    if self.0.is_over() {
                        return;
                    }
                    repository.id().clone_into(&mut self.0.repository_id.lock());
                    if rounds.adopt(&repository) {
                        shipped_keys.clear();
                    }
                    let keys = self.0.keyring.keys();
                    let ids: Vec<_> = keys.iter().map(|key| key.id()).collect();
                    if ids != shipped_keys && self.0.consensus.leads(groups::DIRECTORY) {
                        if let Err(error) = repository.keep_sealing_keys(&keys).await {
                            break error;
                        }
                        shipped_keys = ids;
                    }
                    let is_hurried = self.0.hurried_at.lock().is_some_and(|at| at.elapsed() < HURRY_DURATION);
                    rounds.max_lag = if is_hurried { *LAG.start() } else { target.max_lag };
                    if let Err(error) = rounds.next(&repository).await {
                        break error;
                    }
                    pause = *PAUSES.start();
                    self.0.report.lock().error = None;
                    let between = (rounds.max_lag / 4).clamp(Duration::from_millis(500), LOOK);
                    let _ = tokio::time::timeout(between, self.0.wake.notified()).await;
                },
            };
            self.0.totals.failures.fetch_add(1, Relaxed);
            tracing::warn!(error = %failed, "continuous archiving is stalled");
            self.0.note_failure(&failed);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(*PAUSES.end());
        }
    }
}

impl Inner {
    async fn read_fence(&self, repository: &Repository, cluster: &str) -> Result<(), RepositoryError> {
        if self.successor.get().is_none()
            && let Some(fence) = repository.fence(cluster).await?
        {
            self.successor.get_or_init(|| fence.successor);
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        self.until.lock().is_some_and(|until| until <= Instant::now())
    }

    /// Nothing is wanted: no log is kept, nothing is told.
    fn rest(&self) {
        self.shortfalls.lock().clear();
        for group in std::mem::take(&mut *self.report.lock()).groups.into_keys() {
            self.consensus.want_log(GroupId(group), None);
        }
    }

    /// Nothing that this node leads goes on. It may not have come to its groups yet.
    fn note_failure(&self, failed: &RepositoryError) {
        let held = self.consensus.status().into_iter().map(|status| status.group);
        let held: Vec<_> = held.map(|group| (group.0, self.consensus.leads(group))).collect();
        let mut report = self.report.lock();
        (report.running, report.error) = (true, Some(failed.to_string()));
        for (group, leads) in held {
            let standing = report.groups.entry(group).or_default();
            // It is unknown whether anything waits.
            (standing.ships, standing.waiting) =
                (leads, standing.waiting.or_else(|| leads.then(Instant::now)));
        }
    }

    fn note(&self, group: u32, change: impl FnOnce(&mut Standing)) {
        change(self.report.lock().groups.entry(group).or_default());
    }
}

/// What is remembered while the target is the same.
struct Rounds<'a> {
    inner: &'a Inner,
    cluster: String,
    guard: Option<ArchiveGuard>,
    max_lag: Duration,
    courses: BTreeMap<u32, Course>,
    /// When the repository was last told how far the groups are.
    told: Option<Instant>,
    /// What it was told of each group; none before it was asked what that was. What was true of a group stays true while
    /// it is busy, and when another node leads it: the window must not shrink.
    claims: Option<BTreeMap<u32, Shipped>>,
    fence_read_at: Option<Instant>,
    audit: Audit,
}

impl Rounds<'_> {
    async fn next(&mut self, repository: &Repository) -> Result<(), RepositoryError> {
        self.check_repository(repository).await?;
        self.check_fence(repository).await?;
        self.check_history(repository).await?;
        let looked = Instant::now();
        let held: BTreeMap<u32, u64> = self
            .inner
            .consensus
            .status()
            .into_iter()
            .map(|status| (status.group.0, status.applied_index.map_or(0, |applied| applied + 1)))
            .collect();
        self.courses.retain(|group, _| held.contains_key(group));
        {
            let mut report = self.inner.report.lock();
            report.running = true;
            report.groups.retain(|group, _| held.contains_key(group));
        }
        for (group, applied) in held {
            let mut course = self.courses.remove(&group).unwrap_or_default();
            let gone_on = if self.inner.consensus.leads(GroupId(group))
                && self.guard.as_ref().is_none_or(|guard| guard.may_ship(group))
            {
                self.ship_group(repository, group, &mut course, (applied, looked)).await
            } else {
                self.follow(repository, group, &mut course).await
            };
            self.courses.insert(group, course);
            gone_on?;
        }
        self.audit_groups(repository).await?;
        self.write_progress(repository).await
    }

    /// After a fork, the archive starts again under the new UID.
    async fn check_history(&mut self, repository: &Repository) -> Result<(), RepositoryError> {
        let Some(guard) = &mut self.guard else { return Ok(()) };
        let uid = guard.uid(repository).await?;
        if uid != self.cluster {
            uid.clone_into(&mut self.cluster);
            (self.courses, self.told, self.claims, self.audit) = Default::default();
            self.inner.shortfalls.lock().clear();
            self.inner.report.lock().groups.clear();
        }
        Ok(())
    }

    /// A fence that is damaged or forbidden to these credentials must not stop the archive.
    async fn check_fence(&mut self, repository: &Repository) -> Result<(), RepositoryError> {
        if self.fence_read_at.is_some_and(|at| at.elapsed() < self.max_lag.min(FENCE_INTERVAL)) {
            return Ok(());
        }
        self.fence_read_at = Some(Instant::now());
        match self.inner.read_fence(repository, &self.cluster).await {
            Err(error @ RepositoryError::Unreachable { .. }) => return Err(error),
            Err(error) => tracing::warn!(%error, "failed to check whether a standby has taken over"),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Keeps the log that another leader has not shipped yet.
    async fn follow(
        &self,
        repository: &Repository,
        group: u32,
        course: &mut Course,
    ) -> Result<(), RepositoryError> {
        (course.next, course.waiting, course.clear, course.through) = (None, None, None, None);
        (course.announced, course.audit) = (None, GroupAudit::default());
        if course.looked.is_none_or(|at| at.elapsed() >= LOOK) {
            course.known = repository.archive_next(&self.cluster, group, course.known).await?;
            course.looked = Some(Instant::now());
            self.inner.consensus.want_log(GroupId(group), course.known);
        }
        let next = course.known.unwrap_or(0);
        self.inner.note(group, |standing| *standing = Standing { next, ..Standing::default() });
        Ok(())
    }

    /// Ships what is committed here and has waited long enough, or is much.
    async fn ship_group(
        &self,
        repository: &Repository,
        group: u32,
        course: &mut Course,
        (applied, looked): (u64, Instant),
    ) -> Result<(), RepositoryError> {
        course.looked = None;
        let inner = self.inner;
        let mut next = match course.next {
            Some(next) => next,
            // What came before the first backup is of no use without it.
            None => repository.archive_next(&self.cluster, group, course.known).await?.unwrap_or(applied),
        };
        self.announce_partitions(repository, group, course).await?;
        loop {
            course.next = Some(next);
            course.known = Some(next);
            inner.consensus.want_log(GroupId(group), Some(next));
            let waits = applied.saturating_sub(next);
            // It came after the last look at which nothing waited: nobody knows when.
            course.waiting = (waits > 0).then(|| course.waiting.or(course.clear).unwrap_or(looked));
            if waits == 0 {
                course.clear = Some(looked);
            }
            let waited = course.waiting.map_or(Duration::ZERO, |since| since.elapsed());
            inner.note(group, |standing| {
                (standing.ships, standing.next, standing.waiting) = (true, next, course.waiting);
            });
            if waits == 0 || (waits < SHIPPED_AT_ONCE && waited < self.max_lag / 2) {
                return Ok(());
            }
            let mut run = RunBuilder::new(&self.cluster, group, next)?;
            let after = match self.fill(&mut run, group, next).await? {
                Ok(after) => after,
                Err(CommittedError::Purged { begins, .. }) => {
                    self.gap(group, next, begins);
                    course.audit = GroupAudit::default();
                    next = begins;
                    continue;
                }
                // It was taken away from this node just now.
                Err(CommittedError::NotHeld(_)) => return Ok(()),
                // The others go on.
                Err(error @ CommittedError::Unreadable { .. }) => {
                    inner.totals.failures.fetch_add(1, Relaxed);
                    tracing::warn!(group, %error, "continuous archiving of a group is stalled");
                    inner.note(group, |standing| standing.trouble = Some(error.to_string()));
                    return Ok(());
                }
            };
            if after == next {
                return Ok(());
            }
            // Again, because the run may refer to partitions that were added while it was read.
            self.announce_partitions(repository, group, course).await?;
            if let Some(guard) = &self.guard {
                guard.before_run(repository, group).await?;
            }
            let bytes = run.bytes() as u64;
            let info = repository.ship(run.finish(Timestamp(0))).await?;
            inner.totals.bytes.fetch_add(bytes, Relaxed);
            inner.totals.runs.fetch_add(1, Relaxed);
            inner.note(group, |standing| {
                standing.through = standing.through.max(Some(info.last_at));
                standing.trouble = None;
            });
            course.through = course.through.max(Some(info.last_at));
            next = after;
        }
    }

    /// If `group` is the directory, announces the partitions that were added, so that a restore from an earlier backup
    /// includes them. This must precede the directory's entries from the time after they were added.
    async fn announce_partitions(
        &self,
        repository: &Repository,
        group: u32,
        course: &mut Course,
    ) -> Result<(), RepositoryError> {
        let count = self.inner.consensus.partition_count();
        if group != groups::DIRECTORY.0 || course.announced == Some(count.active) {
            return Ok(());
        }
        let newest =
            if count.active > count.initial { repository.newest(&self.cluster).await? } else { None };
        let in_backup = newest.as_ref().map_or(count.active, |newest| newest.last_partition());
        let shipped = self.inner.report.lock().groups.get(&group).and_then(|standing| standing.through);
        for partition in course.announced.unwrap_or(in_backup) + 1..=count.active {
            // It was empty as far as the directory is archived, and when a backup without it began.
            let backed_up = newest.as_ref().filter(|_| partition > in_backup).map(|newest| newest.started);
            let empty_until = shipped.max(backed_up).unwrap_or(Timestamp(0));
            repository.announce_partition(&self.cluster, partition, empty_until).await?;
        }
        course.announced = Some(count.active);
        Ok(())
    }

    /// Puts committed log into a run until it is full or there is no more; answers the log index after it.
    async fn fill(
        &self,
        run: &mut RunBuilder,
        group: u32,
        from: u64,
    ) -> Result<Result<u64, CommittedError>, RepositoryError> {
        let mut next = from;
        while run.bytes() < RUN_BYTES {
            let log = match self.inner.consensus.committed(GroupId(group), next, READ_BYTES).await {
                Ok(log) => log,
                Err(_) if next > from => break,
                Err(error) => return Ok(Err(error)),
            };
            if log.covers.is_empty() {
                break;
            }
            let mut commands = log.commands.into_iter().peekable();
            for index in log.covers.clone() {
                let command = commands.next_if(|(at, _)| *at == index).map(|(_, command)| command);
                // What is no command of ours was refused when it was applied, and is when it is applied again.
                let at = command.as_ref().and_then(|bytes| Proposal::time_of(bytes).ok());
                run.push(index, command.as_deref().map(|bytes| (at.unwrap_or(Timestamp(0)), bytes)))?;
            }
            next = log.covers.end;
        }
        Ok(Ok(next))
    }

    fn gap(&self, group: u32, next: u64, begins: u64) {
        let gap = format!(
            "log entries {next} to {} were purged before they were archived",
            begins.saturating_sub(1)
        );
        tracing::error!(group, gap, "the archive has a gap, up to the first backup after these entries");
        self.inner.totals.gaps.fetch_add(1, Relaxed);
        self.inner.note(group, |standing| standing.through = None);
    }

    /// Says in the repository up to when the groups of which all is shipped are complete, and up to which log index the
    /// others are shipped. That proves the loss of a group's last runs.
    async fn write_progress(&mut self, repository: &Repository) -> Result<(), RepositoryError> {
        let position = |(group, course): (&u32, &Course)| {
            Some(Shipped {
                group: *group,
                next: course.next?,
                through: course.through.unwrap_or(Timestamp(0)),
            })
        };
        let positions: Vec<Shipped> = self.courses.iter().filter_map(position).collect();
        let is_reported =
            |led: &Shipped| self.claims.as_ref().is_some_and(|claims| claims.contains_key(&led.group));
        let is_recent = self.told.is_some_and(|at| at.elapsed() < self.max_lag / 2);
        if positions.is_empty() || (is_recent && positions.iter().all(is_reported)) {
            return Ok(());
        }
        let inner = self.inner;
        let candidates = self.courses.iter().filter(|(_, course)| course.waiting.is_none());
        let candidates = candidates.filter_map(|(group, course)| Some((*group, course.next?)));
        let ask = candidates.map(|(group, next)| async move {
            let through = groups::now();
            inner.consensus.catch_up(GroupId(group), CATCH_UP_TIMEOUT).await.ok()?;
            let status = inner.consensus.status().into_iter().find(|status| status.group.0 == group)?;
            let applied = status.applied_index.map_or(0, |applied| applied + 1);
            (applied == next && inner.consensus.leads(GroupId(group))).then_some(Shipped {
                group,
                next,
                through,
            })
        });
        let shipped: Vec<Shipped> = futures::future::join_all(ask).await.into_iter().flatten().collect();
        let claims = match &mut self.claims {
            Some(claims) => claims,
            none => {
                let told = repository.told_shipped(&self.cluster, inner.node).await?;
                none.insert(told.into_iter().map(|told| (told.group, told)).collect())
            }
        };
        for position in positions {
            let claim = claims.entry(position.group).or_insert(position);
            if claim.next < position.next {
                *claim = Shipped { through: claim.through.max(position.through), ..position };
            }
        }
        claims.extend(shipped.iter().map(|told| (told.group, *told)));
        let all: Vec<Shipped> = claims.values().copied().collect();
        repository.tell_shipped(&self.cluster, inner.node, &all).await?;
        self.told = Some(Instant::now());
        for told in shipped {
            inner.note(told.group, |standing| {
                (standing.through, standing.waiting) = (Some(told.through), None);
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorumail_backup::{BackupKey, Limits, Location};

    use super::*;

    fn wanted_by(policy: &str) -> Option<Target> {
        let repository = RepositoryConfig {
            location: Location::Directory("/backups".into()),
            key: BackupKey::parse(&[7; 32]).unwrap(),
            limits: Limits::default(),
        };
        let (cluster, policy) = ("cluster".to_owned(), policy.to_owned());
        Some(Target { repository, cluster, max_lag: *LAG.start(), policy, digest: blake3::hash(b"target") })
    }

    #[test]
    fn the_end_of_a_policy_does_not_end_the_archive_of_the_one_after_it() {
        // Who wants the archive, who asks to end it, and whether it ends.
        let cases = [
            ("old", "old", true),
            ("new", "old", false),
            // A person has begun it.
            ("", "old", false),
            // A person ends it, or an operator that does not say for whom.
            ("new", "", true),
            ("", "", true),
        ];
        for (holder, policy, ends) in cases {
            let mut wanted = wanted_by(holder);
            assert_eq!(end(&mut wanted, policy), ends, "of {holder:?} by {policy:?}");
            assert_eq!(wanted.is_none(), ends, "of {holder:?} by {policy:?}");
        }
        assert!(!end(&mut None, ""), "nothing is wanted");
    }
}
