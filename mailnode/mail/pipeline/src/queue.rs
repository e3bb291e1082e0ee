//! The queue and the mailboxes as delivery sees them.

mod delays;
mod holds;
mod list_delivery;
mod outbox;
mod restricted;
mod shares;

use std::{collections::HashSet, num::NonZeroU32, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_access::{
    groups::{self, CommandFailure, DIRECTORY, Groups},
    signer::Signer,
    thread_limit::ThreadLimit,
    watch::Watchers,
};
use quorumail_consensus::GroupId;
use quorumail_delivery::{Expiry, Lane, LocalFailure, Queue, RemoteResult, Unavailable};
use quorumail_events::Generated;
use quorumail_lists::{Lists, group::GroupCopy};
use quorumail_message::{Address, Domain, headers};
use quorumail_outcomes::Recorder;
use quorumail_quarantine::review::QueuedHold;
use quorumail_screening::Verdict;
use quorumail_store::{
    CommandId, Forwarding, HoldCause, LegacyRoute, ListPart, MailboxRecord, Op, Operation, OriginKind,
    OriginQuery, PartitionId, Query, QueueClass, QueueEntry, QueueId, QueueOrigin, QueueRecipient, Refusal,
    Reply, Resolution, Timestamp,
};
use tokio::sync::{Notify, watch};

pub use self::holds::hold_cause;
pub(crate) use self::{outbox::Outbox, restricted::Restriction};
pub use crate::compat::hold_reason;
use crate::{
    Verdicts,
    decision::Decision,
    forwarding::{self, Route},
    local::{self, Delivered, LocalDelivery},
    rules,
    verdicts::Assessed,
};

/// For a command or a read. Delivery tries again by itself.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Threads that read entries from the index.
const READERS: usize = 8;

/// All partitions of the cluster; work is done in those that this node leads.
pub struct DeliveryQueue {
    groups: Arc<Groups>,
    lists: Arc<Lists>,
    signer: Arc<Signer>,
    hostname: Domain,
    watchers: Arc<Watchers>,
    verdicts: Arc<Verdicts>,
    /// The sending limit of accounts without their own.
    recipients_per_hour: Option<NonZeroU32>,
    led: watch::Receiver<Vec<PartitionId>>,
    recorder: Option<Recorder>,
    readers: ThreadLimit,
}

impl DeliveryQueue {
    /// Follows which partitions this node leads, on a task that ends with the last user. `hostname`: that reports come from.
    pub fn new(
        groups: Arc<Groups>,
        lists: Arc<Lists>,
        signer: Arc<Signer>,
        hostname: Domain,
        watchers: Arc<Watchers>,
    ) -> Self {
        let mut leads = groups.consensus.watch_leads();
        let partitions = |leads: &[GroupId]| -> Vec<PartitionId> {
            leads.iter().filter(|group| **group != DIRECTORY).map(|group| PartitionId(group.0)).collect()
        };
        let (send, led) = watch::channel(partitions(&leads.borrow_and_update()));
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = send.closed() => return,
                    changed = leads.changed() => if changed.is_err() { return },
                }
                send.send_replace(partitions(&leads.borrow_and_update()));
            }
        });
        Self {
            groups,
            lists,
            signer,
            hostname,
            watchers,
            verdicts: Arc::default(),
            recipients_per_hour: None,
            led,
            recorder: None,
            readers: ThreadLimit::new(READERS),
        }
    }

    /// Delivers by these settings instead of the default ones.
    #[must_use]
    pub fn with_verdicts(self, verdicts: Arc<Verdicts>) -> Self {
        Self { verdicts, ..self }
    }

    /// Passes the results of deliveries to other systems to this recorder.
    #[must_use]
    pub fn with_recorder(self, recorder: Recorder) -> Self {
        Self { recorder: Some(recorder), ..self }
    }

    /// Sets the cluster's sending limit, which redirects of Sieve scripts count against.
    #[must_use]
    pub fn with_sending_limit(self, recipients_per_hour: Option<NonZeroU32>) -> Self {
        Self { recipients_per_hour, ..self }
    }
}

