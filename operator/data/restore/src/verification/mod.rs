//! Compares the copies of a cluster's mail by their content. ADR 54.
//!
//! A mark is appended to the log of each group, and each replica digests its state at that mark. The newest backup is
//! loaded here, and the archive replayed onto it up to the same mark. Standbys publish their digests in the repository.
//! A copy is equal only if every group was compared; each failure to compare is a finding.

mod backup;
mod evidence;
mod readings;
mod replicas;
mod standby;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use futures::future::BoxFuture;
use jiff::Timestamp;
use quorumail_backup::{Repository, RepositoryConfig, RepositoryError};
use quorumail_client::{
    admin::{AdminClient, AdminError},
    proofs::{CopyKind, CopyProof, Verdict},
    readings::ReadingProgress,
};
use quorumail_store::StateDigest;
use serde::Serialize;

use self::{
    evidence::Evidence,
    readings::{Reading, Readings},
};
use crate::fork::{self, HistoryFork};

/// The finding for bodies that must be read before a copy is proven.
const UNREAD: &str = "the time for reading messages has ended; the next verification continues";

/// What to verify.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct VerifyOptions {
    /// Without one, only the replicas are compared.
    pub repository: Option<RepositoryConfig>,
    /// The id of an older backup to compare instead of the newest. The result is not recorded.
    pub backup: Option<String>,
    /// Reads every message body of the replicas and the backup, not only those in new packs.
    pub full: bool,
    /// Whether the BackupPolicy has an archive; `None` without a policy. An archive is then expected if the previous
    /// verification found one, and a repository that has never had a backup is taken for a typing error and not
    /// recorded.
    pub expects_archive: Option<bool>,
    /// How long the archive, and then each standby, may take to reach the marks.
    pub wait: Duration,
    /// Where the index of one group is kept meanwhile; by default the system's temporary directory.
    pub scratch: Option<PathBuf>,
    /// How long message bodies may be read. Everything else is still compared, and the next verification continues.
    pub read_for: Option<Duration>,
}

impl Default for VerifyOptions {
    fn default() -> Self {
        let wait = Duration::from_secs(180);
        Self {
            repository: None,
            backup: None,
            full: false,
            expects_archive: None,
            wait,
            scratch: None,
            read_for: None,
        }
    }
}

/// The result of [`verify`].
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Verified {
    /// The worst result of all copies.
    pub result: Verdict,
    /// The cluster's UID.
    pub cluster: String,
    /// The backup that was compared.
    pub backup: Option<String>,
    /// One for each copy that exists.
    pub copies: Vec<CopyProof>,
    /// The fork that gave the cluster its UID.
    pub fork: Option<HistoryFork>,
    /// The records of one replica of each group.
    pub records: u64,
    /// Bytes of message bodies that were read from the backup.
    pub read_bytes: u64,
    /// Why the result was not stored in the cluster, so that its status does not show it.
    pub not_recorded: Option<String>,
    /// Whether [`VerifyOptions::read_for`] left bodies unread. An equal copy is then proven as by a routine
    /// verification.
    pub is_out_of_time: bool,
    /// What the next verification continues.
    pub unfinished: Vec<ReadingProgress>,
}

/// Called with a copy, the groups of it that are done, and all groups.
pub type VerifyProgress<'a> = &'a (dyn Fn(CopyKind, u32, u32) + Send + Sync);

/// What the steps of a verification share.
struct Run<'a> {
    admin: &'a AdminClient,
    options: &'a VerifyOptions,
    progress: VerifyProgress<'a>,
    cluster: String,
    partitions: u32,
    started: Timestamp,
    readings: Readings,
}

/// The state of a group at its mark, on which a majority of its replicas agrees.
struct Reference {
    digest: StateDigest,
    /// One of those replicas.
    node: usize,
}

type References = BTreeMap<u32, Reference>;

