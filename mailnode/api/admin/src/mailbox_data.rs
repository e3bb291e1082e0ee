//! Restores the key-value data of a mailbox. A record is only ever added, so nothing that the user has set is lost.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorumail_access::{
    data::MailboxData,
    groups::{self, Groups},
    mailbox::MailboxError,
    scripts,
};
use quorumail_calendars::{Account, import, upcoming};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    RestoreMailboxDataRequest, RestoreMailboxDataResponse, RestoredRecord,
    mailbox_data_server::{self, MailboxDataServer},
};
use quorumail_store::{
    FolderId, MAILBOX_DATA_LEVEL, MAX_PAGE_RECORDS, MailboxRecord, Op, Query, RecordCondition, RecordWrite,
    Reply,
    mailbox_data::{self as keys, ACTIVE_SCRIPT_KEY, SCRIPT_PREFIX, STATE_PREFIX},
};
use tonic::{Request, Response, Status};

use crate::{MAX_REQUEST, TIMEOUT, collections, failed, mailbox, unreadable};

/// How long a call waits for a new cluster to reach the format level.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
const LEVEL_INTERVAL: Duration = Duration::from_millis(100);

/// The service of `mailbox_data.proto`.
pub struct MailboxDataService {
    groups: Arc<Groups>,
}

impl MailboxDataService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> MailboxDataServer<Self> {
        MailboxDataServer::new(Self { groups }).max_decoding_message_size(MAX_REQUEST)
    }

    async fn require_level(&self) -> Result<(), Status> {
        let raised = async {
            while self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
                tokio::time::sleep(LEVEL_INTERVAL).await;
            }
        };
        let text = || format!("mailbox data needs format level {MAILBOX_DATA_LEVEL}");
        tokio::time::timeout(LEVEL_TIMEOUT, raised).await.map_err(|_| Status::unimplemented(text()))
    }

    async fn folders(&self, mailbox: &MailboxRecord) -> Result<HashMap<String, FolderId>, Status> {
        let (group, query) = (Groups::group(mailbox.partition), Query::Folders(mailbox.id));
        match self.groups.query(group, &query, TIMEOUT).await.map_err(unreadable)? {
            Reply::Folders(folders) => {
                Ok(folders.into_iter().map(|folder| (folder.name, folder.id)).collect())
            }
            _ => Err(Status::internal("the partition returned an unexpected response")),
        }
    }

    async fn restore(
        &self,
        request: RestoreMailboxDataRequest,
    ) -> Result<RestoreMailboxDataResponse, Status> {
        if request.records.len().max(request.unsubscribed.len()) > MAX_PAGE_RECORDS {
            return Err(Status::invalid_argument(format!(
                "a request has at most {MAX_PAGE_RECORDS} records"
            )));
        }
        self.require_level().await?;
        let mailbox = mailbox::target(&self.groups, &request.address).await?;
        let folders = self.folders(&mailbox).await?;
        let data = MailboxData::new(Arc::clone(&self.groups), &mailbox);
        let marker =
            (!request.source.is_empty()).then(|| format!("{STATE_PREFIX}restore/{}", request.source));
        let covered = match &marker {
            Some(marker) => covered_version(&data, marker).await?,
            None => None,
        };
        let unsubscribed = if covered.is_none() { request.unsubscribed } else { Vec::new() };
        for folder in unsubscribed {
            let op = Op::Subscribe { mailbox: mailbox.id, folder, subscribed: false };
            let (group, id) = (Groups::group(mailbox.partition), groups::random_command());
            self.groups.propose(group, id, op, Bytes::new(), TIMEOUT).await.map_err(failed)?;
        }
        let (mut records, mut missing) = (Vec::new(), BTreeSet::new());
        for mut record in request.records.into_iter().filter(|record| Some(record.version) > covered) {
            if !record.folder.is_empty() {
                let Some(folder) = folders.get(&record.folder) else {
                    missing.insert(record.folder);
                    continue;
                };
                record.key.insert_str(0, &keys::folder_prefix(*folder));
            }
            records.push(record);
        }
        let completion = marker.zip(request.complete_through.filter(|version| Some(*version) > covered));
        let completion =
            completion.filter(|_| missing.is_empty()).map(|(key, version)| put(key, version.to_string()));
        let items = records.extract_if(.., |record| import::is_restored_here(&record.key));
        let (items, mut counts): (Vec<_>, _) =
            (items.map(|record| (record.key, record.value)).collect(), (0, 0));
        if !items.is_empty() {
            let account = Account::new(&self.groups, Arc::clone(&mailbox)).map_err(collections::status)?;
            counts = Box::pin(import::restore(&account, items)).await.map_err(collections::status)?;
        }
        let has_settings = records.iter().any(|record| upcoming::is_setting(&record.key));
        let (added, kept) = add_absent(&data, records, completion).await?;
        if has_settings {
            data.commit(Vec::new(), vec![upcoming::recheck()]).await.map_err(status)?;
        }
        let (added, kept) = (added + counts.0, kept + counts.1);
        Ok(RestoreMailboxDataResponse { added, kept, missing_folders: missing.into_iter().collect() })
    }
}

