//! Takes a backup: one replica copies each group, and the manifest is written last. A run that fails or is dropped
//! creates no backup, and leaves packs that the next run may reuse or a prune deletes. Beside a stopped partition it
//! saves the others as an incomplete backup, and fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    pin::Pin,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use quorumail_backup::{
    Cluster, GroupManifest, Lease, Location, MailboxCopies, Manifest, ManifestDraft, Repository,
    RepositoryConfig, RepositoryError, TemporaryCredentials, Trigger,
};
use quorumail_client::admin::{AdminClient, AdminError, GroupFailure};
use quorumail_proto::admin::{
    BackupGroupProgress, BackupGroupRequest, BackupRepository, S3Location, backup_repository,
};
use quorumail_store::Timestamp;
use quorumail_types::ProblemKind;
use tokio::time::{Instant, timeout};

use crate::plan::{MAX_ATTEMPTS, NoReplica, Replicas, Schedule, replicas};

/// The default time limit of a run.
const DEADLINE: Duration = Duration::from_secs(6 * 3600);
/// The default number of groups that the whole cluster backs up at a time.
const GROUPS_AT_ONCE: usize = 8;
/// The delay before a group is retried. A killed node is back within seconds, and its groups have new leaders.
const PAUSE: Duration = Duration::from_secs(2);
/// Times that groups are copied again because mailboxes have moved meanwhile.
const MAX_MOVE_ROUNDS: usize = 20;
/// The time limit for releasing the lease, which otherwise expires.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// How a backup is made.
#[derive(Debug, Clone)]
pub struct TakeOptions {
    /// The reason for the backup, which the manifest records.
    pub trigger: Trigger,
    /// The name of the MailCluster, for display.
    pub cluster_name: String,
    /// Its namespace.
    pub namespace: String,
    /// The time limit of the whole run.
    pub deadline: Duration,
    /// The upload limit of each group, in bytes per second; 0 is unlimited.
    pub bytes_per_second: u64,
    /// Concurrent groups in the whole cluster. One node runs at most [`PER_NODE`](super::plan::PER_NODE).
    pub groups_at_once: usize,
    /// The Kubernetes resources to include.
    pub resources: Option<Vec<u8>>,
}

impl Default for TakeOptions {
    fn default() -> Self {
        Self {
            trigger: Trigger::Manual(String::new()),
            cluster_name: String::new(),
            namespace: String::new(),
            deadline: DEADLINE,
            bytes_per_second: 0,
            groups_at_once: GROUPS_AT_ONCE,
            resources: None,
        }
    }
}

/// The progress of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TakeProgress {
    /// The holder of an exclusive lease that the run is waiting for.
    pub waits_for: Option<String>,
    /// Groups that are done.
    pub groups_done: u32,
    /// All groups.
    pub groups: u32,
    /// Messages that have been processed.
    pub messages: u64,
    /// Bytes of the bodies that have been processed.
    pub bytes: u64,
    /// Bytes uploaded, after deduplication and compression.
    pub uploaded_bytes: u64,
    /// Bytes of all bodies, as far as they are known.
    pub total_bytes: u64,
}

/// A backup that is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// Its name in the repository.
    pub id: String,
    /// When the run began; everything acknowledged before is in it.
    pub started: Timestamp,
    /// When the manifest was written.
    pub finished: Timestamp,
    /// Groups in it, including the directory.
    pub groups: u32,
    /// Mailboxes in it.
    pub mailboxes: u64,
    /// Messages in it.
    pub messages: u64,
    /// Bytes of their bodies.
    pub bytes: u64,
    /// Bytes that had to be uploaded.
    pub uploaded_bytes: u64,
}

/// Why a backup failed.
#[derive(Debug, thiserror::Error)]
pub enum TakeError {
    /// A repository operation failed.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The mailnodes do not respond.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// A group has no replica.
    #[error(transparent)]
    NoReplica(#[from] NoReplica),
    /// A group could not be backed up on any of its replicas.
    #[error("group {group} could not be backed up: {reason}")]
    Group {
        /// The group's number.
        group: u32,
        /// The last failure.
        reason: String,
    },
    /// The run exceeded its deadline.
    #[error("the backup did not complete within {} s ({groups_done} of {groups} groups); raise the deadline or \
             the rate, or look for a slow mailnode or connection", deadline.as_secs())]
    Deadline {
        /// The configured time limit.
        deadline: Duration,
        /// Groups that were done.
        groups_done: u32,
        /// All groups.
        groups: u32,
    },
    /// The mailnodes do not report the cluster's UID.
    #[error(
        "the mailnodes did not report a cluster ID: check that a majority of them is ready, and update \
         them to the version of this program"
    )]
    NoCluster,
}

