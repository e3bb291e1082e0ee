//! Reports the bodies that this node reads from the backup repository (remote.proto).

use quorumail_maintenance::remote::RemoteBodies;
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    RemoteStatus, RemoteStatusRequest,
    remote_bodies_server::{self, RemoteBodiesServer},
};
use tonic::{Request, Response, Status};

/// The service of `remote.proto`.
pub struct RemoteService(RemoteBodies);

impl RemoteService {
    /// The tonic service.
    pub fn server(remote: RemoteBodies) -> RemoteBodiesServer<Self> {
        RemoteBodiesServer::new(Self(remote))
    }
}

#[async_impl]
impl remote_bodies_server::RemoteBodies for RemoteService {
    async fn get_remote_status(
        &self,
        _: Request<RemoteStatusRequest>,
    ) -> Result<Response<RemoteStatus>, Status> {
        let status = self.0.status();
        let (reason, message) =
            status.problem.map(|problem| (problem.reason, problem.message)).unwrap_or_default();
        Ok(Response::new(RemoteStatus {
            counted: status.counted,
            remote_bodies: status.bodies,
            remote_bytes: status.bytes,
            pending_bytes: status.pending_bytes,
            copied_bytes: status.copied_bytes,
            repositories: status.repositories,
            reason: reason.to_owned(),
            message,
        }))
    }
}
