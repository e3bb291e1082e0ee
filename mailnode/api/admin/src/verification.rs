//! Checks the cluster's history against a repository, and digests this node's replicas (verification.proto).

use std::{sync::Arc, time::Duration};

use quorumail_access::groups::Groups;
use quorumail_backup::{Cluster, Repository};
use quorumail_consensus::GroupId;
use quorumail_maintenance::{
    archiver::Archiver,
    digests::{self, BodyScan},
    history,
    mounted::Mounted,
};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        BodyHashes, BodyOwners, CheckHistoryRequest, DigestGroupProgress, DigestGroupRequest,
        GetGroupHistoryRequest, GetGroupHistoryResponse, HistoryFork, HistoryStatus, ListBodyHashesRequest,
        ListBodyOwnersRequest, MarkGroupRequest, MarkGroupResponse, RepairBodyRequest, RepairBodyResponse,
        ReserveAccountIdsRequest, ReserveAccountIdsResponse,
        verification_server::{Verification, VerificationServer},
    },
    message,
};
use quorumail_store::{
    BodyId, HISTORY_LEVEL, HistoryStep, MailboxId, MarkWatch, ReservedId, Store, StoreError,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::{AdminService, TIMEOUT, backup, failed, unreadable};

/// Replicas that a node digests at a time.
const DIGESTS_AT_ONCE: usize = 4;
/// For the mark to be proposed and to reach this replica.
const MARK_TIMEOUT: Duration = Duration::from_secs(30);
/// Between two messages that show the caller that the node is working.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// A repaired body is at most as large as a command.
const MAX_REQUEST_BYTES: usize = 96 << 20;

/// The service of `verification.proto`.
pub struct VerificationService {
    groups: Arc<Groups>,
    archiver: Archiver,
    cluster: String,
    mounted: Option<Mounted>,
    slots: Arc<Semaphore>,
    stop: CancellationToken,
}

impl VerificationService {
    /// The tonic service.
    pub fn server(admin: &AdminService) -> VerificationServer<Self> {
        Self::assemble(admin, None)
    }

    /// The tonic service of a node that records a declared fork in its mounted repository, unless the call names one.
    pub fn with_mounted(admin: &AdminService, mounted: Mounted) -> VerificationServer<Self> {
        Self::assemble(admin, Some(mounted))
    }

    fn assemble(admin: &AdminService, mounted: Option<Mounted>) -> VerificationServer<Self> {
        VerificationServer::new(Self {
            mounted,
            groups: Arc::clone(&admin.groups),
            archiver: admin.archiver.clone(),
            cluster: admin.cluster.clone(),
            slots: Arc::new(Semaphore::new(DIGESTS_AT_ONCE)),
            stop: admin.stop.clone(),
        })
        .max_decoding_message_size(MAX_REQUEST_BYTES)
    }

    fn group(&self, group: u32) -> Result<GroupId, Status> {
        if group > self.groups.partition_count() {
            return Err(Status::not_found(format!("there is no partition {group}")));
        }
        Ok(GroupId(group))
    }

    fn require_level(&self, subject: &str) -> Result<(), Status> {
        if self.groups.consensus.level() < HISTORY_LEVEL {
            let reason = format!("{subject} needs format level {HISTORY_LEVEL}; finish the upgrade");
            return Err(Status::failed_precondition(reason));
        }
        Ok(())
    }

    fn held(&self, group: u32) -> Result<(), Status> {
        if !self.groups.consensus.holds(GroupId(group)) {
            return Err(Status::not_found(format!("this node has no replica of group {group}")));
        }
        Ok(())
    }

    /// Reads this node's replica once it is current.
    async fn read<T: Send + 'static>(
        &self,
        group: u32,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Status> {
        self.held(group)?;
        let current = self.groups.consensus.catch_up(GroupId(group), TIMEOUT).await;
        current.map_err(|error| Status::unavailable(error.to_string()))?;
        let store = self.groups.store.clone();
        let result = tokio::task::spawn_blocking(move || work(&store)).await;
        result
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::data_loss(error.to_string()))
    }
}

