//! The entries of one lane of a queue, ordered so that senders and domains can take turns. ADR 70.

use std::{collections::VecDeque, sync::Arc};

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    QueueFlow, QueueId, QueueWindow, StoreError, Timestamp,
    delivery::paged_set::{PageSpace, PagedSet},
};

/// The senders that one selection looks at, those who have waited longest first. This bounds its time.
const MAX_SENDERS: usize = 10_000;
const EARLIEST: Timestamp = Timestamp(i64::MIN);
const LATEST: Timestamp = Timestamp(i64::MAX);

/// The sender, the domain, the next attempt and the id. An id is kept as bytes, because its alignment would pad the key.
type Key = (u32, u32, Timestamp, [u8; 16]);

/// Entries by flow, and within a flow by their next attempt.
pub(super) struct DueOrder {
    entries: PagedSet<Key>,
    /// For each flow: the sender, the earliest next attempt, and the domain.
    flows: PagedSet<(u32, Timestamp, u32)>,
    /// For each sender: the earliest next attempt.
    senders: PagedSet<(Timestamp, u32)>,
    /// No entry is due later.
    latest: Timestamp,
}

fn key(flow: QueueFlow, at: Timestamp, id: QueueId) -> Key {
    (flow.sender, flow.domain, at, id.0.to_be_bytes())
}

fn parse((_, _, at, id): Key) -> (Timestamp, QueueId) {
    (at, QueueId(u128::from_be_bytes(id)))
}

fn replace<T: Ord + Copy + Serialize + DeserializeOwned>(
    set: &mut PagedSet<T>,
    old: Option<T>,
    new: Option<T>,
) {
    if old != new {
        if let Some(old) = old {
            set.remove(old);
        }
        if let Some(new) = new {
            set.insert(new);
        }
    }
}

impl DueOrder {
    pub(super) fn new(space: &Arc<PageSpace>) -> Self {
        Self {
            entries: PagedSet::new(space),
            flows: PagedSet::new(space),
            senders: PagedSet::new(space),
            latest: EARLIEST,
        }
    }

    pub(super) fn insert(&mut self, flow: QueueFlow, at: Timestamp, id: QueueId) {
        self.latest = if self.entries.first().is_some() { self.latest.max(at) } else { at };
        self.change(flow, None, Some(key(flow, at, id)));
    }

    pub(super) fn remove(&mut self, flow: QueueFlow, at: Timestamp, id: QueueId) {
        self.change(flow, Some(key(flow, at, id)), None);
    }

    pub(super) fn changed_pages(&self) -> usize {
        self.entries.changed_pages() + self.flows.changed_pages() + self.senders.changed_pages()
    }

    pub(super) fn has_stored_pages(&self) -> bool {
        self.entries.has_stored_pages() || self.flows.has_stored_pages() || self.senders.has_stored_pages()
    }

    pub(super) fn write_out(&mut self) -> Result<(), StoreError> {
        self.entries.write_out()?;
        self.flows.write_out()?;
        self.senders.write_out()
    }

    fn change(&mut self, flow: QueueFlow, removed: Option<Key>, added: Option<Key>) {
        let QueueFlow { sender, domain } = flow;
        let flow_key = |order: &Self| order.of_flow(flow, LATEST).next().map(|(at, _)| (sender, at, domain));
        let sender_key = |order: &Self| order.of_sender(sender, LATEST).next().map(|(at, _)| (at, sender));
        let (old_flow, old_sender) = (flow_key(self), sender_key(self));
        replace(&mut self.entries, removed, added);
        let new_flow = flow_key(self);
        replace(&mut self.flows, old_flow, new_flow);
        let new_sender = sender_key(self);
        replace(&mut self.senders, old_sender, new_sender);
    }