impl TakeError {
    /// The reason in one word, for conditions and metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Repository(error) => error.reason(),
            Self::Admin(_) => "Unreachable",
            Self::NoReplica(_) => "NoReplica",
            Self::Group { .. } => "GroupFailed",
            Self::Deadline { .. } => "DeadlineExceeded",
            Self::NoCluster => "NodesTooOld",
        }
    }
}

/// Makes a backup of the cluster; `progress` is called a few times a second.
///
/// # Errors
/// When it is not complete: then there is none. The exception is a backup that lacks only mail which the cluster itself
/// has lost with its base, or only stopped partitions: it is kept, and the error names it.
pub async fn take(
    admin: &AdminClient,
    repository: &RepositoryConfig,
    options: &TakeOptions,
    progress: &(dyn Fn(TakeProgress) + Send + Sync),
) -> Result<Taken, TakeError> {
    let meter = Meter::new(progress);
    let mut lease = None;
    let begun = Instant::now();
    // Retries end before the deadline, so that the run reports the repository's own error.
    let mut config = repository.clone();
    config.limits.retry_for = config.limits.retry_for.min(options.deadline / 2);
    let repository = open(&config, options.deadline).await?;
    let run = within(admin, &config, &repository, options, begun, &meter, &mut lease);
    let left = options.deadline.saturating_sub(begun.elapsed());
    let outcome = timeout(left, run).await.unwrap_or_else(|_| {
        let TakeProgress { groups_done, groups, .. } = meter.now();
        Err(TakeError::Deadline { deadline: options.deadline, groups_done, groups })
    });
    if let Some(lease) = lease {
        // Otherwise others must wait for the lease to expire.
        let _ = timeout(RELEASE_TIMEOUT, lease.release()).await;
    }
    outcome
}

/// A silent object store, or the backoff before a last retry, can use up the whole deadline. That is reported as an
/// unreachable repository: a longer deadline would not help.
async fn open(config: &RepositoryConfig, deadline: Duration) -> Result<Repository, RepositoryError> {
    timeout(deadline, Repository::create_or_open(config.clone())).await.unwrap_or_else(|_| {
        Err(RepositoryError::Unreachable {
            location: config.location.to_string(),
            reason: format!("no response within the deadline of {} s", deadline.as_secs()),
        })
    })
}

