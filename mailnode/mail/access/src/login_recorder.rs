//! Records in the directory when each mailbox was last logged in to, for finding dormant accounts.
//!
//! A login only notes the mailbox in memory, and only if its recorded login is more than a day old. A background task
//! writes the notes in batches. A note that is lost with its node is made again at the next login.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_polling::coarse_sleep;
use quorumail_store::{LoginHistory, MAX_RECORDED_LOGINS, MailboxId, Op, TAGGED_LEVEL, Timestamp};

use crate::groups::{self, DIRECTORY, Groups};

/// A login this soon after the recorded one is not recorded.
const RESOLUTION_MILLIS: i64 = 24 * 3600 * 1000;
const WRITE_INTERVAL: Duration = Duration::from_secs(2);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Notes that wait to be written; further logins are not noted.
const MAX_PENDING: usize = 100_000;

/// The logins that are not written yet.
#[derive(Default)]
pub(crate) struct LoginRecorder(Mutex<HashMap<MailboxId, Timestamp>>);

impl LoginRecorder {
    pub(crate) fn note(&self, groups: &Groups, mailbox: MailboxId, now: Timestamp) {
        if !is_due(groups.directory().logins(mailbox), now) {
            return;
        }
        let mut pending = self.0.lock();
        if pending.len() < MAX_PENDING {
            pending.insert(mailbox, now);
        }
    }

    /// Writes the notes, and starts the history of mailboxes that have none. Never returns.
    pub(crate) async fn run(&self, groups: &Groups) {
        loop {
            coarse_sleep(WRITE_INTERVAL).await;
            if groups.consensus.level() < TAGGED_LEVEL {
                continue;
            }
            let batch = self.batch(groups, groups::now());
            if batch.is_empty() {
                continue;
            }
            let op = Op::RecordLogins(batch);
            // The notes stay until the directory shows them, so a failed write is repeated.
            if let Err(error) =
                groups.propose(DIRECTORY, groups::random_command(), op, Bytes::new(), WRITE_TIMEOUT).await
            {
                tracing::debug!(%error, "failed to record logins; trying again");
            }
        }
    }

    fn batch(&self, groups: &Groups, now: Timestamp) -> Vec<LoginHistory> {
        let directory = groups.directory();
        let mut pending = self.0.lock();
        pending.retain(|id, at| directory.mailbox(*id).is_some() && is_due(directory.logins(*id), *at));
        let logins =
            pending.iter().map(|(id, at)| LoginHistory { mailbox: *id, since: *at, last: Some(*at) });
        let mut batch: Vec<_> = logins.take(MAX_RECORDED_LOGINS).collect();
        let new = directory.mailboxes_without_logins(MAX_RECORDED_LOGINS - batch.len());
        batch.extend(new.into_iter().map(|mailbox| LoginHistory { mailbox, since: now, last: None }));
        batch
    }
}

fn is_due(history: Option<LoginHistory>, login: Timestamp) -> bool {
    history.and_then(|history| history.last).is_none_or(|last| login >= last.plus_millis(RESOLUTION_MILLIS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mailbox_is_written_at_most_once_a_day() {
        let history = |last| Some(LoginHistory { mailbox: MailboxId(1), since: Timestamp(0), last });
        assert!(is_due(None, Timestamp(5)) && is_due(history(None), Timestamp(5)));
        assert!(!is_due(history(Some(Timestamp(5))), Timestamp(4 + RESOLUTION_MILLIS)));
        assert!(is_due(history(Some(Timestamp(5))), Timestamp(5 + RESOLUTION_MILLIS)));
    }
}
