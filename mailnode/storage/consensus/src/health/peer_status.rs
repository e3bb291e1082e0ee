//! What the latest pulses of one peer report: its incarnation, its disk health and its quiet groups. The `liveness`
//! module sends and receives the pulses.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorumail_proto::peer::{PulseFrame, QuietGroup};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::health::disk_health::DiskReport;

/// A longer silence is a gap in the pulses.
const MAX_SILENCE: Duration = Duration::from_secs(1);

/// The last known state of a peer's process.
#[derive(Debug, Default)]
struct PeerReport {
    incarnation: Option<u64>,
    heard: Option<Instant>,
    /// The first pulse of this incarnation after the last gap.
    steady_since: Option<Instant>,
    /// The groups that it leads and would keep quiet.
    offers: Arc<[QuietGroup]>,
    /// Of this node's offers, those that it has accepted.
    accepted: Arc<[QuietGroup]>,
    disk: Option<DiskReport>,
}

/// The pulses between this node and one peer.
#[derive(Debug, Default)]
pub(crate) struct PeerPulse {
    known: Mutex<PeerReport>,
    /// Sends the next pulse early, because it carries a change.
    pub(crate) hurry: Notify,
}

impl PeerPulse {
    /// Records a pulse; returns whether the peer has been restarted since the last one.
    pub(crate) fn hear(&self, frame: PulseFrame) -> bool {
        let mut known = self.known.lock();
        let is_steady = known.incarnation == Some(frame.incarnation)
            && known.heard.is_some_and(|heard| heard.elapsed() < MAX_SILENCE);
        known.heard = Some(Instant::now());
        if !is_steady {
            known.steady_since = known.heard;
        }
        let sync = Duration::from_micros(frame.sync_us);
        known.disk = (frame.sync_us > 0).then_some(DiskReport { sync, slow: frame.slow_disk });
        if let Some(offers) = frame.offers {
            known.offers = offers.groups.into();
        }
        if let Some(accepted) = frame.accepted {
            known.accepted = accepted.groups.into();
        }
        known.incarnation.replace(frame.incarnation).is_some_and(|before| before != frame.incarnation)
    }

    pub(crate) fn offers(&self) -> Arc<[QuietGroup]> {
        self.known.lock().offers.clone()
    }

    /// Whether the peer has accepted this very offer.
    pub(crate) fn accepts(&self, offer: &QuietGroup) -> bool {
        self.known.lock().accepted.contains(offer)
    }

    /// The peer's disk report; `None` if it has had nothing to sync, or has sent no pulse within this time.
    pub(crate) fn disk(&self, within: Duration) -> Option<DiskReport> {
        let known = self.known.lock();
        known.disk.filter(|_| known.heard.is_some_and(|heard| heard.elapsed() < within))
    }

    /// When the last pulse came.
    pub(crate) fn heard(&self) -> Option<Instant> {
        self.known.lock().heard
    }

    /// Since when one process of the peer has been heard without a gap; `None` during a gap.
    pub(crate) fn steady_since(&self) -> Option<Instant> {
        let known = self.known.lock();
        known.steady_since.filter(|_| known.heard.is_some_and(|heard| heard.elapsed() < MAX_SILENCE))
    }

    /// Whether a pulse has come within this time.
    pub(crate) fn is_fresh(&self, within: Duration) -> bool {
        self.heard().is_some_and(|heard| heard.elapsed() < within)
    }
}