async fn within(
    admin: &AdminClient,
    config: &RepositoryConfig,
    repository: &Repository,
    options: &TakeOptions,
    begun: Instant,
    meter: &Meter<'_>,
    lease: &mut Option<Lease>,
) -> Result<Taken, TakeError> {
    let mut status = admin.cluster_status().await?;
    if status.cluster.is_empty() {
        return Err(TakeError::NoCluster);
    }
    replicas(&status)?;
    match crate::fork::check(admin, config).await {
        Ok(Some(fork)) => status.cluster = fork.cluster,
        Ok(None) => {}
        // Each node checks the groups that it copies, and reports its own failure.
        Err(error) => tracing::warn!(%error, "the history was not checked before the backup"),
    }
    let left = options.deadline.saturating_sub(begun.elapsed());
    let held = repository.lease_once_free(&holder(options), left, |other| meter.waits_for(other)).await?;
    let lease = lease.insert(held);
    let parent = repository.newest(&status.cluster).await?;
    let started = now();
    let all = replicas(&status)?;
    meter.begin(&all.iter().map(|group| group.group).collect::<Vec<_>>(), parent.as_ref());
    let stopped = Mutex::default();
    let copier = Copier { admin, config, options, meter, cluster: &status.cluster, stopped: &stopped };
    let groups = copier.copy(all, parent.as_ref().map_or(&[], |parent| parent.groups.as_slice())).await?;
    let groups = copier.add_new_partitions(groups).await?;
    let mut groups = copier.follow_moves(repository, groups).await?;
    // One that stopped before it was copied again has only an outdated copy.
    groups.retain(|copy| !stopped.lock().contains(&copy.group));
    let mut taken = taken(started, &groups);
    let resources = match &options.resources {
        Some(resources) => {
            let (stored, sent) = repository.store_resources(resources, parent.as_ref()).await?;
            taken.uploaded_bytes += sent;
            Some(stored)
        }
        None => None,
    };
    let draft = ManifestDraft {
        cluster: Cluster {
            name: options.cluster_name.clone(),
            namespace: options.namespace.clone(),
            uid: status.cluster,
        },
        started,
        parent: parent.map(|parent| parent.id),
        trigger: options.trigger.clone(),
        groups,
        resources,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let stopped = Vec::from_iter(stopped.into_inner());
    if let Some((&group, others)) = stopped.split_first() {
        let id = repository.finish_incomplete(draft, &stopped, lease).await?;
        let others: String = others.iter().map(|other| format!(", as has partition {other}")).collect();
        let reason = format!(
            "partition {group} has stopped{others}; see `quorumail status`. The other partitions are saved in the \
             incomplete backup {id}"
        );
        return Err(TakeError::Group { group, reason });
    }
    let id = repository.finish(draft, lease).await?;
    repository.check_bodies(&repository.manifest(&id).await?).await?;
    taken.id = id.to_string();
    taken.finished = now();
    Ok(taken)
}

fn taken(started: Timestamp, groups: &[GroupManifest]) -> Taken {
    let sum = |of: fn(&GroupManifest) -> u64| groups.iter().map(of).sum();
    Taken {
        id: String::new(),
        started,
        finished: started,
        groups: u32::try_from(groups.len()).unwrap_or(u32::MAX),
        mailboxes: sum(|group| group.counts.mailboxes),
        messages: sum(|group| group.counts.messages),
        bytes: sum(|group| group.counts.body_bytes),
        uploaded_bytes: sum(|group| group.uploaded_bytes),
    }
}

type Attempt<'a> = Pin<Box<dyn Future<Output = (u32, u64, Result<Vec<u8>, GroupFailure>)> + Send + 'a>>;

/// Has the mailnodes copy groups into the repository.
#[derive(Clone, Copy)]
struct Copier<'a> {
    admin: &'a AdminClient,
    config: &'a RepositoryConfig,
    options: &'a TakeOptions,
    meter: &'a Meter<'a>,
    /// The cluster's uid.
    cluster: &'a str,
    /// The partitions that are left out.
    stopped: &'a Mutex<BTreeSet<u32>>,
}

