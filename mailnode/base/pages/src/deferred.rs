//! Routes that are added to a listener after it has started, because they need a running node.

use std::sync::{Arc, OnceLock};

use axum::{
    Router,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{Html, IntoResponse, Response},
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio_util::sync::CancellationToken;

const UNAVAILABLE_PAGE: &str = "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
    <meta name=\"viewport\" content=\"width=device-width\"><title>Temporarily unavailable</title>\
    <h1>Temporarily unavailable</h1><p>This server is starting or stopping. Try again in a moment.</p></html>\n";

/// Answers 503 until it is opened, and again once it is stopped.
#[derive(Default)]
pub struct DeferredRoutes(OnceLock<(TowerToHyperService<Router>, CancellationToken)>);

impl DeferredRoutes {
    /// Serves `router` until `stop` is cancelled. Only the first call has an effect.
    pub fn open(&self, router: Router, stop: CancellationToken) {
        let _ = self.0.set((TowerToHyperService::new(router.with_state(())), stop));
    }

    /// `router`, with these routes for every path that it does not have.
    pub fn behind(self: Arc<Self>, router: Router) -> Router {
        router.fallback_service(axum::routing::any(dispatch).with_state::<()>(self))
    }
}

async fn dispatch(State(routes): State<Arc<DeferredRoutes>>, request: Request) -> Response {
    let Some((router, _)) = routes.0.get().filter(|(_, stop)| !stop.is_cancelled()) else {
        let headers = [(header::RETRY_AFTER, "2"), (header::CACHE_CONTROL, "no-store")];
        return (StatusCode::SERVICE_UNAVAILABLE, headers, Html(UNAVAILABLE_PAGE)).into_response();
    };
    let Ok(response) = router.call(request).await;
    response
}
