//! Warns users by mail when their mailbox reaches 80 % and 95 % of its quota.
//!
//! A partition's leader follows the store's change notifications, and checks only the mailboxes that changed, on its
//! own replica. Deliveries do no extra work, and idle partitions stay quiet.
//!
//! A warning takes three commands: the crossing is recorded as pending in the mailbox's data, the message is appended
//! under a command id derived from that record's version, and the record is marked as done. A new leader that finds it
//! pending repeats the same command, which the store applies only once.

mod level;
mod warning;

use std::{collections::HashSet, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::locale;
use quorumail_access::{
    data::MailboxData,
    groups::{self, Groups, INBOX},
};
use quorumail_events::{Generated, Stored};
use quorumail_message::Domain;
use quorumail_polling::poll_pause;
use quorumail_store::{
    Change, CommandId, Flags, MAILBOX_DATA_LEVEL, MailboxFeed, MailboxId, MailboxRecord, Op, Query, QueueId,
    Quota, RecordCondition, RecordQuery, RecordWrite, Reply, Store, StoredRecord, Usage, mailbox_data,
};
use tokio::{
    sync::broadcast::{Receiver, error::TryRecvError},
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use self::level::State;
use crate::metrics::MailboxCareMetrics;

/// The key of the [`State`] in a mailbox's data.
const STATE_KEY: &str = "state/quota";
/// How often changes are collected. Polling spares each delivery the wake-up of a task.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between two checks of all mailboxes that make up for missed notifications.
const RESCAN_INTERVAL: Duration = Duration::from_secs(30);
/// Pause after a round in which something failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// For each command and query.
const TIMEOUT: Duration = Duration::from_secs(10);

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Runs until cancelled. Warnings come from the postmaster of `hostname`.
pub async fn run(
    groups: Arc<Groups>,
    hostname: Domain,
    metrics: MailboxCareMetrics,
    stop: CancellationToken,
) {
    let mut watch = Watch::new(&groups.store);
    let warner = Warner { groups, hostname, metrics };
    let rounds = async {
        loop {
            poll_pause(CHECK_INTERVAL).await;
            if warner.groups.consensus.level() < MAILBOX_DATA_LEVEL {
                continue;
            }
            let failed = warner.check(watch.take_changed(&warner.groups)).await;
            if !failed.is_empty() {
                watch.changed.extend(failed);
                sleep(RETRY_INTERVAL).await;
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Finds the mailboxes that need a check.
struct Watch {
    changes: Receiver<Change>,
    feed: MailboxFeed,
    /// The mailboxes in the partitions that this node leads that have a quota, or had one.
    mailboxes: HashSet<MailboxId>,
    changed: HashSet<MailboxId>,
    missed_changes: bool,
    next_rescan: Instant,
}

impl Watch {
    fn new(store: &Store) -> Self {
        Self {
            changes: store.subscribe(),
            feed: MailboxFeed::new(store.directory()),
            mailboxes: HashSet::new(),
            changed: HashSet::new(),
            missed_changes: false,
            next_rescan: Instant::now(),
        }
    }

    /// The mailboxes whose usage, quota, partition or leader has changed since the last call.
    fn take_changed(&mut self, groups: &Groups) -> Vec<Arc<MailboxRecord>> {
        for _ in 0..self.changes.len() {
            match self.changes.try_recv() {
                Ok(Change::Folder { mailbox, .. } | Change::FolderList { mailbox, .. }) => {
                    self.changed.insert(mailbox);
                }
                Ok(Change::Group { .. }) | Err(TryRecvError::Lagged(_)) => self.missed_changes = true,
                Ok(_) => {}
                Err(_) => break,
            }
        }
        if self.missed_changes && Instant::now() >= self.next_rescan {
            (self.missed_changes, self.next_rescan) = (false, Instant::now() + RESCAN_INTERVAL);
            self.mailboxes.retain(|id| self.feed.mailbox(*id).is_some());
            self.changed.extend(&self.mailboxes);
        }
        for id in self.feed.advance(groups.led_partitions()) {
            match self.feed.mailbox(id) {
                Some(record) if record.quota != Quota::default() => drop(self.mailboxes.insert(id)),
                // A mailbox whose quota was removed is still checked, which resets its state.
                Some(_) => {}
                None => drop(self.mailboxes.remove(&id)),
            }
            self.changed.insert(id);
        }
        let changed = self.changed.drain().filter(|id| self.mailboxes.contains(id));
        changed.filter_map(|id| self.feed.mailbox(id)).collect()
    }
}

/// A stored state that cannot be parsed counts as none, and is replaced at the next crossing.
fn parse(record: Option<&StoredRecord>) -> State {
    record.and_then(|record| serde_json::from_slice(&record.value).ok()).unwrap_or_default()
}

/// Whether the state of a mailbox must change, according to the local replica. Blocks.
fn is_due(store: &Store, record: &MailboxRecord) -> bool {
    let group = Groups::group(record.partition).0;
    let query = RecordQuery::Get(vec![STATE_KEY.to_owned()]);
    let state = store.query(group, &Query::Records { space: mailbox_data::space(record.id), query });
    match (state, store.query(group, &Query::Usage(vec![record.id]))) {
        (Reply::Records(page), Reply::Usage(usage)) => {
            let usage = usage.first().copied().unwrap_or_default();
            parse(page.records.first()).next(usage, record.quota).is_some()
        }
        // A mailbox that is still arriving is checked when it is opened. The store has logged any failure.
        _ => false,
    }
}

struct Warner {
    groups: Arc<Groups>,
    hostname: Domain,
    metrics: MailboxCareMetrics,
}

impl Warner {
    /// Returns the mailboxes that must be checked again.
    async fn check(&self, mut mailboxes: Vec<Arc<MailboxRecord>>) -> Vec<MailboxId> {
        if mailboxes.is_empty() {
            return Vec::new();
        }
        let store = self.groups.store.clone();
        let due = tokio::task::spawn_blocking(move || {
            mailboxes.retain(|record| is_due(&store, record));
            mailboxes
        });
        let (mut failed, mut unavailable) = (Vec::new(), HashSet::new());
        for record in due.await.unwrap_or_default() {
            // A partition without a quorum delays the others by one timeout only.
            if unavailable.contains(&record.partition.0) {
                failed.push(record.id);
            } else if let Err(error) = self.settle(record.id).await {
                tracing::warn!(mailbox = %record.address, %error, "failed to check a quota or send its warning; will retry");
                failed.push(record.id);
                unavailable.insert(record.partition.0);
            }
        }
        failed
    }

    /// Advances the state of a mailbox until it matches its usage.
    async fn settle(&self, mailbox: MailboxId) -> Result<(), Error> {
        while let Some(record) = self.groups.directory().mailbox(mailbox) {
            let data = MailboxData::new(Arc::clone(&self.groups), &record);
            let stored = data.get(&[STATE_KEY]).await?.pop();
            let (state, version) = (parse(stored.as_ref()), stored.map_or(0, |stored| stored.version));
            let usage = self.usage(&record).await?;
            let Some(next) = state.next(usage, record.quota) else { break };
            // The user may have made room since the crossing was recorded.
            if state.pending && State::default().next(usage, record.quota).is_some() {
                self.deliver(&record, usage, state, version).await?;
            }
            let value = Some(Bytes::from(serde_json::to_vec(&next)?));
            let condition = RecordCondition { key: STATE_KEY.to_owned(), version };
            let write = RecordWrite { key: STATE_KEY.to_owned(), value, version: 0 };
            if !data.commit(vec![condition], vec![write]).await? {
                return Err("another node changed the state of the warning".into());
            }
        }
        Ok(())
    }

    async fn usage(&self, record: &MailboxRecord) -> Result<Usage, Error> {
        let query = Query::Usage(vec![record.id]);
        match self.groups.query(Groups::group(record.partition), &query, TIMEOUT).await? {
            Reply::Usage(usage) => Ok(usage.first().copied().unwrap_or_default()),
            _ => Err("the partition returned an unexpected response type".into()),
        }
    }

    /// Appends the warning for the crossing that was recorded with `version`.
    async fn deliver(
        &self,
        record: &MailboxRecord,
        usage: Usage,
        state: State,
        version: u64,
    ) -> Result<(), Error> {
        let crossing = [record.id.0.to_le_bytes(), version.to_le_bytes()].concat();
        let hash = blake3::derive_key("quorumail.io quota warning v1", &crossing);
        let id = u128::from_le_bytes(std::array::from_fn(|index| hash[index]));
        let now = groups::now();
        let locale = locale::of_mailbox(&self.groups, record).await;
        let message =
            warning::compose(&locale, &record.address, usage, record.quota, &self.hostname, QueueId(id), now);
        let append = Op::Append {
            mailbox: record.id,
            folder: INBOX.to_owned(),
            flags: Flags::new(),
            internal_date: now,
            // A full mailbox gets it too.
            quota: Quota::default(),
        };
        self.groups.propose(Groups::group(record.partition), CommandId(id), append, message, TIMEOUT).await?;
        self.metrics.count_quota_warning(state.percent);
        let (id, mailbox) = (QueueId(id).to_string(), record.address.to_string());
        Generated { id: id.clone(), parent: None, cause: "quota", to: vec![mailbox.clone()] }.record();
        Stored { id, mailbox, folder: INBOX.to_owned(), reason: String::new() }.record();
        Ok(())
    }
}