impl DeliveryQueue {
    /// Delivers to the mailbox or list that has the recipient's address.
    async fn deliver_to_recipient(
        &self,
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        body: Bytes,
        command: CommandId,
    ) -> Result<(), LocalFailure> {
        let (address, reverse_path) = (&recipient.address, entry.reverse_path.as_ref());
        let look = || self.groups.directory().resolve_at(address, groups::now());
        let mut found = look();
        let is_taken = match &found {
            (Resolution::Mailbox(mailbox), may_come) => mailbox.permissions.receive && !may_come,
            (Resolution::List(..), _) => true,
            (Resolution::NoSuchUser | Resolution::NotLocal, _) => false,
        };
        if !is_taken {
            // A failure is for good, and the replica here may lag behind.
            let current = self.groups.directory_is_current().await;
            current.map_err(|error| LocalFailure::Unavailable(error.to_string()))?;
            found = look();
            if self.legacy_route(address).is_some() {
                return Err(LocalFailure::Unavailable("the recipient has a new legacy route".to_owned()));
            }
        }
        let mailbox = match found {
            (_, true) => return Err(LocalFailure::NotYet),
            _ if self.groups.directory().was_for_removed_account(address, entry.arrived)
                && !(reverse_path.is_none() && takes_bounces(address)) =>
            {
                return Err(LocalFailure::NoSuchUser);
            }
            (Resolution::Mailbox(mailbox), _) if mailbox.permissions.receive => mailbox,
            (Resolution::List(record, part), _) => {
                return self.to_list((record, part), entry, recipient, body, command).await;
            }
            // The list that sent what failed is no more: nobody misses the report.
            (Resolution::NoSuchUser | Resolution::NotLocal, _)
                if reverse_path.is_none() && takes_bounces(address) =>
            {
                return Ok(());
            }
            // The probe has timed out and removed its mailbox. A DSN would end up in the bad queue.
            (Resolution::NoSuchUser | Resolution::NotLocal, _)
                if crate::probe::is_submitted(reverse_path, address) =>
            {
                return Ok(());
            }
            (Resolution::Mailbox(_) | Resolution::NoSuchUser | Resolution::NotLocal, _) => {
                return Err(LocalFailure::NoSuchUser);
            }
        };
        let directory = self.groups.directory();
        // Mail that was accepted for the previous holder of the address is not for the next one. A catch-all may have it.
        if directory.vacated_at(&mailbox.address, address).is_some_and(|vacated| entry.arrived < vacated)
            && directory.owner(address).or_else(|| directory.subaddress_owner(address)).is_some()
        {
            return Err(LocalFailure::NoSuchUser);
        }
        let command = self.single_delivery(entry, recipient, &mailbox, &body).unwrap_or(command);
        let assessed = Assessed::accepted(reverse_path, &body);
        let mut decision = self.verdicts.for_mailbox(&self.groups.directory(), &mailbox, &assessed);
        let ruling = rules::on_delivery(
            &self.groups,
            &self.verdicts.metrics,
            (entry, &body),
            (address, &*mailbox),
            &decision,
        );
        let ruling = ruling.await.map_err(LocalFailure::Unavailable)?;
        if let Some(ruling) = &ruling {
            ruling.tighten(&mut decision);
        }
        let outbox =
            Outbox { queue: self, mailbox: &mailbox, entry, body: &body, command, ruling: ruling.as_ref() };
        // If all targets have lapsed, the mailbox keeps the message, which is counted.
        let forwarding = directory.forwarding(mailbox.id).or_else(|| {
            let keep_copy = directory.declared_forwarding(mailbox.id)?.keep_copy;
            Some(Arc::new(Forwarding { to: Vec::new(), keep_copy }))
        });
        // Quarantined mail is forwarded when it is released.
        match forwarding.filter(|_| decision.verdict < Verdict::Quarantine) {
            Some(forwarding) => self.forward(outbox, &forwarding, address, decision).await,
            None => self.deliver_own_copy(outbox, address, decision, true).await.map(|_| ()),
        }
    }

