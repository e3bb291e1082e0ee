//! Compares an old volume with this cluster: the service `Salvage` of salvage.proto.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use quorumail_access::groups::{self, Groups};
use quorumail_consensus::GroupId;
use quorumail_maintenance::{missing_bodies, repairer::Repairer};
use quorumail_message::Address;
use quorumail_opaque::async_impl;
use quorumail_proto::{
    MailboxSettings,
    admin::{
        AccountCandidates, AccountIdentity, EncodedLogDigest, FindAccountRequest, FindContentsRequest,
        FindQueuedRequest, GetLogDigestRequest, ListLostBodiesRequest, LostBodies, LostBodyHash,
        MessageContent, Presence, Presences,
        salvage_server::{Salvage, SalvageServer},
    },
    message,
};
use quorumail_store::{
    Directory, ExportedBody, GroupHistory, ListId, ListRecord, LogDigest, MAX_COMMIT_WRITES, MailboxId,
    MailboxRecord, Op, OriginQuery, Query, QueueId, RecordCommit, RecordQuery, RecordWrite, Store,
    StoreError, Timestamp, Uid, hash_body, mailbox_data,
};
use tokio::runtime::Handle;
use tonic::{Request, Response, Status};

use crate::{AdminService, TIMEOUT, failed, mailbox, parse_address, unreadable};

/// Items that one request may look for.
const MAX_SOUGHT: usize = 20_000;
/// Bodies in one list of lost ones.
const MAX_LOST: usize = 100_000;

/// The service `Salvage`.
pub struct SalvageService {
    groups: Arc<Groups>,
    repairer: Arc<Repairer>,
}

impl SalvageService {
    /// The tonic service.
    pub fn server(admin: &AdminService) -> SalvageServer<Self> {
        SalvageServer::new(Self { groups: Arc::clone(&admin.groups), repairer: Arc::clone(&admin.repairer) })
    }

    /// Reads this node's replica once it has everything that was acknowledged.
    async fn read<T: Send + 'static>(
        &self,
        group: GroupId,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Status> {
        let unavailable =
            |why: String| Status::unavailable(format!("group {} cannot be read: {why}", group.0));
        let _permit = mailbox::room()?;
        if !self.groups.consensus.holds(group) {
            return Err(unavailable("this node has no replica of it".to_owned()));
        }
        self.groups
            .consensus
            .catch_up(group, TIMEOUT)
            .await
            .map_err(|error| unavailable(error.to_string()))?;
        let store = self.groups.store.waiting_for_remote(Handle::current());
        let read = tokio::task::spawn_blocking(move || work(&store)).await;
        read.map_err(|error| unavailable(error.to_string()))?.map_err(|error| unavailable(error.to_string()))
    }
}

#[async_impl]
impl Salvage for SalvageService {
    async fn get_log_digest(
        &self,
        request: Request<GetLogDigestRequest>,
    ) -> Result<Response<EncodedLogDigest>, Status> {
        let GetLogDigestRequest { group, history, .. } = request.into_inner();
        let history = GroupHistory::decode(&history).map_err(Status::invalid_argument)?;
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let digest = match group > self.groups.partition_count() {
            true => LogDigest::default(),
            false => self.read(GroupId(group), move |store| store.log_digest(group, &history)).await?,
        };
        Ok(Response::new(message!(EncodedLogDigest { digest: digest.encode() })))
    }

    async fn list_lost_bodies(
        &self,
        _: Request<ListLostBodiesRequest>,
    ) -> Result<Response<LostBodies>, Status> {
        let _permit = mailbox::room()?;
        let (store, unrepaired) = (self.groups.store.clone(), self.repairer.open());
        let listed =
            tokio::task::spawn_blocking(move || missing_bodies::list(&store, &unrepaired, MAX_LOST + 1));
        let listed = listed.await.map_err(|error| Status::internal(error.to_string()))?;
        let listed = listed.map_err(|error| Status::data_loss(error.to_string()))?;
        let bodies = listed.iter().take(MAX_LOST);
        let bodies = bodies.map(|(group, id, hash)| {
            message!(LostBodyHash { group: *group, body: id.0, hash: hash.0.to_vec() })
        });
        Ok(Response::new(message!(LostBodies {
            bodies: bodies.collect(),
            has_more: listed.len() > MAX_LOST
        })))
    }

    async fn find_account(
        &self,
        request: Request<FindAccountRequest>,
    ) -> Result<Response<AccountCandidates>, Status> {
        let address = parse_address(&request.get_ref().address)?;
        self.groups.directory_is_current().await.map_err(unreadable)?;
        Ok(Response::new(candidates(&self.groups.directory(), request.get_ref().id, &address)))
    }

    async fn find_contents(
        &self,
        request: Request<FindContentsRequest>,
    ) -> Result<Response<Presences>, Status> {
        let FindContentsRequest { address, contents, remember, .. } = request.into_inner();
        if contents.len() > MAX_SOUGHT || contents.iter().any(|content| content.hash.len() != 16) {
            return Err(Status::invalid_argument(format!(
                "at most {MAX_SOUGHT} hashes of 16 bytes are taken"
            )));
        }
        let place @ (_, mailbox) = mailbox::place(&self.groups, &address).await?;
        let located = self.groups.query_mailbox(place, Query::Usage(vec![mailbox]).encode(), TIMEOUT).await;
        let (group, _) = located.map_err(unreadable)?;
        let search = move |store: &Store| {
            let found = search(store, group.0, mailbox, &contents)?;
            // If the partition still serves the mailbox, the search has seen all of it.
            Ok(store.serves(group.0, mailbox)?.then_some(found))
        };
        let found = self.read(group, search).await?;
        let (presences, unrecorded) =
            found.ok_or_else(|| Status::unavailable("the mailbox has just moved"))?;
        for keys in unrecorded.chunks(MAX_COMMIT_WRITES).filter(|_| remember) {
            let write =
                |key: &String| RecordWrite { key: key.clone(), value: Some(Bytes::new()), version: 0 };
            let (space, writes) = (mailbox_data::space(mailbox), keys.iter().map(write).collect());
            let op = Op::CommitRecords(RecordCommit { space, conditions: Vec::new(), writes });
            let command = groups::random_command();
            self.groups.propose(group, command, op, Bytes::new(), TIMEOUT).await.map_err(failed)?;
        }
        Ok(reply(presences))
    }

