//! The queue of a partition: its entries, and the index that orders them.
//!
//! The order is no range of keys: entries come and go at the front all the time, and a range of an LSM tree from which
//! the front is always removed is slow to read. It is a set of [pages](super::paged_set), of which a bounded number
//! stays in memory. It is built from the entries at start, and does not take part in what replicas compare.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use crate::{
    Address, Applied, BodyId, QueueClass, QueueEntry, QueueFlow, QueueId, QueueRecipient, QueueWindow,
    Refusal, Store, StoreError, Timestamp,
    body_store::body_table::{self, Arrived},
    database::{
        records::{self, Queued},
        txn::{Txn, View},
    },
    delivery::{
        due_order::DueOrder,
        paged_set::{PageSpace, PagedSet},
        queue_parameters,
    },
    error::Stop,
    keys,
    store::{Change, Group},
};

/// All classes, in the order of their counters.
pub(crate) const CLASSES: [QueueClass; 4] =
    [QueueClass::Local, QueueClass::Remote, QueueClass::Bad, QueueClass::Held];
/// The orders of entries by their next attempt: local, remote with a recipient that was never attempted, and the other
/// remote ones. An entry is in at most one of the last two. Other classes wait for an administrator.
const LOCAL: usize = 0;
const FIRST_ATTEMPTS: usize = 1;
const RETRIES: usize = 2;
const DUE_ORDERS: usize = 3;
/// The counter of local recipients whose mailbox is full. They are counted separately, because that is the owner's
/// problem and not a fault of delivery.
const OVER_QUOTA: usize = CLASSES.len();
/// The number of counters.
const COUNTERS: usize = CLASSES.len() + 1;
/// The pages of one group's orders that stay in memory: at most 1 MiB, for about 10,000 copies of a post.
const MAX_MEMORY_PAGES: usize = 256;

/// The properties of an entry that the index needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct QueueFacts {
    arrived: Timestamp,
    /// The flow and the earliest next attempt of a recipient, for each order that has the entry.
    due: [Option<(QueueFlow, Timestamp)>; DUE_ORDERS],
    /// Recipients by counter.
    recipients: [u32; COUNTERS],
}

impl QueueFacts {
    pub(crate) fn new(entry: &QueueEntry) -> Self {
        let earliest = |class| {
            let of_class = entry.recipients.iter().filter(|recipient| recipient.class == class);
            of_class.map(|recipient| recipient.next_attempt).min().map(|at| (QueueFlow::of(entry, class), at))
        };
        let is_new =
            |recipient: &QueueRecipient| recipient.class == QueueClass::Remote && recipient.attempts == 0;
        let remote = if entry.recipients.iter().any(is_new) { FIRST_ATTEMPTS } else { RETRIES };
        let mut facts = Self { arrived: entry.arrived, due: [None; DUE_ORDERS], recipients: [0; COUNTERS] };
        facts.due[LOCAL] = earliest(QueueClass::Local);
        facts.due[remote] = earliest(QueueClass::Remote);
        for recipient in &entry.recipients {
            facts.recipients[counter_of(recipient)] += 1;
        }
        facts
    }
}

fn order_of(class: QueueClass, retries: bool) -> Option<usize> {
    match class {
        QueueClass::Local => Some(LOCAL),
        QueueClass::Remote if retries => Some(RETRIES),
        QueueClass::Remote => Some(FIRST_ATTEMPTS),
        QueueClass::Bad | QueueClass::Held => None,
    }
}

fn counter_of(recipient: &QueueRecipient) -> usize {
    if recipient.is_over_quota() { OVER_QUOTA } else { class_number(recipient.class) }
}

fn class_number(class: QueueClass) -> usize {
    match class {
        QueueClass::Local => 0,
        QueueClass::Remote => 1,
        QueueClass::Bad => 2,
        QueueClass::Held => 3,
    }
}

/// An entry before and after a command.
#[derive(Debug)]
pub(crate) struct QueueChange {
    id: QueueId,
    before: Option<QueueFacts>,
    after: Option<QueueFacts>,
}