    /// Delivers to a mailbox with `spec.forwarding`.
    async fn forward(
        &self,
        outbox: Outbox<'_>,
        forwarding: &Forwarding,
        recipient: &Address,
        decision: Decision,
    ) -> Result<(), LocalFailure> {
        let Outbox { mailbox, entry, body, command, .. } = outbox;
        let reverse_path = entry.reverse_path.as_ref();
        let restriction = Restriction::of(reverse_path, decision.verdict, body);
        let stays = headers::was_delivered_to(body, &mailbox.address)
            || (forwarding.keep_copy
                && matches!(restriction, Some(Restriction::Spam | Restriction::NoSender)));
        let mut route = if stays {
            Route { keeps: true, ..Route::default() }
        } else {
            self.follow(mailbox, forwarding, reverse_path, body).await?
        };
        let withheld =
            restriction.map(|restriction| outbox.restrict(&mut route, restriction)).unwrap_or_default();
        let refused = outbox.remove_refused(&mut route.to, outbox.forward_path(), body).await;
        let refused = refused.map_err(|error| LocalFailure::Unavailable(error.to_string()))?;
        route.keeps |= !withheld.is_empty() || !refused.is_empty();
        let (restriction, withheld) = match withheld.is_empty() && !refused.is_empty() {
            true => (Some(Restriction::Rule), refused),
            false => (restriction, withheld),
        };
        // First, so that one that is full sends nothing on again and again.
        route.keeps = match self.deliver_own_copy(outbox, recipient, decision, route.keeps).await {
            // A user's `reject` does not end the forwarding that the administrator has set.
            Err(LocalFailure::Refused(_)) if !route.to.is_empty() => false,
            is_stored => is_stored?,
        };
        if !route.to.is_empty() {
            self.send_on(mailbox, entry, &route, body, command, None).await?;
        }
        if route.keeps && !forwarding.keep_copy {
            if let Some(restriction) = restriction {
                outbox
                    .notify(&withheld, restriction)
                    .await
                    .map_err(|error| LocalFailure::Unavailable(error.to_string()))?;
            }
            let reason = restriction.map_or("no_target", Restriction::as_str);
            tracing::info!(mailbox = %mailbox.address, queue_id = %entry.id, reason, "mail was not forwarded");
            self.verdicts.metrics.count_unforwarded(reason);
        }
        Ok(())
    }

    /// Follows a mailbox's forwarding or redirects through all local forwarding.
    async fn follow(
        &self,
        mailbox: &MailboxRecord,
        forwarding: &Forwarding,
        reverse_path: Option<&Address>,
        body: &Bytes,
    ) -> Result<Route, LocalFailure> {
        let directory = self.groups.directory();
        let assessed = Assessed::accepted(reverse_path, body);
        let taker = |address: &Address| {
            let (taker, forwarding) =
                forwarding::taker_from(&directory, &mailbox.address, body, address, groups::now())?;
            // A mailbox further along does not forward what its own settings take for spam. One with other mail
            // rules continues the route itself, after they have run.
            let delivers = |next: Arc<MailboxRecord>| {
                self.verdicts.for_mailbox(&directory, &next, &assessed).verdict == Verdict::Deliver
                    && !rules::has_further_policies(&directory, &next, mailbox)
            };
            let forwarding = forwarding.filter(|_| directory.owner(&taker).is_none_or(delivers));
            Some((taker, forwarding))
        };
        let mut route = forwarding::route(&mailbox.address, forwarding, taker);
        if route.misses {
            // Whoever is missing may be new, and the replica here lag behind.
            let current = self.groups.directory_is_current().await;
            current.map_err(|error| LocalFailure::Unavailable(error.to_string()))?;
            route = forwarding::route(&mailbox.address, forwarding, taker);
        }
        Ok(route)
    }

    /// Queues what a mailbox forwards, once for one `command`. What cannot be delivered comes back to the mailbox: its author wrote
    /// to nobody else, and other systems take mail from us only in the name of our own domains (SPF, RFC 7208 2.4).
    /// With a reason to `hold` it, it waits for an administrator.
    async fn send_on(
        &self,
        mailbox: &MailboxRecord,
        parent: &QueueEntry,
        route: &Route,
        body: &Bytes,
        command: CommandId,
        hold: Option<HoldCause>,
    ) -> Result<(), LocalFailure> {
        let path = (parent.reverse_path.as_ref(), route);
        let kept = crate::kept_copies::keep_forwarded(&self.groups, mailbox, path, command, body).await;
        kept.map_err(|error| LocalFailure::Unavailable(error.to_string()))?;
        let top: String = route.through.iter().map(headers::delivered_to).collect();
        let body = headers::prepend(&top, body);
        let now = groups::now();
        let recipient = |address: &Address| {
            let mut queued = self.lists.queued_from(Some(&mailbox.address), address, now);
            queued.hold(hold.clone());
            queued
        };
        let id = QueueId(command.0);
        let entry = QueueEntry {
            id,
            reverse_path: parent.reverse_path.as_ref().map(|_| mailbox.address.clone()),
            recipients: route.to.iter().map(recipient).collect(),
            arrived: now,
            size: u32::try_from(body.len()).unwrap_or(u32::MAX),
            eight_bit: !body.is_ascii(),
            parameters: parent.parameters.of_forward(),
        };
        let event = Generated {
            id: entry.id.to_string(),
            parent: Some(parent.id.to_string()),
            cause: "forward",
            to: route.to.iter().map(Address::to_string).collect(),
        };
        // The copy that stays has the other id, and may be in the same partition.
        let command = CommandId(!command.0);
        let kind = if route.keeps { OriginKind::ForwardedCopy } else { OriginKind::Forwarded };
        let origin = Some(QueueOrigin::of(kind, mailbox));
        let queued = self.enqueue(self.groups.directory().home(mailbox), entry, origin, body, command).await;
        queued.map_err(|Unavailable(error)| LocalFailure::Unavailable(error))?;
        event.record();
        if let Some(reason) = hold {
            crate::sending_limits::record_hold(id, &reason);
        }
        Ok(())
    }

