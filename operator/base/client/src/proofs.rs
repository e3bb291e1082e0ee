//! The results of verifications. They are kept in the cluster, so that every tool reports the same instants.

use std::fmt;

use jiff::Timestamp;
use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    HistoryStatus,
    commit_records_request::Write,
    read_records_request::{Query, Scan},
};
use serde::{Deserialize, Serialize};

use crate::{
    admin::{AdminClient, AdminError},
    readings::ReadingProgress,
};

/// The record space. No desk can have this address (RFC 2606 2).
pub const SPACE: &str = "verification@quorumail.invalid";
/// Results that are read; there are three for each repository.
const MAX_PROOFS: u32 = 100;
/// Mailboxes that a summary names.
const SUMMARY_MAILBOXES: usize = 5;

/// A copy of the mail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum CopyKind {
    /// The replicas, compared with each other.
    Replicas,
    /// The newest backup.
    Backup,
    /// That backup with the archive replayed onto it.
    Archive,
    /// All standbys that follow the repository.
    Standby,
}

impl CopyKind {
    /// As in JSON and in the label of the metric.
    pub fn name(self) -> &'static str {
        match self {
            Self::Replicas => "replicas",
            Self::Backup => "backup",
            Self::Archive => "archive",
            Self::Standby => "standby",
        }
    }
}

/// The result of a comparison, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum Verdict {
    /// All of the copy was compared, and is equal.
    Equal,
    /// A part could not be compared.
    Unknown,
    /// A part is missing or different.
    Differs,
}

impl Verdict {
    /// As in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::Unknown => "unknown",
            Self::Differs => "differs",
        }
    }
}

/// What the last verification found about one copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CopyProof {
    /// The copy.
    pub copy: CopyKind,
    /// The UID of the cluster. A result does not carry over to a successor.
    pub cluster: String,
    /// The location of the repository; empty for the replicas.
    pub repository: String,
    /// The result.
    pub result: Verdict,
    /// When the verification began.
    pub checked_at: Timestamp,
    /// The copy is proven to hold everything up to this instant. An unknown result keeps that of the previous
    /// verification, and a difference removes it.
    pub proven_until: Option<Timestamp>,
    /// All its message bodies were last read and found right by verifications that began at this instant or later.
    pub fully_read_at: Option<Timestamp>,
    /// For a backup: the packs that were written before this instant, by the object store's clock, have been read once.
    pub packs_read_until: Option<Timestamp>,
    /// What differs or could not be compared, and what to do.
    pub findings: Vec<String>,
    /// The addresses of the mailboxes that differ.
    pub mailboxes: Vec<String>,
    /// For a backup: the sum of the log indexes in the newest one that was ever compared. A lower sum shows its loss.
    #[serde(default)]
    pub progress: u64,
    /// For an archive: whether it has been running, and nobody has stopped it.
    #[serde(default)]
    pub is_expected: bool,
    /// For the replicas: the groups with corrupt bodies, which every verification reads again.
    #[serde(default)]
    pub corrupt_groups: Vec<u32>,
}

impl CopyProof {
    /// A copy in which nothing has been found so far, and of which nothing is proven.
    pub fn new(copy: CopyKind, cluster: &str, repository: &str, checked_at: Timestamp) -> Self {
        Self {
            copy,
            cluster: cluster.to_owned(),
            repository: repository.to_owned(),
            result: Verdict::Equal,
            checked_at,
            proven_until: None,
            fully_read_at: None,
            packs_read_until: None,
            findings: Vec::new(),
            mailboxes: Vec::new(),
            progress: 0,
            is_expected: false,
            corrupt_groups: Vec::new(),
        }
    }

    /// The first finding, and the first mailboxes that differ, in one line. Empty for a copy that is equal.
    pub fn summary(&self) -> String {
        let mut text = self.findings.first().cloned().unwrap_or_default();
        if self.findings.len() > 1 {
            text += &format!(" ({} findings in all)", self.findings.len());
        }
        if !self.mailboxes.is_empty() {
            let named = &self.mailboxes[..self.mailboxes.len().min(SUMMARY_MAILBOXES)];
            let others = if named.len() < self.mailboxes.len() { " and others" } else { "" };
            text += &format!(" Mailboxes: {}{others}", named.join(", "));
        }
        text
    }

    fn key(&self) -> String {
        format!("{}/{}", self.copy.name(), &blake3::hash(self.repository.as_bytes()).to_hex()[..16])
    }
}

/// The fork that gave a cluster its current UID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HistoryFork {
    /// The UID under which the repository keeps the abandoned history.
    pub abandoned: String,
    /// The cluster's UID since.
    pub cluster: String,
    /// When it was found.
    pub found_at: Timestamp,
}

