//! Adds partitions to the cluster (partitions.proto).

use std::{sync::Arc, time::Duration};

use quorumail_access::groups::Groups;
use quorumail_consensus::GrowError;
use quorumail_opaque::async_impl;
use quorumail_proto::admin::{
    GrowPartitionsRequest, GrowPartitionsResponse,
    partitions_server::{Partitions, PartitionsServer},
};
use tonic::{Request, Response, Status};

/// For the directory to record a request; an election may come in between.
const GROW_TIMEOUT: Duration = Duration::from_secs(8);

/// The service of `partitions.proto`.
pub struct GrowthService {
    groups: Arc<Groups>,
}

impl GrowthService {
    /// The tonic service.
    pub fn server(groups: Arc<Groups>) -> PartitionsServer<Self> {
        PartitionsServer::new(Self { groups })
    }
}

#[async_impl]
impl Partitions for GrowthService {
    async fn grow(
        &self,
        request: Request<GrowPartitionsRequest>,
    ) -> Result<Response<GrowPartitionsResponse>, Status> {
        let partitions = request.into_inner().partitions;
        let grown = self.groups.consensus.grow(partitions, GROW_TIMEOUT).await;
        grown.map_err(|error| match &error {
            GrowError::Fewer { .. } | GrowError::TooMany(_) => Status::invalid_argument(error.to_string()),
            GrowError::Level(_) => Status::failed_precondition(error.to_string()),
            GrowError::Unavailable(_) => Status::unavailable(error.to_string()),
        })?;
        Ok(Response::new(GrowPartitionsResponse {}))
    }
}