    /// Reads entries from this node's replica, once it has everything that was acknowledged. Holds those that must not
    /// be delivered.
    async fn envelopes(
        &self,
        partition: PartitionId,
        ids: Vec<QueueId>,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        self.groups.consensus.catch_up(Groups::group(partition), TIMEOUT).await.map_err(unavailable)?;
        let store = self.groups.store.clone();
        let read = self.readers.run(move || store.query_origins(partition.0, &OriginQuery::Entries(ids)));
        let found = read.await.map_err(unavailable)?.map_err(unavailable)?;
        let checked: Vec<_> = found.into_iter().map(|found| self.checked(partition, found)).collect();
        futures::future::try_join_all(checked).await
    }

    /// Queues a message, once for one `command`.
    async fn enqueue(
        &self,
        partition: PartitionId,
        mut entry: QueueEntry,
        mut origin: Option<QueueOrigin>,
        mut body: Bytes,
        command: CommandId,
    ) -> Result<(), Unavailable> {
        if let Some(origin) = &mut origin {
            let metrics = Some(&self.verdicts.metrics);
            Box::pin(rules::on_forward(&self.groups, metrics, &mut entry, origin, &mut body))
                .await
                .map_err(Unavailable)?;
        }
        let held = QueuedHold::of(&entry, origin.as_ref(), &body);
        let operation = Operation::with_origin(Op::Enqueue(entry), origin, self.groups.consensus.level());
        match self.groups.execute(Groups::group(partition), command, operation, body, TIMEOUT).await {
            Ok(_) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => {}
            Err(error) => return Err(unavailable(error)),
        }
        if let Some(held) = held {
            Box::pin(held.announce(&self.groups, &self.hostname)).await;
        }
        Ok(())
    }

    /// Whether another mailbox in this one's partition probably gets the message too. A mailing list queues an entry
    /// for each member, so its copies always count.
    fn is_shared(&self, entry: &QueueEntry, recipient: &Address, mailbox: &MailboxRecord) -> bool {
        let directory = self.groups.directory();
        let is_neighbour = |other: &QueueRecipient| {
            other.class == QueueClass::Local
                && other.address != *recipient
                && matches!(directory.resolve(&other.address), Resolution::Mailbox(to) if to.partition == mailbox.partition)
        };
        entry.recipients.iter().any(is_neighbour) || self.lists.origin(entry, recipient).is_some()
    }

