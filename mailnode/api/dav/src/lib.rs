//! CalDAV (RFC 4791) and CardDAV (RFC 6352) on `quorumail-calendars`, with discovery (RFC 6764), synchronization (RFC
//! 6578) and scheduling (RFC 6638). See `docs/reference/dav.md`.
//!
//! Nothing is kept between requests: ETags and sync tokens are valid on every node. Responses with many items are
//! streamed within the node's memory budget.

mod collections;
mod directory;
mod failure;
mod filter;
mod free_busy;
mod history;
mod items;
mod listing;
mod principals;
mod properties;
mod propfind;
mod report;
mod resource;
mod sync;
mod xml;

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
    routing::any,
};
use bytes::Bytes;
use quorumail_access::{auth::Service, groups::Groups, read_scope};
use quorumail_calendars::{Account, Error, MAX_ITEM_BYTES};
use quorumail_pipeline::Pipeline;
use quorumail_session::Gate;

use crate::{failure::Failure, resource::Resource};

const ROOT: &str = "/dav/";
const METHODS: &str =
    "OPTIONS, GET, HEAD, PUT, POST, DELETE, MOVE, PROPFIND, PROPPATCH, REPORT, MKCOL, MKCALENDAR";
const FEATURES: &str =
    "1, 3, access-control, calendar-access, calendar-auto-schedule, addressbook, extended-mkcol";
/// Memory for a request, as a multiple of its body: the text, its tree, and the commit.
const BODY_COPIES: usize = 6;

struct Dav {
    gate: Gate,
    pipeline: Arc<Pipeline>,
}

/// All DAV resources. Serve them only over TLS.
pub fn routes(gate: Gate, pipeline: Arc<Pipeline>) -> Router {
    // RFC 6764 5. Clients keep the method for any code.
    let discover = any(async || (StatusCode::MOVED_PERMANENTLY, [(header::LOCATION, ROOT)]));
    Router::new()
        .route("/.well-known/caldav", discover.clone())
        .route("/.well-known/carddav", discover)
        .route("/dav", any(handle))
        .route(ROOT, any(handle))
        .route("/dav/{*path}", any(handle))
        .with_state(Arc::new(Dav { gate, pipeline }))
}

/// One authenticated request.
#[derive(Clone)]
struct Call {
    pipeline: Arc<Pipeline>,
    account: Account,
    headers: HeaderMap,
    body: Bytes,
}

impl Call {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap_or("?").trim())
    }

    fn is_from_thunderbird(&self) -> bool {
        self.header("user-agent").is_some_and(|agent| agent.contains("Thunderbird"))
    }
}

async fn handle(State(dav): State<Arc<Dav>>, request: Request) -> Response {
    let (request, body) = request.into_parts();
    let mut response = match dav.gate.api_of(Service::Dav, &request).await {
        Ok(user) => {
            read_scope::run(Box::pin(respond(&dav, user.account, request, body))).await.into_response()
        }
        Err(denied) => denied.into_response(),
    };
    // Browsers reach these resources with the session cookie, and must never render one.
    for (name, value) in [
        ("dav", FEATURES),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", "default-src 'none'; sandbox"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn respond(
    dav: &Dav,
    user: Arc<quorumail_store::MailboxRecord>,
    request: Parts,
    body: Body,
) -> Result<Response, Failure> {
    let (pipeline, method) = (Arc::clone(&dav.pipeline), request.method.as_str());
    if method == "OPTIONS" {
        return Ok([(header::ALLOW, METHODS)].into_response());
    } else if matches!(method, "PUT" | "MKCOL" | "MKCALENDAR")
        && !pipeline.groups.has_room(&pipeline.disk, Groups::group(user.partition))
    {
        return Err(Error::Unavailable.into());
    }
    let account = Account::new(&pipeline.groups, user)?;
    let incoming =
        quorumail_session::body::receive(pipeline.groups.memory(), &request.headers, body, MAX_ITEM_BYTES)
            .await;
    let incoming = incoming
        .map_err(|_| Failure::bad_request("the request body is incomplete"))?
        .ok_or(Error::TooLarge)?;
    let (body, _reservation) = incoming.finish(BODY_COPIES).await?;
    let call = Call { pipeline, account, headers: request.headers, body };
    let (href, resource) = resource::resolve(&call, request.uri.path()).await?;
    match (method, resource) {
        ("MKCOL" | "MKCALENDAR", Resource::Vacant(kind, id)) => collections::create(&call, kind, &id).await,
        ("MKCOL" | "MKCALENDAR", Resource::Item(..)) => {
            Err(Error::Forbidden("collections cannot be nested").into())
        }
        ("MKCOL" | "MKCALENDAR", _) => Err(Error::Exists.into()),
        (_, Resource::Vacant(..)) => Err(Error::NotFound.into()),
        ("PROPFIND", resource) => propfind::run(call, href, resource).await,
        ("PROPPATCH", resource) => collections::patch(&call, &href, &resource).await,
        ("REPORT", resource) => report::run(call, href, resource).await,
        ("GET" | "HEAD", Resource::Item(container, name)) => items::get(&call, &container, name).await,
        ("GET" | "HEAD", Resource::Collection(container)) => {
            listing::export(call, container, request.uri.query()).await
        }
        ("GET" | "HEAD", _) => Ok("Enter this address in a calendar or contacts app.\n".into_response()),
        ("PUT", Resource::Item(container, name)) => {
            items::put(&call, &href, container.writable()?, &name).await
        }
        ("DELETE", Resource::Item(container, name)) => {
            items::delete(&call, container.writable()?, &name).await
        }
        ("DELETE", Resource::Collection(container)) => {
            Ok(container.writable()?.delete().await.map(|()| StatusCode::NO_CONTENT)?.into_response())
        }
        ("MOVE", Resource::Item(container, name)) => {
            items::move_to(&call, container.writable()?, &name).await
        }
        ("POST", Resource::Outbox) => free_busy::request(&call).await,
        _ => Ok((StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, METHODS)]).into_response()),
    }
}
