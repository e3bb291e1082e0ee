//! Polls the nodes of a standby or a recovery, and requests the promotion.

use quorumail_client::admin::AdminClient;
use quorumail_core::standby::StandbySummary;
use quorumail_crds::mailcluster::recovery::Standby;

/// Requests the promotion if `spec` asks for it, and returns the combined status of the first `running` nodes; `None`
/// if none has a status. The request may be repeated.
pub async fn poll(admin: &AdminClient, spec: Option<&Standby>, running: usize) -> Option<StandbySummary> {
    let mut responses = match spec {
        Some(spec) if spec.promote => admin.promote_standby(spec.new_uid_validity).await,
        _ => admin.standby_statuses().await,
    };
    responses.truncate(running);
    StandbySummary::of(&responses)
}
