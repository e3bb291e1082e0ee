//! The progress of verifications that have not read all message bodies yet. It is kept in the cluster beside the
//! results, so that any process can continue them. ADR 54.

use std::fmt;

use jiff::{SignedDuration, Timestamp};
use quorumail_proto::admin::{
    commit_records_request::Write,
    read_records_request::{Query, Scan},
};
use serde::{Deserialize, Serialize};

use crate::{
    admin::{AdminClient, AdminError},
    proofs::{CopyKind, SPACE},
};

/// Sorts after the keys of the results, which are read from the start of the same space.
const PREFIX: &str = "unfinished/";
/// Records that are read; there are at most two for the replicas, and two for each repository.
const MAX_READINGS: u32 = 100;
/// A reading that has not been continued for this long starts again.
const EXPIRY: SignedDuration = SignedDuration::from_hours(7 * 24);

/// How far the message bodies of one copy have been read, by one verification or by several in a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ReadingProgress {
    /// The replicas or the backup.
    pub copy: CopyKind,
    /// The UID of the cluster.
    pub cluster: String,
    /// The location of the repository; empty for the replicas.
    pub repository: String,
    /// Whether it reads all bodies, and not only those of a routine verification.
    pub is_full: bool,
    /// When the first of the verifications began.
    pub began_at: Timestamp,
    /// When it was last stored.
    pub saved_at: Timestamp,
    /// The groups that have been read to their end.
    pub groups_read: u32,
    /// All groups: the partitions and the directory.
    pub groups: u32,
}

impl ReadingProgress {
    /// A reading that has read nothing yet.
    pub fn new(copy: CopyKind, cluster: &str, repository: &str, groups: u32, began_at: Timestamp) -> Self {
        let (cluster, repository) = (cluster.to_owned(), repository.to_owned());
        Self {
            copy,
            cluster,
            repository,
            is_full: false,
            began_at,
            saved_at: began_at,
            groups_read: 0,
            groups,
        }
    }

    /// The key of its record.
    pub fn key(&self) -> String {
        let repository = blake3::hash(self.repository.as_bytes()).to_hex();
        let depth = if self.is_full { "full" } else { "routine" };
        format!("{PREFIX}{}/{depth}/{}", self.copy.name(), &repository[..16])
    }

    /// Whether a verification of the cluster with this UID may continue it.
    pub fn is_current(&self, cluster: &str, now: Timestamp) -> bool {
        self.cluster == cluster && now.duration_since(self.saved_at) < EXPIRY
    }
}

impl fmt::Display for ReadingProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let depth = if self.is_full { "full" } else { "routine" };
        write!(
            f,
            "the {depth} verification of the {} that began at {:.0} has read {} of {} groups",
            self.copy.name(),
            self.began_at,
            self.groups_read,
            self.groups
        )
    }
}

impl AdminClient {
    /// The records of all readings: JSON objects with the fields of [`ReadingProgress`], and their position.
    pub async fn reading_records(&self) -> Result<Vec<Vec<u8>>, AdminError> {
        let scan = Scan { prefix: PREFIX.to_owned(), limit: MAX_READINGS, ..Scan::default() };
        let page = self.read_records(SPACE, Query::Scan(scan)).await?;
        Ok(page.records.into_iter().map(|record| record.value).collect())
    }

    /// Replaces the record with this [key](ReadingProgress::key), or removes it.
    pub async fn record_reading(&self, key: String, value: Option<Vec<u8>>) -> Result<(), AdminError> {
        self.commit_records(SPACE, Vec::new(), vec![Write { key, value, version: 0 }]).await.map(drop)
    }

    /// The readings that the next verifications of the cluster with this UID continue.
    pub(crate) async fn readings(&self, cluster: &str) -> Result<Vec<ReadingProgress>, AdminError> {
        let records = self.reading_records().await?;
        let readings =
            records.iter().filter_map(|record| serde_json::from_slice::<ReadingProgress>(record).ok());
        Ok(readings.filter(|reading| reading.is_current(cluster, Timestamp::now())).collect())
    }
}
