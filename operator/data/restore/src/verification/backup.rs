//! Compares the newest backup, and the archive after it, with the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;
use quorumail_backup::{
    Manifest, Repository, RepositoryError,
    follow::{BodyFindings, Examination, Shipment},
};
use quorumail_client::{
    admin::AdminError,
    proofs::{CopyKind, CopyProof, Verdict},
};
use quorumail_store::{Ancestry, BodyHash, BodyId, GroupHistory, StateDigest, Store, StoreError};
use tokio::time::{Instant, sleep};

use super::{
    Evidence, Reference, References, Run, UNREAD,
    replicas::{Hashes, name_owners},
};
use crate::archive::{Wish, archive};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CONTINUES_DAMAGE: &str = "the backup that it continues differs";
const NEW_BACKUP: &str = "Take a new backup, and verify again.";
/// The instants from which [`Examination::check_bodies`] reads every pack, and none.
const ALL_PACKS: quorumail_store::Timestamp = quorumail_store::Timestamp(i64::MIN);
const NO_PACKS: quorumail_store::Timestamp = quorumail_store::Timestamp(i64::MAX);

/// Why a group was not compared.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0}")]
    Other(String),
}

impl Failure {
    /// Damage is a difference. Any other failure leaves the result open.
    fn record(self, group: u32, evidence: &mut Evidence) {
        match self {
            Self::Repository(error) if error.is_damage() => {
                evidence.add(Verdict::Differs, Some(group), format!("{error}. {NEW_BACKUP}"));
            }
            other => evidence.add(Verdict::Unknown, Some(group), other),
        }
    }
}

pub(super) struct Backups<'a> {
    run: &'a Run<'a>,
    examination: Option<Examination>,
    backup: Evidence,
    /// `None` if there is no archive.
    archive: Option<Evidence>,
    /// An archive that no longer runs, but whose gap would fail a recovery.
    stopped_archive: Option<Evidence>,
    /// Packs that were written before this have been read by an earlier verification.
    read_from: Option<Timestamp>,
    /// Whether older packs are read too.
    is_full: bool,
    /// Below a group's cursor, packs that were written before this have been read.
    resumed_from: quorumail_store::Timestamp,
    /// The groups with bodies that no verification has read.
    unread: BTreeSet<u32>,
    /// See [`CopyProof::progress`]; 0 if no backup has been compared.
    known_progress: u64,
    /// Shrinks by the time spent waiting for the archive.
    wait: Duration,
    /// The state of each group in the backup, for a standby that has no archive to follow.
    pub(super) digests: BTreeMap<u32, StateDigest>,
    /// Whether there may be such a standby.
    needs_digests: bool,
    pub(super) read_bytes: u64,
}

impl<'a> Backups<'a> {
    pub(super) fn new(run: &'a Run<'a>, previous: &[CopyProof]) -> Self {
        let old = |copy| previous.iter().find(|proof| proof.copy == copy);
        let read_from = old(CopyKind::Backup)
            .and_then(|proof| proof.packs_read_until)
            .filter(|_| run.options.backup.is_none());
        let was_running = old(CopyKind::Archive).is_some_and(|proof| proof.is_expected);
        let has_archive = run.options.expects_archive.unwrap_or(was_running) && run.options.backup.is_none();
        Self {
            run,
            examination: None,
            backup: Evidence::new(CopyKind::Backup),
            archive: has_archive.then(Evidence::of_running_archive),
            stopped_archive: None,
            read_from,
            is_full: run.options.full || read_from.is_none(),
            resumed_from: ALL_PACKS,
            unread: BTreeSet::new(),
            known_progress: old(CopyKind::Backup).map_or(0, |proof| proof.progress),
            wait: run.options.wait,
            digests: BTreeMap::new(),
            needs_digests: false,
            read_bytes: 0,
        }
    }

    pub(super) fn id(&self) -> Option<String> {
        self.examination.as_ref().map(|examination| examination.backup().id.to_string())
    }

    pub(super) fn examination(&self) -> Option<&Examination> {
        self.examination.as_ref()
    }