impl HistoryFork {
    /// `None` if the cluster has not forked.
    pub fn of(status: Option<HistoryStatus>) -> Option<Self> {
        let HistoryStatus { cluster, fork, .. } = status?;
        let fork = fork?;
        let found_at = Timestamp::from_millisecond(fork.found_at).unwrap_or_default();
        Some(Self { abandoned: fork.predecessor, cluster, found_at })
    }

    /// Whether a status still mentions it.
    pub fn is_recent(&self, now: Timestamp) -> bool {
        now.duration_since(self.found_at) < jiff::SignedDuration::from_hours(30 * 24)
    }
}

impl fmt::Display for HistoryFork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the history forked, found at {:.0}: volumes were rolled back, and the cluster has left {} for {}. \
             Unless that has been done, take a backup, and get newer mail back: with `quorumail node salvage` from a \
             refused volume, or with `quorumail standby salvage` from the backups",
            self.found_at, self.abandoned, self.cluster
        )
    }
}

/// What is known about the copies of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Proofs {
    /// Empty if it was never verified.
    pub copies: Vec<CopyProof>,
    /// The fork that gave the cluster its UID.
    pub fork: Option<HistoryFork>,
    /// The long verifications that are running, or that the next ones continue.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unfinished: Vec<ReadingProgress>,
}

impl AdminClient {
    /// The results under the cluster's current UID. Mailnodes before version 0.4.0 have none.
    pub async fn current_proofs(&self) -> Result<Proofs, AdminError> {
        let Some(history) = self.history(None).await? else { return Ok(Proofs::default()) };
        let copies = self.proofs(&history.cluster).await?;
        let unfinished = self.readings(&history.cluster).await?;
        Ok(Proofs { copies, fork: HistoryFork::of(Some(history)), unfinished })
    }

    /// The last result for each copy of the cluster with this UID, by kind of copy.
    #[boxed]
    pub async fn proofs(&self, cluster: &str) -> Result<Vec<CopyProof>, AdminError> {
        let page =
            self.read_records(SPACE, Query::Scan(Scan { limit: MAX_PROOFS, ..Scan::default() })).await?;
        // A record that a later version wrote and this one cannot read proves nothing to it.
        let proofs =
            page.records.iter().filter_map(|record| serde_json::from_slice::<CopyProof>(&record.value).ok());
        let mut proofs: Vec<CopyProof> = proofs.filter(|proof| proof.cluster == cluster).collect();
        proofs.sort_by_key(|proof| proof.copy);
        Ok(proofs)
    }

    /// Removes the results for the archive, which was stopped on purpose. A difference stays.
    pub async fn forget_archive_proofs(&self) -> Result<(), AdminError> {
        let mut archives = self.current_proofs().await?.copies;
        archives.retain(|proof| proof.copy == CopyKind::Archive);
        let (mut kept, gone): (Vec<_>, Vec<_>) =
            archives.into_iter().partition(|proof| proof.result == Verdict::Differs);
        kept.iter_mut().for_each(|proof| proof.is_expected = false);
        if kept.is_empty() && gone.is_empty() { Ok(()) } else { self.record_proofs(&kept, &gone).await }
    }

    /// Removes the results for a repository, given with or without its endpoint. Returns them.
    pub async fn forget_repository(&self, name: &str) -> Result<Vec<CopyProof>, AdminError> {
        let name = name.strip_prefix("file://").unwrap_or(name).trim_end_matches('/');
        let is_named = |location: &str| {
            location == name
                || location.split(" at ").next().is_some_and(|place| place.trim_end_matches('/') == name)
        };
        let mut gone = self.current_proofs().await?.copies;
        gone.retain(|proof| proof.copy != CopyKind::Replicas && is_named(&proof.repository));
        if !gone.is_empty() {
            self.record_proofs(&[], &gone).await?;
        }
        Ok(gone)
    }

    /// Stores results, and removes those of copies that no longer exist.
    pub async fn record_proofs(&self, proofs: &[CopyProof], gone: &[CopyProof]) -> Result<(), AdminError> {
        let encode = |proof: &CopyProof| serde_json::to_vec(proof).expect("a result can always be encoded");
        let puts =
            proofs.iter().map(|proof| Write { key: proof.key(), value: Some(encode(proof)), version: 0 });
        let deletions = gone.iter().map(|proof| Write { key: proof.key(), value: None, version: 0 });
        self.commit_records(SPACE, Vec::new(), puts.chain(deletions).collect()).await.map(drop)
    }
}