fn mark_id(bytes: &[u8]) -> Result<u128, Status> {
    bytes.try_into().map(u128::from_be_bytes).map_err(|_| Status::invalid_argument("a mark has 16 bytes"))
}

async fn digest(
    store: Store,
    watch: MarkWatch,
    request: DigestGroupRequest,
    scan: Arc<BodyScan>,
) -> Result<DigestGroupProgress, Status> {
    let capture = tokio::time::timeout(MARK_TIMEOUT, watch.wait(request.group)).await;
    let capture = capture.map_err(|_| Status::unavailable("the mark did not reach this replica in time"))?;
    drop(watch);
    let report =
        digests::examine_with(&store, request.group, capture, request.read_bodies.then(|| Arc::clone(&scan)))
            .await
            .map_err(Status::data_loss)?;
    Ok(message!(DigestGroupProgress {
        digest: report.digest.encode(),
        repaired_bodies: report.repaired,
        bad_bodies: report.bad.into_iter().map(|body| body.0).collect(),
        intact_below: scan.intact_below().0,
        has_unread_bodies: report.has_unread_bodies,
        read_micros: u64::try_from(report.read_time.as_micros()).unwrap_or(u64::MAX),
    }))
}

#[async_impl]
impl Verification for VerificationService {
    type DigestGroupStream = ReceiverStream<Result<DigestGroupProgress, Status>>;

    async fn check_history(
        &self,
        request: Request<CheckHistoryRequest>,
    ) -> Result<Response<HistoryStatus>, Status> {
        let CheckHistoryRequest { repository: given, abandon, .. } = request.into_inner();
        let mut opened = None;
        if let Some(given) = given {
            let repository = Repository::open(backup::repository(Some(given))?).await;
            let repository = repository.map_err(|error| backup::refused(&error))?;
            let checked = history::check(&self.groups, &self.cluster, &repository, None).await;
            if let Some(group) = checked.map_err(|error| backup::refused(&error))?.unchecked.first() {
                return Err(Status::unavailable(format!("group {group} does not respond")));
            }
            opened = Some(repository);
        }
        if !abandon.is_empty() {
            self.require_level("a new history")?;
            if let Some(mounted) = self.mounted.as_ref().filter(|_| opened.is_none()) {
                history::abandon_in_mounted(&self.groups, &abandon, mounted).await;
            }
            history::abandon(&self.groups, &abandon, opened.as_ref()).await.map_err(Status::unavailable)?;
        }
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let directory = self.groups.directory();
        let fork = directory.fork().map(|fork| {
            message!(HistoryFork {
                predecessor: Cluster::uid_of(&self.cluster, fork.predecessor.0),
                found_at: fork.at.0,
                renewed: fork.is_renewed,
            })
        });
        let cluster = Cluster::uid_of(&self.cluster, directory.founding().map_or(0, |founding| founding.0));
        let (archive_location, archive_repository) = self.archiver.destination().unwrap_or_default();
        Ok(Response::new(message!(HistoryStatus { cluster, fork, archive_location, archive_repository })))
    }

    async fn get_group_history(
        &self,
        request: Request<GetGroupHistoryRequest>,
    ) -> Result<Response<GetGroupHistoryResponse>, Status> {
        let history = history::read(&self.groups, self.group(request.into_inner().group)?).await;
        let history = history.map_err(Status::unavailable)?.encode();
        Ok(Response::new(message!(GetGroupHistoryResponse { history })))
    }

