//! Records: ordered, linearizable key-value spaces that the mail cluster replicates and backs up. Each desk has one
//! space, and onboarding has one.
//!
//! Keys are strings of up to 512 bytes, and values are JSON of up to 256 KiB. Every call needs a quorum.

use std::{sync::Arc, time::Duration};

use quorumail_client::admin::AdminClient;
use quorumail_proto::admin::{
    DeskRecord,
    commit_records_request::{Condition, Write},
    read_records_request::{self, Get, Query},
};
use serde::{Serialize, de::DeserializeOwned};

use crate::DeskError;

/// Records in one request, and the default limit of a scan.
const PAGE: usize = 1000;
/// Bytes that one call may read. Readers of more must page.
const MAX_READ_BYTES: usize = 32 << 20;
/// Attempts of [`retry`].
const MAX_ATTEMPTS: u32 = 12;
/// The longest pause before the second attempt; it grows linearly.
const BACKOFF: Duration = Duration::from_millis(20);

/// One record space.
#[derive(Clone)]
pub struct Records {
    admin: Arc<AdminClient>,
    space: Arc<str>,
}

/// A record's value, and the version to pass to [`Batch::expect`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned<T> {
    /// The value.
    pub value: T,
    /// Changes with every write, and never returns.
    pub version: u64,
}

/// A range of records, in the order of their keys' bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scan {
    /// What the keys start with.
    pub prefix: String,
    /// A full key. Only keys that come after it in the direction of the scan are returned.
    pub after: Option<String>,
    /// At most this many.
    pub limit: usize,
    /// Whether the keys descend.
    pub reverse: bool,
}

/// Writes that take effect together or not at all.
#[derive(Default, Clone)]
pub struct Batch {
    conditions: Vec<Condition>,
    writes: Vec<Write>,
    /// The first mistake made while it was built; the commit returns it.
    error: Option<DeskError>,
}

impl Default for Scan {
    fn default() -> Self {
        Self::prefix("")
    }
}

impl Scan {
    /// The first 1,000 records whose keys start with `prefix`.
    pub fn prefix(prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), after: None, limit: PAGE, reverse: false }
    }

    /// Continues after this full key.
    #[must_use]
    pub fn after(self, key: impl Into<String>) -> Self {
        Self { after: Some(key.into()), ..self }
    }

    /// Sets the limit.
    #[must_use]
    pub fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Starts at the highest key.
    #[must_use]
    pub fn reverse(self) -> Self {
        Self { reverse: true, ..self }
    }
}

impl Batch {
    /// An empty batch. It may grow to 2,000 writes and 8 MiB.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates or replaces a record.
    pub fn put<T: Serialize + ?Sized>(&mut self, key: impl Into<String>, value: &T) -> &mut Self {
        let key = key.into();
        match serde_json::to_vec(value) {
            Ok(value) => self.writes.push(Write { key, value: Some(value), version: 0 }),
            Err(error) => self.fail(DeskError::Failed(format!("failed to encode record {key:?}: {error}"))),
        }
        self
    }

    /// Deletes a record, if it exists.
    pub fn delete(&mut self, key: impl Into<String>) -> &mut Self {
        self.writes.push(Write { key: key.into(), value: None, version: 0 });
        self
    }

    /// Makes the commit fail with `Conflict` unless the record has this version; `None`: unless it is absent.
    pub fn expect(&mut self, key: impl Into<String>, version: Option<u64>) -> &mut Self {
        self.conditions.push(Condition { key: key.into(), version: version.unwrap_or(0) });
        self
    }

    /// The number of writes.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Whether it has no writes.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Adds the conditions and writes of another batch.
    pub fn append(&mut self, other: Self) {
        self.conditions.extend(other.conditions);
        self.writes.extend(other.writes);
        self.error = self.error.take().or(other.error);
    }

    /// Makes the commit fail.
    pub fn fail(&mut self, error: DeskError) {
        self.error.get_or_insert(error);
    }
}

impl Records {
    /// The space with this name, which for a desk is its address.
    pub fn new(admin: Arc<AdminClient>, address: &str) -> Self {
        Self { admin, space: address.into() }
    }

