//! The service of `migration.proto`.

mod settings;
mod target;
mod user_settings;

use std::sync::Arc;

use quorumail_access::groups::{self, Groups};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    MailboxSettings,
    admin::{
        ChangeTargetMessagesRequest, ChangeTargetMessagesResponse, LedgerPage, LedgerRecord,
        MergeSettingRequest, MigrationDone, MigrationTarget, OpenTargetRequest, ReadLedgerRequest,
        TargetHeaders, TargetMessages, TargetUids, WriteLedgerRequest,
        migration_server::{Migration, MigrationServer},
    },
};
use quorumail_store::{
    ACCOUNTS_LEVEL, MAX_RECORD_KEY_BYTES, Op, Query, RecordCondition, RecordQuery, Reply, mailbox_data::space,
};
use tonic::{Request, Response, Status};

use self::target::{Target, unexpected};
pub use self::user_settings::UserSettingsService;
use crate::{
    MAX_REQUEST, mailbox,
    mailbox_data::{put, status},
    unreadable,
};

/// Keys in the mailbox's data.
const LEDGER: &str = "migration/";
const LEASE: &str = "state/migration";

/// The service of `migration.proto`.
pub struct MigrationService {
    groups: Arc<Groups>,
}

impl MigrationService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> MigrationServer<Self> {
        MigrationServer::new(Self { groups }).max_decoding_message_size(MAX_REQUEST)
    }

    async fn target(&self, name: &str) -> Result<Target, Status> {
        if self.groups.consensus.level() < ACCOUNTS_LEVEL {
            return Err(Status::unavailable(quorumail_store::AdminRefusal::TooOldToMigrate.text()));
        }
        let record = mailbox::target(&self.groups, name).await?;
        if self.groups.directory().mailbox(record.id).is_none() {
            return Err(Status::not_found(format!("mailbox {} was deleted", record.address)));
        }
        Ok(Target { groups: Arc::clone(&self.groups), record })
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[async_impl]
impl Migration for MigrationService {
    async fn open_target(&self, request: Request<OpenTargetRequest>) -> Answer<MigrationTarget> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        if self.groups.directory().lacks_accounts(groups::now()) {
            return Err(Status::unavailable("the cluster is waiting for a restore"));
        }
        let target = self.target(&request.get_ref().address).await?;
        let (record, mut folders) = (&target.record, target.folders().await?);
        if folders.is_empty() {
            target.propose(Op::OpenMailbox(record.id)).await?;
            folders = target.folders().await?;
        }
        Ok(Response::new(MigrationTarget {
            mailbox: format!("{}#{}", record.address, record.id.0),
            revision: record.revision.clone(),
            legacy_delivery: MailboxSettings::from_extension(&self.groups.directory().extension(record.id))
                .legacy_delivery,
            quota_bytes: record.quota.bytes,
            folders: folders.iter().map(mailbox::folder_out).collect(),
        }))
    }

    async fn read_ledger(&self, request: Request<ReadLedgerRequest>) -> Answer<LedgerPage> {
        let ReadLedgerRequest { mailbox, prefix, after } = request.into_inner();
        let target = self.target(&mailbox).await?;
        let (prefix, after) = (format!("{LEDGER}{prefix}"), after.map(|key| format!("{LEDGER}{key}")));
        if after.iter().chain([&prefix]).any(|key| key.len() > MAX_RECORD_KEY_BYTES) {
            return Err(Status::invalid_argument("a key is too long"));
        }
        let query = RecordQuery::Scan { prefix, after, limit: u32::MAX, reverse: false };
        let Reply::Records(page) =
            target.query(Query::Records { space: space(target.record.id), query }).await?
        else {
            return Err(unexpected());
        };
        let records = page.records.into_iter().map(|record| LedgerRecord {
            key: record.key[LEDGER.len()..].to_owned(),
            value: record.value.into(),
        });
        Ok(Response::new(LedgerPage { records: records.collect(), more: page.more }))
    }

    async fn write_ledger(&self, request: Request<WriteLedgerRequest>) -> Answer<MigrationDone> {
        let WriteLedgerRequest { mailbox, lease, records } = request.into_inner();
        let data = self.target(&mailbox).await?.data();
        let lost = || Status::failed_precondition("another migration of this mailbox has taken over");
        let committed = if records.is_empty() {
            data.commit(Vec::new(), vec![put(LEASE.to_owned(), lease)]).await
        } else {
            let held = data
                .get(&[LEASE])
                .await
                .map_err(status)?
                .pop()
                .filter(|held| held.value == lease)
                .ok_or_else(lost)?;
            let writes = records
                .into_iter()
                .map(|record| put(format!("{LEDGER}{}", record.key), record.value))
                .collect();
            data.commit(vec![RecordCondition { key: held.key, version: held.version }], writes).await
        };
        committed.map_err(status)?.then(|| Response::new(MigrationDone {})).ok_or_else(lost)
    }

    async fn list_target_uids(&self, request: Request<TargetMessages>) -> Answer<TargetUids> {
        let TargetMessages { mailbox, folder, .. } = request.into_inner();
        Ok(Response::new(TargetUids { bounds: self.target(&mailbox).await?.uid_bounds(folder).await? }))
    }

    async fn read_target_headers(&self, request: Request<TargetMessages>) -> Answer<TargetHeaders> {
        let wanted = request.into_inner();
        Ok(Response::new(TargetHeaders {
            messages: self.target(&wanted.mailbox).await?.headers(&wanted).await?,
        }))
    }

    async fn change_target_messages(
        &self,
        request: Request<ChangeTargetMessagesRequest>,
    ) -> Answer<ChangeTargetMessagesResponse> {
        let mut change = request.into_inner();
        let messages = change.messages.take().unwrap_or_default();
        self.target(&messages.mailbox).await?.change(&messages, change).await.map(Response::new)
    }

    async fn delete_target_folder(&self, request: Request<TargetMessages>) -> Answer<MigrationDone> {
        let TargetMessages { mailbox, folder, .. } = request.into_inner();
        self.target(&mailbox).await?.delete_if_empty(folder).await?;
        Ok(Response::new(MigrationDone {}))
    }

    async fn merge_setting(&self, request: Request<MergeSettingRequest>) -> Answer<MigrationDone> {
        let setting = request.into_inner();
        settings::merge(&self.target(&setting.mailbox).await?, &setting).await?;
        Ok(Response::new(MigrationDone {}))
    }
}