    /// Delivers the copy of a queued message that the mailbox itself keeps. A mailbox that only forwards runs no script,
    /// but sends its out-of-office reply. Returns whether a copy was stored.
    async fn deliver_own_copy(
        &self,
        outbox: Outbox<'_>,
        recipient: &Address,
        decision: Decision,
        keeps: bool,
    ) -> Result<bool, LocalFailure> {
        let Outbox { mailbox, entry, body, command, .. } = outbox;
        // While other partitions admit mail, their lists and forwards would fill this one. Otherwise the queue drains.
        let lacks_room = |group| self.groups.consensus.lacks_room(group);
        if keeps && lacks_room(Groups::group(mailbox.partition)) && !self.groups.partitions().all(lacks_room)
        {
            return Err(LocalFailure::Unavailable("the volumes of the partition are nearly full".to_owned()));
        }
        let reverse_path = entry.reverse_path.as_ref();
        let top = local::delivery_fields(reverse_path, std::slice::from_ref(recipient), mailbox);
        let mut message = Bytes::from([top.as_bytes(), body].concat());
        if let Some(ruling) = outbox.ruling {
            message = ruling.edited(entry.id, message, &self.verdicts.metrics);
        }
        let delivery = LocalDelivery {
            id: entry.id,
            mailbox,
            reverse_path,
            recipient,
            message,
            decision,
            received: groups::now(),
            command,
            is_shared: self.is_shared(entry, recipient, mailbox)
                || GroupCopy::of(entry.id, recipient, body).is_some(),
        };
        let delivered = if keeps {
            local::deliver(&self.groups, &self.verdicts.metrics, delivery, Some(outbox), TIMEOUT).await
        } else {
            outbox.reply_only(&delivery).await.map(|()| Delivered::NotStored)
        };
        match delivered {
            Ok(Delivered::Stored(_)) => Ok(true),
            Ok(Delivered::NotStored) => Ok(false),
            Ok(Delivered::Rejected(reason)) => Err(LocalFailure::Refused(format!("5.7.1 {reason}"))),
            Ok(Delivered::NeedsQueue) => unreachable!("a delivery with an outbox is complete"),
            Err(CommandFailure::Refused(Refusal::OverQuota)) => Err(LocalFailure::OverQuota),
            Err(error) => Err(LocalFailure::Unavailable(error.to_string())),
        }
    }
}

/// Whether the address has the form of those that reports on the copies and notices of a list come back to.
fn takes_bounces(address: &Address) -> bool {
    let local = address.local().to_lowercase();
    matches!(ListPart::split(&local), Some((_, ListPart::Bounces(_))))
}

fn unavailable(error: impl std::fmt::Display) -> Unavailable {
    Unavailable(error.to_string())
}

fn wrong_kind() -> Unavailable {
    Unavailable("a partition returned an unexpected response type".to_owned())
}

#[async_trait]
impl Queue for DeliveryQueue {
    async fn due(
        &self,
        partition: PartitionId,
        now: Timestamp,
        limit: u32,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        // The partition's leader knows its queue from memory, so that an idle partition is not woken every second. What it
        // has yet to apply is told as a change when it does.
        if self.groups.store.next_due(partition.0).is_none_or(|due| due > now) {
            return Ok(Vec::new());
        }
        let query = Query::QueueDue { now, limit };
        match self.groups.query(Groups::group(partition), &query, TIMEOUT).await.map_err(unavailable)? {
            Reply::Queue(entries) => Ok(entries),
            _ => Err(wrong_kind()),
        }
    }

    async fn due_in_class(
        &self,
        partition: PartitionId,
        class: QueueClass,
        now: Timestamp,
        skip: &HashSet<QueueId>,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        // From memory, so that a partition with nothing new to deliver is not woken.
        let ids = self.groups.store.due_in_class(partition.0, class, now, |id| !skip.contains(id), limit);
        if ids.is_empty() { Ok(Vec::new()) } else { self.envelopes(partition, ids).await }
    }

    async fn due_in_lane(
        &self,
        partition: PartitionId,
        lane: Lane,
        now: Timestamp,
        skip: &HashSet<QueueId>,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        if lane == Lane::Local {
            return self.due_in_class(partition, QueueClass::Local, now, skip, limit).await;
        }
        let ids = self.groups.store.due_remote(
            partition.0,
            lane == Lane::Retries,
            now,
            |id| !skip.contains(id),
            limit,
        );
        if ids.is_empty() { Ok(Vec::new()) } else { self.envelopes(partition, ids).await }
    }

    async fn due_in_turns(
        &self,
        partition: PartitionId,
        lane: Lane,
        now: Timestamp,
        window: &mut quorumail_store::QueueWindow,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        let class = if lane == Lane::Local { QueueClass::Local } else { QueueClass::Remote };
        let (store, retries) = (self.groups.store.clone(), lane == Lane::Retries);
        let is_long = store.has_long_queue(partition.0);
        let select =
            move |window: &mut _| store.due_in_turns(partition.0, class, retries, now, window, limit);
        let ids;
        if is_long {
            let mut copy = window.clone();
            let selected = self.readers.run(move || (select(&mut copy), copy));
            (ids, *window) = selected.await.map_err(unavailable)?;
        } else {
            ids = select(window);
        }
        if ids.is_empty() { Ok(Vec::new()) } else { self.envelopes(partition, ids).await }
    }