impl Copier<'_> {
    /// Copies the partitions that were added while `groups` were copied: the directory among those may refer to them.
    async fn add_new_partitions(
        self,
        mut groups: Vec<GroupManifest>,
    ) -> Result<Vec<GroupManifest>, TakeError> {
        let status = self.admin.cluster_status().await?;
        if groups.len() <= status.partitions as usize {
            let mut added = replicas(&status)?;
            added.retain(|held| groups.iter().all(|known| known.group != held.group));
            groups.extend(self.copy(added, &[]).await?);
        }
        Ok(groups)
    }

    /// A mailbox that moved during the backup may be in neither partition's copy: the target was copied before it
    /// arrived, and the source after it left. Copies such targets again, until every mailbox is whole.
    async fn follow_moves(
        self,
        repository: &Repository,
        mut groups: Vec<GroupManifest>,
    ) -> Result<Vec<GroupManifest>, TakeError> {
        let mut copies = MailboxCopies::default();
        for group in &groups {
            repository.read_moves(group, &mut copies).await?;
        }
        let mut outdated = copies.outdated_groups();
        for _ in 0..MAX_MOVE_ROUNDS {
            if outdated.is_empty() {
                break;
            }
            tracing::info!(groups = ?outdated, "mailboxes moved during the backup; copying groups again");
            let mut wanted = replicas(&self.admin.cluster_status().await?)?;
            // The directory's new copy may name partitions that were added meanwhile.
            wanted.retain(|held| {
                outdated.contains(&held.group) || groups.iter().all(|known| known.group != held.group)
            });
            if !outdated.iter().all(|group| wanted.iter().any(|held| held.group == *group)) {
                // The node that reported the status does not know the new partition yet.
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let copied = self.copy(wanted, &groups).await?;
            for mut group in copied {
                repository.read_moves(&group, &mut copies).await?;
                if let Some(place) = groups.iter().position(|known| known.group == group.group) {
                    group.uploaded_bytes += groups.swap_remove(place).uploaded_bytes;
                }
                groups.push(group);
            }
            outdated = copies.outdated_groups();
            if !self.stopped.lock().is_empty() {
                // A move out of a stopped partition does not end. A restore names such a mailbox.
                return Ok(groups);
            }
        }
        let Some(&group) = outdated.first() else { return Ok(groups) };
        let reason = format!(
            "mailboxes kept moving through {MAX_MOVE_ROUNDS} attempts; repeat the backup when `quorumail mailbox \
             moves` lists fewer moves"
        );
        Err(TakeError::Group { group, reason })
    }

    /// Whether every reachable replica of the group has stopped at a command. ADR 67.
    async fn has_stopped(self, group: u32) -> bool {
        let Ok(status) = self.admin.cluster_status().await else { return false };
        let problems = self.admin.node_problems(&status).await.reported;
        let has_stopped = |node: &u64| {
            let mut own = problems.iter().filter(|problem| problem.node == *node);
            own.any(|problem| {
                problem.problem_kind() == ProblemKind::StoppedPartition && problem.group == Some(group)
            })
        };
        let all = replicas(&status).unwrap_or_default();
        all.iter().any(|held| held.group == group && held.nodes.iter().all(has_stopped))
    }

    /// Uploads only what a group's copy among `parents` lacks.
    async fn copy(
        self,
        mut groups: Vec<Replicas>,
        parents: &[GroupManifest],
    ) -> Result<Vec<GroupManifest>, TakeError> {
        let Self { admin, config, options, meter, cluster, stopped } = self;
        groups.retain(|held| !stopped.lock().contains(&held.group));
        let target = wire(config, options.bytes_per_second);
        let request = |group: u32| BackupGroupRequest {
            repository: Some(target.clone()),
            group,
            parent: parents
                .iter()
                .find(|known| known.group == group)
                .map(GroupManifest::encode)
                .unwrap_or_default(),
            cluster: cluster.to_owned(),
        };
        let mut schedule = Schedule::new(groups, options.groups_at_once);
        let mut not_before: BTreeMap<u32, Instant> = BTreeMap::new();
        let mut running: FuturesUnordered<Attempt<'_>> = FuturesUnordered::new();
        let mut finished = Vec::new();
        loop {
            while let Some((group, node)) = schedule.begin() {
                let (request, not_before) = (request(group), not_before.get(&group).copied());
                running.push(Box::pin(async move {
                    if let Some(instant) = not_before {
                        tokio::time::sleep_until(instant).await;
                    }
                    let index = usize::try_from(node).unwrap_or(usize::MAX);
                    let report = |told: &BackupGroupProgress| meter.set(group, told);
                    (group, node, admin.backup_group(index, request, &report).await)
                }));
            }
            let Some((group, node, outcome)) = running.next().await else { break };
            match outcome {
                Ok(bytes) => {
                    schedule.done(group, node);
                    finished.push(GroupManifest::decode(&bytes)?);
                    meter.done(group);
                }
                Err(_) if self.has_stopped(group).await => {
                    if group == 0 {
                        let reason = "the directory has stopped; see `quorumail status`".to_owned();
                        return Err(TakeError::Group { group, reason });
                    }
                    schedule.done(group, node);
                    stopped.lock().insert(group);
                }
                Err(GroupFailure::Everywhere(reason)) => return Err(TakeError::Group { group, reason }),
                Err(GroupFailure::Here(reason)) => {
                    tracing::warn!(group, node, reason, "a group was not backed up");
                    if !schedule.failed(group, node) {
                        let reason = format!("failed after {MAX_ATTEMPTS} attempts; last error: {reason}");
                        return Err(TakeError::Group { group, reason });
                    }
                    not_before.insert(group, Instant::now() + PAUSE);
                }
            }
        }
        assert!(schedule.is_done(), "what waits is begun as soon as a node has room");
        Ok(finished)
    }
}

/// Converts a repository's configuration for the admin API.
pub(super) fn wire(config: &RepositoryConfig, bytes_per_second: u64) -> BackupRepository {
    let temporary = &config.limits.temporary_credentials;
    let location = match &config.location {
        Location::S3(s3) => backup_repository::Location::S3(S3Location {
            endpoint: s3.endpoint.clone(),
            bucket: s3.bucket.clone(),
            prefix: s3.prefix.clone(),
            region: s3.region.clone(),
            access_key: s3.access_key.clone(),
            secret_key: s3.secret_key.clone(),
            path_style: s3.force_path_style,
            ca_pem: s3.ca_pem.as_deref().map(String::from_utf8_lossy).unwrap_or_default().into_owned(),
            session_token: match temporary {
                Some(TemporaryCredentials::SessionToken(token)) => token.clone(),
                _ => String::new(),
            },
            web_identity: matches!(
                temporary,
                Some(TemporaryCredentials::WebIdentity(_) | TemporaryCredentials::WorkloadIdentity(_))
            ),
        }),
        Location::Directory(path) => backup_repository::Location::Directory(path.display().to_string()),
    };
    BackupRepository {
        location: Some(location),
        key: config.key.to_bytes(),
        bytes_per_second,
        retry_seconds: u32::try_from(config.limits.retry_for.as_secs()).unwrap_or(u32::MAX),
    }
}

