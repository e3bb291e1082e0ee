//! Whether this node accepts leadership and writes. It declines leadership while it shuts down or steps aside, and
//! restricts writes while its disk is full.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

/// The value of `leaving` for a node that declines leadership until it is restarted.
const PERMANENT: u64 = u64::MAX;
/// The error that peers receive while the log on this node must not grow.
pub(crate) const READ_ONLY: &str = "this node is read-only because its disk is full";

/// What a node may still append to its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Writes {
    /// Everything.
    All,
    /// Entries from other leaders; the node itself proposes no commands.
    OfOtherLeaders,
    /// Only votes and marks.
    Nothing,
}

impl From<u8> for Writes {
    fn from(number: u8) -> Writes {
        match number {
            0 => Writes::All,
            1 => Writes::OfOtherLeaders,
            _ => Writes::Nothing,
        }
    }
}

/// The restrictions that the server has placed on this node.
pub(crate) struct Availability {
    /// Zero while the node accepts leadership; otherwise [`PERMANENT`] or the number of the current step-aside.
    leaving: AtomicU64,
    /// Counts the times that the node has stepped aside.
    turns_aside: AtomicU64,
    writes: AtomicU8,
}

impl Availability {
    pub(crate) fn new() -> Availability {
        Availability {
            leaving: AtomicU64::new(0),
            turns_aside: AtomicU64::new(0),
            writes: AtomicU8::new(Writes::All as u8),
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire) != 0
    }

    /// Declines leadership until the node is restarted.
    pub(crate) fn leave(&self) {
        self.leaving.store(PERMANENT, Ordering::Release);
    }

    /// Begins a step-aside and returns its number; `None` if the node is leaving permanently.
    pub(crate) fn begin_aside(&self) -> Option<u64> {
        let turn = self.turns_aside.fetch_add(1, Ordering::Relaxed) + 1;
        let begin = |now| (now != PERMANENT).then_some(turn);
        self.leaving.try_update(Ordering::AcqRel, Ordering::Acquire, begin).ok().map(|_| turn)
    }

    /// Ends a step-aside. Returns false if a later one, or a permanent departure, has superseded it.
    pub(crate) fn end_aside(&self, turn: u64) -> bool {
        self.leaving.compare_exchange(turn, 0, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Returns the previous setting.
    pub(crate) fn set_writes(&self, writes: Writes) -> Writes {
        Writes::from(self.writes.swap(writes as u8, Ordering::AcqRel))
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.writes() != Writes::All
    }

    pub(crate) fn writes(&self) -> Writes {
        Writes::from(self.writes.load(Ordering::Acquire))
    }

    /// Whether this node may be given leadership of a group now.
    pub(crate) fn accepts_leadership(&self) -> bool {
        !self.is_leaving() && !self.is_read_only()
    }
}
