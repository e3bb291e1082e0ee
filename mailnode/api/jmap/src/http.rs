//! What the HTTP resources share: the user of a request, request bodies, and responses within the memory budget.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::FromRequestParts,
    http::{HeaderMap, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::StreamExt as _;
use quorumail_memory::{Budget, Incoming};
use quorumail_session::User;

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

/// `content` that keeps `guard`, such as a reservation, until its last byte has been sent.
pub(crate) fn guarded<C, G>(content: C, guard: G) -> Bytes
where
    C: AsRef<[u8]> + Send + 'static,
    G: Send + 'static,
{
    struct Guarded<C, G> {
        content: C,
        _guard: G,
    }
    impl<C: AsRef<[u8]>, G> AsRef<[u8]> for Guarded<C, G> {
        fn as_ref(&self) -> &[u8] {
            self.content.as_ref()
        }
    }
    Bytes::from_owner(Guarded { content, _guard: guard })
}

/// Receives a request body of at most `maximum` bytes into memory or the spool. `None` beyond that, and without
/// reading anything if the length is declared.
pub(crate) async fn receive(
    memory: &Arc<Budget>,
    headers: &HeaderMap,
    body: Body,
    maximum: usize,
) -> Result<Option<Incoming>, Problem> {
    let declared =
        headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if declared.is_some_and(|length| length > maximum as u64) {
        return Ok(None);
    }
    let (mut incoming, mut pieces) = (Incoming::new(Arc::clone(memory)), body.into_data_stream());
    while let Some(piece) = pieces.next().await {
        let piece =
            piece.map_err(|_| Problem::new(StatusCode::BAD_REQUEST, "the request body is incomplete"))?;
        if incoming.len() + piece.len() > maximum {
            return Ok(None);
        }
        incoming.extend(&piece);
        incoming.spill().await;
    }
    Ok(Some(incoming))
}

/// The media type of a `Content-Type` value, in lower case and without parameters.
pub(crate) fn essence(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}
