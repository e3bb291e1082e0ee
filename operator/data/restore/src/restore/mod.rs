//! Restores: a backup is loaded into a store in a temporary directory, read logically, and put where it is wanted: into a
//! cluster through the admin services of its mailnodes, or into files.
//!
//! Every step can be repeated: accounts that are there are left alone, and a message that is there is not added again, wherever
//! in its mailbox. So a restore that was interrupted is run again, and goes on. What was deleted since the backup comes back under
//! new UIDs ([`missing`]); only of a whole cluster does what was restored and deleted since stay deleted.
//!
//! [`choose`] says which backup, [`scope`] what of it goes where, [`walk`] reads; [`accounts`], [`cluster`], [`data`], [`lists`]
//! and [`queue`] write into a cluster, as long as [`retry`] allows, [`files`] into mboxes and, [`pack_order`], into Maildirs. [`incoming`] is
//! about mail that comes in meanwhile, [`damage`] about what cannot be read.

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
mod lists;
mod locate;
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
    BackupId, LoadedBackup, Manifest, ReplayEnd, Repository, RepositoryConfig, RepositoryError,
};
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_message::Domain;
use quorumail_store::{DkimKey, MailboxRecord, Store, StoreError, Timestamp};

use self::{choose::Choice, cut::Cut, scope::Parts, walk::Ahead};

pub use self::{
    choose::of_one_founding,
    compare::compare,
    salvage::{LeftBehind, Salvaged, salvage},
    scope::{Scope, was_probe},
    source::{ResolvedSource, SourceError, resolve_source},
    walk::joined,
};

/// Mailboxes that are restored at a time.
const MAILBOXES_AT_ONCE: usize = 4;
/// Problems that are told one by one; more are only counted.
const MAX_PROBLEMS: usize = 1000;

/// Which backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Which {
    /// The newest; with a point in time, the newest that was complete then.
    Latest,
    /// By its name.
    Backup(String),
}

/// As when everything is to be; needs an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The newest instant that can be restored: the end of the archive. Where none leads on from the backup, as in the backup.
    Latest,
    /// This one.
    Instant(Timestamp),
}

/// What is to be restored, and where to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreRequest {
    /// From which backup.
    pub which: Which,
    /// Of which cluster, by name or uid; needed where the repository has backups of several.
    pub cluster: Option<String>,
    /// As everything was at an instant; none: as in the backup.
    pub until: Option<Until>,
    /// What of it.
    pub scope: Scope,
    /// Address of another mailbox that takes it, for the scopes mailbox and folder.
    pub into: Option<String>,
    /// Folder under which everything comes; none: under the names that it had, with its UIDs.
    pub prefix: Option<String>,
    /// Whether domains, mailboxes and mailing lists that are missing are made.
    pub accounts: bool,
    /// Whether what belonged to a namespace stays that namespace's: what is made is kept for it, and no mail goes to where another one has
    /// the address by now. Not where namespaces mean nothing, as in `quorumail dev`.
    pub keep_owners: bool,
    /// Whether those that are made are of no use to anybody: without log-in, without mail in or out, and without a quota that
    /// could keep mail from coming back; mailing lists have no members. For rehearsals.
    pub locked: bool,
    /// Whether queue entries come back, held. Scope cluster only.
    pub queue: bool,
    /// Whether every message is read back and compared; of one that was queued, its size and recipients.
    pub verify: bool,
    /// Where the index of the backup may be put meanwhile; none: where the system has temporary files.
    pub scratch: Option<PathBuf>,
}

impl RestoreRequest {
    /// Everything of the newest backup, in place.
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

/// How far a restore is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestoreProgress {
    /// Mailboxes that are done.
    pub mailboxes_done: u64,
    /// All of them.
    pub mailboxes: u64,
    /// Messages that were looked at.
    pub messages: u64,
    /// Bytes of them.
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
    /// From which backup.
    pub backup: String,
    /// As when everything is; none: as in the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<jiff::Timestamp>,
    /// Domains that were made.
    pub domains: u64,
    /// Mailboxes that were made.
    pub accounts: u64,
    /// Mailing lists that were made.
    pub lists: u64,
    /// Mailboxes, and archives of mailing lists, whose mail was restored.
    pub mailboxes: u64,
    /// Folders that were looked at.
    pub folders: u64,
    /// Messages that were added.
    pub messages: u64,
    /// Bytes of them.
    pub bytes: u64,
    /// Messages that were there already.
    pub already_there: u64,
    /// Messages that somebody has moved to another folder of their mailbox since, where they stay.
    pub elsewhere: u64,
    /// Messages that stay deleted: somebody has deleted them since, and a whole cluster was restored.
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
    /// Addresses that joined or left a mailing list by mail, or whose mail came back, and of which the list knew nothing.
    pub remembered: u64,
    /// Messages that were read back and are equal; none when that was not asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified: Option<u64>,
    /// How long it took.
    pub seconds: f64,
    /// What mail of the domains was signed with, of a whole cluster: for whoever keeps those keys. Secret.
    #[serde(skip)]
    pub dkim_keys: BTreeMap<Domain, Arc<[DkimKey]>>,
    /// Its mailboxes as they were, with the hashes of their passwords: for whoever keeps those. Secret.
    #[serde(skip)]
    pub records: Vec<Arc<MailboxRecord>>,
    /// Newer backups that cannot be read, each with its reason; whoever chose the backup says it.
    pub skipped: Vec<String>,
    /// What is not restored, and why.
    pub problems: Vec<String>,
    /// Number of problems, those that are not told one by one as well.
    pub problem_count: u64,
}

