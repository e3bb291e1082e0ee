//! Restores backups. A backup is loaded into a temporary store, read message by message, and written to files or,
//! through the mailnodes' admin service, to a cluster.
//!
//! Every step is idempotent: existing accounts are left alone, and a message that is anywhere in its mailbox is not
//! added again. An interrupted restore therefore resumes when it is repeated. Messages deleted since the backup get new
//! UIDs ([`missing`]). Only in the restore of a whole cluster do messages that were restored and then deleted stay
//! deleted.
//!
//! [`choose`] selects the backup, [`scope`] maps its contents to their targets, and [`walk`] reads them. [`accounts`],
//! [`cluster`], [`data`], [`lists`] and [`queue`] write to a cluster, within the limits of [`retry`]. [`files`] writes
//! mboxes, and [`pack_order`] Maildirs. [`incoming`] handles mail that arrives meanwhile, and [`damage`] describes
//! unreadable data.

mod accounts;
mod acl;
mod choose;
mod cluster;
mod compare;
mod cut;
mod damage;
mod data;
mod deleted;
mod desk;
pub mod files;
mod incoming;
mod list_digests;
mod list_entries;
mod lists;
mod locate;
mod lost_bodies;
mod mail_settings;
mod maildir;
mod missing;
mod pack_order;
mod passwords;
mod quarantine;
mod queue;
mod references;
mod renames;
mod reports;
mod retry;
mod salvage;
mod scope;
mod sort_order;
mod source;
mod verify;
mod walk;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use futures::StreamExt as _;
use parking_lot::Mutex;
use quorumail_backup::{
    BackupId, LoadedBackup, Manifest, MissingPartitions, ReplayEnd, Repository, RepositoryConfig,
    RepositoryError,
};
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_message::Domain;
use quorumail_store::{DkimKey, MailboxRecord, Store, StoreError, Timestamp};

use self::{choose::Choice, cut::Cut, lost_bodies::Repairs, scope::Parts, walk::Ahead};

pub use self::{
    choose::of_one_founding,
    compare::compare,
    salvage::{LeftBehind, OldVolume, Salvaged, VolumeChoices, VolumeReport, salvage},
    scope::{Scope, was_probe},
    source::{ResolvedSource, SourceError, resolve_source},
    walk::joined,
};

/// Mailboxes that are restored at a time.
const MAILBOXES_AT_ONCE: usize = 4;
/// Problems that are listed; more are only counted.
const MAX_PROBLEMS: usize = 1000;

/// Selects a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Which {
    /// The newest; with a point in time, the newest that was complete then.
    Latest,
    /// By its name.
    Backup(String),
}

/// The point in time to restore. It needs a continuous archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The end of the archive, or the backup itself if no archive continues it.
    Latest,
    /// The state at this instant.
    Instant(Timestamp),
}

/// What is to be restored, and where to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreRequest {
    /// The backup to restore from.
    pub which: Which,
    /// The source cluster, by name or UID. Required if the repository has backups of several.
    pub cluster: Option<String>,
    /// The point in time; `None` restores the backup alone.
    pub until: Option<Until>,
    /// The part of the backup to restore.
    pub scope: Scope,
    /// The address of another mailbox to restore into, for the scopes mailbox and folder.
    pub into: Option<String>,
    /// A parent for all restored folders. With `None`, they keep their names and UIDs.
    pub prefix: Option<String>,
    /// Whether missing domains, mailboxes and mailing lists are created.
    pub accounts: bool,
    /// Whether entries stay with their namespace: created ones are reserved for it, and no mail goes to an address that
    /// another namespace now has. Off where there are no namespaces, as in `quorumail dev`.
    pub keep_owners: bool,
    /// Whether created accounts are locked, for rehearsals: they cannot log in, send or receive, and have no quota that
    /// could block the restore. Mailing lists have no members.
    pub locked: bool,
    /// Whether queue entries are restored, as held. Scope cluster only.
    pub queue: bool,
    /// Whether every message is read back and compared; for a queued message, its size and recipients.
    pub verify: bool,
    /// Where the backup's index is kept meanwhile; by default the system's temporary directory.
    pub scratch: Option<PathBuf>,
}

