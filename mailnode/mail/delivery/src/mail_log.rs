//! The mail log's line for each recipient of an attempt.

use quorumail_events::{Delivery, DeliveryStatus};
use quorumail_model::{QueueClass, QueueEntry, QueueRecipient, Timestamp};

use crate::{
    Retry,
    settle::{Outcome, age},
};

/// The event for an attempt that ended at `now`.
pub(crate) fn event(
    entry: &QueueEntry,
    recipient: &QueueRecipient,
    outcome: &Outcome,
    now: Timestamp,
    retry: &Retry,
) -> Delivery {
    let delay = age(entry, now);
    let status = match outcome {
        Outcome::Delivered(_) => DeliveryStatus::Delivered,
        _ if outcome.is_failure(delay, retry) => DeliveryStatus::Failed,
        _ => DeliveryStatus::Deferred,
    };
    let (host, reply, tls) = match outcome {
        Outcome::Delivered(reason) | Outcome::Deferred(reason) | Outcome::Failed(reason) => {
            (reason.host.clone(), reason.text.clone(), reason.tls)
        }
        Outcome::Unknown(text) => (None, text.clone(), None),
    };
    Delivery {
        id: entry.id.to_string(),
        from: entry.reverse_path.as_ref().map(ToString::to_string).unwrap_or_default(),
        to: recipient.address.to_string(),
        status,
        via: if recipient.class == QueueClass::Local { Some("local".to_owned()) } else { host },
        tls,
        reply,
        attempt: recipient.attempts.saturating_add(1),
        delay,
    }
}
