//! What this node has delivered and logged since it started.

use std::time::{SystemTime, UNIX_EPOCH};

use quorumail_proto::admin::{
    LoggedWarning, NodeActivity,
    node_activity::{Deliveries, LogEvent},
};
use quorumail_store::Timestamp;

pub(super) fn since(started: Timestamp) -> NodeActivity {
    let deliveries = quorumail_events::outbound_totals().into_iter().map(|(domain, totals)| Deliveries {
        domain,
        delivered: totals.delivered,
        failed: totals.failed,
    });
    let errors = quorumail_logging::logged_errors().into_iter().map(|error| LogEvent {
        message: error.message,
        count: error.count,
        last_at: millis(error.last_at),
    });
    let warnings = quorumail_logging::logged_warnings().into_iter().map(|line| LoggedWarning {
        is_error: line.is_error,
        message: line.message,
        fields: line.fields,
        count: line.count,
        last_at: millis(line.last_at),
    });
    NodeActivity {
        started_at: started.0,
        deliveries: deliveries.collect(),
        errors: errors.collect(),
        warnings: warnings.collect(),
    }
}

fn millis(time: SystemTime) -> i64 {
    i64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}
