//! The quiescence state of one replica. The `quiescence` module describes the protocol and makes all transitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::machine::NodeId;

/// A term, and a log index that all replicas of a quiet group have applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Phase {
    #[default]
    Awake,
    /// Offered by this node, which leads and still sends heartbeats.
    Offered { mark: Mark, followers: Arc<[NodeId]> },
    /// Accepted by all followers: this node leads and is silent.
    Leading { mark: Mark, followers: Arc<[NodeId]> },
    /// Accepted by this node. `dismissed`: when the leader stopped listing the group.
    Following { leader: NodeId, mark: Mark, dismissed: Option<Instant> },
}

/// Whether a group is quiet, at one replica.
#[derive(Debug, Default)]
pub(crate) struct Quiet {
    /// Locked while the engine's metrics or the leader are borrowed. Its holder must therefore borrow neither: a borrow
    /// waits for a waiting writer, which waits for the earlier borrow.
    pub(crate) phase: Mutex<Phase>,
    /// Whether the phase is not `Awake`.
    pub(crate) asleep: AtomicBool,
    /// Counts the events that keep the group awake for a while.
    pub(crate) activity: AtomicU64,
    /// Notified whenever the phase returns to `Awake`.
    awake: Notify,
    /// When this replica was last woken as a quiet leader.
    pub(crate) woken: Mutex<Option<Instant>>,
}

impl Quiet {
    /// Records a reason to be awake.
    pub(crate) fn touch(&self) {
        // Ordered against `asleep`: either the caller then sees the group asleep, or the task that puts it to sleep
        // sees the activity.
        self.activity.fetch_add(1, Ordering::SeqCst);
    }

    /// Whether the group has to be woken before it does anything.
    pub(crate) fn is_asleep(&self) -> bool {
        self.asleep.load(Ordering::SeqCst)
    }

    /// Whether this replica leads a group of which all replicas were last known to follow through their pulses.
    pub(crate) fn vouches(&self, lease: Duration) -> bool {
        matches!(*self.phase.lock(), Phase::Leading { .. })
            || self.woken.lock().is_some_and(|woken| woken.elapsed() < lease)
    }

    /// Whether this replica or the whole group is silent now.
    pub(crate) fn is_quiet(&self) -> bool {
        matches!(*self.phase.lock(), Phase::Leading { .. } | Phase::Following { .. })
    }

    /// Returns once the group is not quiet. Only one task may wait.
    pub(crate) async fn is_over(&self) {
        while self.is_quiet() {
            self.awake.notified().await;
        }
    }

    /// The leader whose offer this replica has accepted.
    pub(crate) fn follows(&self) -> Option<NodeId> {
        match &*self.phase.lock() {
            Phase::Following { leader, .. } => Some(*leader),
            _ => None,
        }
    }

    /// The offer to send to a follower, if this replica is a quiet or offering leader.
    pub(crate) fn offer(&self, to: NodeId) -> Option<Mark> {
        match &*self.phase.lock() {
            Phase::Offered { mark, followers } | Phase::Leading { mark, followers } => {
                followers.contains(&to).then_some(*mark)
            }
            _ => None,
        }
    }

    /// The acceptance to send to the leader, if this replica is a quiet follower.
    pub(crate) fn acceptance(&self, of: NodeId) -> Option<Mark> {
        match &*self.phase.lock() {
            Phase::Following { leader, mark, dismissed: None } if *leader == of => Some(*mark),
            _ => None,
        }
    }

    pub(crate) fn set(&self, phase: Phase) -> Phase {
        let mut current = self.phase.lock();
        let awake = matches!(phase, Phase::Awake);
        self.asleep.store(!awake, Ordering::SeqCst);
        let before = std::mem::replace(&mut *current, phase);
        if awake {
            // Stores a permit for the next waiter if there is none now.
            self.awake.notify_one();
        }
        before
    }
}
