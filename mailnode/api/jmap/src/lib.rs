//! JMAP core, mail and quotas (RFC 8620, RFC 8621, RFC 9425) on the mailbox API. See `docs/reference/jmap.md`.
//!
//! Nothing is kept between requests but the count of open ones: ids, states and uploads are valid on every node.
//! `quorumail-session` identifies the user, and `quorumail-web` provides the listener.

mod account;
mod api;
mod args;
pub mod background;
mod blobs;
mod calendar;
mod call;
mod conditional;
mod contacts;
mod dates;
mod display;
mod email;
mod error;
mod http;
mod identity;
mod limits;
mod mailbox;
mod methods;
pub mod metrics;
mod notices;
mod outbound;
pub mod parts;
mod patch;
mod push;
mod quota;
mod records;
mod reference;
mod search;
mod senders;
mod session;
mod settings;
mod snooze;
mod submission;
mod vacation;

use std::sync::Arc;

use axum::{
    Router,
    http::StatusCode,
    routing::{get, post},
};
use quorumail_access::{
    groups::Groups,
    mailbox::{Mailbox, MailboxError, Mailboxes},
};
use quorumail_memory::Budget;
use quorumail_message::Domain;
use quorumail_pipeline::Pipeline;
use quorumail_session::{Gate, User};
use quorumail_store::{MAILBOX_DATA_LEVEL, MailboxRecord};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub use crate::{calendar::feeds::refresh_feeds, limits::OpenRequests};
use crate::{error::Problem, metrics::JmapMetrics};

/// What JMAP needs of a running node.
pub struct Jmap {
    /// The cluster's Raft groups.
    pub groups: Arc<Groups>,
    /// Opens users' mailboxes.
    pub mailboxes: Mailboxes,
    /// Identifies the user of a request.
    pub gate: Gate,
    /// Accepts submitted mail.
    pub pipeline: Arc<Pipeline>,
    /// The cluster's public host name.
    pub hostname: Domain,
    /// Bytes of the largest message, and of the largest upload.
    pub max_message_size: usize,
    /// Counts calls and transfers.
    pub metrics: JmapMetrics,
    /// Each user's requests in progress.
    pub open: OpenRequests,
    /// The API requests in progress, which outlive their connections. Wait for them at shutdown.
    pub tasks: TaskTracker,
    /// Ends push streams and refuses new requests.
    pub stop: CancellationToken,
}

/// All JMAP resources. Serve them only over TLS.
pub fn routes(jmap: Arc<Jmap>) -> Router {
    Router::new()
        .route("/.well-known/jmap", get(session::get))
        .route("/jmap/api", post(api::post))
        .route("/jmap/upload/{account}", post(blobs::upload::post))
        .route("/jmap/download/{account}/{blob}/{*name}", get(blobs::download::get))
        .route("/jmap/download/{account}/{blob}/", get(blobs::download::get))
        .route("/jmap/events", get(push::stream::get))
        .merge(display::routes())
        .with_state(jmap)
}

impl Jmap {
    pub(crate) fn memory(&self) -> &Arc<Budget> {
        self.groups.memory()
    }

    /// Whether there is space for new data of this account.
    pub(crate) fn has_room_for(&self, account: &MailboxRecord) -> bool {
        self.groups.has_room(&self.mailboxes.disk, Groups::group(account.partition))
    }

    /// Bytes of an API request. One client's may not take all the memory for responses.
    pub(crate) fn max_size_request(&self) -> usize {
        limits::MAX_SIZE_REQUEST.min(self.memory().plan().send / 2)
    }

    /// Bytes of the results of an API request.
    pub(crate) fn max_size_response(&self) -> usize {
        limits::MAX_SIZE_RESPONSE.min(self.memory().plan().send / 2)
    }

    /// Counts a request that exceeds a limit, and returns its error.
    pub(crate) fn refuse(&self, status: StatusCode, limit: &'static str, maximum: usize) -> Problem {
        self.metrics.refused(limit);
        Problem::limit(status, limit, maximum)
    }

    /// Unavailable until the cluster's format level allows JMAP.
    pub(crate) async fn open_mailbox(&self, user: &User) -> Result<Arc<Mailbox>, MailboxError> {
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Err(MailboxError::Unavailable);
        }
        self.mailboxes.open(&user.account).await.map(Arc::new)
    }
}