    /// One record.
    pub async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<Versioned<T>>, DeskError> {
        Ok(self.get_many(&[key.to_owned()]).await?.pop().flatten())
    }

    /// One result for each key. Up to 1,000 keys and 1 MiB are read at one instant.
    pub async fn get_many<T: DeserializeOwned>(
        &self,
        keys: &[String],
    ) -> Result<Vec<Option<Versioned<T>>>, DeskError> {
        let (mut found, mut bytes) = (Vec::with_capacity(keys.len()), 0);
        while found.len() < keys.len() {
            let wanted = &keys[found.len()..keys.len().min(found.len() + PAGE)];
            let page =
                self.admin.read_records(&self.space, Query::Get(Get { keys: wanted.to_vec() })).await?;
            let mut records = page.records.into_iter().peekable();
            for key in wanted.iter().take(page.count.max(1) as usize) {
                let record = records.next_if(|record| record.key == *key);
                found.push(record.map(|record| decode(&record, &mut bytes)).transpose()?);
            }
        }
        Ok(found)
    }

    /// Records with their full keys; fewer than the limit only at the end of the range.
    pub async fn scan<T: DeserializeOwned>(
        &self,
        scan: Scan,
    ) -> Result<Vec<(String, Versioned<T>)>, DeskError> {
        let Scan { prefix, mut after, limit, reverse } = scan;
        let (mut found, mut bytes) = (Vec::new(), 0);
        while found.len() < limit {
            let limit = (limit - found.len()).min(PAGE) as u32;
            let query = read_records_request::Scan { prefix: prefix.clone(), after, limit, reverse };
            let page = self.admin.read_records(&self.space, Query::Scan(query)).await?;
            after = page.records.last().map(|record| record.key.clone());
            for record in page.records {
                let value = decode(&record, &mut bytes)?;
                found.push((record.key, value));
            }
            if !page.more || after.is_none() {
                break;
            }
        }
        Ok(found)
    }

    /// The number of keys with this prefix, up to 1,000,000. The time grows with the result.
    pub async fn count(&self, prefix: &str) -> Result<u64, DeskError> {
        Ok(self.admin.read_records(&self.space, Query::Count(prefix.to_owned())).await?.count)
    }

    /// Applies the batch once, and returns when a majority has it on disk. After `Unavailable` it may or may not have
    /// been applied; after any other error it has not.
    pub async fn commit(&self, batch: Batch) -> Result<(), DeskError> {
        let Batch { conditions, writes, error } = batch;
        if let Some(error) = error {
            return Err(error);
        }
        if conditions.is_empty() && writes.is_empty() {
            return Ok(());
        }
        match self.admin.commit_records(&self.space, conditions, writes).await? {
            None => Ok(()),
            Some(key) => {
                tracing::debug!(desk = &*self.space, key, "a commit met a concurrent change");
                Err(DeskError::Conflict(
                    "this was changed in the meantime; reload it and try again".to_owned(),
                ))
            }
        }
    }
}

/// `bytes` adds up what one call has read.
fn decode<T: DeserializeOwned>(record: &DeskRecord, bytes: &mut usize) -> Result<Versioned<T>, DeskError> {
    *bytes += record.key.len() + record.value.len();
    if *bytes > MAX_READ_BYTES {
        return Err(DeskError::Failed(format!("a read of records exceeds {MAX_READ_BYTES} bytes")));
    }
    // Not serde's message, which may quote the value.
    let value = serde_json::from_slice(&record.value).map_err(|error| {
        DeskError::Failed(format!("record {:?} cannot be read at byte {}", record.key, error.column()))
    })?;
    Ok(Versioned { value, version: record.version })
}

/// Runs a read-modify-commit again while it ends in `Conflict`, a bounded number of times.
pub async fn retry<T, F>(mut attempt: impl FnMut() -> F) -> Result<T, DeskError>
where
    F: Future<Output = Result<T, DeskError>>,
{
    for number in 1..MAX_ATTEMPTS {
        match attempt().await {
            Err(DeskError::Conflict(_)) => {}
            result => return result,
        }
        tokio::time::sleep((BACKOFF * number).mul_f64(rand::random())).await;
    }
    attempt().await
}