/// The lease holder's name, which is shown to other users of the repository.
fn holder(options: &TakeOptions) -> String {
    let host = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    let what = match &options.trigger {
        Trigger::Policy(name) => format!("a backup of BackupPolicy {name}"),
        Trigger::Manual(name) if name.is_empty() => "a backup".to_owned(),
        Trigger::Manual(name) => format!("backup {name}"),
        Trigger::Rehearsal(name) => format!("rehearsal {name}"),
    };
    format!("{what} (process {} on {})", std::process::id(), host.as_deref().unwrap_or("an unnamed host"))
}

pub(super) fn now() -> Timestamp {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

/// Sums the progress reports of the groups.
struct Meter<'p> {
    report: &'p (dyn Fn(TakeProgress) + Send + Sync),
    waits_for: Mutex<Option<String>>,
    groups: Mutex<BTreeMap<u32, GroupMeter>>,
}

#[derive(Debug, Clone, Copy, Default)]
struct GroupMeter {
    is_done: bool,
    messages: u64,
    bytes: u64,
    uploaded_bytes: u64,
    total_bytes: u64,
}

impl<'p> Meter<'p> {
    fn new(report: &'p (dyn Fn(TakeProgress) + Send + Sync)) -> Self {
        Self { report, waits_for: Mutex::default(), groups: Mutex::default() }
    }

    fn waits_for(&self, holder: Option<String>) {
        *self.waits_for.lock() = holder;
        (self.report)(self.now());
    }

    /// Until a group reports its size, its size in the parent is the estimate.
    fn begin(&self, groups: &[u32], parent: Option<&Manifest>) {
        let size = |group: u32| {
            let known = parent?.groups.iter().find(|known| known.group == group)?;
            Some(known.counts.body_bytes)
        };
        let meter =
            |group: &u32| GroupMeter { total_bytes: size(*group).unwrap_or(0), ..GroupMeter::default() };
        *self.groups.lock() = groups.iter().map(|group| (*group, meter(group))).collect();
        (self.report)(self.now());
    }

    fn set(&self, group: u32, told: &BackupGroupProgress) {
        if let Some(meter) = self.groups.lock().get_mut(&group) {
            meter.messages = told.messages;
            meter.bytes = told.bytes;
            meter.uploaded_bytes = told.uploaded_bytes;
            if told.total_bytes > 0 {
                meter.total_bytes = told.total_bytes;
            }
        }
        (self.report)(self.now());
    }

    fn done(&self, group: u32) {
        if let Some(meter) = self.groups.lock().get_mut(&group) {
            meter.is_done = true;
        }
        (self.report)(self.now());
    }

    fn now(&self) -> TakeProgress {
        let groups = self.groups.lock();
        let mut sum = TakeProgress {
            waits_for: self.waits_for.lock().clone(),
            groups: u32::try_from(groups.len()).unwrap_or(u32::MAX),
            ..TakeProgress::default()
        };
        for group in groups.values() {
            sum.groups_done += u32::from(group.is_done);
            sum.messages += group.messages;
            sum.bytes += group.bytes;
            sum.uploaded_bytes += group.uploaded_bytes;
            sum.total_bytes += group.total_bytes.max(group.bytes);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use quorumail_backup::{BackupKey, Limits, S3};

    use super::*;

    #[tokio::test]
    async fn a_store_that_is_silent_until_the_deadline_is_reported_as_unreachable() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let s3 = S3 {
            endpoint: format!("http://{address}"),
            bucket: "mail".into(),
            prefix: String::new(),
            region: String::new(),
            access_key: "access".into(),
            secret_key: "secret".into(),
            force_path_style: true,
            ca_pem: None,
        };
        let key = BackupKey::parse(b"a passphrase that nobody guesses").unwrap();
        let config = RepositoryConfig { location: Location::S3(s3), key, limits: Limits::default() };

        let error = open(&config, Duration::from_secs(1)).await.map(drop).unwrap_err();

        assert_eq!(error.reason(), "Unreachable");
        let text = error.to_string();
        assert!(text.contains(&address) && text.contains("deadline of 1 s"), "{text}");
    }
}