/// The order of a group's queue.
pub(crate) struct QueueIndex {
    pages: Arc<PageSpace>,
    due: [DueOrder; DUE_ORDERS],
    /// For each counter, the arrival and the id of each entry.
    arrived: [PagedSet<(Timestamp, [u8; 16])>; COUNTERS],
    recipients: [u64; COUNTERS],
}

impl QueueIndex {
    fn add(&mut self, id: QueueId, facts: &QueueFacts) {
        for (order, due) in self.due.iter_mut().zip(facts.due) {
            if let Some((flow, at)) = due {
                order.insert(flow, at, id);
            }
        }
        for (counter, count) in facts.recipients.iter().enumerate().filter(|(_, count)| **count > 0) {
            self.arrived[counter].insert((facts.arrived, id.0.to_be_bytes()));
            self.recipients[counter] += u64::from(*count);
        }
    }

    fn remove(&mut self, id: QueueId, facts: &QueueFacts) {
        for (order, due) in self.due.iter_mut().zip(facts.due) {
            if let Some((flow, at)) = due {
                order.remove(flow, at, id);
            }
        }
        for (counter, count) in facts.recipients.iter().enumerate().filter(|(_, count)| **count > 0) {
            self.arrived[counter].remove((facts.arrived, id.0.to_be_bytes()));
            let left = self.recipients[counter].checked_sub(u64::from(*count));
            self.recipients[counter] = left.expect("the queue index counts every recipient once");
        }
    }

    pub(crate) fn apply(&mut self, changes: &[QueueChange]) {
        for change in changes {
            if let Some(before) = &change.before {
                self.remove(change.id, before);
            }
            if let Some(after) = &change.after {
                self.add(change.id, after);
            }
            self.limit_memory();
        }
    }

    /// Whether the order may lack entries, and needs [`Store::rebuild_queue_index`].
    pub(crate) fn has_failed(&self) -> bool {
        self.pages.has_failed()
    }

    fn changed_pages(&self) -> usize {
        let due = self.due.iter().map(DueOrder::changed_pages);
        due.chain(self.arrived.iter().map(PagedSet::changed_pages)).sum()
    }

    fn limit_memory(&mut self) {
        if self.changed_pages() <= MAX_MEMORY_PAGES {
            return;
        }
        let due = self.due.iter_mut().try_for_each(DueOrder::write_out);
        if let Err(error) = due.and_then(|()| self.arrived.iter_mut().try_for_each(PagedSet::write_out)) {
            // The order is still complete, and the index refuses the next command as well.
            tracing::debug!(%error, "the order of a queue stays in memory");
        }
    }

    /// Entries due at `now`, earliest first.
    pub(crate) fn due(&self, now: Timestamp, limit: u32) -> Vec<QueueId> {
        let limit = limit as usize;
        let all: BTreeSet<_> = self.due.iter().flat_map(|order| order.until(now, limit)).collect();
        // An entry may have recipients of both classes.
        let mut listed = BTreeSet::new();
        all.into_iter().map(|(_, id)| id).filter(|id| listed.insert(*id)).take(limit).collect()
    }

    /// Entries with a recipient of this class that is due at `now`, earliest first.
    pub(crate) fn due_in_class(
        &self,
        class: QueueClass,
        now: Timestamp,
    ) -> impl Iterator<Item = QueueId> + '_ {
        let orders: &[usize] = match class {
            QueueClass::Local => &[LOCAL],
            QueueClass::Remote => &[FIRST_ATTEMPTS, RETRIES],
            QueueClass::Bad | QueueClass::Held => &[],
        };
        let mut orders: Vec<_> =
            orders.iter().map(|order| self.due[*order].until(now, usize::MAX).peekable()).collect();
        std::iter::from_fn(move || {
            let heads = orders.iter_mut().filter_map(|order| Some((*order.peek()?, order)));
            let (_, earliest) = heads.min_by_key(|(head, _)| *head)?;
            earliest.next().map(|(_, id)| id)
        })
    }

    /// The earliest next attempt.
    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.due.iter().filter_map(DueOrder::next_due).min()
    }

    /// Entries, oldest first.
    pub(crate) fn oldest(&self, class: Option<QueueClass>, limit: u32) -> Vec<QueueId> {
        let limit = limit as usize;
        let is_wanted = |counter: &usize| match class {
            None => true,
            Some(QueueClass::Local) => [class_number(QueueClass::Local), OVER_QUOTA].contains(counter),
            Some(class) => class_number(class) == *counter,
        };
        let first = |counter: usize| self.arrived[counter].iter().take(limit);
        // An entry may have recipients of several counters.
        let all: BTreeSet<_> = (0..COUNTERS).filter(is_wanted).flat_map(first).collect();
        all.into_iter().take(limit).map(|(_, id)| QueueId(u128::from_be_bytes(id))).collect()
    }

    fn count(&self, counter: usize) -> (u64, Option<Timestamp>) {
        (self.recipients[counter], self.arrived[counter].first().map(|(at, _)| at))
    }

    /// Class, recipients, arrival of the oldest. Without those of [`QueueIndex::over_quota`].
    pub(crate) fn counts(&self) -> Vec<(QueueClass, u64, Option<Timestamp>)> {
        let one = |class: QueueClass| {
            let (recipients, oldest) = self.count(class_number(class));
            (class, recipients, oldest)
        };
        CLASSES.into_iter().map(one).collect()
    }

    /// Recipients whose mailbox is full, arrival of the oldest.
    pub(crate) fn over_quota(&self) -> (u64, Option<Timestamp>) {
        self.count(OVER_QUOTA)
    }
}

