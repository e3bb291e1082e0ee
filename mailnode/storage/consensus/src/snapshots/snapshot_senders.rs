//! State shared by all snapshots that a node sends: the concurrency limit, the rate limit, and the log retained for
//! each receiver until it has caught up.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::api::node::Consensus;
use crate::config::CAUGHT_UP_LAG;
use crate::machine::{GroupId, NodeId};
use crate::runtime::random_number;
use crate::snapshots::rate_limit::RateLimiter;

/// How long the log after a delivered snapshot is retained for a receiver that does not catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The part of a group's log that is retained for one receiver.
struct RetainedLog {
    /// The id of the transfer: the previous one may end only after the next has begun.
    sending: u64,
    /// The last entry that the receiver is known to have once it has the snapshot.
    index: u64,
    /// When the snapshot was delivered.
    arrived: Option<Instant>,
}

pub(crate) struct SnapshotSenders {
    /// One permit for each concurrent snapshot.
    pub(crate) turns: Semaphore,
    /// All permits of `turns`, those in use included.
    at_once: AtomicUsize,
    pub(crate) rate_limiter: RateLimiter,
    kept: Mutex<BTreeMap<(GroupId, NodeId), RetainedLog>>,
}

impl SnapshotSenders {
    pub(crate) fn new(at_once: usize, bytes_per_second: u64) -> SnapshotSenders {
        SnapshotSenders {
            turns: Semaphore::new(at_once.max(1)),
            at_once: AtomicUsize::new(at_once.max(1)),
            rate_limiter: RateLimiter::new(bytes_per_second),
            kept: Mutex::default(),
        }
    }

    fn set_limits(&self, at_once: usize, bytes_per_second: u64) {
        let before = self.at_once.fetch_max(at_once, Relaxed);
        self.turns.add_permits(at_once.saturating_sub(before));
        self.rate_limiter.set_rate(bytes_per_second);
    }

    /// The last index of the group's log that no snapshot receiver needs; `None` if there is no receiver. `has` returns
    /// a node's matched index. `retention` is the number of entries that are always kept: a receiver that lags by more
    /// has not caught up.
    pub(crate) fn not_needed(
        &self,
        group: GroupId,
        last: u64,
        retention: u64,
        has: impl Fn(NodeId) -> u64,
    ) -> Option<u64> {
        let lag = CAUGHT_UP_LAG.min(retention);
        let mut kept = self.kept.lock();
        kept.retain(|(of, node), kept| {
            let waits = kept.arrived.is_none_or(|arrived| arrived.elapsed() < CATCH_UP_TIMEOUT);
            let caught_up = kept.arrived.is_some() && has(*node) + lag >= last;
            *of != group || (waits && !caught_up)
        });
        let of_group = kept.iter().filter(|((of, _), _)| *of == group);
        of_group.map(|((_, node), kept)| kept.index.max(has(*node))).min()
    }
}

impl Consensus {
    /// Changes the limits on the snapshots that this node sends, also for those under way. `at_once` never falls.
    pub fn set_snapshot_limits(&self, at_once: usize, bytes_per_second: u64) {
        self.0.core.links.sending.set_limits(at_once, bytes_per_second);
    }
}

/// Retains the log after a snapshot while it is sent, and for a while after its delivery.
pub(crate) struct RetentionGuard<'a> {
    sending: &'a SnapshotSenders,
    of: (GroupId, NodeId),
    id: u64,
    pub(crate) arrived: bool,
}

impl<'a> RetentionGuard<'a> {
    pub(crate) fn begin(
        sending: &'a SnapshotSenders,
        of: (GroupId, NodeId),
        index: u64,
    ) -> RetentionGuard<'a> {
        let id = random_number();
        sending.kept.lock().insert(of, RetainedLog { sending: id, index, arrived: None });
        RetentionGuard { sending, of, id, arrived: false }
    }
}

impl Drop for RetentionGuard<'_> {
    fn drop(&mut self) {
        let mut all = self.sending.kept.lock();
        let Some(kept) = all.get_mut(&self.of).filter(|kept| kept.sending == self.id) else { return };
        if self.arrived {
            kept.arrived = Some(Instant::now());
        } else {
            all.remove(&self.of);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_limits_apply_while_a_snapshot_is_being_sent() {
        let senders = SnapshotSenders::new(2, 1000);
        let _sending = senders.turns.try_acquire().unwrap();
        senders.set_limits(4, 2000);
        senders.set_limits(3, 4000);
        assert_eq!(senders.turns.available_permits(), 3);
        let first = senders.rate_limiter.turn(400_000);
        assert_eq!(senders.rate_limiter.turn(0) - first, Duration::from_secs(100));
    }
}
