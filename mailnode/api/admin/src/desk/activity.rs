//! What this node has delivered and logged since it started.

use std::time::UNIX_EPOCH;

use quorumail_proto::admin::{
    NodeActivity,
    node_activity::{Deliveries, LogEvent},
};
use quorumail_store::Timestamp;

pub(super) fn since(started: Timestamp) -> NodeActivity {
    let deliveries = quorumail_events::outbound_totals().into_iter().map(|(domain, totals)| Deliveries {
        domain,
        delivered: totals.delivered,
        failed: totals.failed,
    });
    let errors = quorumail_logging::logged_errors().into_iter().map(|error| {
        let elapsed = error.last_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        let last_at = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        LogEvent { message: error.message, count: error.count, last_at }
    });
    NodeActivity { started_at: started.0, deliveries: deliveries.collect(), errors: errors.collect() }
}
