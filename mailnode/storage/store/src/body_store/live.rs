//! Tracks the live bytes of each journal segment, and the readers that keep segments from being recycled.
//!
//! Live bytes are kept in memory by segment, and updated with every batch. At start they are unknown: each group is
//! counted once in the background (`live_count.rs`). Counts are signed, so that they may be applied in any order.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::atomic::{AtomicU64, Ordering::SeqCst},
};

use parking_lot::{Mutex, RwLock};
use quorumail_journal::Position;

/// A record's size on disk besides its payload, in bytes.
pub const RECORD_OVERHEAD: u64 = 32;

/// Bytes of records that hold a referenced body, by segment.
#[derive(Default)]
pub(crate) struct LiveBytes {
    segments: Mutex<HashMap<u64, i64>>,
    revision: AtomicU64,
}

/// A record gained or lost its referenced body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LiveChange {
    pub(crate) record: Position,
    pub(crate) is_added: bool,
}

impl LiveBytes {
    pub(crate) fn apply(&self, changes: impl IntoIterator<Item = LiveChange>) {
        self.add(changes.into_iter().map(|LiveChange { record, is_added }| {
            let bytes = i64::from(record.len) + RECORD_OVERHEAD as i64;
            (record.segment, if is_added { bytes } else { -bytes })
        }));
    }

    /// Adds all of another count in one step.
    pub(crate) fn merge(&self, other: Self) {
        self.add(other.segments.into_inner());
    }

    fn add(&self, amounts: impl IntoIterator<Item = (u64, i64)>) {
        let mut segments = self.segments.lock();
        for (segment, bytes) in amounts {
            self.revision.fetch_add(1, SeqCst);
            let live = segments.entry(segment).or_default();
            *live += bytes;
            if *live == 0 {
                segments.remove(&segment);
            }
        }
    }

    /// Rises with every change. Bytes that are read after it include all changes up to it.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(SeqCst)
    }

    /// The live bytes of one segment, in the groups that have been counted.
    pub(crate) fn of(&self, segment: u64) -> u64 {
        u64::try_from(self.segments.lock().get(&segment).copied().unwrap_or(0)).unwrap_or(0)
    }

    /// The live bytes of all segments.
    pub(crate) fn total(&self) -> u64 {
        u64::try_from(self.segments.lock().values().sum::<i64>()).unwrap_or(0)
    }
}

/// Tracks the readers of the index. A compacted segment is recycled only after all readers that may have seen its old
/// locations have finished.
#[derive(Default)]
pub(crate) struct Readers(Mutex<Tickets>);

#[derive(Default)]
struct Tickets {
    next: u64,
    out: BTreeSet<u64>,
}

/// Registers a reader until it is dropped.
pub(crate) struct Reading<'a>(&'a Readers, u64);

impl Readers {
    /// Must be called before taking a snapshot of the index through which bodies are read.
    pub(crate) fn enter(&self) -> Reading<'_> {
        Reading(self, self.take())
    }

    /// Like [`Readers::enter`], but the ticket must be passed to [`Readers::release_ticket`].
    pub(crate) fn take(&self) -> u64 {
        let mut tickets = self.0.lock();
        let ticket = tickets.next;
        tickets.next += 1;
        tickets.out.insert(ticket);
        ticket
    }

    pub(crate) fn release_ticket(&self, ticket: u64) {
        self.0.lock().out.remove(&ticket);
    }

    /// All current readers have a ticket below this.
    pub(crate) fn horizon(&self) -> u64 {
        self.0.lock().next
    }

    /// Whether all readers from before a horizon have finished.
    pub(crate) fn are_past(&self, horizon: u64) -> bool {
        self.0.lock().out.first().is_none_or(|oldest| *oldest >= horizon)
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.0.release_ticket(self.1);
    }
}

/// Segments with the bodies of a snapshot that is not installed yet. They are needed even if nothing refers to them.
#[derive(Default)]
pub(crate) struct Pins {
    segments: Mutex<BTreeMap<u64, usize>>,
    /// Segments that compaction has chosen and not recycled yet. Locked after `segments`.
    condemned: Mutex<BTreeSet<u64>>,
    /// Read-locked while bodies are stored and their segments pinned; write-locked by compaction before it checks a
    /// pin.
    keeping: RwLock<()>,
}