impl RestoreRequest {
    /// A request to restore the whole newest backup in place.
    pub fn everything() -> Self {
        Self {
            which: Which::Latest,
            cluster: None,
            until: None,
            scope: Scope::Cluster,
            into: None,
            prefix: None,
            accounts: true,
            keep_owners: true,
            locked: false,
            queue: true,
            verify: false,
            scratch: None,
        }
    }
}

/// The progress of a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestoreProgress {
    /// Mailboxes that are done.
    pub mailboxes_done: u64,
    /// All mailboxes to restore.
    pub mailboxes: u64,
    /// Messages that have been processed.
    pub messages: u64,
    /// Bytes of the processed messages.
    pub bytes: u64,
    /// All messages.
    pub total_messages: u64,
    /// Bytes of all messages.
    pub total_bytes: u64,
}

/// What was restored.
#[derive(Debug, Clone, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restored {
    /// The backup's name.
    pub backup: String,
    /// The restored point in time; `None` for the backup alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<jiff::Timestamp>,
    /// Domains that were created.
    pub domains: u64,
    /// Mailboxes that were created.
    pub accounts: u64,
    /// Mailing lists that were created.
    pub lists: u64,
    /// Mailboxes, and archives of mailing lists, whose mail was restored.
    pub mailboxes: u64,
    /// Folders that were processed.
    pub folders: u64,
    /// Messages that were added.
    pub messages: u64,
    /// Bytes of the added messages.
    pub bytes: u64,
    /// Messages that were there already.
    pub already_there: u64,
    /// Messages that a user has since moved to another folder, where they stay.
    pub elsewhere: u64,
    /// Messages that a user has since deleted, and that the restore of a whole cluster leaves deleted.
    pub deleted_since: u64,
    /// Queue entries that were added, held.
    pub queued: u64,
    /// Messages to mailing lists that were added; they wait for a moderator.
    pub posts: u64,
    /// Messages that were put back into the quarantine. Scope cluster only.
    pub quarantined: u64,
    /// Records of support desks that were added or updated. Scope cluster only.
    pub desk_records: u64,
    /// Records of support desks that were not restored because the cluster has newer ones.
    pub desk_records_kept: u64,
    /// Sieve scripts, annotations and subscriptions that were added.
    pub settings: u64,
    /// Those that were not restored because the mailbox has them with another value.
    pub settings_kept: u64,
    /// Addresses whose mailing list subscription or bounce state was restored, because the list had no record of them.
    pub remembered: u64,
    /// Messages that were read back and are equal; `None` without verification.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified: Option<u64>,
    /// How long it took.
    pub seconds: f64,
    /// For a whole cluster: the domains' DKIM keys, which the caller may store. Secret.
    #[serde(skip)]
    pub dkim_keys: BTreeMap<Domain, Arc<[DkimKey]>>,
    /// The backup's mailbox records with their password hashes, which the caller may store. Secret.
    #[serde(skip)]
    pub records: Vec<Arc<MailboxRecord>>,
    /// Newer backups that cannot be read, each with its reason. Set by the caller that chose the backup.
    pub skipped: Vec<String>,
    /// What is not restored, and why.
    pub problems: Vec<String>,
    /// The number of problems, including those that are not listed.
    pub problem_count: u64,
}

/// Why a restore cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The repository cannot be opened or read, or does not reach the point in time.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The mailnodes do not respond, or refuse a request.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The loaded backup cannot be read.
    #[error("the backup cannot be read: {0}")]
    Store(#[from] StoreError),
    /// There is nothing to restore from.
    #[error("the repository has no backup{0}; `quorumail backup list` shows the available ones")]
    NoBackup(String),
    /// Several clusters were backed up to one repository.
    #[error("the repository has backups of several clusters; specify one: {0}")]
    Ambiguous(String),
    /// The backup lacks the requested item.
    #[error("backup {backup} has no {what}")]
    NotThere {
        /// The backup's name.
        backup: String,
        /// The requested item.
        what: String,
    },
    /// The requested item is absent from the backup, or in a damaged part of it.
    #[error("backup {backup} has no readable {what}: {damage}")]
    NotReadable {
        /// The backup's name.
        backup: String,
        /// The requested item.
        what: String,
        /// What is damaged.
        damage: String,
    },
    /// The request contradicts itself.
    #[error("{0}")]
    Request(String),
    /// The cluster lacks the target, or a file is in the way.
    #[error("{0}")]
    Target(String),
    /// The repository stopped responding.
    #[error("message bodies can no longer be read from the repository: {0}; run the restore again to resume")]
    Unreadable(String),
    /// A local file operation failed.
    #[error("failed to {action}: {source}")]
    Io {
        /// What was attempted.
        action: String,
        /// The underlying error.
        source: std::io::Error,
    },
}

