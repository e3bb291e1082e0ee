//! The lines of the mail log that the acceptance of a message causes.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumail_authentication::Verdict;
use quorumail_events::{self as events, DeliveryStatus};
use quorumail_message::{Address, headers};
use quorumail_store::QueueId;

use crate::{Accepted, Envelope, Rejection};

/// A message as it arrived, to be logged once it is durable or refused.
pub(crate) struct Arrival {
    event: events::Accepted,
    at: Instant,
}

impl Arrival {
    /// `body` is the message as received.
    pub(crate) fn new(id: QueueId, envelope: &Envelope, body: &Bytes) -> Self {
        let event = events::Accepted {
            id: id.to_string(),
            checked_as: None,
            client: events::Client {
                address: envelope.remote,
                helo: envelope.helo.clone(),
                tls: envelope.tls,
                user: envelope.user.as_ref().map(Address::to_string),
            },
            from: envelope.reverse_path.as_ref().map(Address::to_string).unwrap_or_default(),
            to: envelope.recipients.iter().map(Address::to_string).collect(),
            size: body.len(),
            message_id: headers::message_id(&headers::with_mbox_line_as_field(body)),
            authentication: None,
            elapsed: Duration::ZERO,
        };
        Self { event, at: Instant::now() }
    }

    /// Notes the results of SPF, DKIM and DMARC.
    pub(crate) fn authenticated(&mut self, verdict: &Verdict) {
        self.event.authentication = Some(summary(verdict));
    }

    /// Logs the refusal or the acceptance, and the delivery if the message bypassed the queue.
    pub(crate) fn record(self, result: &Result<Accepted, Rejection>) {
        let Self { mut event, at } = self;
        event.elapsed = at.elapsed();
        let accepted = match result {
            Ok(accepted) => *accepted,
            Err(rejection) => {
                return events::Rejected { message: event, reply: rejection.to_string() }.record();
            }
        };
        let (Accepted::Stored { id, .. }
        | Accepted::Queued(id)
        | Accepted::Listed(id)
        | Accepted::Discarded(id)) = accepted;
        let checked_as = std::mem::replace(&mut event.id, id.to_string());
        event.checked_as = (checked_as != event.id).then_some(checked_as);
        event.record();
        if !matches!(accepted, Accepted::Stored { .. }) {
            return;
        }
        for to in event.to {
            let delivery = events::Delivery {
                id: event.id.clone(),
                from: event.from.clone(),
                to,
                status: DeliveryStatus::Delivered,
                via: Some("local".to_owned()),
                tls: None,
                reply: String::new(),
                attempt: 1,
                delay: at.elapsed(),
            };
            delivery.record();
        }
    }
}

/// Links the post that lists stored under an id of their own to the message, which also has other recipients.
pub(crate) fn record_post(post: QueueId, message: QueueId) {
    events::Generated {
        id: post.to_string(),
        parent: Some(message.to_string()),
        cause: "list",
        to: Vec::new(),
    }
    .record();
}

/// The results of the checks in one line.
fn summary(verdict: &Verdict) -> String {
    let (spf, dkim, dmarc) = (verdict.spf().outcome, verdict.best_dkim(), verdict.dmarc.outcome);
    format!("spf={} dkim={} dmarc={}", spf.as_str(), dkim.as_str(), dmarc.as_str())
}
