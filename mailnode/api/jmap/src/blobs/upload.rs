//! The upload resource (RFC 8620 6.1).

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{Path, State},
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use quorumail_access::read_scope;
use serde_json::json;

use super::upload_blob_id;
use crate::{
    Jmap,
    account::Account,
    error::Problem,
    http::{self, Authenticated},
    limits::MAX_CONCURRENT_UPLOADS,
};

pub(crate) async fn post(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path(account_id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let slot = jmap.open.uploads.take(user.account.id).ok_or_else(|| {
        jmap.refuse(StatusCode::TOO_MANY_REQUESTS, "maxConcurrentUpload", MAX_CONCURRENT_UPLOADS)
    })?;
    let mailbox = read_scope::run(Account::open(&jmap, &user, &account_id)).await?.mailbox;
    let maximum = jmap.max_message_size;
    let incoming = http::receive(jmap.memory(), &headers, body, maximum).await?;
    let incoming =
        incoming.ok_or_else(|| jmap.refuse(StatusCode::PAYLOAD_TOO_LARGE, "maxSizeUpload", maximum))?;
    let (content, reservation) = incoming.finish(1).await?;
    let size = content.len();
    // A task of its own, so that a client cannot leave chunks behind by disconnecting.
    let stored = jmap.tasks.spawn(async move {
        let _upload = (slot, reservation);
        mailbox.store_upload(content).await
    });
    let upload = stored.await.map_err(|_| Problem::unavailable())??;
    jmap.metrics.transferred("upload", size);
    let media_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let response = json!({
        "accountId": account_id,
        "blobId": upload_blob_id(upload),
        "type": media_type.filter(|name| !name.is_empty()).unwrap_or("application/octet-stream"),
        "size": size,
    });
    Ok(http::json(StatusCode::CREATED, response.to_string()))
}
