//! What the HTTP resources share: the user of a request, request bodies, and responses within the memory budget.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::FromRequestParts,
    http::{HeaderMap, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use quorumail_memory::{Budget, Incoming};
use quorumail_session::User;
pub(crate) use quorumail_session::body::guarded;

use crate::{Jmap, error::Problem};

/// Extracts the user of a request, or answers 401, 403, 429 or 503.
pub(crate) struct Authenticated(pub(crate) User);

impl FromRequestParts<Arc<Jmap>> for Authenticated {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, jmap: &Arc<Jmap>) -> Result<Self, Response> {
        if jmap.stop.is_cancelled() {
            return Err(Problem::unavailable().into_response());
        }
        jmap.gate.api(parts).await.map(Self).map_err(IntoResponse::into_response)
    }
}

/// A JSON response that no cache keeps.
pub(crate) fn json(status: StatusCode, body: impl Into<Body>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, body.into()).into_response()
}

/// See [`quorumail_session::body::receive`].
pub(crate) async fn receive(
    memory: &Arc<Budget>,
    headers: &HeaderMap,
    body: Body,
    maximum: usize,
) -> Result<Option<Incoming>, Problem> {
    let incoming = quorumail_session::body::receive(memory, headers, body, maximum).await;
    incoming.map_err(|_| Problem::new(StatusCode::BAD_REQUEST, "the request body is incomplete"))
}

/// The media type of a `Content-Type` value, in lower case and without parameters.
pub(crate) fn essence(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}