impl RestoreError {
    /// The reason in one word, for conditions and metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Repository(error) => error.reason(),
            Self::Admin(_) => "MailnodesFailed",
            Self::Store(_) | Self::NotReadable { .. } => "Damaged",
            Self::NoBackup(_) => "NoBackup",
            Self::Ambiguous(_) => "Ambiguous",
            Self::NotThere { .. } => "NotInBackup",
            Self::Request(_) => "BadRequest",
            Self::Target(_) => "TargetMissing",
            Self::Unreadable(_) => "Unreachable",
            Self::Io { .. } => "LocalDisk",
        }
    }
}

/// A backup that is open for reading. Its index is in a temporary directory, which is deleted on drop.
struct Opened {
    manifest: Manifest,
    missing: MissingPartitions,
    end: Option<ReplayEnd>,
    loaded: LoadedBackup,
    repository: Repository,
    scratch: Option<PathBuf>,
    _dir: tempfile::TempDir,
}

impl Opened {
    /// Opens the directory of the backup that is asked for.
    async fn new(config: &RepositoryConfig, request: &RestoreRequest) -> Result<Self, RestoreError> {
        let repository = Repository::open(config.clone()).await?;
        let Choice { manifest, until, missing, .. } = choose::choose(&repository, request).await?;
        let manifest = match until {
            Some(until) => repository.with_added_partitions(manifest, until).await?,
            None => manifest,
        };
        let dir = scratch_directory(request.scratch.as_deref())?;
        let end = match request.until {
            Some(Until::Latest) => until.map(ReplayEnd::Latest),
            _ => until.map(ReplayEnd::Instant),
        };
        let loaded = repository.load_to(&manifest, &[0], end, dir.path()).await?;
        Ok(Self { manifest, missing, end, loaded, repository, scratch: request.scratch.clone(), _dir: dir })
    }

    fn store(&self) -> &Store {
        self.loaded.store()
    }

    fn until(&self) -> Option<Timestamp> {
        self.end.map(ReplayEnd::at)
    }

    fn id(&self) -> &BackupId {
        &self.manifest.id
    }

    /// Resolves the request against the backup's directory.
    fn parts(&self, request: &RestoreRequest) -> Result<Parts, RestoreError> {
        scope::parts(self.store(), self.id(), request).map_err(|error| self.explained(error))
    }

    /// Reports damage in the loaded groups, and counts the messages to restore.
    async fn count(&self, parts: &Parts, scope: &Scope, tally: &Tally<'_>) -> Result<(), RestoreError> {
        self.report_damage(tally);
        let counted = walk::count(self.store(), parts, tally, scope, self.id()).await;
        counted.map_err(|error| self.explained(error))
    }

    fn report_damage(&self, tally: &Tally<'_>) {
        damage::problems(&self.loaded, self.until()).into_iter().for_each(|problem| tally.problem(problem));
    }

    /// An item that was not found may have been in a damaged part.
    fn explained(&self, error: RestoreError) -> RestoreError {
        match (error, damage::problems(&self.loaded, self.until()).pop_first()) {
            (RestoreError::NotThere { backup, what }, Some(damage)) => {
                RestoreError::NotReadable { backup, what, damage }
            }
            (error, _) => error,
        }
    }
}

fn scratch_directory(parent: Option<&Path>) -> Result<tempfile::TempDir, RestoreError> {
    parent.map_or_else(tempfile::tempdir, tempfile::tempdir_in).map_err(|source| RestoreError::Io {
        action: "create a temporary directory for the backup index".to_owned(),
        source,
    })
}

/// Accumulates the result, and reports progress.
struct Tally<'p> {
    report: &'p (dyn Fn(RestoreProgress) + Send + Sync),
    progress: Mutex<RestoreProgress>,
    restored: Mutex<Restored>,
    verified: AtomicU64,
}

