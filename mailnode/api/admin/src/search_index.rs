//! Starts and reports the rebuild of this node's full-text index (search_index.proto).

use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        SearchIndexRequest, SearchIndexStatus,
        search_index_server::{SearchIndex, SearchIndexServer},
    },
    message,
};
use quorumail_store::{Store, StoreError};
use tonic::{Request, Response, Status};

/// The service of `search_index.proto`.
pub struct SearchIndexService(Store);

impl SearchIndexService {
    /// The tonic service.
    pub fn server(store: Store) -> SearchIndexServer<Self> {
        SearchIndexServer::new(Self(store))
    }
}

#[async_impl]
impl SearchIndex for SearchIndexService {
    async fn manage_search_index(
        &self,
        request: Request<SearchIndexRequest>,
    ) -> Result<Response<SearchIndexStatus>, Status> {
        let (store, rebuild) = (self.0.clone(), request.into_inner().rebuild);
        let status = tokio::task::spawn_blocking(move || -> Result<_, StoreError> {
            rebuild.map(|is_on| store.set_search_rebuild(is_on)).transpose()?;
            // In this order, so that a rebuild which ends meanwhile is not reported as stopped with mail left.
            let is_rebuilding = store.is_rebuilding_search();
            let outdated_messages = store.outdated_search_messages()?;
            Ok(message!(SearchIndexStatus { is_rebuilding, outdated_messages }))
        });
        let status = status.await.map_err(|error| Status::internal(error.to_string()))?;
        status.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }
}
