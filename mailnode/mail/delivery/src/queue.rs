//! What delivery needs of the rest of the server.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_message::{Address, Domain, EnhancedStatus};
use quorumail_model::{
    CommandId, LegacyRoute, PartitionId, QueueClass, QueueEntry, QueueFlow, QueueId, QueueOrigin,
    QueueRecipient, QueueWindow, Timestamp,
};
use tokio::sync::{Notify, watch};

use crate::{Receiver, RemoteResult};

/// The queue cannot be asked or changed at the moment; whether a change was made is not known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unavailable: {0}")]
pub struct Unavailable(pub String);

/// Why a message did not get into a mailbox.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LocalFailure {
    /// No mailbox has the address, or it takes no mail. For good.
    #[error("there is no such mailbox")]
    NoSuchUser,
    /// Nobody has the address, and whoever had it may be on their way back. Tried again.
    #[error("the mailbox may be awaiting restore")]
    NotYet,
    /// A mailing list does not take it, for this reason, which begins with an enhanced status code. For good.
    #[error("{0}")]
    Refused(String),
    /// The mailbox is full. Tried again.
    #[error("the mailbox is full")]
    OverQuota,
    /// It is not known whether it was delivered. Tried again with the same command.
    #[error("unavailable: {0}")]
    Unavailable(String),
}

/// A part of the queue that is worked on by itself, so that a backlog in another part does not delay it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Entries with local recipients.
    Local,
    /// Entries with a remote recipient that has not been attempted.
    FirstAttempts,
    /// The other entries with remote recipients.
    Retries,
}

impl Lane {
    pub(crate) fn class(self) -> QueueClass {
        if self == Self::Local { QueueClass::Local } else { QueueClass::Remote }
    }
}

/// When deferred mail is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// When it has reached [`Retry::give_up_after`](crate::Retry::give_up_after).
    ByAge,
    /// As `ByAge`, where a wrong clock may have recorded arrivals. Mail that seems much older than that, or that seems
    /// to come from the future, gets as many attempts as fit into that time.
    ByAgeOrAttempts,
    /// Not now, because the clock is in doubt.
    Paused,
}

