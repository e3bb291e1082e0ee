//! The gRPC service for support desks. `desk.proto` documents the calls.

mod activity;
mod mail;
mod records;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use quorumail_access::groups::{self, Groups};
use quorumail_consensus::GroupId;
use quorumail_opaque::async_impl;
use quorumail_pipeline::Pipeline;
use quorumail_proto::admin::{
    AppendDeskMailRequest, CommitRecordsRequest, CommitRecordsResponse, DeskMessage, FetchDeskMailRequest,
    FetchDeskMailResponse, GetNodeActivityRequest, ListDeskMailRequest, ListDeskMailResponse, NodeActivity,
    ReadRecordsRequest, RecordPage, SubmitDeskMailRequest, SubmitDeskMailResponse,
    desk_store_server::{DeskStore, DeskStoreServer},
};
use quorumail_store::{TAGGED_LEVEL, Timestamp};
use tonic::{Request, Response, Status};

/// Largest request: a message with its attachments.
const MAX_REQUEST_BYTES: usize = 65 << 20;
/// How long a call waits for a new cluster to reach the format level.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
const LEVEL_INTERVAL: Duration = Duration::from_millis(100);

/// Serves the records and the mail of support desks.
pub struct DeskService {
    groups: Arc<Groups>,
    pipeline: Arc<OnceLock<Arc<Pipeline>>>,
    started: Timestamp,
}

impl DeskService {
    /// The tonic service. Calls that store mail are unavailable until `pipeline` is set.
    pub fn server(groups: Arc<Groups>, pipeline: Arc<OnceLock<Arc<Pipeline>>>) -> DeskStoreServer<Self> {
        DeskStoreServer::new(Self { groups, pipeline, started: groups::now() })
            .max_decoding_message_size(MAX_REQUEST_BYTES)
    }

    /// The groups, once all nodes know desks.
    async fn groups(&self) -> Result<&Groups, Status> {
        let raised = async {
            while self.groups.consensus.level() < TAGGED_LEVEL {
                tokio::time::sleep(LEVEL_INTERVAL).await;
            }
        };
        tokio::time::timeout(LEVEL_TIMEOUT, raised).await.map_err(|_| {
            Status::unavailable(format!(
                "the support desk needs format level {TAGGED_LEVEL}; start all nodes and finish the upgrade"
            ))
        })?;
        Ok(&self.groups)
    }

    async fn pipeline(&self) -> Result<&Pipeline, Status> {
        self.groups().await?;
        self.pipeline.get().map(Arc::as_ref).ok_or_else(|| Status::unavailable("this node is starting"))
    }
}

/// The name of a desk's record space, and its partition.
fn space(groups: &Groups, desk: &str) -> Result<(String, GroupId), Status> {
    let name = crate::parse_address(desk)?.key();
    let group = quorumail_access::support::partition_of(groups, &name);
    Ok((name, group))
}

fn parse_id(bytes: &[u8]) -> Result<u128, Status> {
    bytes
        .try_into()
        .map(u128::from_be_bytes)
        .map_err(|_| Status::invalid_argument("the id must have 16 bytes"))
}

fn unexpected() -> Status {
    Status::internal("the partition returned an unexpected response")
}

#[async_impl]
impl DeskStore for DeskService {
    async fn read_records(
        &self,
        request: Request<ReadRecordsRequest>,
    ) -> Result<Response<RecordPage>, Status> {
        records::read(self.groups().await?, request.into_inner()).await.map(Response::new)
    }

    async fn commit_records(
        &self,
        request: Request<CommitRecordsRequest>,
    ) -> Result<Response<CommitRecordsResponse>, Status> {
        records::commit(self.groups().await?, request.into_inner()).await.map(Response::new)
    }

    async fn list_desk_mail(
        &self,
        request: Request<ListDeskMailRequest>,
    ) -> Result<Response<ListDeskMailResponse>, Status> {
        mail::list(self.groups().await?, request.into_inner()).await.map(Response::new)
    }

    async fn fetch_desk_mail(
        &self,
        request: Request<FetchDeskMailRequest>,
    ) -> Result<Response<FetchDeskMailResponse>, Status> {
        mail::fetch(self.groups().await?, request.into_inner()).await.map(Response::new)
    }

    async fn append_desk_mail(
        &self,
        request: Request<AppendDeskMailRequest>,
    ) -> Result<Response<DeskMessage>, Status> {
        mail::append(self.pipeline().await?, request.into_inner()).await.map(Response::new)
    }

    async fn submit_desk_mail(
        &self,
        request: Request<SubmitDeskMailRequest>,
    ) -> Result<Response<SubmitDeskMailResponse>, Status> {
        mail::submit(self.pipeline().await?, request.into_inner()).await.map(Response::new)
    }

    async fn get_node_activity(
        &self,
        _: Request<GetNodeActivityRequest>,
    ) -> Result<Response<NodeActivity>, Status> {
        Ok(Response::new(activity::since(self.started)))
    }
}