/// Why nothing more is restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The repository, the key, or a point in time that it does not reach.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The mailnodes do not answer, or refuse.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// What was loaded cannot be read.
    #[error("the backup cannot be read: {0}")]
    Store(#[from] StoreError),
    /// There is nothing to restore from.
    #[error("the repository has no backup{0}; `quorumail backup list` shows the available ones")]
    NoBackup(String),
    /// Several clusters were backed up to one repository.
    #[error("the repository has backups of several clusters; specify one: {0}")]
    Ambiguous(String),
    /// The backup does not have it.
    #[error("backup {backup} has no {what}")]
    NotThere {
        /// Which backup.
        backup: String,
        /// What was looked for.
        what: String,
    },
    /// The backup does not have it, or had it where it is damaged.
    #[error("backup {backup} has no readable {what}: {damage}")]
    NotReadable {
        /// Which backup.
        backup: String,
        /// What was looked for.
        what: String,
        /// What is damaged.
        damage: String,
    },
    /// The request contradicts itself.
    #[error("{0}")]
    Request(String),
    /// The cluster lacks what is needed to put it, or a file is in the way.
    #[error("{0}")]
    Target(String),
    /// The repository stopped answering.
    #[error("message bodies can no longer be read from the repository: {0}; run the restore again to resume")]
    Unreadable(String),
    /// The local disk.
    #[error("failed to {action}: {source}")]
    Io {
        /// What was attempted.
        action: String,
        /// The answer.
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

/// A backup that is open for reading. Its index lies in a temporary directory that goes with it.
struct Opened {
    manifest: Manifest,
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
        let Choice { manifest, until, .. } = choose::choose(&repository, request).await?;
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
        Ok(Self { manifest, end, loaded, repository, scratch: request.scratch.clone(), _dir: dir })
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

    /// What the request means in its directory.
    fn parts(&self, request: &RestoreRequest) -> Result<Parts, RestoreError> {
        scope::parts(self.store(), self.id(), request).map_err(|error| self.explained(error))
    }

    /// Tells what of these groups cannot be read, and counts what is to come of them.
    async fn count(&self, parts: &Parts, scope: &Scope, tally: &Tally<'_>) -> Result<(), RestoreError> {
        self.tell_damage(tally);
        let counted = walk::count(self.store(), parts, tally, scope, self.id()).await;
        counted.map_err(|error| self.explained(error))
    }

    fn tell_damage(&self, tally: &Tally<'_>) {
        damage::problems(&self.loaded, self.until()).into_iter().for_each(|problem| tally.problem(problem));
    }

    /// What is not there may have been in what cannot be read.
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

/// Adds up what is done, and tells it.
struct Tally<'p> {
    tell: &'p (dyn Fn(RestoreProgress) + Send + Sync),
    progress: Mutex<RestoreProgress>,
    restored: Mutex<Restored>,
    verified: AtomicU64,
}

impl<'p> Tally<'p> {
    fn new(tell: &'p (dyn Fn(RestoreProgress) + Send + Sync), parts: &Parts) -> Self {
        let progress = RestoreProgress { mailboxes: parts.mailboxes.len() as u64, ..Default::default() };
        Self { tell, progress: Mutex::new(progress), restored: Mutex::default(), verified: AtomicU64::new(0) }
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
        (self.tell)(now);
    }

    fn mailbox_done(&self) {
        self.restored.lock().mailboxes += 1;
        let now = {
            let mut progress = self.progress.lock();
            progress.mailboxes_done += 1;
            *progress
        };
        (self.tell)(now);
    }

    /// So many mailboxes are not restored after all.
    fn left_out(&self, mailboxes: usize) {
        let mut progress = self.progress.lock();
        progress.mailboxes = progress.mailboxes.saturating_sub(mailboxes as u64);
    }

    fn add(&self, add: impl FnOnce(&mut Restored)) {
        add(&mut self.restored.lock());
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

/// A backup that was chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// Its name.
    pub backup: BackupId,
    /// The instant to which the archive leads on from it, or that was asked for; none: everything is as in the backup.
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

/// Which backup a request means.
///
/// # Errors
/// When there is none, or it cannot be told which one is meant.
pub async fn choose(repository: &RepositoryConfig, request: &RestoreRequest) -> Result<Chosen, RestoreError> {
    let repository = Repository::open(repository.clone()).await?;
    let Choice { manifest, until, skipped } = choose::choose(&repository, request).await?;
    Ok(Chosen { backup: manifest.id, until, skipped })
}

/// Restores into a cluster; `progress` is called as it goes on.
///
/// # Errors
/// When nothing more can be done; what was restored until then stays, and the next run goes on. What lies in single
/// messages, folders or mailboxes is no error but a problem in the answer.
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
    directory.tell_damage(&tally);
    let was_lost = if request.scope == Scope::Cluster || request.accounts {
        let cluster = incoming::wait_for_alike(admin).await?;
        incoming::was_lost(&request.scope, &directory.manifest.cluster, &cluster)
    } else {
        false
    };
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
    }
    let opened = directory.with_partitions(&groups, &mut parts, &tally).await?;
    let deleted_parts: Vec<_> = parts.mailboxes.extract_if(.., |part| part.is_deleted()).collect();
    // Its caches are of no use any more.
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
        // By number: a closure over what is borrowed would keep the whole from being Send.
        .map(|number| {
            let part = &parts.mailboxes[number];
            cluster::restore_mailbox(admin, opened.store(), part, request, was_lost, &ahead, &data, &tally)
        })
        .buffer_unordered(MAILBOXES_AT_ONCE);
    while let Some(done) = mailboxes.next().await {
        done?;
    }
    drop(mailboxes);
    acl::restore(admin, (&accounts, opened.store()), &parts.mailboxes, &names, request, &tally).await?;
    lists::restore(admin, opened.store(), &parts.lists, request, &tally).await?;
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