    /// The instant up to which the backup holds everything.
    pub(super) fn until(&self) -> Option<Timestamp> {
        self.backup.until
    }

    pub(super) fn has_archive(&self) -> bool {
        self.archive.is_some()
    }

    pub(super) fn is_proven(&self) -> bool {
        self.backup.is_clean()
    }

    pub(super) fn evidence(&self) -> Vec<Evidence> {
        [self.backup.clone()]
            .into_iter()
            .chain(self.archive.clone())
            .chain(self.stopped_archive.clone())
            .collect()
    }

    /// Neither the backup nor the archive can be compared.
    fn fail(&mut self, verdict: Verdict, reason: &str) {
        self.backup.add(verdict, None, reason);
        self.archive.iter_mut().for_each(|archive| archive.add(verdict, None, reason));
    }

    /// The store may have answered that a repository which had a backup is gone or broken.
    pub(super) fn fail_to_open(&mut self, error: &RepositoryError) {
        use RepositoryError::{Damaged, Missing, NoRepository, WrongBucket};
        let is_lost = match error {
            Damaged { .. } | Missing { .. } => true,
            NoRepository { .. } | WrongBucket { .. } => self.known_progress > 0,
            _ => false,
        };
        self.fail(if is_lost { Verdict::Differs } else { Verdict::Unknown }, &error.to_string());
    }

    pub(super) async fn choose(&mut self, repository: &Repository, location: &str) {
        if self.run.options.backup.is_none() {
            self.find_archive(repository).await;
        }
        self.needs_digests =
            self.archive.is_none() && !repository.standby_nodes().await.is_ok_and(|nodes| nodes.is_empty());
        match self.open(repository).await {
            Ok(Some(examination)) => {
                self.backup.until = Timestamp::from_millisecond(examination.backup().started.0).ok();
                self.backup.packs_read_until = Timestamp::from_millisecond(examination.newest_pack().0).ok();
                let mut reading = self.run.reading(CopyKind::Backup, location, self.is_full);
                (reading.repository_id, reading.newest_pack) =
                    (repository.id().to_owned(), examination.newest_pack().0);
                let newest_pack = quorumail_store::Timestamp(self.run.readings.begin(reading, &[]));
                self.resumed_from = self.new_packs().map_or(newest_pack, |new| new.max(newest_pack));
                self.examination = Some(examination);
            }
            Ok(None) => {
                let verdict = if self.known_progress > 0 { Verdict::Differs } else { Verdict::Unknown };
                self.fail(
                    verdict,
                    &format!("the repository has no backup of {}; take one", self.run.cluster),
                );
            }
            Err(Failure::Repository(error)) => self.fail_to_open(&error),
            Err(failure) => self.fail(Verdict::Unknown, &failure.to_string()),
        }
    }

    async fn find_archive(&mut self, repository: &Repository) {
        let admin = self.run.admin;
        if archive(admin, Wish::Tell).await.is_ok_and(|state| state.running > 0) {
            // One repository can have several locations, and one that was created again has a new id.
            let is_elsewhere = admin.history(None).await.ok().flatten().is_some_and(|status| {
                !["", repository.location()].contains(&status.archive_location.as_str())
                    && !["", repository.id()].contains(&status.archive_repository.as_str())
            });
            let is_here = !is_elsewhere || self.run.options.expects_archive == Some(true);
            self.archive = is_here.then(Evidence::of_running_archive);
        } else if let Some(archive) = &mut self.archive {
            // Each group is tried once, and reports that its mark has not arrived.
            self.wait = Duration::ZERO;
            archive.unknown(
                "no mailnode that responds runs the archive; start it again, or confirm its end with `quorumail \
                 backup archive stop`",
            );
        }
    }

    /// `None` if the cluster has no backup.
    async fn open(&mut self, repository: &Repository) -> Result<Option<Examination>, Failure> {
        let cluster = &self.run.cluster;
        let manifest = match &self.run.options.backup {
            Some(id) => repository.manifest(&id.parse()?).await?,
            None => {
                let Some(newest) = repository.newest(cluster).await? else { return Ok(None) };
                self.check_newest(repository, &newest).await?;
                newest
            }
        };
        if manifest.cluster.uid != *cluster {
            return Err(Failure::Other(format!(
                "backup {} is of {}, not of {cluster}",
                manifest.id, manifest.cluster.uid
            )));
        }
        Ok(Some(repository.examine(manifest, self.run.partitions).await?))
    }

