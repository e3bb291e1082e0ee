//! Keeps a wrong clock from delaying mail or giving it up early, also after the clock was corrected. ADR 64.

use std::{collections::HashSet, time::Duration};

use quorumail_model::{PartitionId, QueueClass, QueueEntry, QueueId, QueueRecipient, Timestamp};
use tokio::time::Instant;

use crate::{Expiry, Lane, Retry, Unavailable, attempt::Context, backoff::retry_delay};

/// How far apart the clocks of two nodes can be while both count as right, in milliseconds.
const SKEW_MILLIS: i64 = 10_000;
/// How far an age may lie outside the time for retries before the arrival time is doubted, in milliseconds.
const AGE_MARGIN_MILLIS: i64 = 3_600_000;
/// Between two searches for misdated entries.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a search skips an entry that it has found in order.
const EXAMINED_LIFETIME: Duration = Duration::from_secs(3600);

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// The latest time for which a right clock can have scheduled a retry.
fn retry_horizon(now: Timestamp, retry: &Retry) -> Timestamp {
    now.plus_millis(millis(retry_delay(retry, u32::MAX, 1.0).max(retry.max))).plus_millis(SKEW_MILLIS)
}

/// Whether delivery works on the recipient now: its time has come, or only a wrong clock can have set that time.
pub(crate) fn is_due(entry: &QueueEntry, recipient: &QueueRecipient, now: Timestamp, retry: &Retry) -> bool {
    let (next, is_new) = (recipient.next_attempt, recipient.attempts == 0);
    let is_misdated = match entry.scheduled() {
        Some(scheduled) if is_new || next <= scheduled => false,
        _ if is_new && recipient.wait_reason().is_empty() => next > now.plus_millis(SKEW_MILLIS),
        _ => next > retry_horizon(now, retry),
    };
    matches!(recipient.class, QueueClass::Local | QueueClass::Remote) && (next <= now || is_misdated)
}

/// The age at which the entry is given up; `None` if it must not be given up now.
pub(crate) fn give_up_after(
    entry: &QueueEntry,
    (now, expiry): (Timestamp, Expiry),
    retry: &Retry,
) -> Option<Duration> {
    let plausible = -AGE_MARGIN_MILLIS..=millis(retry.give_up_after).saturating_add(AGE_MARGIN_MILLIS);
    match expiry {
        Expiry::Paused => None,
        Expiry::ByAgeOrAttempts if !plausible.contains(&now.0.saturating_sub(entry.arrived.0)) => {
            let attempts = entry.recipients.iter().map(|recipient| recipient.attempts).max().unwrap_or(0);
            (time_waited(attempts, retry) >= retry.give_up_after).then_some(Duration::ZERO)
        }
        Expiry::ByAge | Expiry::ByAgeOrAttempts => Some(retry.give_up_after),
    }
}

/// The sum of the waits after so many attempts.
fn time_waited(attempts: u32, retry: &Retry) -> Duration {
    let (growing, wait) = (attempts.min(u32::BITS), |attempt| retry_delay(retry, attempt, 0.5));
    (1..=growing).map(wait).fold(wait(attempts).saturating_mul(attempts - growing), Duration::saturating_add)
}

/// Finds the entries of one lane whose next attempt a wrong clock has put into the future.
pub(crate) struct MisdatedSearch {
    next: Instant,
    /// The queue's time at the last search.
    last_time: Timestamp,
    /// Entries that wait for a good reason, such as scheduled mail.
    examined: HashSet<QueueId>,
    examined_since: Instant,
}

impl MisdatedSearch {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self { next: now, last_time: Timestamp(0), examined: HashSet::new(), examined_since: now }
    }

    /// At most `limit` entries that are not `in_work`. Returns none if the last search was a moment ago.
    pub(crate) async fn find(
        &mut self,
        context: &Context,
        (partition, lane): (PartitionId, Lane),
        in_work: &HashSet<QueueId>,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        if limit == 0 || Instant::now() < self.next {
            return Ok(Vec::new());
        }
        let (now, retry) = (context.now(), &context.config.retry);
        if now < self.last_time || self.examined_since.elapsed() >= EXAMINED_LIFETIME {
            (self.examined, self.examined_since) = (HashSet::new(), Instant::now());
        }
        (self.next, self.last_time) = (Instant::now() + SEARCH_INTERVAL, now);
        let after =
            if lane == Lane::Retries { retry_horizon(now, retry) } else { now.plus_millis(SKEW_MILLIS) };
        let skip: HashSet<QueueId> = self.examined.union(in_work).copied().collect();
        let waiting = context.queue.waiting_in_lane(partition, lane, after, &skip, limit).await?;
        if waiting.len() >= limit {
            self.next = Instant::now();
        }
        let mut reads = Vec::new();
        for entry in waiting {
            if entry.recipients.iter().any(|to| to.class == lane.class() && is_due(&entry, to, now, retry)) {
                reads.push(context.queue.envelope(partition, entry.id));
            } else {
                self.examined.insert(entry.id);
            }
        }
        Ok(futures::future::try_join_all(reads).await?.into_iter().flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const DAY: i64 = 24 * HOUR;
    const NOW: Timestamp = Timestamp(1000 * DAY);

    /// The times are relative to [`NOW`].
    fn entry(arrived: i64, attempts: u32, next_attempt: i64) -> QueueEntry {
        let recipient = QueueRecipient {
            address: "bob@example.com".parse().unwrap(),
            class: QueueClass::Remote,
            attempts,
            next_attempt: NOW.plus_millis(next_attempt),
            last_error: String::new(),
        };
        QueueEntry {
            id: QueueId(1),
            reverse_path: None,
            recipients: vec![recipient],
            arrived: NOW.plus_millis(arrived),
            size: 1,
            eight_bit: false,
            parameters: Default::default(),
        }
    }

    #[test]
    fn an_attempt_that_no_right_clock_can_have_scheduled_is_due() {
        let due = |entry: &QueueEntry| is_due(entry, &entry.recipients[0], NOW, &Retry::default());
        assert!(due(&entry(HOUR / 2, 0, HOUR / 2)) && due(&entry(-DAY, 9, 8 * HOUR)));
        assert!(!due(&entry(1000, 0, 1000)) && !due(&entry(-DAY, 9, HOUR + HOUR / 10)));

        let mut scheduled = entry(20 * DAY, 0, 20 * DAY);
        scheduled.parameters.submitter = Some("alice@example.org".parse().unwrap());
        assert!(!due(&scheduled));
    }

    #[test]
    fn an_entry_with_an_implausible_age_is_given_up_by_its_attempts() {
        let retry = Retry::default();
        let limit = |entry: QueueEntry, expiry| give_up_after(&entry, (NOW, expiry), &retry);
        assert_eq!(limit(entry(-5 * DAY, 3, 0), Expiry::ByAgeOrAttempts), Some(retry.give_up_after));
        assert_eq!(limit(entry(-5 * DAY, 200, 0), Expiry::Paused), None);
        for arrived in [-365 * DAY, 365 * DAY] {
            assert_eq!(limit(entry(arrived, 120, 0), Expiry::ByAgeOrAttempts), None);
            assert_eq!(limit(entry(arrived, 126, 0), Expiry::ByAgeOrAttempts), Some(Duration::ZERO));
        }
    }
}