/// Verifies the cluster, and records the result in it.
///
/// # Errors
/// When no mailnode responds, or the cluster has no UID. Any later failure makes the result of a copy unknown.
pub fn verify<'a>(
    admin: &'a AdminClient,
    options: &'a VerifyOptions,
    progress: VerifyProgress<'a>,
) -> BoxFuture<'a, Result<Verified, AdminError>> {
    Box::pin(async move {
        let started = Timestamp::now();
        let repository = match &options.repository {
            Some(config) => Some(open(admin, config).await),
            None => None,
        };
        let status = admin.cluster_status().await?;
        if status.cluster.is_empty() {
            let reason = "the cluster has not opened, and its volumes may be empty; see `quorumail status`";
            return Err(AdminError::Unreachable(reason.to_owned()));
        }
        // Below that level nothing can be proven, which is no finding about the copies.
        let level = status.nodes.iter().filter_map(|node| Some(node.status.as_ref()?.level)).max();
        let is_recorded = options.backup.is_none() && level >= Some(quorumail_store::HISTORY_LEVEL);
        let records = if is_recorded { admin.reading_records().await.ok() } else { None };
        let run = Run {
            admin,
            options,
            progress,
            cluster: status.cluster.clone(),
            partitions: status.partitions,
            started,
            readings: Readings::new(records, options.read_for),
        };
        // Without it, all packs are read.
        let previous = admin.proofs(&run.cluster).await.unwrap_or_default();
        let location =
            options.repository.as_ref().map(|config| config.location.to_string()).unwrap_or_default();
        let is_examined =
            |proof: &&CopyProof| proof.copy == CopyKind::Replicas || proof.repository == location;
        let previous: Vec<CopyProof> = previous.iter().filter(is_examined).cloned().collect();
        let mut backups = backup::Backups::new(&run, &previous);
        // Before the marks, so that the backup precedes them.
        match &repository {
            Some(Ok(repository)) => backups.choose(repository, &location).await,
            Some(Err(error)) => backups.fail_to_open(error),
            None => {}
        }
        let comparison: BoxFuture<'_, (Evidence, References)> = Box::pin(async {
            let (replicas, references) =
                replicas::compare(&run, &status, &previous, backups.examination()).await;
            backups.compare(&references).await;
            (replicas, references)
        });
        let (replicas, references) = run.readings.save_during(admin, comparison).await;
        let mut found = vec![replicas];
        if let Some(repository) = &repository {
            found.extend(backups.evidence());
            match repository {
                Ok(repository) => {
                    found.extend(standby::compare(&run, repository, &references, &backups).await)
                }
                Err(error) => found.extend(unreadable_standby(&previous, error)),
            }
        }
        let names = run.names(&found).await;
        let copies: Vec<CopyProof> =
            found.into_iter().map(|copy| copy.conclude(&run, &location, &names, &previous)).collect();
        let is_in_use = options.expects_archive.is_some()
            || backups.id().is_some()
            || previous.iter().any(|proof| proof.copy != CopyKind::Replicas);
        let mut kept = copies.clone();
        kept.retain(|proof| is_in_use || proof.copy == CopyKind::Replicas);
        let mut gone = previous.clone();
        gone.retain(|old| copies.iter().all(|new| new.copy != old.copy));
        let recorded = if is_recorded { admin.record_proofs(&kept, &gone).await } else { Ok(()) };
        let unfinished = run.readings.end(admin, recorded.is_ok()).await;
        Ok(Verified {
            result: copies.iter().map(|copy| copy.result).max().unwrap_or(Verdict::Unknown),
            cluster: run.cluster.clone(),
            backup: backups.id(),
            copies,
            fork: HistoryFork::of(admin.history(None).await.unwrap_or_default()),
            records: references.values().map(|reference| reference.digest.records).sum(),
            read_bytes: backups.read_bytes,
            not_recorded: recorded.err().map(|error| error.to_string()),
            is_out_of_time: run.readings.is_out_of_time(),
            unfinished,
        })
    })
}

/// Opens the repository, and lets the cluster find a fork first, because that changes its UID.
async fn open(admin: &AdminClient, config: &RepositoryConfig) -> Result<Repository, RepositoryError> {
    let repository = Repository::open(config.clone()).await?;
    if let Err(error) = fork::check(admin, config).await {
        // The comparison of each group's history with the backup's finds it as well.
        tracing::warn!(%error, "the history was not checked before the verification");
    }
    Ok(repository)
}

/// A standby that was known must not disappear from the results because the repository cannot be read.
fn unreadable_standby(previous: &[CopyProof], error: &RepositoryError) -> Option<Evidence> {
    previous.iter().any(|proof| proof.copy == CopyKind::Standby).then(|| {
        let mut evidence = Evidence::new(CopyKind::Standby);
        evidence.unknown(error);
        evidence
    })
}

impl Run<'_> {
    fn report(&self, copy: CopyKind, done: u32) {
        (self.progress)(copy, done, self.partitions + 1);
    }

    /// A reading of a copy that begins with this verification.
    fn reading(&self, copy: CopyKind, repository: &str, is_full: bool) -> Reading {
        Reading::new(
            ReadingProgress::new(copy, &self.cluster, repository, self.partitions + 1, self.started),
            is_full,
        )
    }

    /// The addresses of the mailboxes by id, if any differs. Those that cannot be looked up are named by their id.
    async fn names(&self, found: &[Evidence]) -> BTreeMap<u64, String> {
        if found.iter().all(|evidence| evidence.mailboxes.is_empty()) {
            return BTreeMap::new();
        }
        self.admin.account_ids().await.map(|ids| ids.addresses.into_iter().collect()).unwrap_or_default()
    }
}

fn group_name(group: u32) -> String {
    if group == 0 { "the directory".to_owned() } else { format!("partition {group}") }
}