    /// Finds what is wrong beside the newest readable backup.
    async fn check_newest(&mut self, repository: &Repository, newest: &Manifest) -> Result<(), Failure> {
        let (cluster, id) = (&self.run.cluster, newest.id.to_string());
        let mut differs = |text: String| self.backup.add(Verdict::Differs, None, text);
        if let Some(fence) = repository.fence(cluster).await? {
            differs(format!(
                "cluster {} has taken over from this one, which must not serve mail any more; see the standby guide",
                fence.successor
            ));
        }
        // Ids begin with the time.
        for bad in repository.list().await?.unreadable.iter().filter(|bad| bad.id > id) {
            differs(format!("the newer backup {} cannot be read: {}. {NEW_BACKUP}", bad.id, bad.reason));
        }
        let progress = newest.groups.iter().map(|group| group.log_index).fold(0, u64::saturating_add);
        if progress < self.known_progress {
            differs(format!("a backup after {id} has been verified before, and is gone. {NEW_BACKUP}"));
        }
        self.backup.progress = progress;
        if self.archive.is_none() {
            let problem = repository.inventory(cluster).await?.latest_from(newest).problem();
            self.stopped_archive = problem.map(|problem| {
                let mut evidence = Evidence::new(CopyKind::Archive);
                evidence.add(Verdict::Differs, None, problem);
                evidence
            });
        }
        Ok(())
    }

    pub(super) async fn compare(&mut self, references: &References) {
        let Some(examination) = self.examination.take() else { return };
        for group in 0..=self.run.partitions {
            let result = match references.get(&group) {
                Some(reference) => self.compare_group(&examination, group, reference).await,
                None => {
                    Err(Failure::Other("the replicas could not provide a state to compare with".to_owned()))
                }
            };
            if let Err(failure) = result {
                if matches!(&failure, Failure::Repository(error) if error.is_damage()) {
                    // Without its records, no mailbox of the group can be restored.
                    let lost =
                        references.get(&group).and_then(|all| all.digest.difference(&StateDigest::default()));
                    self.backup
                        .mailboxes
                        .extend(lost.iter().flat_map(|lost| &lost.mailboxes).map(|mailbox| mailbox.0));
                    if let Some(archive) = &mut self.archive {
                        archive.add(Verdict::Differs, Some(group), CONTINUES_DAMAGE);
                    }
                }
                failure.record(group, &mut self.backup);
            }
            self.run.report(CopyKind::Backup, group + 1);
        }
        self.backup.fully_read_at = self.run.readings.fully_read_at(CopyKind::Backup);
        self.examination = Some(examination);
    }