impl<'p> Tally<'p> {
    fn new(report: &'p (dyn Fn(RestoreProgress) + Send + Sync), parts: &Parts) -> Self {
        let progress = RestoreProgress { mailboxes: parts.mailboxes.len() as u64, ..Default::default() };
        Self {
            report,
            progress: Mutex::new(progress),
            restored: Mutex::default(),
            verified: AtomicU64::new(0),
        }
    }

    fn expect(&self, messages: u64, bytes: u64) {
        let mut progress = self.progress.lock();
        progress.total_messages += messages;
        progress.total_bytes += bytes;
    }

    fn looked_at(&self, messages: u64, bytes: u64) {
        let now = {
            let mut progress = self.progress.lock();
            progress.messages += messages;
            progress.bytes += bytes;
            *progress
        };
        (self.report)(now);
    }

    fn mailbox_done(&self) {
        self.restored.lock().mailboxes += 1;
        let now = {
            let mut progress = self.progress.lock();
            progress.mailboxes_done += 1;
            *progress
        };
        (self.report)(now);
    }

    /// Removes skipped mailboxes from the total.
    fn left_out(&self, mailboxes: usize) {
        let mut progress = self.progress.lock();
        progress.mailboxes = progress.mailboxes.saturating_sub(mailboxes as u64);
    }

    fn add(&self, add: impl FnOnce(&mut Restored)) {
        add(&mut self.restored.lock());
    }

    /// Whether a message was left out because the cluster lists it.
    fn has_found_present(&self) -> bool {
        let restored = self.restored.lock();
        restored.already_there + restored.elsewhere > 0
    }

    fn verified(&self, messages: u64) {
        self.verified.fetch_add(messages, Relaxed);
    }

    fn problem(&self, text: String) {
        let mut restored = self.restored.lock();
        restored.problem_count += 1;
        if restored.problems.len() < MAX_PROBLEMS {
            restored.problems.push(text);
        }
    }

    fn finish(self, from: &Opened, begun: Instant, verify: bool) -> Restored {
        let mut restored = self.restored.into_inner();
        restored.backup = from.id().to_string();
        restored.until = from.until().and_then(|at| jiff::Timestamp::from_millisecond(at.0).ok());
        restored.seconds = begun.elapsed().as_secs_f64();
        restored.verified = verify.then(|| self.verified.load(Relaxed));
        restored
    }
}

/// The result of selecting a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// Its name.
    pub backup: BackupId,
    /// The requested instant, or the end of the archive; `None` if only the backup is restored.
    pub until: Option<Timestamp>,
    /// Newer ones that cannot be read, each with its reason.
    pub skipped: Vec<String>,
}

impl Chosen {
    /// Makes a request mean this backup, also when a newer one appears. One for the latest state stays so, because an
    /// instant would omit the changes from a fast clock.
    pub fn pin(&self, request: &mut RestoreRequest) {
        request.which = Which::Backup(self.backup.to_string());
        request.until = request.until.filter(|_| self.until.is_some());
    }
}

/// Resolves a request to a backup.
///
/// # Errors
/// When no backup matches, or the request is ambiguous.
pub async fn choose(repository: &RepositoryConfig, request: &RestoreRequest) -> Result<Chosen, RestoreError> {
    let repository = Repository::open(repository.clone()).await?;
    let Choice { manifest, until, skipped, .. } = choose::choose(&repository, request).await?;
    Ok(Chosen { backup: manifest.id, until, skipped })
}

