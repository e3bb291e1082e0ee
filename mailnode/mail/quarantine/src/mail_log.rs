//! The mail events of messages that leave the quarantine.

use quorumail_events::{Action, Handled, QUARANTINE};
use quorumail_store::{Applied, QueueId};

/// Number and queue id of each message that a command took out of the quarantine.
pub(crate) fn departed(applied: Applied) -> Vec<(u64, Option<QueueId>)> {
    match applied {
        Applied::LeftQuarantine(messages) => messages,
        _ => Vec::new(),
    }
}

/// Records one event for each message.
pub(crate) fn record(messages: &[(u64, Option<QueueId>)], mailbox: &str, action: Action, reason: &str) {
    for (_, id) in messages {
        let id = id.map(|id| id.to_string()).unwrap_or_default();
        Handled { id, action, place: QUARANTINE, to: vec![mailbox.to_owned()], reason: reason.to_owned() }
            .record();
    }
}
