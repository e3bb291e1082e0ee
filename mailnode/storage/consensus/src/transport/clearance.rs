//! What the last comparison of logs with one peer has found. Raft sends nothing to a peer without a current one, and
//! nothing in a group whose history differs there. `witness::exchange` makes the comparisons. ADR 74.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::health::peer_status::PeerPulse;
use crate::machine::GroupId;
use crate::storage::tip::Tip;

/// How long a comparison may take, with a new connection.
pub(crate) const COMPARISON_TIMEOUT: Duration = Duration::from_millis(1500);
/// A comparison is current for this long, and then for as long as the peer's pulses have no gap. A restart and an
/// election elsewhere take longer.
const GRACE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// When this node's last successful call ended.
    pub(crate) completed: Option<Instant>,
    /// When the last call in either direction ended, successful or not.
    pub(crate) attempted: Option<Instant>,
    /// The revision of this node's synced positions that the peer remembers.
    pub(crate) sent_revision: u64,
    /// The peer's logs; `None` if it has not reported any, as versions before 0.6.0 do not.
    pub(crate) tips: Option<BTreeMap<GroupId, Tip>>,
    /// The groups in which this node or the peer has found two histories.
    pub(crate) conflicts: BTreeSet<GroupId>,
}

#[derive(Debug, Default)]
pub(crate) struct Clearance {
    pub(crate) last: Mutex<Comparison>,
    /// Asks for a comparison.
    pub(crate) wanted: Notify,
    /// Changes after each of this node's calls.
    pub(crate) attempts: watch::Sender<()>,
}

impl Clearance {
    pub(crate) fn is_current(&self, pulse: &PeerPulse) -> bool {
        let Some(until) = self.last.lock().completed.map(|completed| completed + GRACE) else { return false };
        pulse.steady_since().unwrap_or_else(Instant::now) <= until
    }

    /// The peer may have restarted.
    pub(crate) fn revoke(&self) {
        self.last.lock().completed = None;
    }

    pub(crate) fn has_conflict(&self, group: GroupId) -> bool {
        self.last.lock().conflicts.contains(&group)
    }

    /// Asks for a comparison, and waits for the end of the next one, which may have begun earlier.
    pub(crate) async fn next_attempt(&self) {
        let mut attempts = self.attempts.subscribe();
        self.wanted.notify_one();
        // Without an attempt, the caller finds that no comparison is current.
        let _ = timeout(COMPARISON_TIMEOUT, attempts.changed()).await;
    }
}
