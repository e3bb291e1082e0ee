//! Retracts the "not reached" mark of a meeting's attendee once the invitation no longer waits in the queue.

use std::time::Duration;

use bytes::Bytes;
use quorumail_calendars::{Account, failures, incoming};
use quorumail_delivery::Unavailable;
use quorumail_store::{QueueEntry, QueueRecipient};

use super::{DeliveryQueue, unavailable};

/// The longest that a calendar holds up a delivery.
const CALENDAR_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the recipient was released or is being retried. Mail that flows at once is not examined any further.
pub(super) fn has_waited(entry: &QueueEntry, recipient: &QueueRecipient) -> bool {
    recipient.next_attempt != entry.arrived
}

impl DeliveryQueue {
    /// Takes recipients that [have waited](has_waited). A failure is only logged, because it must not hold up the mail.
    pub(super) async fn end_delay(&self, entry: &QueueEntry, body: &Bytes, recipients: Vec<String>) {
        if recipients.is_empty() || !incoming::may_schedule(body) {
            return;
        }
        let work = Box::pin(self.try_end_delay(entry, body.clone(), recipients));
        let result = tokio::time::timeout(CALENDAR_TIMEOUT, work).await;
        if let Err(Unavailable(error)) = result.unwrap_or_else(|elapsed| Err(unavailable(elapsed))) {
            tracing::warn!(queue_id = %entry.id, error, "failed to record that a delayed invitation was sent");
        }
    }

    async fn try_end_delay(
        &self,
        entry: &QueueEntry,
        body: Bytes,
        recipients: Vec<String>,
    ) -> Result<(), Unavailable> {
        let Some(submitter) = self.submitter(entry).await? else { return Ok(()) };
        let Some(sender) = self.groups.directory().owner(&submitter) else { return Ok(()) };
        let Ok(account) = Account::new(&self.groups, sender) else { return Ok(()) };
        failures::end_delay(&account, body, recipients).await.map_err(unavailable)
    }
}
