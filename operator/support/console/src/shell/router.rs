//! Builds the router from the route list, with the guard in front of every handler.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::DefaultBodyLimit,
    http::{Method, StatusCode, Uri},
    middleware,
    response::{IntoResponse, Redirect, Response},
};
use quorumail_desk::Desks;
use quorumail_pages::response::{Policy, secure};
use tokio::sync::Semaphore;

use super::{
    body::Budget,
    error::PageError,
    guard::guard,
    page::Page,
    route::{Route, Rule},
    server::Settings,
    session::Sessions,
    throttle::Throttle,
};

/// Actions that run at the same time, including those whose client has gone.
const MAX_ACTIONS: usize = 256;

/// The state that all requests share.
pub(super) struct Console {
    pub(super) desks: Arc<dyn Desks>,
    pub(super) settings: Settings,
    pub(super) rules: Vec<Rule>,
    pub(super) sessions: Sessions,
    pub(super) bodies: Budget,
    pub(super) actions: Arc<Semaphore>,
    /// Failed logins.
    pub(super) logins: Throttle,
    /// Failed logins in the audit trail, from all clients together: strangers must not be able to flood it.
    pub(super) audited_refusals: Throttle,
    /// Public forms that were sent, and webhook calls that were refused.
    pub(super) forms: Throttle,
}

pub(super) fn build(routes: Vec<Route>, desks: Arc<dyn Desks>, settings: Settings) -> Router {
    let console = Arc::new(Console {
        desks,
        settings,
        rules: routes.iter().map(|route| route.rule.clone()).collect(),
        sessions: Sessions::default(),
        bodies: Budget::default(),
        actions: Arc::new(Semaphore::new(MAX_ACTIONS)),
        logins: Throttle::new(10, Duration::from_secs(30)),
        audited_refusals: Throttle::new(20, Duration::from_secs(300)),
        forms: Throttle::new(30, Duration::from_secs(10)),
    });
    let mut router = Router::new().route("/healthz", axum::routing::get(async || "ok\n"));
    for Route { rule, handler } in routes {
        let path = rule.path;
        let guard = middleware::from_fn_with_state((Arc::clone(&console), rule), guard);
        router = router.route(path, handler.route_layer(guard));
    }
    router
        .method_not_allowed_fallback(|uri: Uri| async move {
            let message = "This address cannot be opened this way. Go back and use the button on the page.";
            PageError::new(StatusCode::METHOD_NOT_ALLOWED, message).show(&Page::new(uri))
        })
        .fallback(move |uri: Uri| async move { not_found(&console, uri) })
        // The guard enforces each route's own limit.
        .layer(DefaultBodyLimit::disable())
        .layer(middleware::map_response(with_security_headers))
}

async fn with_security_headers(response: Response) -> Response {
    let isolation = [
        ("strict-transport-security", "max-age=31536000"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ];
    (isolation, secure(response, Policy::IMAGES)).into_response()
}

/// Adds a forgotten trailing slash.
fn not_found(console: &Console, uri: Uri) -> Response {
    let with_slash = format!("{}/", uri.path());
    if console
        .rules
        .iter()
        .any(|rule| rule.method == Method::GET && rule.path == with_slash && rule.path != "/")
    {
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        return Redirect::to(&(with_slash + &query)).into_response();
    }
    PageError::not_found("There is no page at this address.").show(&Page::new(uri))
}
