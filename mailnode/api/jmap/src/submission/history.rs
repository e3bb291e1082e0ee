//! The recent submissions of a user, one record each, and their changes.
//!
//! A record is written before its message is accepted. If the outcome stays unknown, the client's retry finds the
//! record, reuses its queue id, and so cannot send the message twice. Records are added one at a time, so the same
//! holds for concurrent requests.

use quorumail_access::{data::MailboxData, groups, mailbox::MailboxError};
use quorumail_store::{QueueId, RecordCondition, RecordWrite, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::envelope::EnvelopeSpec;
use crate::{args::Changes, dates, records};

const KEY_PREFIX: &str = "state/jmap/submission/";
/// Rewritten whenever old records are dropped. Changes from before its version are unknown.
const PRUNED_KEY: &str = "state/jmap/submission/pruned";
/// Rewritten by a call with `ifInState`. Its version is part of the state.
const CLAIM_KEY: &str = "state/jmap/submission/claim";
/// Rewritten with every new record, on the condition that it has not changed since the history was read.
pub(super) const ADDED_KEY: &str = "state/jmap/submission-added";
/// Attempts of a conditional write while other requests write too.
pub(super) const MAX_ATTEMPTS: usize = 32;
/// Beyond this many records, or this many bytes, the older half of those that are not pending is dropped.
const MAX_RECORDS: usize = 200;
const MAX_BYTES: usize = 1 << 20;
/// How long after an attempt with an unknown outcome the same request counts as its retry.
const RETRY_WINDOW_MILLIS: i64 = 60 * 60 * 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Stage {
    /// The message may or may not have been accepted. Clients do not see it.
    Accepting,
    Accepted,
    Canceled,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    /// `S` and the queue id.
    pub(super) id: String,
    pub(super) identity_id: String,
    pub(super) email_id: String,
    pub(super) thread_id: String,
    pub(super) envelope: EnvelopeSpec,
    pub(super) send_at: Timestamp,
    /// Whether the message waits in the queue until `send_at`.
    pub(super) is_delayed: bool,
    pub(super) stage: Stage,
    #[serde(default)]
    pub(super) is_destroyed: bool,
    /// The version at which clients first saw it, if that is not the current one.
    #[serde(default)]
    pub(super) first_version: Option<u64>,
    #[serde(skip)]
    pub(super) version: u64,
}

/// All records at one time.
pub(super) struct History {
    /// Oldest first.
    records: Vec<Record>,
    bytes: usize,
    pruned: u64,
    claimed: u64,
    now: Timestamp,
}

impl Record {
    pub(super) fn queue_id(&self) -> Option<QueueId> {
        self.id.strip_prefix('S')?.parse().ok()
    }

    pub(super) fn undo_status(&self, now: Timestamp) -> &'static str {
        match self.stage {
            Stage::Canceled => "canceled",
            Stage::Accepted if self.is_delayed && now < self.send_at => "pending",
            _ => "final",
        }
    }

    pub(super) fn to_json(&self, now: Timestamp) -> Value {
        json!({
            "id": self.id,
            "identityId": self.identity_id,
            "emailId": self.email_id,
            "threadId": self.thread_id,
            "envelope": self.envelope,
            "sendAt": dates::format(self.send_at),
            "undoStatus": self.undo_status(now),
            "deliveryStatus": null,
            "dsnBlobIds": [],
            "mdnBlobIds": [],
        })
    }

    /// A copy to change after clients have seen it.
    pub(super) fn revised(&self) -> Self {
        Self { first_version: self.first_version.or(Some(self.version)), ..self.clone() }
    }

    pub(super) fn put(&self) -> RecordWrite {
        records::put(&self.key(), self)
    }

    pub(super) fn delete(&self) -> RecordWrite {
        records::delete(&self.key())
    }

    pub(super) fn unchanged(&self) -> RecordCondition {
        records::unchanged(&self.key(), self.version)
    }

    /// Writes the outcome of an attempt, unless a concurrent request has recorded that the message was accepted.
    pub(super) async fn settle(&self, data: &MailboxData, outcome: RecordWrite) -> Result<(), MailboxError> {
        let key = self.key();
        for _ in 0..MAX_ATTEMPTS {
            let stored = data.get(&[key.as_str()]).await?.pop();
            let version = stored.as_ref().map_or(0, |stored| stored.version);
            let record = stored.and_then(|stored| serde_json::from_slice::<Self>(&stored.value).ok());
            if record.is_some_and(|record| record.stage != Stage::Accepting) {
                return Ok(());
            }
            if data.commit(vec![records::unchanged(&key, version)], vec![outcome.clone()]).await? {
                return Ok(());
            }
        }
        Err(MailboxError::Unavailable)
    }

    fn key(&self) -> String {
        format!("{KEY_PREFIX}{}", self.id)
    }
}