impl Store {
    pub(crate) fn empty_queue_index(&self) -> QueueIndex {
        let pages = PageSpace::new(Arc::clone(&self.0.index), self.new_space());
        let due = std::array::from_fn(|_| DueOrder::new(&pages));
        let arrived = std::array::from_fn(|_| PagedSet::new(&pages));
        QueueIndex { pages, due, arrived, recipients: [0; COUNTERS] }
    }

    /// The order of the entries in `view`. It is written out only at the end: the entries come in no useful order, so
    /// each would otherwise rewrite a page.
    pub(crate) fn queue_index(&self, view: &impl View) -> Result<QueueIndex, StoreError> {
        let mut index = self.empty_queue_index();
        view.scan(&[keys::QUEUE], &[keys::QUEUE], &mut |_, value| {
            let Queued { entry, .. } = records::decode(value)?;
            index.add(entry.id, &QueueFacts::new(&entry));
            Ok(ControlFlow::Continue(()))
        })?;
        index.limit_memory();
        Ok(index)
    }

    /// No command of the group may be applied meanwhile.
    pub(crate) fn rebuild_queue_index(&self, group: &Group) -> Result<(), StoreError> {
        let Some(view) = self.view(group.number)? else { return Ok(()) };
        let index = self.queue_index(&view)?;
        let old = std::mem::replace(&mut *group.queue.write(), index);
        self.discard_queue_index(old)
    }

    /// Removes the stored pages of an order that was replaced.
    pub(crate) fn discard_queue_index(&self, index: QueueIndex) -> Result<(), StoreError> {
        if index.pages.is_used() { self.clear_space(index.pages.space) } else { Ok(()) }
    }

    /// Whether a part of the order of a group's queue is on disk, so that a selection of its entries may block.
    pub fn has_long_queue(&self, group: u32) -> bool {
        self.known_group(group).is_some_and(|group| {
            let queue = group.queue.read();
            queue.due.iter().any(DueOrder::has_stored_pages)
        })
    }

    /// Entries of this node's replica with a recipient of `class` that is due at `now`, earliest first, at most `limit`
    /// of those that `is_wanted`. Reads only memory, unless the group [has a long queue](Store::has_long_queue).
    pub fn due_in_class(
        &self,
        group: u32,
        class: QueueClass,
        now: Timestamp,
        is_wanted: impl FnMut(&QueueId) -> bool,
        limit: usize,
    ) -> Vec<QueueId> {
        let Some(group) = self.known_group(group) else { return Vec::new() };
        let queue = group.queue.read();
        queue.due_in_class(class, now).filter(is_wanted).take(limit).collect()
    }

    /// As [`Store::due_in_class`] for remote recipients: either the entries in which all of them have been attempted,
    /// or the others.
    pub fn due_remote(
        &self,
        group: u32,
        retries: bool,
        now: Timestamp,
        is_wanted: impl FnMut(&QueueId) -> bool,
        limit: usize,
    ) -> Vec<QueueId> {
        let Some(group) = self.known_group(group) else { return Vec::new() };
        let queue = group.queue.read();
        let order = &queue.due[if retries { RETRIES } else { FIRST_ATTEMPTS }];
        order.until(now, usize::MAX).map(|(_, id)| id).filter(is_wanted).take(limit).collect()
    }