    async fn waiting_in_lane(
        &self,
        partition: PartitionId,
        lane: Lane,
        after: Timestamp,
        skip: &HashSet<QueueId>,
        limit: usize,
    ) -> Result<Vec<QueueEntry>, Unavailable> {
        let class = if lane == Lane::Local { QueueClass::Local } else { QueueClass::Remote };
        let (store, retries) = (self.groups.store.clone(), lane == Lane::Retries);
        let select = move |store: &quorumail_store::Store, skip: &HashSet<QueueId>| {
            store.due_after(partition.0, class, retries, after, |id| !skip.contains(id), limit)
        };
        if !store.has_long_queue(partition.0) && select(&store, skip).is_empty() {
            return Ok(Vec::new());
        }
        let skip = skip.clone();
        let read = self.readers.run(move || store.queue_entries(partition.0, &select(&store, &skip)));
        read.await.map_err(unavailable)?.map_err(unavailable)
    }

    fn time(&self) -> (Timestamp, Expiry) {
        match self.groups.expiry_time() {
            Some(now) => (now, Expiry::ByAgeOrAttempts),
            None => (groups::due_time(), Expiry::Paused),
        }
    }

    async fn envelope(&self, partition: PartitionId, id: QueueId) -> Result<Option<QueueEntry>, Unavailable> {
        if self.groups.consensus.holds(Groups::group(partition))
            && let Some(entry) = self.envelopes(partition, vec![id]).await?.pop()
        {
            return Ok(Some(entry));
        }
        // The replica may have moved to another node during the attempt.
        Ok(self.entry(partition, id).await?.map(|(entry, _)| entry))
    }

    async fn entry(
        &self,
        partition: PartitionId,
        id: QueueId,
    ) -> Result<Option<(QueueEntry, Bytes)>, Unavailable> {
        let query = Query::QueueEntry(id);
        match self.groups.query(Groups::group(partition), &query, TIMEOUT).await.map_err(unavailable)? {
            Reply::QueueEntry(Some((mut entry, body))) => {
                if let Some(reason) = crate::recall::hold_cause(&self.groups.directory(), &entry, &body) {
                    self.hold(partition, &mut entry, &[QueueClass::Remote], reason).await?;
                }
                // From here on, a bounce reports a remote failure, as for a message that has never waited.
                let resumed: Vec<String> = entry
                    .recipients
                    .iter()
                    .filter(|to| to.class == QueueClass::Remote && delays::has_waited(&entry, to))
                    .map(|to| to.address.to_string())
                    .collect();
                self.end_delay(&entry, &body, resumed).await;
                let top = self.lists.personal(&entry, &body).await;
                let body = if top.is_empty() { body } else { headers::prepend(&top, &body) };
                Ok(Some((entry, body)))
            }
            Reply::QueueEntry(None) => Ok(None),
            _ => Err(wrong_kind()),
        }
    }

    async fn update(
        &self,
        partition: PartitionId,
        command: CommandId,
        id: QueueId,
        done: Vec<Address>,
        changed: Vec<QueueRecipient>,
    ) -> Result<(), Unavailable> {
        let op = Op::UpdateQueue { id, done, changed };
        match self.groups.propose(Groups::group(partition), command, op, Bytes::new(), TIMEOUT).await {
            Ok(_) | Err(CommandFailure::Refused(Refusal::NotFound(_))) => Ok(()),
            Err(error) => Err(unavailable(error)),
        }
    }

    async fn deliver_local(
        &self,
        entry: &QueueEntry,
        recipient: &QueueRecipient,
        body: Bytes,
        command: CommandId,
    ) -> Result<(), LocalFailure> {
        match self.deliver_to_recipient(entry, recipient, body.clone(), command).await {
            Err(failure @ (LocalFailure::NoSuchUser | LocalFailure::Refused(_))) => {
                self.undeliverable(entry, recipient, &body, failure).await
            }
            Ok(()) if delays::has_waited(entry, recipient) => {
                self.end_delay(entry, &body, vec![recipient.address.to_string()]).await;
                Ok(())
            }
            outcome => outcome,
        }
    }

    async fn report(
        &self,
        partition: PartitionId,
        entry: QueueEntry,
        body: Bytes,
        command: CommandId,
    ) -> Result<(), Unavailable> {
        let directory = self.groups.directory();
        let body = self.signer.signed_report(&directory, &self.hostname, body, entry.arrived).await;
        // The store puts in the length with the signatures.
        self.enqueue(partition, entry, None, body, command).await
    }

