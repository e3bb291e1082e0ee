//! Demotes the cluster, and lists the accounts that it has inherited (takeover.proto).

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, DIRECTORY, Groups};
use quorumail_consensus::GroupId;
use quorumail_maintenance::{archiver::Archiver, demotion};
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    AccountIds, DemoteRequest, DemoteResponse, DemotionStatus, DkimKey, GetDemotionRequest,
    GetDkimKeysRequest, GetDkimKeysResponse, ListAccountIdsRequest, ListStagedBodiesRequest,
    ListStagedBodiesResponse,
    dkim_key::Algorithm,
    takeover_server::{Takeover, TakeoverServer},
};
use quorumail_store::{ACCOUNTS_LEVEL, DkimAlgorithm, TakeoverState};
use tonic::{Request, Response, Status};

use crate::{AdminService, failed, unreadable};

/// For reading the fence before a demotion is cancelled.
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The service of `takeover.proto`.
pub struct TakeoverService {
    groups: Arc<Groups>,
    archiver: Archiver,
}

impl TakeoverService {
    /// The tonic service.
    pub fn server(admin: &AdminService) -> TakeoverServer<Self> {
        TakeoverServer::new(Self { groups: Arc::clone(&admin.groups), archiver: admin.archiver.clone() })
    }

    /// Records a fence that was written since the archiver last looked.
    async fn check_fence(&self) -> Result<(), Status> {
        let reason = match tokio::time::timeout(FENCE_TIMEOUT, self.archiver.read_fence()).await {
            Ok(Ok(None)) => return Ok(()),
            Ok(Ok(successor)) => {
                return demotion::request(&self.groups, true, successor).await.map_err(failed);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the repository does not respond".to_owned(),
        };
        Err(Status::failed_precondition(format!(
            "the standby may have been promoted ({reason}); if you are sure that it was not, stop the archive and try again"
        )))
    }
}

#[async_impl]
impl Takeover for TakeoverService {
    async fn demote(&self, request: Request<DemoteRequest>) -> Result<Response<DemoteResponse>, Status> {
        if self.groups.consensus.level() < ACCOUNTS_LEVEL {
            let reason = format!("a demotion needs format level {ACCOUNTS_LEVEL}; finish the upgrade");
            return Err(Status::failed_precondition(reason));
        }
        let cancel = request.into_inner().cancel;
        if cancel {
            self.check_fence().await?;
        }
        demotion::request(&self.groups, !cancel, None).await.map_err(failed)?;
        Ok(Response::new(DemoteResponse {}))
    }

    async fn get_demotion(&self, _: Request<GetDemotionRequest>) -> Result<Response<DemotionStatus>, Status> {
        let (record, is_copied) = demotion::progress(&self.groups).await.map_err(failed)?;
        let demoted = record.as_ref().is_some_and(|record| record.is_sealed);
        let successor = record.and_then(|record| record.successor).unwrap_or_default();
        Ok(Response::new(DemotionStatus {
            demoted,
            sealed: demoted && is_copied,
            successor,
            now: groups::now().0,
        }))
    }

    async fn list_account_ids(
        &self,
        _: Request<ListAccountIdsRequest>,
    ) -> Result<Response<AccountIds>, Status> {
        let read =
            self.groups.read_local(DIRECTORY, crate::TIMEOUT, |store| store.succession(DIRECTORY.0)).await;
        let read = read.map_err(|error| Status::unavailable(error.to_string()))?;
        let read =
            read.ok_or_else(|| Status::unavailable("this node has no replica of the directory yet"))?;
        let succession = read.map_err(|error| Status::unavailable(error.to_string()))?;
        let directory = self.groups.directory();
        let mailboxes = directory.mailboxes().into_iter().map(|record| (record.id.0, record.address.key()));
        let lists = directory.lists().into_iter().map(|record| (record.id.0, record.address.key()));
        let last_inherited = directory.fork().map(|fork| fork.last_mailbox);
        let last_inherited = last_inherited.or(succession.map(|known| known.last_mailbox)).unwrap_or(0);
        let holders = directory.mailboxes().into_iter().filter_map(|record| {
            let holder =
                quorumail_proto::MailboxSettings::from_extension(&directory.extension(record.id)).holder;
            (!holder.is_empty()).then(|| (record.address.key(), holder))
        });
        let (addresses, holders) = (mailboxes.chain(lists).collect(), holders.collect());
        Ok(Response::new(AccountIds { addresses, last_inherited, holders }))
    }

    async fn list_staged_bodies(
        &self,
        request: Request<ListStagedBodiesRequest>,
    ) -> Result<Response<ListStagedBodiesResponse>, Status> {
        let partition = request.into_inner().partition;
        if !(1..=self.groups.partition_count()).contains(&partition) {
            return Err(Status::invalid_argument(format!("there is no partition {partition}")));
        }
        let query = Bytes::from_static(TakeoverState::QUERY);
        let reply =
            self.groups.query_bytes(GroupId(partition), query, crate::TIMEOUT).await.map_err(unreadable)?;
        let state = TakeoverState::decode(&reply).map_err(Status::unavailable)?;
        let bodies = state.succession.into_iter().flat_map(|known| known.staged).map(|body| body.0).collect();
        Ok(Response::new(ListStagedBodiesResponse { bodies }))
    }

    async fn get_dkim_keys(
        &self,
        request: Request<GetDkimKeysRequest>,
    ) -> Result<Response<GetDkimKeysResponse>, Status> {
        self.groups.directory_is_current().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let domain = request.into_inner().domain.parse::<quorumail_message::Domain>().ok();
        let keys = domain.and_then(|domain| self.groups.directory().dkim_keys(&domain)).unwrap_or_default();
        let keys = keys.iter().map(|key| {
            let algorithm = match key.algorithm {
                DkimAlgorithm::Rsa => Algorithm::Rsa,
                DkimAlgorithm::Ed25519 => Algorithm::Ed25519,
            };
            DkimKey {
                selector: key.selector.clone(),
                algorithm: algorithm.into(),
                private_key: key.private.to_vec(),
            }
        });
        Ok(Response::new(GetDkimKeysResponse { keys: keys.collect() }))
    }
}
