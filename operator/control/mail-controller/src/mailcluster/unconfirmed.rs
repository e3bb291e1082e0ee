//! The condition RemovalsConfirmed, and the Event of a mass removal.

use std::time::Duration;

use jiff::Timestamp;
use kube::runtime::events::EventType;
use quorumail_core::accounts::removals::describe;
use quorumail_crds::{
    MailCluster, MailClusterStatus,
    condition::{find, kind, reason},
    extension::Extended,
};

use super::{
    standby_status::StatusEditor,
    status::{Observation, reported},
};
use crate::runtime::context::Context;

/// The call needs a quorum, and must not hold up the status of a cluster that has none.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Namespaces that the message names.
const MAX_NAMED: usize = 3;

/// Adds the condition unless all is well. It stays as it was while the mailnodes are unreachable.
pub(super) async fn report(
    status: &mut MailClusterStatus,
    cluster: &Extended<MailCluster>,
    context: &Context,
    seen: &Observation,
) {
    let before = cluster.status.as_ref().and_then(|old| find(&old.conditions, kind::REMOVALS_CONFIRMED));
    let ask = async {
        reported(seen).filter(|told| told.groups.iter().any(|one| one.group == 0 && one.leader.is_some()))?;
        context.clients.get(cluster).await.ok()?.admin.removals("", 0).await.ok()
    };
    let (state, why, text) = match tokio::time::timeout(TIMEOUT, ask).await.ok().flatten() {
        None => return status.conditions.extend(before.cloned()),
        Some(None) if cluster.spec_extension.defer_removals_for().is_zero() => return,
        Some(None) => {
            let text = "spec.removals takes effect once the cluster has reached format level 7";
            (None, reason::WAITING_FOR_FORMAT_LEVEL, text.to_owned())
        }
        Some(Some(report)) => {
            let texts: Vec<_> = report.namespaces.iter().filter_map(describe).take(MAX_NAMED).collect();
            if texts.is_empty() {
                return;
            }
            (Some(false), reason::MASS_REMOVAL, texts.join("; "))
        }
    };
    if state == Some(false) && before.is_none_or(|before| before.message != text) {
        context.events.publish(&cluster.resource, EventType::Warning, reason::MASS_REMOVAL, &text).await;
    }
    StatusEditor { status, cluster, now: Timestamp::now() }.set(kind::REMOVALS_CONFIRMED, state, why, &text);
}