    async fn compare_group(
        &mut self,
        examination: &Examination,
        group: u32,
        reference: &Reference,
    ) -> Result<(), Failure> {
        let scratch = self.run.options.scratch.as_ref().map_or_else(tempfile::tempdir, tempfile::tempdir_in);
        let dir = scratch
            .map_err(|error| Failure::Other(format!("failed to create a temporary directory: {error}")))?;
        let store = examination.load(group, dir.path().join("index")).await?;
        if self.run.options.full {
            for pack in examination.check_records(group).await? {
                let text = format!(
                    "records in pack {pack} are corrupt, but their redundant copy is intact; the next backup replaces them"
                );
                self.backup.add(Verdict::Equal, Some(group), text);
            }
        }
        let bad = self.compare_bodies(examination, &store, (group, reference.node)).await?;
        let history = blocking(&store, move |store| store.history(group)).await?;
        let current =
            GroupHistory::decode(&self.run.admin.group_history(group).await?).map_err(Failure::Other)?;
        let is_empty = examination.backup().group(group).is_none_or(|copy| copy.counts.bodies == 0);
        let mut is_ancestor = match current.ancestry(&history) {
            Ancestry::Ancestor => true,
            Ancestry::Forked(_) => {
                let text =
                    format!("the backup belongs to a history that the cluster has abandoned. {NEW_BACKUP}");
                self.backup.add(Verdict::Differs, Some(group), text);
                return Ok(());
            }
            // A group that has had no command since the upgrade has no identity, and without mail it needs none.
            _ => is_empty,
        };
        if self.needs_digests {
            self.digests.insert(group, digest(&store, group).await?);
        }
        if let Some(mut evidence) = self.archive.take() {
            if !bad.is_empty() {
                evidence.add(Verdict::Differs, Some(group), CONTINUES_DAMAGE);
            }
            if self.unread.contains(&group) {
                evidence.add(Verdict::Unknown, Some(group), UNREAD);
            }
            if let Err(failure) = self.replay(examination, &store, (group, reference), &mut evidence).await {
                failure.record(group, &mut evidence);
            }
            // Replaying it leads to the cluster's state, which proves the ancestry as well.
            is_ancestor |= evidence.equal.contains(&group);
            self.archive = Some(evidence);
        }
        if is_ancestor {
            self.backup.equal.insert(group);
        } else {
            let text =
                format!("the backup has no history identity, so its ancestry cannot be proven. {NEW_BACKUP}");
            self.backup.add(Verdict::Unknown, Some(group), text);
        }
        // Closing the index and deleting its files blocks.
        drop(tokio::task::spawn_blocking(move || drop((store, dir))).await);
        Ok(())
    }

    /// Checks every body in the backup's state against the cluster's hash, or its own if the cluster has deleted it.
    async fn compare_bodies(
        &mut self,
        examination: &Examination,
        store: &Store,
        (group, node): (u32, usize),
    ) -> Result<BTreeSet<BodyId>, Failure> {
        let mut is_finished = true;
        let (mut current, mut findings, mut next) =
            (Hashes::new(self.run, group, node), BodyFindings::default(), Some(BodyId(0)));
        while let Some(from) = next {
            let mut page = blocking(store, move |store| store.body_hashes(group, from)).await?;
            next = page.next;
            let Some(last) = page.bodies.last() else { continue };
            let hashes = current.up_to(last.0).await?;
            for (id, _, hash) in &mut page.bodies {
                *hash = hashes.get(id).copied().or(*hash);
            }
            is_finished &= self.check_page(examination, group, &page.bodies, &mut findings).await?;
        }
        if is_finished {
            self.run.readings.finish_group(CopyKind::Backup, group);
        }
        self.read_bytes += findings.read_bytes;
        if findings.unproven > 0 {
            let text = format!(
                "an older version wrote mail into the backup that has no hash to compare with. {NEW_BACKUP}"
            );
            self.backup.add(Verdict::Unknown, Some(group), text);
        }
        if let Some(reason) = &findings.reason {
            let text = format!(
                "{} message bodies are wrong or missing; of the first, {reason}. {NEW_BACKUP} Cold mail has no other copy, \
                 so put its packs back from an earlier version of the bucket.",
                findings.bad.len()
            );
            self.backup.add(Verdict::Differs, Some(group), text);
            let bad = findings.bad.clone();
            let owners = blocking(store, move |store| store.body_owners(group, &bad)).await?;
            self.backup.mailboxes.extend(owners.into_iter().map(|mailbox| mailbox.0));
        }
        Ok(findings.bad)
    }

    /// The instant from which packs have not been read yet; `None` if none has.
    fn new_packs(&self) -> Option<quorumail_store::Timestamp> {
        self.read_from.map(|from| quorumail_store::Timestamp(from.as_millisecond()))
    }