#[async_impl]
impl mailbox_data_server::MailboxData for MailboxDataService {
    async fn restore_mailbox_data(
        &self,
        request: Request<RestoreMailboxDataRequest>,
    ) -> Result<Response<RestoreMailboxDataResponse>, Status> {
        self.restore(request.into_inner()).await.map(Response::new)
    }
}

/// The highest version that a completed restore has covered.
async fn covered_version(data: &MailboxData, marker: &str) -> Result<Option<u64>, Status> {
    let record = data.get(&[marker]).await.map_err(status)?.pop();
    Ok(record.and_then(|record| str::from_utf8(&record.value).ok()?.parse().ok()))
}

/// Commits the absent records and `completion` together. Returns how many were added, and how many the mailbox has with
/// another value.
async fn add_absent(
    data: &MailboxData,
    records: Vec<RestoredRecord>,
    completion: Option<RecordWrite>,
) -> Result<(u32, u32), Status> {
    let wanted: Vec<&str> =
        records.iter().map(|record| record.key.as_str()).chain([ACTIVE_SCRIPT_KEY]).collect();
    let present = data.get(&wanted).await.map_err(status)?;
    let present: HashMap<String, Bytes> =
        present.into_iter().map(|record| (record.key, record.value)).collect();
    let (mut writes, mut added, mut kept) = (Vec::new(), 0, 0);
    for RestoredRecord { key, value, activate, .. } in records {
        if let Some(current) = present.get(&key) {
            kept += u32::from(*current != value);
            continue;
        }
        // A script that still exists stays as it is: the user may have deactivated it.
        if activate
            && !present.contains_key(ACTIVE_SCRIPT_KEY)
            && let Some(name) = key.strip_prefix(SCRIPT_PREFIX)
        {
            writes.push(put(ACTIVE_SCRIPT_KEY.to_owned(), name.to_owned()));
        }
        writes.push(put(key, value));
        added += 1;
    }
    let absent = writes.iter().map(|write| RecordCondition { key: write.key.clone(), version: 0 }).collect();
    if added > 0 {
        // Concurrent changes by the user start over, and IMAP sessions are notified.
        writes.extend([scripts::VERSION_KEY, keys::METADATA_REVISION].map(|key| put(key.to_owned(), "")));
    }
    writes.extend(completion);
    if writes.is_empty() || data.commit(absent, writes).await.map_err(status)? {
        return Ok((added, kept));
    }
    Err(Status::unavailable("the mailbox's data changed during the restore; try again"))
}

pub(crate) fn put(key: String, value: impl Into<Bytes>) -> RecordWrite {
    RecordWrite { key, value: Some(value.into()), version: 0 }
}

pub(crate) fn status(error: MailboxError) -> Status {
    match error {
        MailboxError::Cannot(reason) => Status::invalid_argument(reason),
        // Includes a folder that was deleted just now; the next attempt reports it as missing.
        other => Status::unavailable(other.to_string()),
    }
}
