//! The directory's leader advances all bases to the cluster's newest backup, and releases the pins of earlier ones.
//!
//! A backup is pinned before any group names it. A pin is released only after every group has reported another base,
//! because a group ignores a backup that is older than its own. Bodies that the backup has relocated are read back
//! first.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_backup::{
    BackupId, BackupWatch, Cluster, GroupManifest, Repository, RepositoryError, UNPIN_DELAY,
};
use quorumail_consensus::GroupId;
use quorumail_store::{Base, Operation};
use tokio::time::Instant;

use super::{Context, Failure, REQUEST_TIMEOUT, Warnings, is_due};

/// The longest time between two listings of the repository. A shorter `coldStorage.after` replaces it.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Between two reviews of the pins while the base does not change.
const RELEASE_INTERVAL: Duration = Duration::from_secs(3600);

/// What the current leader has done.
#[derive(Default)]
struct Upkeep {
    watch: BackupWatch,
    /// The repository and the backup that all groups were offered.
    offered: Option<(String, BackupId)>,
    polled: Option<Instant>,
    released: Option<Instant>,
}

pub(super) async fn run(context: Arc<Context>, cluster: String) {
    let (mut upkeep, mut warnings) = (Upkeep::default(), Warnings::default());
    loop {
        context.tick().await;
        if context.groups.consensus.leads(DIRECTORY) {
            warnings.check("maintain the base backup", upkeep.poll(&context, &cluster).await);
        } else {
            upkeep = Upkeep::default();
        }
    }
}

impl Upkeep {
    async fn poll(&mut self, context: &Context, cluster: &str) -> Result<(), Failure> {
        let after = context.mounted.cold_after().await?;
        let interval = after.map_or(POLL_INTERVAL, |after| after.min(POLL_INTERVAL));
        if !is_due(self.polled, interval) {
            return Ok(());
        }
        self.polled = Some(Instant::now());
        if after.is_none() && context.store(|store| store.bases()).await?.is_empty() {
            return Ok(());
        }
        let Some(founding) = context.groups.directory().founding() else { return Ok(()) };
        let uid = Cluster::uid_of(cluster, founding.0);
        let reader = match context.mounted.backups().await {
            // A cluster that has copied all its mail back needs no repository. Copy-back reports one that does.
            Err(RepositoryError::BadConfiguration(_)) if after.is_none() => return Ok(()),
            opened => opened?,
        };
        let repository = reader.repository();
        if let Some(backup) = self.watch.newest(repository, &uid).await? {
            let newest = Some((repository.id().to_owned(), backup.clone()));
            if self.offered != newest {
                // A backup of an abandoned history may lack mail that this one has left to its base.
                let checked = crate::history::check(&context.groups, cluster, repository, None).await?;
                if checked.uid != uid || !checked.unchecked.is_empty() {
                    return Ok(());
                }
                advance(context, repository, &backup, &uid).await?;
                (self.offered, self.released) = (newest, None);
            }
        }
        if self.released.is_none_or(|last| last.elapsed() >= RELEASE_INTERVAL) {
            self.released = Some(Instant::now());
            release_pins(context, repository, &uid).await?;
        }
        Ok(())
    }
}

/// A group that fails does not hold up the others.
async fn advance(
    context: &Context,
    repository: &Repository,
    backup: &BackupId,
    uid: &str,
) -> Result<(), Failure> {
    let manifest = repository.pin(backup, uid).await?;
    let mut result = Ok(());
    for group in &manifest.groups {
        let advanced = advance_group(context, repository, backup, group).await;
        result = result.and(advanced);
    }
    result.inspect(|()| tracing::info!(%backup, "offered a new base backup to all groups"))
}

async fn advance_group(
    context: &Context,
    repository: &Repository,
    backup: &BackupId,
    copy: &GroupManifest,
) -> Result<(), Failure> {
    let (groups, group) = (&context.groups, GroupId(copy.group));
    let (id, name) = (repository.id().to_owned(), backup.to_string());
    let old = base_of(groups, group).await?;
    if old.as_ref().is_some_and(|base| base.repository == id && base.backup == name) {
        return Ok(());
    }
    if repository.omits_bodies(copy).await? {
        tracing::error!(group = group.0, %backup, "a backup lacks mail of the group's base, which therefore stays; repair the base's repository");
        return Ok(());
    }
    if let Some(base) = &old {
        let failures = repository.read_back(backup, copy, base).await?;
        if failures > 0 {
            context.metrics.verification_failures.inc_by(failures);
            tracing::error!(group = group.0, %backup, failures, "old mail is unreadable in a new backup, so the group keeps its base; take another backup");
            return Ok(());
        }
    }
    // Reading back can outlast this node's leadership.
    if base_of(groups, group).await? != old {
        return Err(Failure("another node has advanced the base".to_owned()));
    }
    let operation =
        Operation::SetBase { repository: id, backup: name, index: copy.log_index, at: copy.applied_at };
    groups.execute(group, groups::random_command(), operation, Bytes::new(), REQUEST_TIMEOUT).await?;
    Ok(())
}

async fn release_pins(context: &Context, repository: &Repository, uid: &str) -> Result<(), Failure> {
    let groups = &context.groups;
    // The number of partitions must be current.
    groups.directory_is_current().await?;
    let mut needed = Vec::<BackupId>::new();
    for group in 0..=groups.partition_count() {
        if let Some(base) = base_of(groups, GroupId(group)).await? {
            needed.push(base.backup.parse()?);
        }
    }
    repository.release_pins(uid, &needed, UNPIN_DELAY).await?;
    let source = context.mounted.source().await?;
    if source.repository().id() != repository.id() {
        source.repository().release_pins(uid, &needed, UNPIN_DELAY).await?;
    }
    Ok(())
}

/// A linearizable read.
async fn base_of(groups: &Groups, group: GroupId) -> Result<Option<Base>, Failure> {
    let reply = groups.query_bytes(group, Bytes::from_static(Base::QUERY), REQUEST_TIMEOUT).await?;
    Ok(Base::from_reply(&reply)?)
}