impl History {
    pub(super) async fn read(data: &MailboxData) -> Result<Self, MailboxError> {
        let mut history = Self { records: Vec::new(), bytes: 0, pruned: 0, claimed: 0, now: groups::now() };
        for stored in data.scan(KEY_PREFIX).await? {
            history.bytes += stored.value.len();
            if stored.key == PRUNED_KEY {
                history.pruned = stored.version;
            } else if stored.key == CLAIM_KEY {
                history.claimed = stored.version;
            } else if let Ok(record) = serde_json::from_slice::<Record>(&stored.value) {
                history.records.push(Record { version: stored.version, ..record });
            }
        }
        history.records.sort_by_key(|record| record.first_version.unwrap_or(record.version));
        Ok(history)
    }

    /// Ends `state` if it is the current one, and returns whether it was. A submission becomes visible only after its
    /// message was accepted, which is too late to exclude another call that requires the same state.
    pub(super) async fn claim(data: &MailboxData, state: &str) -> Result<bool, MailboxError> {
        for _ in 0..MAX_ATTEMPTS {
            let added = records::as_now(data, ADDED_KEY).await?;
            let history = Self::read(data).await?;
            if history.state() != state {
                return Ok(false);
            }
            let mut conditions = vec![added, records::unchanged(CLAIM_KEY, history.claimed)];
            conditions.extend(history.records.iter().map(Record::unchanged));
            if data.commit(conditions, vec![records::put(CLAIM_KEY, &0)]).await? {
                return Ok(true);
            }
        }
        Err(MailboxError::Unavailable)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.now
    }

    /// Those that clients see, oldest first.
    pub(super) fn visible(&self) -> impl Iterator<Item = &Record> {
        self.accepted().filter(|record| !record.is_destroyed)
    }

