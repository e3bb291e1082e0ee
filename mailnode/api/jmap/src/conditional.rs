//! Has the store decide `ifInState` for emails and mailboxes. RFC 8620 5.3.

use futures::future::BoxFuture;
use quorumail_access::precondition::{self, Conditions, Verdict};
use serde_json::Value;

use crate::{args::MethodResult, error::MethodError};

/// Runs the changes of a `/set`, `/copy` or `/import`, which return its response.
pub(crate) async fn run(conditions: Conditions, changes: BoxFuture<'_, Value>) -> MethodResult {
    let (response, verdict) = precondition::run(conditions, changes).await;
    // A call may have found nothing to do only because another one has just made the same change.
    let was_overtaken = verdict == Verdict::Pending && response["oldState"] != response["newState"];
    if verdict == Verdict::Failed || was_overtaken {
        Err(MethodError::new("stateMismatch"))
    } else {
        Ok(response)
    }
}
