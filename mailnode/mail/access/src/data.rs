//! A mailbox's key-value data: Sieve scripts, annotations, subscriptions and delivery state.
//!
//! The data is replicated with the mailbox, in its partition. `docs/reference/formats.md` lists the keys. Those of a
//! folder are deleted with the folder, and all are purged with the mailbox.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_consensus::GroupId;
use quorumail_opaque::boxed;
use quorumail_store::{
    MAILBOX_DATA_LEVEL, MAX_PAGE_RECORDS, MAX_RECORD_KEY_BYTES, MailboxId, MailboxRecord, Op, Query,
    RecordCommit, RecordCondition, RecordPage, RecordQuery, RecordWrite, Refusal, Reply, StoredRecord,
    mailbox_data,
};

use crate::{
    groups::{CommandFailure, Groups},
    mailbox::MailboxError,
    precondition,
};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// The data of one mailbox. Below [`MAILBOX_DATA_LEVEL`] it is empty and commits are unavailable.
#[derive(Clone)]
pub struct MailboxData {
    groups: Arc<Groups>,
    group: GroupId,
    mailbox: MailboxId,
}

impl MailboxData {
    /// The data of any mailbox. The caller checks rights.
    pub fn new(groups: Arc<Groups>, mailbox: &MailboxRecord) -> Self {
        Self::in_group(groups, Groups::group(mailbox.partition), mailbox.id)
    }

    /// Like [`MailboxData::new`], for a caller that knows the mailbox's partition.
    pub fn in_group(groups: Arc<Groups>, group: GroupId, mailbox: MailboxId) -> Self {
        Self { groups, group, mailbox }
    }

    /// Whether the cluster's format level allows commits.
    pub fn is_available(&self) -> bool {
        self.level() >= MAILBOX_DATA_LEVEL
    }

    /// The cluster's format level.
    pub(crate) fn level(&self) -> u32 {
        self.groups.consensus.level()
    }

    /// The records with these keys, in this order. Absent keys are left out.
    pub async fn get(&self, keys: &[&str]) -> Result<Vec<StoredRecord>, MailboxError> {
        let possible = keys.iter().filter(|key| key.len() <= MAX_RECORD_KEY_BYTES);
        let mut keys: Vec<String> = possible.map(|key| (*key).to_owned()).collect();
        let mut records = Vec::new();
        while !keys.is_empty() && self.is_available() {
            let batch = keys[..keys.len().min(MAX_PAGE_RECORDS)].to_vec();
            let page = self.read(RecordQuery::Get(batch)).await?;
            keys.drain(..(page.count as usize).clamp(1, keys.len()));
            records.extend(page.records);
        }
        Ok(records)
    }

    /// All records whose keys start with `prefix`, in the order of the keys. Writers bound how many there are.
    pub async fn scan(&self, prefix: &str) -> Result<Vec<StoredRecord>, MailboxError> {
        let mut records: Vec<StoredRecord> = Vec::new();
        let mut more = true;
        while more {
            let page = self.page(prefix, records.last().map(|record| record.key.clone())).await?;
            more = page.more;
            records.extend(page.records);
        }
        Ok(records)
    }

    /// The next records of [`MailboxData::scan`] after the key `after`, up to the limits of a page.
    pub async fn page(&self, prefix: &str, after: Option<String>) -> Result<RecordPage, MailboxError> {
        if !self.is_available() || prefix.len() > MAX_RECORD_KEY_BYTES {
            return Ok(RecordPage::default());
        }
        self.read(RecordQuery::Scan { prefix: prefix.to_owned(), after, limit: u32::MAX, reverse: false })
            .await
    }

    /// Applies all writes if all conditions hold, and returns whether they did.
    ///
    /// Fails with [`MailboxError::NonExistent`] if it puts a key of a folder that does not exist, and with
    /// [`MailboxError::Cannot`] beyond the limits of [`RecordCommit::check`].
    #[boxed]
    pub async fn commit(
        &self,
        conditions: Vec<RecordCondition>,
        writes: Vec<RecordWrite>,
    ) -> Result<bool, MailboxError> {
        let commit = RecordCommit { space: mailbox_data::space(self.mailbox), conditions, writes };
        commit.check().map_err(MailboxError::Cannot)?;
        if !self.is_available() {
            return Err(MailboxError::Unavailable);
        }
        let operation = Op::CommitRecords(commit).into();
        match precondition::execute(&self.groups, self.group, operation, Bytes::new(), WRITE_TIMEOUT).await? {
            Ok(_) => Ok(true),
            Err(CommandFailure::Refused(Refusal::Conflict(_))) => Ok(false),
            Err(CommandFailure::Refused(Refusal::NotFound(_))) => Err(MailboxError::NonExistent),
            Err(CommandFailure::Refused(refusal)) => Err(MailboxError::Cannot(refusal.to_string())),
            Err(CommandFailure::Unavailable(reason)) => {
                tracing::warn!(group = self.group.0, reason, "failed to write mailbox data");
                Err(MailboxError::Unavailable)
            }
        }
    }

    #[boxed]
    async fn read(&self, query: RecordQuery) -> Result<RecordPage, MailboxError> {
        let query = Query::Records { space: mailbox_data::space(self.mailbox), query };
        let reason = match self.groups.query(self.group, &query, READ_TIMEOUT).await {
            Ok(Reply::Records(page)) => return Ok(page),
            Ok(_) => "the partition returned an unexpected response type".to_owned(),
            Err(failure) => failure.to_string(),
        };
        tracing::warn!(group = self.group.0, reason, "failed to read mailbox data");
        Err(MailboxError::Unavailable)
    }
}