    /// Checks a page of bodies, and reads those that are due. Returns whether there was time for that.
    async fn check_page(
        &mut self,
        examination: &Examination,
        group: u32,
        bodies: &[(BodyId, u32, Option<BodyHash>)],
        findings: &mut BodyFindings,
    ) -> Result<bool, Failure> {
        let run = self.run;
        let cursor = run.readings.cursor(CopyKind::Backup, group, 0);
        let (read, rest) = bodies.split_at(bodies.partition_point(|body| body.0.0 < cursor));
        examination.check_bodies(group, read, self.resumed_from, findings).await?;
        let Some(&(last, ..)) = rest.last() else { return Ok(true) };
        if run.readings.time_left().is_none() {
            run.readings.run_out_of_time();
            // A full verification continues as a routine one, so that the backup stays proven meanwhile.
            let routine = self.new_packs().filter(|_| self.is_full);
            if routine.is_none() && self.unread.insert(group) {
                self.backup.add(Verdict::Unknown, Some(group), UNREAD);
            }
            examination.check_bodies(group, rest, routine.unwrap_or(NO_PACKS), findings).await?;
            return Ok(false);
        }
        let (began, from) = (Instant::now(), self.new_packs().filter(|_| !self.is_full).unwrap_or(ALL_PACKS));
        examination.check_bodies(group, rest, from, findings).await?;
        run.readings.spend(began.elapsed());
        if findings.bad.is_empty() && findings.unproven == 0 {
            run.readings.advance(CopyKind::Backup, group, 0, last.0 + 1);
        }
        Ok(true)
    }

    async fn replay(
        &mut self,
        examination: &Examination,
        store: &Store,
        (group, reference): (u32, &Reference),
        evidence: &mut Evidence,
    ) -> Result<(), Failure> {
        let (mark, began) = (reference.digest.last.index, Instant::now());
        let mut shipment = examination.shipment(group, mark).await?;
        while shipment == Shipment::Pending && began.elapsed() < self.wait {
            sleep(POLL_INTERVAL).await;
            shipment = examination.shipment(group, mark).await?;
        }
        self.wait = self.wait.saturating_sub(began.elapsed());
        match shipment {
            Shipment::Complete => examination.replay(store, group, mark).await?,
            Shipment::Gap(first) => {
                evidence.add(
                    Verdict::Differs,
                    Some(group),
                    format!("the archive lacks log entry {first}. {NEW_BACKUP}"),
                );
                return Ok(());
            }
            _ => {
                let text = "the latest changes did not arrive in this repository in time; see `quorumail backup archive status`";
                return Err(Failure::Other(text.to_owned()));
            }
        }
        let Some(difference) = reference.digest.difference(&digest(store, group).await?) else {
            if reference.digest.unhashed > 0 {
                return Err(Failure::Other(
                    "some stored mail is still being hashed; try again later".to_owned(),
                ));
            }
            evidence.equal.insert(group);
            return Ok(());
        };
        evidence.differs(group, "the backup with its archive", &difference, NEW_BACKUP);
        if difference.has_bodies {
            let bodies = self.differing_bodies(store, (group, reference.node)).await?;
            name_owners(self.run, (group, reference.node), &bodies, evidence).await;
        }
        Ok(())
    }

    /// The bodies that the replayed state and the cluster both have, with different hashes.
    async fn differing_bodies(
        &self,
        store: &Store,
        (group, node): (u32, usize),
    ) -> Result<BTreeSet<BodyId>, Failure> {
        let (mut current, mut found, mut next) =
            (Hashes::new(self.run, group, node), BTreeSet::new(), Some(BodyId(0)));
        while let Some(from) = next {
            let page = blocking(store, move |store| store.body_hashes(group, from)).await?;
            next = page.next;
            let Some(last) = page.bodies.last() else { continue };
            let hashes = current.up_to(last.0).await?;
            let differs = |(id, _, hash): &(BodyId, u32, Option<_>)| {
                hashes.get(id).is_some_and(|ours| Some(*ours) != *hash)
            };
            found.extend(page.bodies.into_iter().filter(differs).map(|body| body.0));
        }
        Ok(found)
    }
}

async fn blocking<T: Send + 'static>(
    store: &Store,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Failure> {
    let store = store.clone();
    Ok(tokio::task::spawn_blocking(move || work(&store))
        .await
        .map_err(|error| Failure::Other(error.to_string()))??)
}

async fn digest(store: &Store, group: u32) -> Result<StateDigest, Failure> {
    let work =
        move |store: &Store| store.capture(group)?.map_or(Ok(None), |capture| capture.digest(&mut || true));
    Ok(blocking(store, work).await?.unwrap_or_default())
}
