//! Queues the DSNs of an entry: failure and success reports (RFC 3461 5.2), and one warning if it is delayed.

use std::time::Duration;

use bytes::Bytes;
use quorumail_events::Generated;
use quorumail_message::{Action, Address, EnhancedStatus, FailedRecipient, Report};
use quorumail_model::{
    AttemptFailure, CommandId, QueueClass, QueueEntry, QueueId, QueueRecipient, Timestamp,
};
use quorumail_screening::assessment::without_assessment;

use crate::{
    attempt::{Context, Picked, insist},
    clock::give_up_after,
    destination::Destination,
    ids,
    settle::Settlement,
};

/// RFC 3463 3.1, for a delay whose error has no status.
const DELAYED: EnhancedStatus = EnhancedStatus::new(4, 0, 0);

impl Context {
    /// Queues one report for each kind of result in this round. They come before the record that the recipients are done:
    /// a crash in between repeats a report under the same command, and does not lose it.
    pub(crate) async fn report(&self, picked: &Picked, entry: &QueueEntry, settlement: &Settlement) {
        for (action, reported) in [
            (Action::Failed, &settlement.reported),
            (Action::Delivered, &settlement.delivered),
            (Action::Relayed, &settlement.relayed),
        ] {
            if reported.is_empty() {
                continue;
            }
            let (recipients, results): (Vec<_>, Vec<_>) = reported.iter().cloned().unzip();
            let (id, command) = match action {
                Action::Failed => ids::report(picked.id, &recipients),
                _ => ids::report_of(action.name(), picked.id, &recipients),
            };
            let Some((report, body)) = self.compose(picked, entry, id, action, &results).await else {
                continue;
            };
            generated(picked, &report).record();
            insist(picked.id, || self.queue.report(picked.partition, report.clone(), body.clone(), command))
                .await;
        }
    }

    /// When the sender is to be warned, unless that is turned off, not wanted, or done.
    fn warning_time(&self, entry: &QueueEntry) -> Option<Timestamp> {
        let delay = self.delay_warning.filter(|delay| *delay < self.config.retry.give_up_after)?;
        let parameters = &entry.parameters;
        (parameters.verified_sender && !parameters.delay_warned && entry.reverse_path.is_some())
            .then(|| after(entry.arrived, delay))
    }

    /// Moves the next attempts forward to the time of the warning, so that it is punctual however long the retry delay is.
    pub(crate) fn schedule_warning(
        &self,
        entry: &QueueEntry,
        changed: &mut [QueueRecipient],
        now: Timestamp,
    ) {
        let Some(time) = self.warning_time(entry).filter(|time| *time > now) else { return };
        for recipient in changed.iter_mut().filter(|recipient| is_delayed(entry, recipient)) {
            recipient.next_attempt = recipient.next_attempt.min(time);
        }
    }

    /// After an attempt: warns the sender about all recipients that still wait, if it is time.
    pub(crate) async fn warn_of_delay(&self, picked: &Picked, attempted: &QueueEntry) {
        let is_time = |entry: &QueueEntry| {
            self.warning_time(entry).is_some_and(|time| {
                let (now, expiry) = self.queue.time();
                // The warning names the time of giving up.
                time <= now && give_up_after(entry, (now, expiry), &self.config.retry).is_some()
            })
        };
        if !is_time(attempted) {
            return;
        }
        let current = insist(picked.id, || self.queue.envelope(picked.partition, picked.id)).await;
        let Some(entry) = current.filter(is_time) else { return };
        let delayed = entry.recipients.iter().filter(|recipient| is_delayed(&entry, recipient));
        let results: Vec<_> = delayed.map(delay).collect();
        if results.is_empty() {
            return;
        }
        let action =
            Action::Delayed { until_millis: after(entry.arrived, self.config.retry.give_up_after).0 };
        let (id, _) = ids::report_of(action.name(), picked.id, &[]);
        let Some((warning, body)) = self.compose(picked, &entry, id, action, &results).await else { return };
        let command = CommandId(rand::random());
        let queue =
            || self.queue.warn_of_delay(picked.partition, picked.id, warning.clone(), body.clone(), command);
        if insist(picked.id, queue).await {
            generated(picked, &warning).record();
        }
    }

    /// A report with its queue entry. `None` for a null reverse-path, and if the entry was deleted meanwhile.
    async fn compose(
        &self,
        picked: &Picked,
        entry: &QueueEntry,
        id: QueueId,
        action: Action,
        results: &[FailedRecipient],
    ) -> Option<(QueueEntry, Bytes)> {
        let sender = entry.reverse_path.as_ref()?;
        let locale = self.queue.sender_locale(sender).await;
        // Local capacity, because slow hosts may hold all remote capacity for a long time.
        let read = || async {
            let bytes = self.destinations.reserve(&Destination::Local, picked.size).await;
            let found = self.queue.entry(picked.partition, picked.id).await;
            found.map(|found| found.map(|(_, original)| (original, bytes)))
        };
        let (original, _bytes) = insist(picked.id, read).await?;
        let class =
            if self.queue.is_local_sender(entry, sender) { QueueClass::Local } else { QueueClass::Remote };
        let report = Report {
            reporting_mta: &self.config.hostname,
            id: &id.to_string(),
            to: sender,
            arrived_millis: entry.arrived.0,
            now_millis: self.now().0,
            recipients: results,
            original: &without_assessment(&original),
        };
        let body = report.to_message_in(&locale, action, &entry.parameters);
        let arrived = Timestamp(report.now_millis);
        let recipient = QueueRecipient {
            address: sender.clone(),
            class,
            attempts: 0,
            next_attempt: arrived,
            last_error: String::new(),
        };
        let queued = QueueEntry {
            id,
            reverse_path: None,
            recipients: vec![recipient],
            arrived,
            size: u32::try_from(body.len()).expect("a report is bounded by its parts"),
            eight_bit: !body.is_ascii(),
            parameters: entry.parameters.of_report(),
        };
        Some((queued, body))
    }
}

fn after(start: Timestamp, time: Duration) -> Timestamp {
    start.plus_millis(i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
}

/// Whether the recipient was deferred and belongs into a warning. One that an administrator holds does not.
fn is_delayed(entry: &QueueEntry, recipient: &QueueRecipient) -> bool {
    matches!(recipient.class, QueueClass::Local | QueueClass::Remote)
        && !recipient.wait_reason().is_empty()
        && entry.parameters.reports(&recipient.address).delay
}

fn delay(recipient: &QueueRecipient) -> FailedRecipient {
    let error = recipient.wait_reason().to_string();
    FailedRecipient {
        address: recipient.address.clone(),
        status: recipient.status().filter(|status| status.class == 4).unwrap_or(DELAYED),
        remote_mta: None,
        is_reply: AttemptFailure::is_reply(&error),
        diagnostic: error,
    }
}

fn generated(picked: &Picked, report: &QueueEntry) -> Generated {
    let to = report.recipients.iter().map(|recipient| Address::to_string(&recipient.address)).collect();
    Generated { id: report.id.to_string(), parent: Some(picked.id.to_string()), cause: "dsn", to }
}