    /// The entries that are due at `now`, earliest first.
    fn of_flow(&self, flow: QueueFlow, now: Timestamp) -> impl Iterator<Item = (Timestamp, QueueId)> + '_ {
        self.entries.range(key(flow, EARLIEST, QueueId(0)), key(flow, now, QueueId(u128::MAX))).map(parse)
    }

    /// The flows with an entry that is due at `now`, earliest first.
    fn of_sender(&self, sender: u32, now: Timestamp) -> impl Iterator<Item = (Timestamp, QueueFlow)> + '_ {
        let flows = self.flows.range((sender, EARLIEST, 0), (sender, now, u32::MAX));
        flows.map(|(sender, at, domain)| (at, QueueFlow { sender, domain }))
    }

    /// The senders with an entry that is due at `now`, earliest first.
    fn senders(&self, now: Timestamp) -> impl Iterator<Item = u32> + '_ {
        self.senders.range((EARLIEST, 0), (now, u32::MAX)).map(|(_, sender)| sender)
    }

    /// The earliest next attempt.
    pub(super) fn next_due(&self) -> Option<Timestamp> {
        self.senders.first().map(|(at, _)| at)
    }

    /// The earliest `limit` entries that are due at `now`, ascending.
    pub(super) fn until(&self, now: Timestamp, limit: usize) -> impl Iterator<Item = (Timestamp, QueueId)> {
        let flows = self.senders(now).flat_map(|sender| self.of_sender(sender, now));
        let mut due: Vec<_> = flows.flat_map(|(_, flow)| self.of_flow(flow, now).take(limit)).collect();
        due.sort_unstable();
        due.into_iter().take(limit)
    }

    /// The entries that are due later than `time`, in no particular order.
    pub(super) fn after(&self, time: Timestamp) -> impl Iterator<Item = QueueId> + '_ {
        let entries = (self.latest > time).then(|| self.entries.iter());
        entries.into_iter().flatten().map(parse).filter(move |(at, _)| *at > time).map(|(_, id)| id)
    }

    /// Admits at most `limit` due entries to the window: one of each flow in turn.
    pub(super) fn take_turns(&self, now: Timestamp, window: &mut QueueWindow, limit: usize) -> Vec<QueueId> {
        let (mut taken, mut next_round) = (Vec::new(), VecDeque::new());
        for sender in self.senders(now).take(MAX_SENDERS) {
            for (_, flow) in self.of_sender(sender, now) {
                if taken.len() >= limit {
                    return taken;
                }
                if !window.has_room(sender, None) {
                    break;
                }
                let mut ids = self.of_flow(flow, now).map(|(_, id)| id);
                if let Some(id) = window.admit(flow, &mut ids) {
                    taken.push(id);
                    next_round.push_back((flow, ids));
                }
            }
        }
        while taken.len() < limit {
            let Some((flow, mut ids)) = next_round.pop_front() else { break };
            if let Some(id) = window.admit(flow, &mut ids) {
                taken.push(id);
                next_round.push_back((flow, ids));
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use super::*;
    use crate::delivery::paged_set::tests::space;

    fn flow(sender: u32, domain: u32) -> QueueFlow {
        QueueFlow { sender, domain }
    }

    #[test]
    fn later_senders_and_domains_pass_a_backlog_which_fills_a_third_of_the_window() {
        let mut order = DueOrder::new(&space());
        for n in 10..100_000 {
            order.insert(flow(1, 1), Timestamp(1), QueueId(n));
        }
        order.insert(flow(1, 2), Timestamp(2), QueueId(1));
        order.insert(flow(2, 1), Timestamp(3), QueueId(2));
        order.insert(flow(2, 1), Timestamp(9), QueueId(3));
        order.write_out().unwrap();
        let mut window = QueueWindow::new(HashSet::new(), HashMap::new(), HashMap::new(), 2000, 10);
        assert_eq!(order.take_turns(Timestamp(5), &mut window, 4), [10, 1, 2, 11].map(QueueId));
        let rest = order.take_turns(Timestamp(5), &mut window, usize::MAX);
        assert_eq!((rest[0], rest.len()), (QueueId(12), 664));
        assert_eq!(order.after(Timestamp(5)).collect::<Vec<_>>(), [QueueId(3)]);
    }

    #[test]
    fn nothing_is_left_of_removed_entries() {
        let entries = [(flow(1, 1), 5), (flow(1, 1), 7), (flow(1, 2), 6), (flow(2, 1), 8)];
        let mut order = DueOrder::new(&space());
        for (flow, at) in entries.into_iter().rev() {
            order.insert(flow, Timestamp(at), QueueId(1));
        }
        for ((flow, at), next) in entries.into_iter().zip([Some(6), Some(6), Some(8), None]) {
            order.remove(flow, Timestamp(at), QueueId(1));
            assert_eq!(order.next_due(), next.map(Timestamp));
        }
        assert_eq!((order.changed_pages(), order.has_stored_pages()), (0, false));
    }

    #[test]
    fn an_entry_takes_32_bytes() {
        assert_eq!(size_of::<Key>(), 32);
    }
}