impl Pins {
    /// Stores bodies, and pins the segments that they were written to.
    pub(crate) fn keep<E>(
        &self,
        pinned: &mut BTreeSet<u64>,
        keep: impl FnOnce() -> Result<Vec<crate::BodyRef>, E>,
    ) -> Result<Vec<crate::BodyRef>, E> {
        let _keeping = self.keeping.read();
        let kept = keep()?;
        let mut segments = self.segments.lock();
        for body in &kept {
            if pinned.insert(body.record.segment) {
                *segments.entry(body.record.segment).or_default() += 1;
            }
        }
        Ok(kept)
    }

    /// Pins a segment that holds bodies already. Returns `false` if compaction has condemned it.
    pub(crate) fn try_pin(&self, pinned: &mut BTreeSet<u64>, segment: u64) -> bool {
        let mut segments = self.segments.lock();
        if self.condemned.lock().contains(&segment) {
            return false;
        }
        if pinned.insert(segment) {
            *segments.entry(segment).or_default() += 1;
        }
        true
    }

    /// Ensures that a sealed segment is not pinned until it has been recycled. Returns `false` if it is pinned now.
    pub(crate) fn try_condemn(&self, segment: u64) -> bool {
        let _nobody_keeps = self.keeping.write();
        let segments = self.segments.lock();
        if segments.contains_key(&segment) {
            return false;
        }
        self.condemned.lock().insert(segment);
        true
    }

    pub(crate) fn note_recycled(&self, segment: u64) {
        self.condemned.lock().remove(&segment);
    }

    pub(crate) fn release(&self, pinned: &BTreeSet<u64>) {
        let mut segments = self.segments.lock();
        for segment in pinned {
            if let Some(pins) = segments.get_mut(segment) {
                *pins -= 1;
                if *pins == 0 {
                    segments.remove(segment);
                }
            }
        }
    }

    /// Whether a sealed segment is pinned at the moment.
    pub(crate) fn has(&self, segment: u64) -> bool {
        let _nobody_keeps = self.keeping.write();
        self.segments.lock().contains_key(&segment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BodyRef;

    fn position(segment: u64, len: u32) -> Position {
        Position { segment, offset: 64, len }
    }

    #[test]
    fn live_bytes_do_not_depend_on_the_order_of_changes() {
        let live = LiveBytes::default();
        live.apply([LiveChange { record: position(3, 10), is_added: false }]);
        assert_eq!((live.of(3), live.total()), (0, 0));
        live.apply([
            LiveChange { record: position(3, 10), is_added: true },
            LiveChange { record: position(4, 7), is_added: true },
        ]);
        assert_eq!((live.of(3), live.of(4), live.total()), (0, 39, 39));
    }

    #[test]
    fn a_horizon_is_past_when_those_who_read_before_it_are_done() {
        let readers = Readers::default();
        let early = readers.enter();
        let horizon = readers.horizon();
        let late = readers.enter();
        assert!(!readers.are_past(horizon));
        drop(early);
        assert!(readers.are_past(horizon));
        drop(late);
    }

    #[test]
    fn a_pinned_segment_is_so_until_all_let_go() {
        let pins = Pins::default();
        let body = |segment| BodyRef { record: position(segment, 5), offset: 0, len: 5 };
        let (mut one, mut other) = (BTreeSet::new(), BTreeSet::new());
        pins.keep(&mut one, || Ok::<_, ()>(vec![body(1), body(2)])).unwrap();
        pins.keep(&mut one, || Ok::<_, ()>(vec![body(2)])).unwrap();
        pins.keep(&mut other, || Ok::<_, ()>(vec![body(2)])).unwrap();
        pins.release(&one);
        assert!(!pins.has(1) && pins.has(2));
        pins.release(&other);
        assert!(!pins.has(2));
    }

    #[test]
    fn a_segment_is_never_both_pinned_and_condemned() {
        let (pins, mut pinned) = (Pins::default(), BTreeSet::new());
        assert!(pins.try_pin(&mut pinned, 1) && !pins.try_condemn(1));
        assert!(pins.try_condemn(2) && !pins.try_pin(&mut pinned, 2));
        pins.release(&pinned);
        assert!(pins.try_condemn(1));
    }
}