    async fn find_queued(&self, request: Request<FindQueuedRequest>) -> Result<Response<Presences>, Status> {
        let FindQueuedRequest { partition, ids, .. } = request.into_inner();
        let ids: Option<Vec<QueueId>> = ids.iter().map(|id| id.parse().ok()).collect();
        let ids = ids.filter(|ids| ids.len() <= MAX_SOUGHT);
        let ids =
            ids.ok_or_else(|| Status::invalid_argument(format!("at most {MAX_SOUGHT} ids are taken")))?;
        let group = crate::backup::queue_group(&self.groups, partition).await?;
        let find = move |store: &Store| {
            let presence = |id: QueueId| {
                Ok(match store.query_origins(group.0, &OriginQuery::Entries(vec![id]))?.is_empty() {
                    false => Presence::There,
                    true if store.was_brought_back(group.0, id)? => Presence::Gone,
                    true => Presence::Lacking,
                })
            };
            ids.into_iter().map(presence).collect()
        };
        Ok(reply(self.read(group, find).await?))
    }
}

fn reply(presences: Vec<Presence>) -> Response<Presences> {
    Response::new(message!(Presences { presences: presences.into_iter().map(i32::from).collect() }))
}

fn candidates(directory: &Directory, id: u64, address: &Address) -> AccountCandidates {
    let mailbox = |record: Arc<MailboxRecord>| {
        message!(AccountIdentity {
            id: record.id.0,
            address: record.address.key(),
            previous_addresses: directory.previous_addresses(&record).iter().map(Address::key).collect(),
            holder: MailboxSettings::from_extension(&directory.extension(record.id)).holder,
            partition: record.partition.0,
            is_deleted: directory.mailbox(record.id).is_none(),
        })
    };
    let list = |record: Arc<ListRecord>| {
        message!(AccountIdentity {
            id: record.id.0,
            address: record.address.key(),
            partition: record.partition.0,
            is_list: true,
            is_deleted: directory.list(record.id).is_none(),
        })
    };
    let deleted = directory.deleted_mailbox(MailboxId(id));
    let deleted = deleted.filter(|deleted| directory.kept_until(deleted) > groups::now());
    let by_id = directory.mailbox(MailboxId(id)).or(deleted.map(|deleted| deleted.record)).map(mailbox);
    let by_address = directory.mailbox_named(address).map(mailbox);
    message!(AccountCandidates {
        by_id: by_id.or_else(|| directory.kept_list(ListId(id)).map(list)),
        by_address: by_address.or_else(|| directory.list_named(address).map(list)),
        vacated_at: directory.vacated_at(address, address).map(|at| at.0),
    })
}

/// The record by which a mailbox remembers that it has had a message. Folders remember their imports too, but only
/// while they exist.
fn record_key(content: &MessageContent) -> String {
    let hash: String = content.hash.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}salvaged/{}-{hash}", mailbox_data::STATE_PREFIX, content.date)
}

/// Returns the presence of each message, and the missing records of those that were found. Only bodies with the date
/// and size of a sought message are read.
fn search(
    store: &Store,
    group: u32,
    mailbox: MailboxId,
    contents: &[MessageContent],
) -> Result<(Vec<Presence>, Vec<String>), StoreError> {
    let (mut presences, mut unrecorded) = (vec![Presence::Lacking; contents.len()], Vec::new());
    let Some(export) = store.export(group)? else { return Ok((presences, unrecorded)) };
    let mut sought = HashMap::<_, Vec<usize>>::new();
    for (at, content) in contents.iter().enumerate() {
        sought.entry((content.date, content.size)).or_default().push(at);
    }
    let mut compare = |date: Timestamp, body: ExportedBody<'_>, presence: Presence| {
        if let Some(alike) = sought.get(&(date.0, body.len())) {
            let hash = hash_body(&body.read()?);
            alike.iter().filter(|at| contents[**at].hash == hash.0).for_each(|at| presences[*at] = presence);
        }
        Ok(ControlFlow::Continue(()))
    };
    export
        .deleted(mailbox, 0, &mut |(message, body)| compare(message.internal_date, body, Presence::Gone))?;
    export.quarantined(&mut |(message, body)| match message.mailbox == mailbox {
        true => compare(message.received, body, Presence::There),
        false => Ok(ControlFlow::Continue(())),
    })?;
    for folder in export.folders(mailbox)? {
        export.messages(mailbox, folder.id, Uid(1), &mut |message| {
            compare(message.meta.internal_date, message.body, Presence::There)
        })?;
    }
    let space = mailbox_data::space(mailbox);
    for (content, presence) in contents.iter().zip(&mut presences) {
        let key = record_key(content);
        let records = store.read_records(group, &space, &RecordQuery::Get(vec![key.clone()]))?.records;
        match (*presence == Presence::Lacking, records.is_empty()) {
            (true, false) => *presence = Presence::Gone,
            (false, true) => unrecorded.push(key),
            _ => {}
        }
    }
    Ok((presences, unrecorded))
}