    async fn warn_of_delay(
        &self,
        partition: PartitionId,
        id: QueueId,
        warning: QueueEntry,
        body: Bytes,
        command: CommandId,
    ) -> Result<bool, Unavailable> {
        let directory = self.groups.directory();
        let body = self.signer.signed_report(&directory, &self.hostname, body, warning.arrived).await;
        let op = Op::WarnOfDelay { id, warning };
        match self.groups.propose(Groups::group(partition), command, op, body, TIMEOUT).await {
            Ok(_) => Ok(true),
            Err(CommandFailure::Refused(Refusal::AlreadyExists(_) | Refusal::NotFound(_))) => Ok(false),
            Err(error) => Err(unavailable(error)),
        }
    }

    async fn must_keep(&self, partition: PartitionId, id: QueueId) -> Result<bool, Unavailable> {
        let reply = self.groups.query(Groups::group(partition), &Query::QueueEntry(id), TIMEOUT).await;
        Ok(matches!(reply.map_err(unavailable)?, Reply::QueueEntry(Some((_, body))) if rules::is_copy(&body)))
    }

    async fn chosen_relays(
        &self,
        partition: PartitionId,
        id: QueueId,
    ) -> Result<Vec<(Address, String)>, Unavailable> {
        Ok(self.origin(partition, id).await?.1)
    }

    async fn origin(
        &self,
        partition: PartitionId,
        id: QueueId,
    ) -> Result<(Option<QueueOrigin>, Vec<(Address, String)>), Unavailable> {
        let (store, query) = (self.groups.store.clone(), OriginQuery::Entries(vec![id]));
        let read = self.readers.run(move || store.query_origins(partition.0, &query));
        let found = read.await.map_err(unavailable)?.map_err(unavailable)?.pop();
        let (_, origin) = found.ok_or_else(|| unavailable("the entry is no longer on this node"))?;
        let chosen = origin.iter().flat_map(|origin| &origin.relays).filter_map(|text| text.split_once(' '));
        let chosen =
            chosen.filter_map(|(relay, to)| Some((Address::parse_foreign(to).ok()?, relay.to_owned())));
        let chosen = chosen.collect();
        Ok((origin, chosen))
    }

    fn attempted(&self, entry: &QueueEntry, origin: Option<&QueueOrigin>, results: Vec<RemoteResult>) {
        if let Some(recorder) = &self.recorder {
            recorder.record(entry, origin.cloned(), results);
        }
    }

    async fn read_shares(&self, key: &str) -> Result<(Bytes, u64), Unavailable> {
        shares::read(&self.groups, key).await
    }

    async fn replace_shares(&self, key: &str, version: u64, value: Bytes) -> Result<bool, Unavailable> {
        shares::replace(&self.groups, key, version, value).await
    }

    fn led(&self) -> watch::Receiver<Vec<PartitionId>> {
        self.led.clone()
    }

    fn changed(&self) -> Arc<Notify> {
        self.watchers.queue()
    }

    fn is_local(&self, address: &Address) -> bool {
        // Whether an unverified domain is local depends on the sender, and was decided when the message was queued.
        let directory = self.groups.directory();
        directory.resolve(address) != Resolution::NotLocal && !directory.is_unverified(address.domain())
    }

    fn legacy_route(&self, address: &Address) -> Option<Arc<LegacyRoute>> {
        self.groups.directory().legacy_route(address)
    }

    fn is_spam(&self, entry: &QueueEntry, recipient: &Address, message: &[u8]) -> bool {
        let assessed = Assessed::accepted(entry.reverse_path.as_ref(), message);
        self.verdicts.for_domain(&self.groups.directory(), recipient.domain(), &assessed).verdict
            != Verdict::Deliver
    }

    fn is_local_sender(&self, entry: &QueueEntry, sender: &Address) -> bool {
        self.groups.directory().dsn_class(entry, sender) == QueueClass::Local
    }

    async fn sender_locale(&self, sender: &Address) -> quorumail_locale::Locale {
        quorumail_access::locale::of_sender(&self.groups, sender).await
    }

    fn lacks_accounts(&self) -> bool {
        self.groups.directory().lacks_accounts(groups::now())
    }

    fn is_domain_deferred(&self, domain: &Domain) -> bool {
        self.groups.directory().is_domain_deferred(domain)
    }
}
