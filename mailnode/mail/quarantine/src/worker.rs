//! The periodic work of a partition's leader: it expires messages, sends the digests that are due, and counts.
//!
//! It looks at its own replica and proposes nothing unless something is due, so idle partitions stay quiet.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_config::quarantine::Digest;
use quorumail_consensus::GroupId;
use quorumail_events::Action;
use quorumail_store::{
    MAX_QUARANTINE_BATCH, MAX_QUARANTINED_BYTES, MAX_QUARANTINED_MESSAGES, MailboxId, QuarantineChange,
    QuarantineQuery, QuarantineReply, QuarantineState, Query, Reply, Timestamp,
};
use tokio_util::sync::CancellationToken;

use crate::{Quarantine, QuarantineError, mail_log, metrics::Totals, millis};

/// Shortest and longest time between two passes.
const PASS_INTERVAL: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];
const HOUR_MILLIS: i64 = 3_600_000;

/// Runs until cancelled.
pub async fn run(quarantine: Arc<Quarantine>, stop: CancellationToken) {
    let shortest = quarantine.settings.keep.min(quarantine.settings.digest.interval);
    let interval = (shortest / 10).clamp(PASS_INTERVAL[0], PASS_INTERVAL[1]);
    let passes = async {
        loop {
            tokio::time::sleep(interval).await;
            let (groups, mut totals) = (&quarantine.groups, Totals::default());
            for group in groups.partitions().filter(|group| groups.consensus.leads(*group)) {
                quarantine.pass(group, &mut totals).await;
            }
            quarantine.metrics.set_totals(&totals);
        }
    };
    stop.run_until_cancelled(passes).await;
}

/// The last instant of the digest schedule at or before `now`.
fn last_scheduled(digest: &Digest, now: Timestamp) -> Timestamp {
    let interval = millis(digest.interval).max(1000);
    Timestamp(now.0 - (now.0 - i64::from(digest.hour) * HOUR_MILLIS).rem_euclid(interval))
}

impl Quarantine {
    async fn pass(&self, group: GroupId, totals: &mut Totals) {
        let mut from = MailboxId(0);
        // After a temporary failure, the rest of the partition is only counted.
        let mut is_reachable = true;
        loop {
            let states = self.local_states(group, from).await;
            let Some(last) = states.last() else { return };
            from = MailboxId(last.mailbox.0 + 1);
            for state in &states {
                totals.messages += state.messages;
                totals.bytes += state.bytes;
                let is_nearly_full = state.messages * 10 >= MAX_QUARANTINED_MESSAGES * 9
                    || state.bytes * 10 >= MAX_QUARANTINED_BYTES * 9;
                totals.nearly_full += u64::from(is_nearly_full);
                if is_reachable && let Err(error) = self.maintain(group, state).await {
                    let (group, mailbox) = (group.0, state.mailbox.0);
                    tracing::warn!(group, mailbox, %error, "failed to expire quarantined mail or send a digest");
                    is_reachable = !matches!(error, QuarantineError::Unavailable(_));
                }
            }
        }
    }

    async fn local_states(&self, group: GroupId, from: MailboxId) -> Vec<QuarantineState> {
        let store = self.groups.store.clone();
        let query = Query::Quarantine(QuarantineQuery::States { from, limit: MAX_QUARANTINE_BATCH });
        match tokio::task::spawn_blocking(move || store.query(group.0, &query)).await {
            Ok(Reply::Quarantine(QuarantineReply::States(states))) => states,
            // The store has logged why.
            _ => Vec::new(),
        }
    }

    async fn maintain(&self, group: GroupId, state: &QuarantineState) -> Result<(), QuarantineError> {
        let now = self.groups.digest_time();
        let mailbox = self.groups.directory().mailbox(state.mailbox);
        if let Some(cutoff) =
            self.groups.expiry_time().map(|now| now.plus_millis(-millis(self.settings.keep)))
            && state.oldest.is_some_and(|oldest| oldest < cutoff)
        {
            let address = mailbox.as_ref().map(|record| record.address.to_string());
            self.expire(group, state.mailbox, &address.unwrap_or_default(), cutoff).await?;
        }
        let schedule = &self.settings.digest;
        let is_due = state.pending_since.is_some_and(|since| since < last_scheduled(schedule, now));
        if let Some(mailbox) = mailbox.filter(|_| schedule.enabled && is_due) {
            self.send_digest(&mailbox, state).await?;
        }
        Ok(())
    }

    /// Deletes the expired messages among the oldest of a mailbox. The next pass continues.
    async fn expire(
        &self,
        group: GroupId,
        mailbox: MailboxId,
        address: &str,
        cutoff: Timestamp,
    ) -> Result<(), QuarantineError> {
        let page = self.page(group, Some(mailbox), (mailbox, 0), MAX_QUARANTINE_BATCH).await?;
        let numbers: Vec<u64> =
            page.iter().filter(|message| message.received < cutoff).map(|message| message.number).collect();
        if numbers.is_empty() {
            return Ok(());
        }
        let change = QuarantineChange::Delete { numbers };
        let expired = mail_log::departed(self.change((group, mailbox), None, change, Bytes::new()).await?);
        self.metrics.count_expired(expired.len());
        mail_log::record(&expired, address, Action::Expired, "");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_counts_intervals_from_the_configured_hour() {
        let at = |day: i64, hour: i64| Timestamp((day * 24 + hour) * HOUR_MILLIS);
        let daily = Digest::default();
        assert_eq!(last_scheduled(&daily, at(20_000, 6)), at(20_000, 6));
        assert_eq!(last_scheduled(&daily, at(20_000, 6).plus_millis(-1)), at(19_999, 6));
        assert_eq!(last_scheduled(&daily, at(20_000, 23)), at(20_000, 6));
        let twice = Digest { interval: Duration::from_secs(12 * 3600), hour: 9, ..daily };
        assert_eq!(last_scheduled(&twice, at(20_000, 8)), at(19_999, 21));
    }
}