    pub(super) fn find(&self, id: &str) -> Option<&Record> {
        self.visible().find(|record| record.id == id)
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = &Record> {
        self.visible().filter(|record| record.undo_status(self.now) == "pending")
    }

    /// An earlier request for the same email and envelope that is still pending, whose outcome is unknown, or that was
    /// accepted after the [`History::version`] `since`, at which this request began.
    pub(super) fn same_request(
        &self,
        email_id: &str,
        envelope: &EnvelopeSpec,
        since: u64,
    ) -> Option<&Record> {
        let unknown = self.records.iter().filter(|record| {
            record.stage == Stage::Accepting && self.now < record.send_at.plus_millis(RETRY_WINDOW_MILLIS)
        });
        let concurrent =
            self.visible().filter(|record| record.stage == Stage::Accepted && record.version > since);
        unknown
            .chain(self.pending())
            .chain(concurrent)
            .find(|record| record.email_id == email_id && record.envelope == *envelope)
    }

    /// The writes that make room for one more record.
    pub(super) fn pruning(&self) -> Vec<RecordWrite> {
        if self.records.len() < MAX_RECORDS && self.bytes < MAX_BYTES {
            return Vec::new();
        }
        let done = self
            .records
            .iter()
            .filter(|record| record.is_destroyed || record.undo_status(self.now) != "pending");
        let old = done.take(self.records.len().div_ceil(2)).map(Record::delete);
        old.chain([records::put(PRUNED_KEY, &0)]).collect()
    }

    /// Of the latest change that clients can see.
    pub(super) fn version(&self) -> u64 {
        self.accepted().map(|record| record.version).fold(self.pruned.max(self.claimed), u64::max)
    }

    /// The latest version, and the latest release that has passed: a submission becomes final without a write.
    pub(super) fn state(&self) -> String {
        let version = self.version();
        format!("{version}-{}", self.released().map(|record| record.send_at.0).max().unwrap_or(0))
    }

    pub(super) fn changes(&self, since: &str) -> Option<Changes> {
        let (version, released) = since.split_once('-')?;
        let (version, released) = (version.parse::<u64>().ok()?, released.parse::<i64>().ok()?);
        if version < self.pruned || version > self.version() {
            return None;
        }
        let mut changes = Changes { new_state: self.state(), ..Changes::default() };
        for record in self.accepted() {
            let is_new = record.first_version.unwrap_or(record.version) > version;
            let is_changed = record.version > version;
            let became_final = self.is_released(record) && record.send_at.0 > released;
            let list = match (is_new, record.is_destroyed) {
                (true, false) => &mut changes.created,
                (false, true) if is_changed => &mut changes.destroyed,
                (false, false) if is_changed || became_final => &mut changes.updated,
                _ => continue,
            };
            list.push(record.id.clone());
        }
        Some(changes)
    }

    fn accepted(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|record| record.stage != Stage::Accepting)
    }

    fn released(&self) -> impl Iterator<Item = &Record> {
        self.accepted().filter(|record| self.is_released(record))
    }

    fn is_released(&self, record: &Record) -> bool {
        record.is_delayed && record.undo_status(self.now) == "final"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: &str, version: u64, send_at: i64) -> Record {
        Record {
            id: id.to_owned(),
            identity_id: String::new(),
            email_id: id.to_owned(),
            thread_id: String::new(),
            envelope: EnvelopeSpec::default(),
            send_at: Timestamp(send_at),
            is_delayed: true,
            stage: Stage::Accepted,
            is_destroyed: false,
            first_version: None,
            version,
        }
    }

    fn history(records: Vec<Record>, now: i64) -> History {
        History { records, bytes: 0, pruned: 0, claimed: 0, now: Timestamp(now) }
    }

    #[test]
    fn a_release_is_a_change_although_nothing_is_written() {
        let [released, waiting, gone] = [record("a", 1, 50), record("b", 2, 500), record("c", 3, 5)];
        let since = history(vec![released.clone(), waiting.clone(), gone.clone()], 10).state();
        let gone = Record { is_destroyed: true, version: 4, ..gone.revised() };
        let unknown = Record { stage: Stage::Accepting, ..record("e", 6, 0) };
        let now = history(vec![released, waiting, gone, record("d", 5, 0), unknown], 100);

        let changes = now.changes(&since).unwrap();
        assert_eq!([changes.created, changes.updated, changes.destroyed], [["d"], ["a"], ["c"]]);
        let repeats = |id| now.same_request(id, &EnvelopeSpec::default(), now.version()).is_some();
        assert_eq!(["a", "b", "e"].map(repeats), [false, true, true]);
    }

    #[test]
    fn pruning_keeps_pending_submissions() {
        let records = (0..MAX_RECORDS).map(|n| record(&n.to_string(), 1, if n == 0 { 500 } else { 0 }));
        let writes = history(records.collect(), 100).pruning();
        assert_eq!((writes.len(), writes[0].key.as_str()), (MAX_RECORDS / 2 + 1, "state/jmap/submission/1"));
    }

    #[test]
    fn a_submission_that_was_sent_during_the_request_is_not_repeated() {
        let now = history(vec![record("a", 7, 0)], 100);
        let repeats = |since: u64| now.same_request("a", &EnvelopeSpec::default(), since).is_some();
        assert_eq!([6, 7].map(repeats), [true, false]);
    }
}
