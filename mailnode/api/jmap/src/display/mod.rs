//! Safe display of messages in a browser: the sanitised document, the warnings about a message, phishing reports and
//! read receipts.
//!
//! These resources belong to the webmail extension. See `docs/reference/jmap.md`.

mod authentication;
mod domains;
#[cfg(test)]
mod found_as_shown;
mod receipt;
mod render;
mod report;
mod unsubscribe;
mod warnings;

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{Path, Query, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use quorumail_access::read_scope;
use quorumail_sanitize::{Rendered, content_security_policy};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Semaphore;

use crate::{
    Jmap,
    account::Account,
    blobs,
    error::Problem,
    http::{self, Authenticated},
};

/// The message, a decoded part, its text, and the sanitiser's output.
const MESSAGE_COPIES: usize = 4;
/// Bounds the CPU time and the parser's memory, which depends on the markup rather than on the size of a message.
static RENDERERS: Semaphore = Semaphore::const_new(2);

pub(crate) fn routes() -> Router<Arc<Jmap>> {
    Router::new()
        .route("/jmap/view/{account}/{email}", get(view))
        .route("/jmap/safety/{account}/{email}", get(safety))
        .route("/jmap/phishing/{account}/{email}", post(report::post))
        .route("/jmap/receipt/{account}/{email}", get(receipt::get).post(receipt::post))
        .route("/jmap/unsubscribe/{account}/{email}", post(unsubscribe::post))
}

#[derive(Deserialize)]
struct ViewOptions {
    images: Option<String>,
}

async fn view(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path((account, email)): Path<(String, String)>,
    Query(options): Query<ViewOptions>,
) -> Result<Response, Problem> {
    let remote_images = options.images.as_deref() == Some("1");
    let html = read_scope::run(async {
        let account = Account::open(&jmap, &user, &account).await?;
        with_rendered(account, email, remote_images, |_, _, (rendered, _)| rendered.html).await
    });
    let html = html.await?;
    let reservation = jmap.memory().try_send(html.len())?;
    let policy = content_security_policy(remote_images);
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, policy.as_str()),
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_DNS_PREFETCH_CONTROL, "off"),
    ];
    Ok((headers, Body::from(http::guarded(html, reservation))).into_response())
}

async fn safety(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path((account, email)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let describe = |account: &Account, message: &[u8], (rendered, embedded): (Rendered, Vec<String>)| {
        json!({
            "remoteImages": rendered.has_remote_images,
            "embeddedParts": embedded,
            "truncated": rendered.is_truncated,
            "origin": warnings::origin(message),
            "warnings": warnings::of_message(account, message, &rendered.links),
        })
    };
    let description = read_scope::run(async {
        with_rendered(Account::open(&jmap, &user, &account).await?, email, false, describe).await
    });
    Ok(http::json(StatusCode::OK, description.await?.to_string()))
}

/// Reads and renders a message, and calls `finish` with it, off the async threads. `email` may be the blob id of an
/// attached message.
async fn with_rendered<T: Send + 'static>(
    account: Account,
    email: String,
    remote_images: bool,
    finish: impl FnOnce(&Account, &[u8], (Rendered, Vec<String>)) -> T + Send + 'static,
) -> Result<T, Problem> {
    let _slot = account.jmap.open.downloads.take(account.user.id).ok_or_else(Problem::unavailable)?;
    let (message, reservation) =
        blobs::read(&account, &email, MESSAGE_COPIES).await?.ok_or_else(Problem::not_found)?;
    let permit = RENDERERS.acquire().await.map_err(|_| Problem::unavailable())?;
    let work = tokio::task::spawn_blocking(move || {
        // They must outlive a request whose client has gone.
        let _guards = (reservation, permit);
        let rendered = render::render(&message, &account.id, &email, remote_images);
        finish(&account, &message, rendered)
    });
    work.await.map_err(|error| {
        tracing::error!(%error, "failed to render a message");
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the message cannot be displayed")
    })
}
