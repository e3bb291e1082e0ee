//! Sign-in at the identity provider: `/account/sso` sends the browser there, and it returns to the callback.

use std::sync::Arc;

use askama::Template;
use axum::{
    Router,
    extract::{Query, State},
    http::{HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorumail_access::auth::{Failure, Service};
use quorumail_oidc::FLOW_LIFETIME;
use quorumail_pages::cookie::Cookie;
use quorumail_session::{Denied, client_address, local_path, login_url};
use serde::Deserialize;

use crate::{
    origin::origin,
    portal::{Layout, PageError, Portal, render_with_status},
};

const CALLBACK_PATH: &str = "/account/sso/callback";
/// Holds `SECRET.NEXT`: the flow's secret, and the page to return to in base64.
const COOKIE: Cookie = Cookie::lax("__Host-quorumail-sso");
/// A session dates from the user's authentication at the provider, so that an old one is no recent sign-in. This is
/// enough for that, and hardly shortens the session.
const MAX_BACKDATING_MILLIS: i64 = 15 * 60 * 1000;
/// Browsers drop cookies over 4 KiB.
const MAX_NEXT: usize = 2048;

pub(crate) fn routes() -> Router<Arc<Portal>> {
    Router::new().route("/account/sso", get(start)).route(CALLBACK_PATH, get(finish))
}

#[derive(Deserialize)]
struct StartQuery {
    #[serde(default)]
    next: String,
    /// Present if the provider must check the user's credentials again.
    fresh: Option<String>,
}

#[derive(Template)]
#[template(path = "sso_failed.html")]
struct FailedPage {
    layout: Layout,
    login_url: String,
}

fn failed(status: StatusCode, text: &str, next: &str) -> Response {
    let layout = Layout::signed_out("You are not signed in").with_error(text);
    render_with_status(status, &FailedPage { layout, login_url: login_url(next) })
}

fn unavailable(next: &str) -> Response {
    let text = "Single sign-on is not available at the moment. Try again later, or use your password if you have one.";
    failed(StatusCode::SERVICE_UNAVAILABLE, text, next)
}

fn redirect_uri(portal: &Portal, request: &Parts) -> String {
    origin(&request.headers, &portal.hostname) + CALLBACK_PATH
}

/// The cookie is Lax, because the browser returns from another site.
fn with_cookie(mut response: Response, value: &str, seconds: u64) -> Response {
    COOKIE.set(&mut response, value, Some(seconds));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// The flow's secret and the page to return to.
fn read_cookie(request: &Parts) -> Option<(&str, String)> {
    let (secret, next) = COOKIE.get(&request.headers)?.split_once('.')?;
    Some((secret, String::from_utf8(URL_SAFE_NO_PAD.decode(next).ok()?).ok()?))
}

async fn start(
    State(portal): State<Arc<Portal>>,
    Query(query): Query<StartQuery>,
    request: Parts,
) -> Response {
    let Some(provider) = portal.auth.provider() else {
        return PageError::not_found("Single sign-on is not set up on this server.").into_response();
    };
    let next = local_path(if query.next.len() <= MAX_NEXT { &query.next } else { "" });
    let Ok(started) = provider.start(&redirect_uri(&portal, &request), query.fresh.is_some()).await else {
        return unavailable(next);
    };
    let value = format!("{}.{}", started.secret, URL_SAFE_NO_PAD.encode(next));
    with_cookie(Redirect::to(&started.url).into_response(), &value, FLOW_LIFETIME.as_secs())
}

async fn finish(State(portal): State<Arc<Portal>>, request: Parts) -> Response {
    let Some((secret, next)) = read_cookie(&request) else {
        let text = "The sign-in took too long, or was started in another browser. Cookies must be allowed.";
        return failed(StatusCode::BAD_REQUEST, text, local_path(""));
    };
    with_cookie(start_session(&portal, &request, secret, local_path(&next)).await, "", 0)
}

async fn start_session(portal: &Portal, request: &Parts, secret: &str, next: &str) -> Response {
    let (uri, query) = (redirect_uri(portal, request), request.uri.query().unwrap_or_default());
    let (address, authenticated) = match portal
        .auth
        .finish_timed_sign_on(Service::Web, &uri, secret, query, client_address(request))
        .await
    {
        Ok(found) => found,
        Err(Failure::Denied) => {
            let text = "The sign-in was cancelled or could not be verified. If this happens again, ask your administrator.";
            return failed(StatusCode::FORBIDDEN, text, next);
        }
        Err(Failure::Throttled) => {
            let text = "There were too many failed sign-ins. Wait a few minutes and try again.";
            return failed(StatusCode::TOO_MANY_REQUESTS, text, next);
        }
        Err(Failure::Unavailable) => return unavailable(next),
    };
    let now = quorumail_access::groups::now();
    let created = authenticated.clamp(now.plus_millis(-MAX_BACKDATING_MILLIS), now);
    match portal.gate.start_vouched_session_at(request, &address, created).await {
        Ok(cookie) => ([(header::SET_COOKIE, cookie)], Redirect::to(next)).into_response(),
        Err(Denied::Forbidden) => {
            let text = format!("{address} has no mailbox here that may sign in. Ask your administrator.");
            failed(StatusCode::FORBIDDEN, &text, next)
        }
        Err(_) => unavailable(next),
    }
}