    async fn digest_group(
        &self,
        request: Request<DigestGroupRequest>,
    ) -> Result<Response<Self::DigestGroupStream>, Status> {
        let request = request.into_inner();
        self.held(request.group)?;
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        let slot =
            slot.map_err(|_| Status::resource_exhausted("other verifications are running on this node"))?;
        let watch = self.groups.store.watch_marks(Some(mark_id(&request.mark)?));
        // The verification will wait for the mark in the archive.
        self.archiver.hurry();
        let limit = request.read_limit_micros.map(Duration::from_micros);
        let scan = Arc::new(BodyScan::new(BodyId(request.read_from), limit));
        let (work, stop) =
            (digest(self.groups.store.clone(), watch, request, Arc::clone(&scan)), self.stop.clone());
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let heartbeat = || message!(DigestGroupProgress { intact_below: scan.intact_below().0 });
            let heartbeats = async {
                while sender.send(Ok(heartbeat())).await.is_ok() {
                    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                }
            };
            let result = tokio::select! {
                result = work => result,
                () = stop.cancelled() => Err(Status::unavailable("this node is shutting down")),
                () = heartbeats => return,
                () = sender.closed() => return,
            };
            drop(slot);
            // The caller may have disconnected at the last moment.
            let _ = sender.send(result).await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn mark_group(
        &self,
        request: Request<MarkGroupRequest>,
    ) -> Result<Response<MarkGroupResponse>, Status> {
        self.require_level("a verification")?;
        let MarkGroupRequest { group, mark, .. } = request.into_inner();
        let step = HistoryStep::Mark { id: mark_id(&mark)? };
        history::propose(&self.groups, self.group(group)?, step).await.map_err(failed)?;
        Ok(Response::new(MarkGroupResponse::default()))
    }

    async fn list_body_hashes(
        &self,
        request: Request<ListBodyHashesRequest>,
    ) -> Result<Response<BodyHashes>, Status> {
        let ListBodyHashesRequest { group, from, .. } = request.into_inner();
        let page = self.read(group, move |store| store.body_hashes(group, BodyId(from))).await?;
        let mut reply = message!(BodyHashes { next: page.next.map(|next| next.0) });
        for (id, _, hash) in page.bodies {
            if let Some(hash) = hash {
                reply.bodies.push(id.0);
                reply.hashes.extend_from_slice(&hash.0);
            }
        }
        Ok(Response::new(reply))
    }

    async fn list_body_owners(
        &self,
        request: Request<ListBodyOwnersRequest>,
    ) -> Result<Response<BodyOwners>, Status> {
        let ListBodyOwnersRequest { group, bodies, .. } = request.into_inner();
        let bodies = bodies.into_iter().map(BodyId).collect();
        let owners = self.read(group, move |store| store.body_owners(group, &bodies)).await?;
        let mailboxes = owners.into_iter().map(|mailbox| mailbox.0).collect();
        Ok(Response::new(message!(BodyOwners { mailboxes })))
    }

    async fn repair_body(
        &self,
        request: Request<RepairBodyRequest>,
    ) -> Result<Response<RepairBodyResponse>, Status> {
        let RepairBodyRequest { group, body, content, .. } = request.into_inner();
        let repair = move |store: &Store| store.replace_body(group, BodyId(body), content.into());
        if !self.read(group, repair).await? {
            return Err(Status::failed_precondition("this replica has no local body with that hash"));
        }
        Ok(Response::new(RepairBodyResponse::default()))
    }

    async fn reserve_account_ids(
        &self,
        request: Request<ReserveAccountIdsRequest>,
    ) -> Result<Response<ReserveAccountIdsResponse>, Status> {
        self.require_level("reserving an id")?;
        let mut accounts = Vec::new();
        for (id, address) in request.into_inner().addresses {
            let address = address.parse().map_err(|_| Status::invalid_argument("an address is invalid"))?;
            accounts.push(ReservedId { address, id: MailboxId(id) });
        }
        accounts.sort_by_key(|account| account.id);
        history::propose(&self.groups, GroupId(0), HistoryStep::ReserveIds { accounts })
            .await
            .map_err(failed)?;
        Ok(Response::new(ReserveAccountIdsResponse::default()))
    }
}
