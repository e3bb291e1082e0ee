//! The admin gRPC service, which the operator, the CLI and `quorumail dev` call (port 9443, mutual TLS).
//!
//! Any node answers for the whole cluster. `admin.proto` documents the calls; `quorumail-server` binds the port.

pub mod access;
pub mod accounts;
mod archive;
pub mod backup;
pub mod changes;
pub mod collections;
mod deleted_mail;
pub mod deliverability;
pub mod desk;
mod directory;
mod export;
mod export_deleted;
pub mod extension;
mod former_holder;
mod gaps;
pub mod growth;
mod import;
pub mod inspect;
pub mod keep;
pub mod list_digests;
pub mod list_entries;
mod lists;
pub mod locales;
mod mailbox;
pub mod mailbox_data;
pub mod mailbox_policies;
pub mod metrics;
pub mod migration;
pub mod moves;
mod ordered_import;
pub mod passkeys;
pub mod problems;
pub mod quarantine;
mod queue;
pub mod recall;
pub mod references;
pub mod remote;
pub mod removals;
pub mod renames;
pub mod reports;
pub mod retained;
pub mod rules;
pub mod salvage;
pub mod search_index;
pub mod sharing;
pub mod sign_in;
pub mod skips;
pub mod sso;
mod status;
pub mod takeover;
pub mod trace;
pub mod verification;

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use quorumail_access::{
    auth::Authenticator,
    disk::Disk,
    groups::{CommandFailure, Groups, QueryFailure},
    signer::Signer,
};
use quorumail_filter::Filters;
use quorumail_lists::Lists;
use quorumail_maintenance::{archiver::Archiver, repairer::Repairer, scrubber};
use quorumail_message::{Address, Domain};
use quorumail_net::{
    tls::{InternalTls, PublicTls},
    topology,
};
use quorumail_opaque::async_impl;
use quorumail_pipeline::metrics::{DeliveryMetrics, VerdictMetrics};
use quorumail_proto::admin::{
    ActOnListRequest, ActOnListResponse, ActOnQueueRequest, ActOnQueueResponse, ApplyDirectoryRequest,
    ApplyDirectoryResponse, ArchiveRequest, ArchiveStatus, BackupGroupRequest, ClusterStatus, DirectoryEntry,
    ExpectAccountsRequest, ExpectAccountsResponse, ExportMailboxRequest, FindImportedRequest,
    FindImportedResponse, GetClusterStatusRequest, GetHeldPostRequest, GetHeldPostResponse, GetListsRequest,
    GetListsResponse, GetNodeStatusRequest, GetUsageRequest, GetUsageResponse, HandOverRequest,
    HandOverResponse, ImportItem, ListDeletedMailboxesRequest, ListDeletedMailboxesResponse,
    ListDeletedRequest, ListDeletedResponse, ListDirectoryRequest, ListQueueRequest, ListQueueResponse,
    NodeStatus, ReconfigureRequest, ReconfigureResponse, RestoreListMembersRequest,
    RestoreListMembersResponse, RestoreListPostRequest, RestoreListPostResponse, RestoreQueueEntryRequest,
    RestoreQueueEntryResponse, UndeleteRequest, UndeleteResponse,
    admin_server::{Admin, AdminServer},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

pub use crate::queue::{review::ReviewService, sweep::QueueSweepService};
use crate::{backup::Backups, gaps::Gaps};

/// Largest request: a batch of directory changes.
const MAX_REQUEST: usize = 16 * 1024 * 1024;
/// For a command or a query of one group.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds of the time that a caller may give to hand over.
const MAX_HAND_OVER: Duration = Duration::from_secs(600);
/// For how long after that no leads are taken, if the node is not ended.
const ASIDE: Duration = Duration::from_secs(300);
/// When the caller names none.
const HAND_OVER: Duration = Duration::from_secs(10);

/// Whether the node can serve mail, and if not why.
pub type Readiness = Result<(), String>;

/// What the service is made of.
pub struct AdminService {
    /// All groups.
    pub groups: Arc<Groups>,
    /// Mailing lists.
    pub lists: Arc<Lists>,
    /// Knows last log-ins.
    pub auth: Arc<Authenticator>,
    /// Whether the node is ready.
    pub ready: watch::Receiver<Readiness>,
    /// This node.
    pub node: u64,
    /// For channels to peers.
    pub tls: Arc<InternalTls>,
    /// Room for mail that is imported.
    pub disk: Arc<Disk>,
    /// This host's name in reports.
    pub hostname: Domain,
    /// Signs reports.
    pub signer: Arc<Signer>,
    /// Name of the cluster; one that is lost and founded anew has it again.
    pub cluster: String,
    /// Ships what is committed here.
    pub archiver: Archiver,
    /// Bounds the backups made here.
    pub backups: Arc<Backups>,
    /// Certificates of SMTP and IMAP.
    pub public_tls: Arc<PublicTls>,
    /// Knows what is rotten and not repaired yet.
    pub repairer: Arc<Repairer>,
    /// The same of the log.
    pub scrub: Arc<scrubber::Totals>,
    /// Knows what was delivered.
    pub metrics: Arc<DeliveryMetrics>,
    /// Counts the messages stored in mailboxes.
    pub verdicts: VerdictMetrics,
    /// Knows the results of the filter probes.
    pub filters: Arc<Filters>,
    /// Ends what takes long.
    pub stop: CancellationToken,
}

impl AdminService {
    /// The tonic service.
    pub fn into_server(self) -> AdminServer<Self> {
        AdminServer::new(self).max_decoding_message_size(MAX_REQUEST)
    }

    /// What the cluster is called in repositories of backups.
    async fn cluster_uid(&self, within: Duration) -> Result<String, Status> {
        let founding = self.groups.founding(within).await.map_err(failed)?;
        Ok(quorumail_backup::Cluster::uid_of(&self.cluster, founding.0))
    }
}

fn parse_address(text: &str) -> Result<Address, Status> {
    text.parse().map_err(|error| Status::invalid_argument(format!("{text:?}: {error}")))
}

fn unreadable(failure: QueryFailure) -> Status {
    Status::unavailable(failure.to_string())
}

fn failed(failure: CommandFailure) -> Status {
    match failure {
        CommandFailure::Refused(refusal) => Status::failed_precondition(refusal.to_string()),
        CommandFailure::Unavailable(reason) => Status::unavailable(reason),
    }
}

#[async_impl]
impl Admin for AdminService {
    type ListDirectoryStream = Pin<Box<dyn Stream<Item = Result<DirectoryEntry, Status>> + Send>>;
    type BackupGroupStream = backup::ProgressStream;

    type ExportMailboxStream = export::Items;
    type ImportMailboxStream = import::Answers;

    async fn apply_directory(
        &self,
        request: Request<ApplyDirectoryRequest>,
    ) -> Result<Response<ApplyDirectoryResponse>, Status> {
        let changes = request.into_inner().changes.into_iter().map(Into::into).collect();
        let results = directory::apply(&self.groups, changes).await;
        Ok(Response::new(ApplyDirectoryResponse { results }))
    }

    async fn expect_accounts(
        &self,
        request: Request<ExpectAccountsRequest>,
    ) -> Result<Response<ExpectAccountsResponse>, Status> {
        directory::expect(&self.groups, request.into_inner().seconds).await?;
        Ok(Response::new(ExpectAccountsResponse {}))
    }

    async fn list_directory(
        &self,
        _: Request<ListDirectoryRequest>,
    ) -> Result<Response<Self::ListDirectoryStream>, Status> {
        self.groups.directory_is_current().await.map_err(unreadable)?;
        let entries = directory::list(&self.groups.directory());
        Ok(Response::new(Box::pin(futures::stream::iter(entries.into_iter().map(Ok)))))
    }

    async fn get_usage(
        &self,
        request: Request<GetUsageRequest>,
    ) -> Result<Response<GetUsageResponse>, Status> {
        let mut gaps = Gaps::of(&request);
        let usage =
            directory::usage(&self.groups, &self.auth, &request.into_inner().addresses, &mut gaps).await?;
        let is_ready = self.ready.borrow().is_ok();
        gaps.respond(GetUsageResponse { usage }, is_ready)
    }

    async fn get_node_status(
        &self,
        _: Request<GetNodeStatusRequest>,
    ) -> Result<Response<NodeStatus>, Status> {
        Ok(Response::new(status::of_node(self)))
    }

    async fn get_cluster_status(
        &self,
        request: Request<GetClusterStatusRequest>,
    ) -> Result<Response<ClusterStatus>, Status> {
        Ok(Response::new(status::of_cluster(self, request.get_ref()).await))
    }

    async fn list_queue(
        &self,
        request: Request<ListQueueRequest>,
    ) -> Result<Response<ListQueueResponse>, Status> {
        let mut gaps = Gaps::of(&request);
        let entries = queue::list(&self.groups, request.into_inner(), &mut gaps).await?;
        let is_ready = self.ready.borrow().is_ok();
        gaps.respond(ListQueueResponse { entries }, is_ready)
    }

    async fn act_on_queue(
        &self,
        request: Request<ActOnQueueRequest>,
    ) -> Result<Response<ActOnQueueResponse>, Status> {
        let changed = queue::act(self, request.into_inner()).await?;
        Ok(Response::new(ActOnQueueResponse { changed }))
    }

    async fn list_deleted(
        &self,
        request: Request<ListDeletedRequest>,
    ) -> Result<Response<ListDeletedResponse>, Status> {
        deleted_mail::list(&self.groups, request.into_inner()).await.map(Response::new)
    }

    async fn undelete(
        &self,
        request: Request<UndeleteRequest>,
    ) -> Result<Response<UndeleteResponse>, Status> {
        deleted_mail::undelete(&self.groups, request.into_inner()).await.map(Response::new)
    }

    async fn find_imported(
        &self,
        request: Request<FindImportedRequest>,
    ) -> Result<Response<FindImportedResponse>, Status> {
        import::find(&self.groups, request.into_inner()).await.map(Response::new)
    }

    async fn list_deleted_mailboxes(
        &self,
        request: Request<ListDeletedMailboxesRequest>,
    ) -> Result<Response<ListDeletedMailboxesResponse>, Status> {
        let mailboxes = deleted_mail::mailboxes(&self.groups, request.get_ref()).await?;
        Ok(Response::new(ListDeletedMailboxesResponse { mailboxes }))
    }

    async fn get_lists(
        &self,
        request: Request<GetListsRequest>,
    ) -> Result<Response<GetListsResponse>, Status> {
        let lists = lists::states(&self.lists, request.into_inner()).await?;
        Ok(Response::new(GetListsResponse { lists }))
    }

    async fn get_held_post(
        &self,
        request: Request<GetHeldPostRequest>,
    ) -> Result<Response<GetHeldPostResponse>, Status> {
        lists::held(&self.lists, request.into_inner()).await.map(Response::new)
    }

    async fn act_on_list(
        &self,
        request: Request<ActOnListRequest>,
    ) -> Result<Response<ActOnListResponse>, Status> {
        let changed = lists::act(&self.lists, request.into_inner()).await?;
        Ok(Response::new(ActOnListResponse { changed }))
    }

    async fn restore_list_members(
        &self,
        request: Request<RestoreListMembersRequest>,
    ) -> Result<Response<RestoreListMembersResponse>, Status> {
        let restored = lists::restore_members(&self.lists, request.into_inner()).await?;
        Ok(Response::new(RestoreListMembersResponse { restored }))
    }

    async fn restore_list_post(
        &self,
        request: Request<Streaming<RestoreListPostRequest>>,
    ) -> Result<Response<RestoreListPostResponse>, Status> {
        let added = lists::restore_post(&self.lists, request.into_inner()).await?;
        Ok(Response::new(RestoreListPostResponse { added }))
    }

    async fn hand_over(
        &self,
        request: Request<HandOverRequest>,
    ) -> Result<Response<HandOverResponse>, Status> {
        let within = match request.into_inner().timeout_seconds {
            0 => HAND_OVER,
            seconds => Duration::from_secs(seconds.into()).min(MAX_HAND_OVER),
        };
        let remaining = self.groups.consensus.step_aside(within, ASIDE).await;
        Ok(Response::new(HandOverResponse { remaining: u32::try_from(remaining).unwrap_or(u32::MAX) }))
    }

    async fn reconfigure(
        &self,
        request: Request<ReconfigureRequest>,
    ) -> Result<Response<ReconfigureResponse>, Status> {
        let topology = request.into_inner().topology;
        let topology = topology.ok_or_else(|| Status::invalid_argument("the topology is missing"))?;
        let changed = self
            .groups
            .consensus
            .reconfigure(topology::from_admin(topology))
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let generation = self.groups.consensus.watch_topology().borrow().generation;
        Ok(Response::new(ReconfigureResponse { changed, generation }))
    }

    async fn backup_group(
        &self,
        request: Request<BackupGroupRequest>,
    ) -> Result<Response<Self::BackupGroupStream>, Status> {
        let cluster = self.cluster_uid(TIMEOUT).await?;
        let told = self.backups.begin(&self.groups, &cluster, request.into_inner(), self.stop.clone());
        Ok(Response::new(told.await?))
    }

    async fn archive(&self, request: Request<ArchiveRequest>) -> Result<Response<ArchiveStatus>, Status> {
        let request = request.into_inner();
        // Whoever only asks or ends it need not wait for a majority.
        let cluster = match request.repository {
            Some(_) => self.cluster_uid(TIMEOUT).await?,
            None => String::new(),
        };
        archive::archive(&self.archiver, &cluster, request).map(Response::new)
    }

    async fn restore_queue_entry(
        &self,
        request: Request<Streaming<RestoreQueueEntryRequest>>,
    ) -> Result<Response<RestoreQueueEntryResponse>, Status> {
        let added = backup::restore_queue_entry(&self.groups, request.into_inner()).await?;
        Ok(Response::new(RestoreQueueEntryResponse { added }))
    }

    async fn export_mailbox(
        &self,
        request: Request<ExportMailboxRequest>,
    ) -> Result<Response<Self::ExportMailboxStream>, Status> {
        Ok(Response::new(export::run(self, request.into_inner()).await?))
    }

    async fn import_mailbox(
        &self,
        request: Request<Streaming<ImportItem>>,
    ) -> Result<Response<Self::ImportMailboxStream>, Status> {
        Ok(Response::new(import::run(self, request.into_inner()).await?))
    }
}