/// The queue and the mailboxes, as delivery sees them.
#[async_trait]
pub trait Queue: Send + Sync + 'static {
    /// Entries of the partition with a recipient that is due, earliest first, at most `limit`.
    async fn due(
        &self,
        partition: PartitionId,
        now: Timestamp,
        limit: u32,
    ) -> Result<Vec<QueueEntry>, Unavailable>;

    /// Entries with a due recipient of `class` ([`QueueClass::Local`] or [`QueueClass::Remote`]) that are not in `skip`,
    /// earliest first, at most `limit`. The default reads everything that is due; a large queue needs an index.
    async fn due_in_class(
        &self,
        partition: PartitionId,
        class: QueueClass,
        now: Timestamp,
        skip: &HashSet<QueueId>,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        let is_due = |recipient: &QueueRecipient| recipient.class == class && recipient.next_attempt <= now;
        let all = self.due(partition, now, u32::MAX).await?.into_iter();
        let wanted = all.filter(|entry| !skip.contains(&entry.id) && entry.recipients.iter().any(is_due));
        Ok(wanted.take(limit).collect())
    }

    /// As [`Queue::due_in_class`], for one lane. The default puts all remote entries into [`Lane::FirstAttempts`].
    async fn due_in_lane(
        &self,
        partition: PartitionId,
        lane: Lane,
        now: Timestamp,
        skip: &HashSet<QueueId>,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        match lane {
            Lane::Retries => Ok(Vec::new()),
            _ => self.due_in_class(partition, lane.class(), now, skip, limit).await,
        }
    }

    /// As [`Queue::due_in_lane`], for those entries that `window` admits. The default reads the whole lane.
    async fn due_in_turns(
        &self,
        partition: PartitionId,
        lane: Lane,
        now: Timestamp,
        window: &mut QueueWindow,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        let due = self.due_in_lane(partition, lane, now, window.ids(), usize::MAX).await?;
        let is_admitted = |entry: &QueueEntry| {
            window.admit(QueueFlow::of(entry, lane.class()), std::iter::once(entry.id)).is_some()
        };
        Ok(due.into_iter().filter(is_admitted).take(limit).collect())
    }

    /// Entries of the lane that are not due until later than `after` and are not in `skip`, at most `limit`. They may
    /// be out of date. Delivery looks among them for those that a wrong clock has postponed. The default returns none.
    async fn waiting_in_lane(
        &self,
        _partition: PartitionId,
        _lane: Lane,
        _after: Timestamp,
        _skip: &HashSet<QueueId>,
        _limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        Ok(Vec::new())
    }

    /// The current time, and how far it can be relied on. The default trusts the system's clock.
    fn time(&self) -> (Timestamp, Expiry) {
        let elapsed = UNIX_EPOCH.elapsed().unwrap_or_default();
        (Timestamp(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)), Expiry::ByAge)
    }

    /// As [`Queue::entry`], without the message.
    async fn envelope(&self, partition: PartitionId, id: QueueId) -> Result<Option<QueueEntry>, Unavailable> {
        Ok(self.entry(partition, id).await?.map(|(entry, _)| entry))
    }

    /// One entry and its message; none when it is done or was deleted.
    async fn entry(
        &self,
        partition: PartitionId,
        id: QueueId,
    ) -> Result<Option<(QueueEntry, Bytes)>, Unavailable>;

    /// Takes away the recipients `done` and replaces those of `changed`; an entry without recipients is gone. An
    /// entry that is not there any more is no error.
    async fn update(
        &self,
        partition: PartitionId,
        command: CommandId,
        id: QueueId,
        done: Vec<Address>,
        changed: Vec<QueueRecipient>,
    ) -> Result<(), Unavailable>;

    /// Puts the message of an entry into the mailbox of one of its recipients. The implementation adds Return-Path. Proposed
    /// again with the same command, it is delivered once.
    async fn deliver_local(
        &self,
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        body: Bytes,
        command: CommandId,
    ) -> Result<(), LocalFailure>;

    /// Queues a report. It is put into the partition of the entry that it reports on, so that a repetition with the
    /// same command is recognised; an entry of this id that is already there is no error either.
    async fn report(
        &self,
        partition: PartitionId,
        entry: QueueEntry,
        body: Bytes,
        command: CommandId,
    ) -> Result<(), Unavailable>;

    /// Queues `warning` and notes that in the entry `id`, in one step. Returns `false`, and queues nothing, if the entry is
    /// gone or has had its warning. The default sends no warnings.
    async fn warn_of_delay(
        &self,
        _partition: PartitionId,
        _id: QueueId,
        _warning: QueueEntry,
        _body: Bytes,
        _command: CommandId,
    ) -> Result<bool, Unavailable> {
        Ok(false)
    }

    /// Whether an entry with the null reverse-path is no mere report, and so must not be dropped if it fails.
    async fn must_keep(&self, _partition: PartitionId, _id: QueueId) -> Result<bool, Unavailable> {
        Ok(false)
    }

    /// The recipients of an entry for which a mail rule has chosen a relay, with its `host` or `host:port`.
    async fn chosen_relays(
        &self,
        _partition: PartitionId,
        _id: QueueId,
    ) -> Result<Vec<(Address, String)>, Unavailable> {
        Ok(Vec::new())
    }

    /// The account behind an entry, with its [chosen relays](Queue::chosen_relays). The default knows no account.
    async fn origin(
        &self,
        partition: PartitionId,
        id: QueueId,
    ) -> Result<(Option<QueueOrigin>, Vec<(Address, String)>), Unavailable> {
        Ok((None, self.chosen_relays(partition, id).await?))
    }

    /// Takes the results of an attempt at other systems. Must not block.
    fn attempted(&self, _entry: &QueueEntry, _origin: Option<&QueueOrigin>, _results: Vec<RemoteResult>) {}

    /// The current value and version of the record in which the nodes divide an outbound limit; empty and 0 if it was
    /// never written. The default fails, so that mail under such a limit waits.
    async fn read_shares(&self, _key: &str) -> Result<(Bytes, u64), Unavailable> {
        Err(Unavailable("the queue does not support outbound limits".to_owned()))
    }

    /// Replaces that record if it still has `version`, and returns whether it did.
    async fn replace_shares(&self, _key: &str, _version: u64, _value: Bytes) -> Result<bool, Unavailable> {
        Ok(false)
    }

    /// The partitions that this node leads.
    fn led(&self) -> watch::Receiver<Vec<PartitionId>>;

    /// Notified (`notify_waiters`) when entries may have become due: something was queued or released.
    fn changed(&self) -> Arc<Notify>;

    /// Whether the address is in a domain of this cluster.
    fn is_local(&self, address: &Address) -> bool;

    /// The legacy server that gets the mail for this address, although it is local.
    fn legacy_route(&self, _address: &Address) -> Option<Arc<LegacyRoute>> {
        None
    }

    /// Whether a message is marked as spam when it goes to the legacy server of this recipient.
    fn is_spam(&self, _entry: &QueueEntry, _recipient: &Address, _message: &[u8]) -> bool {
        false
    }

    /// Whether a DSN about `entry` is delivered locally to its `sender`.
    fn is_local_sender(&self, _entry: &QueueEntry, sender: &Address) -> bool {
        self.is_local(sender)
    }

    /// The locale of a DSN to this sender.
    async fn sender_locale(&self, _sender: &Address) -> quorumail_locale::Locale {
        quorumail_locale::Locale::default()
    }

    /// Whether domains of this cluster may be missing that are on their way back. Mail for them waits.
    fn lacks_accounts(&self) -> bool;

    /// Whether this domain was removed from the cluster, and may return. Mail for it waits.
    fn is_domain_deferred(&self, _domain: &quorumail_message::Domain) -> bool {
        false
    }
}

/// What came of one recipient, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// It was delivered, so long after it was accepted.
    Delivered {
        /// Since the message was accepted.
        after: Duration,
    },
    /// It is tried again later.
    Deferred,
    /// It failed for good and the sender is told.
    Bounced {
        /// Why, as far as the refusal says.
        status: EnhancedStatus,
    },
    /// A report could not be delivered to another system and is gone.
    Dropped,
    /// A report could not be delivered to a mailbox here; a person must look.
    Bad,
}

/// Takes events. Called from workers: must not block.
pub trait Observer: Send + Sync + 'static {
    /// Something came of a recipient of this class, [`QueueClass::Local`] or [`QueueClass::Remote`], whose mail goes there.
    fn observe(&self, class: QueueClass, receiver: Receiver, event: Event);

    /// Delivery to a destination was slowed down because this receiver asked for less mail.
    fn slowed_down(&self, _receiver: Receiver) {}

    /// Mail for this domain is about to be offered to a host of this receiver.
    fn routed(&self, _domain: &Domain, _receiver: Receiver) {}
}

/// Takes no notice.
#[derive(Debug, Clone, Copy, Default)]
pub struct Unobserved;

impl Observer for Unobserved {
    fn observe(&self, _: QueueClass, _: Receiver, _: Event) {}
}