    /// The opposite of [`Store::due_in_class`] for local recipients, and of [`Store::due_remote`] for remote ones:
    /// entries that are not due until after `time`. `retries` matters only for remote recipients.
    pub fn due_after(
        &self,
        group: u32,
        class: QueueClass,
        retries: bool,
        time: Timestamp,
        is_wanted: impl FnMut(&QueueId) -> bool,
        limit: usize,
    ) -> Vec<QueueId> {
        let Some((group, order)) = self.known_group(group).zip(order_of(class, retries)) else {
            return Vec::new();
        };
        let queue = group.queue.read();
        queue.due[order].after(time).filter(is_wanted).take(limit).collect()
    }

    /// Admits at most `limit` entries that are due at `now` to the delivery worker's window, and returns them. Senders
    /// and domains take turns. `retries` matters only for remote recipients. Reads only memory, unless the group
    /// [has a long queue](Store::has_long_queue).
    pub fn due_in_turns(
        &self,
        group: u32,
        class: QueueClass,
        retries: bool,
        now: Timestamp,
        window: &mut QueueWindow,
        limit: usize,
    ) -> Vec<QueueId> {
        let Some((group, order)) = self.known_group(group).zip(order_of(class, retries)) else {
            return Vec::new();
        };
        let queue = group.queue.read();
        queue.due[order].take_turns(now, window, limit)
    }

    /// Those of the entries that this node's replica has, without their messages. May block on the disk.
    pub fn queue_entries(&self, group: u32, ids: &[QueueId]) -> Result<Vec<QueueEntry>, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(Vec::new()) };
        let mut entries = Vec::with_capacity(ids.len());
        for id in ids {
            if let Some(value) = view.get(&keys::queue(*id))? {
                entries.push(queue_parameters::complete(&view, &value)?.entry);
            }
        }
        Ok(entries)
    }
}

pub(crate) fn enqueue(
    txn: &mut Txn<'_>,
    group: u32,
    mut entry: QueueEntry,
    arrived: Arrived,
) -> Result<Applied, Stop> {
    if entry.recipients.is_empty() {
        return Err(Refusal::Invalid("a queue entry needs a recipient".to_owned()).into());
    }
    let key = keys::queue(entry.id);
    if txn.get(&key)?.is_some() {
        return Err(Refusal::AlreadyExists(format!("queue entry {}", entry.id)).into());
    }
    entry.size = arrived.len;
    body_table::add(txn, &arrived);
    put_new(txn, group, key, entry, arrived.id);
    Ok(Applied::Done)
}

/// Adds an entry for an existing body, and takes over the caller's reference to it.
pub(crate) fn add(txn: &mut Txn<'_>, group: u32, entry: QueueEntry, body: BodyId) -> Result<(), Stop> {
    if entry.recipients.is_empty() {
        return Err(Refusal::Invalid("a queue entry needs a recipient".to_owned()).into());
    }
    let key = keys::queue(entry.id);
    if txn.get(&key)?.is_some() {
        return Err(Refusal::AlreadyExists(format!("queue entry {}", entry.id)).into());
    }
    put_new(txn, group, key, entry, body);
    Ok(())
}

fn put_new(txn: &mut Txn<'_>, group: u32, key: Vec<u8>, entry: QueueEntry, body: BodyId) {
    let after = Some(QueueFacts::new(&entry));
    txn.effects.queue.push(QueueChange { id: entry.id, before: None, after });
    txn.effects.changes.push(Change::Queue { group });
    queue_parameters::put(txn, &entry);
    txn.put(key, records::encode(&Queued { body, entry }));
}