/// Restores into a cluster, and reports to `progress` as it goes.
///
/// # Errors
/// When the restore cannot continue. Restored data stays, and the next run resumes. Failures of single messages,
/// folders or mailboxes are reported as problems in the result.
pub async fn restore(
    admin: &AdminClient,
    repository: &RepositoryConfig,
    request: &RestoreRequest,
    progress: &(dyn Fn(RestoreProgress) + Send + Sync),
) -> Result<Restored, RestoreError> {
    let begun = Instant::now();
    request.scope.check(request)?;
    let directory = Opened::new(repository, request).await?;
    let names = renames::CurrentNames::read(admin, &directory.store().directory()).await?;
    let mut parts = directory.parts(&names.in_backup(request))?;
    let tally = Tally::new(progress, &parts);
    names.apply(&mut parts, request, &tally);
    directory.report_damage(&tally);
    let was_lost = if request.scope == Scope::Cluster || request.accounts {
        let cluster = incoming::wait_for_alike(admin).await?;
        incoming::was_lost(&request.scope, &directory.manifest.cluster, &cluster)
    } else {
        false
    };
    // The missing partitions also had a queue, whether or not they had mailboxes.
    if let Some(problem) = directory.missing.problem().filter(|_| request.scope == Scope::Cluster) {
        tally.problem(format!("backup {}: {problem}", directory.id()));
    }
    let has_all = directory.loaded.damage().is_empty();
    accounts::restore(admin, &mut parts, request, was_lost, has_all, &tally).await?;
    renames::restore_history(admin, &directory.store().directory(), &parts, request).await?;
    passwords::restore(
        admin,
        &directory.repository,
        &directory.store().directory(),
        &parts,
        request,
        was_lost,
        &tally,
    )
    .await?;
    mail_settings::restore(admin, &directory.store().directory(), &parts, request, &tally).await?;
    references::restore(admin, &directory.store().directory(), &parts, request).await?;
    if request.scope == Scope::Cluster {
        tally.add(|restored| {
            restored.dkim_keys.clone_from(&parts.keys);
            restored.records = parts.mailboxes.iter().filter_map(|part| part.record.clone()).collect();
        });
    }
    let with_queue = request.queue && request.scope == Scope::Cluster;
    directory.leave_out_missing(&mut parts, &tally);
    let groups = parts.groups((request.scope == Scope::Cluster).then_some(&directory.manifest));
    if groups.is_empty() {
        return Ok(tally.finish(&directory, begun, request.verify));
    }
    let accounts = directory.store().directory();
    // A cluster that was not lost still has its deleted mail, or has purged it on purpose.
    let with_deleted = was_lost && request.prefix.is_none() && !request.locked;
    if with_deleted && request.accounts {
        let source = &directory.manifest.cluster.uid;
        parts.mailboxes.extend(deleted::create_mailboxes(admin, &accounts, source, request, &tally).await?);
        directory.leave_out_missing(&mut parts, &tally);
    }
    let opened = directory.with_partitions(&groups, &mut parts, &request.scope, &tally).await?;
    let deleted_parts: Vec<_> = parts.mailboxes.extract_if(.., |part| part.is_deleted()).collect();
    // Frees its caches.
    drop(directory);
    // A cluster that was not lost has all records, in their latest versions.
    if was_lost {
        desk::restore(admin, opened.store(), &groups, &opened.manifest.cluster.uid, &tally).await?;
    }
    opened.count(&parts, &request.scope, &tally).await?;
    let ahead = Ahead::new(&opened.loaded);
    let data = data::DataRestore {
        admin,
        backup: &opened,
        request,
        was_lost,
        accounts: sort_order::AccountMap::read(admin, &accounts, &names, &deleted_parts).await?,
        is_unsupported: false.into(),
    };
    let mut mailboxes = futures::stream::iter(0..parts.mailboxes.len())
        // By index, because a closure that takes a reference would keep the future from being `Send`.
        .map(|number| {
            let part = &parts.mailboxes[number];
            cluster::restore_mailbox(admin, opened.store(), part, request, was_lost, &ahead, &data, &tally)
        })
        .buffer_unordered(MAILBOXES_AT_ONCE);
    while let Some(done) = mailboxes.next().await {
        done?;
    }
    drop(mailboxes);
    if tally.has_found_present() {
        Box::pin(Repairs::find(admin, opened.store(), &tally)).await?.apply(&tally).await;
    }
    acl::restore(admin, (&accounts, opened.store()), &parts.mailboxes, &names, request, &tally).await?;
    lists::restore(admin, (&accounts, opened.store()), &parts.lists, request, &tally).await?;
    if request.scope == Scope::Cluster {
        quarantine::restore(admin, opened.store(), &parts.mailboxes, &Cut::default(), &tally).await?;
        reports::restore(admin, opened.store(), &groups, &tally).await?;
    }
    if with_queue {
        queue::restore(admin, &accounts, opened.store(), &groups, &Cut::default(), request.verify, &tally)
            .await?;
    }
    if with_deleted {
        Box::pin(deleted::restore(&data, &accounts, &parts.mailboxes, &deleted_parts, &ahead, &tally))
            .await?;
    }
    Ok(tally.finish(&opened, begun, request.verify))
}