pub(crate) fn update(
    txn: &mut Txn<'_>,
    group: u32,
    id: QueueId,
    done: &[Address],
    changed: Vec<QueueRecipient>,
) -> Result<Applied, Stop> {
    let key = keys::queue(id);
    let value = txn.get(&key)?.ok_or_else(|| Refusal::NotFound(format!("queue entry {id}")))?;
    let mut queued: Queued = records::decode(&value)?;
    let before = Some(QueueFacts::new(&queued.entry));
    queued.entry.recipients.retain(|recipient| !done.contains(&recipient.address));
    for new in changed {
        for recipient in queued.entry.recipients.iter_mut().filter(|r| r.address == new.address) {
            // The result of an attempt that began before a hold does not end it. A release counts no attempt.
            let stays_held = txn.level >= crate::ACCOUNTS_LEVEL
                && recipient.class == QueueClass::Held
                && new.attempts > recipient.attempts;
            if !stays_held {
                *recipient = new.clone();
            }
        }
    }
    let after = if queued.entry.recipients.is_empty() {
        txn.remove(key);
        queue_parameters::remove(txn, id)?;
        body_table::release(txn, queued.body)?;
        None
    } else {
        txn.put(key, records::encode(&queued));
        Some(QueueFacts::new(&queued.entry))
    };
    txn.effects.queue.push(QueueChange { id, before, after });
    txn.effects.changes.push(Change::Queue { group });
    Ok(Applied::Done)
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use super::*;
    use crate::{Command, CommandId, LogCommand, MemoryIndex, Op, body_store::bodies::NoBodies};

    const GROUP: u32 = 1;
    /// More than [`MAX_MEMORY_PAGES`] hold.
    const ENTRIES: u32 = 20_000;

    /// Each of 50 domains gets every 50th copy, and a later copy is due earlier.
    fn copy(number: u32) -> QueueEntry {
        let recipient = QueueRecipient {
            address: format!("member@{}.example", number % 50).parse().unwrap(),
            class: QueueClass::Remote,
            attempts: 1,
            next_attempt: Timestamp(-i64::from(number)),
            last_error: String::new(),
        };
        QueueEntry {
            id: QueueId(number.into()),
            reverse_path: None,
            recipients: vec![recipient],
            arrived: Timestamp(number.into()),
            size: 0,
            eight_bit: false,
            parameters: Default::default(),
        }
    }

    fn enqueue(store: &Store, number: u32) {
        let (op, index) = (Op::Enqueue(copy(number)), u64::from(number) + 1);
        let command = Command { id: CommandId(index.into()), at: Timestamp(0), op, body: "text".into() };
        let record = quorumail_journal::Position { segment: 1, offset: index, len: 1 };
        let command = LogCommand { index, command: command.encode(), record, offset: 0 };
        store.apply(GROUP, vec![command], b"position").unwrap();
    }

    fn turns(store: &Store) -> Vec<QueueId> {
        let mut window = QueueWindow::new(HashSet::new(), HashMap::new(), HashMap::new(), 2000, 10);
        store.due_in_turns(GROUP, QueueClass::Remote, true, Timestamp(0), &mut window, 100)
    }

    #[test]
    fn a_long_queue_keeps_its_order_in_bounded_memory() {
        let index = MemoryIndex::default();
        let store = Store::open_on(&index, Arc::new(NoBodies)).unwrap();
        let pages = |store: &Store| store.group(GROUP).unwrap().queue.read().changed_pages();
        let newest = |count: u32| (0..count).rev().take(100).map(|id| QueueId(id.into())).collect::<Vec<_>>();

        for number in 0..ENTRIES {
            enqueue(&store, number);
            assert!(pages(&store) <= MAX_MEMORY_PAGES);
        }
        assert!(store.has_long_queue(GROUP));
        assert_eq!(turns(&store), newest(ENTRIES));

        store.checkpoint().unwrap();
        drop(store);
        let store = Store::open_on(&index, Arc::new(NoBodies)).unwrap();
        assert_eq!((pages(&store), turns(&store)), (0, newest(ENTRIES)), "after a restart");
        assert_eq!(store.spaces().unwrap().len(), 2, "the pages of the earlier process are gone");

        let space = store.group(GROUP).unwrap().queue.read().pages.space;
        store.clear_space(space).unwrap();
        enqueue(&store, ENTRIES);
        assert_eq!(turns(&store), newest(ENTRIES + 1), "lost pages are rebuilt");

        store.remove(GROUP).unwrap();
        assert!(store.spaces().unwrap().is_empty());
    }
}
