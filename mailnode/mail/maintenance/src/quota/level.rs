//! Decides when a mailbox gets a quota warning.

use quorumail_store::{Quota, Usage};
use serde::{Deserialize, Serialize};

/// Each threshold in percent, and the usage below which it warns again the next time. Ascending.
const THRESHOLDS: [(u64, u64); 2] = [(80, 70), (95, 90)];
/// What a warning itself adds to a mailbox, roughly.
const WARNING: Usage = Usage { bytes: 1500, messages: 1 };
/// A limit must hold this many warnings. Otherwise the warning would not fit into the last 20 %, and would itself block
/// the mailbox.
const MIN_WARNINGS: u64 = 5;

/// What a mailbox has been warned of. Stored as JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    /// The highest threshold that needs no new warning; 0: none.
    pub(super) percent: u64,
    /// Whether its warning may still have to be delivered.
    pub(super) pending: bool,
}

/// The limit that is closer to being reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    Bytes,
    Messages,
}

/// The used percentage of the tighter limit, rounded down.
pub(super) fn fullness(usage: Usage, quota: Quota) -> (u64, Limit) {
    let percent = |used: u64, limit: u64, warning: u64| {
        if limit < warning * MIN_WARNINGS { 0 } else { used.saturating_mul(100) / limit }
    };
    let bytes = percent(usage.bytes, quota.bytes, WARNING.bytes);
    let messages = percent(usage.messages, quota.messages, WARNING.messages);
    if messages > bytes { (messages, Limit::Messages) } else { (bytes, Limit::Bytes) }
}

fn threshold_reached(usage: Usage, quota: Quota) -> u64 {
    let (percent, _) = fullness(usage, quota);
    THRESHOLDS
        .into_iter()
        .map(|(threshold, _)| threshold)
        .rfind(|threshold| percent >= *threshold)
        .unwrap_or(0)
}

impl State {
    /// The state for this usage, once a pending warning has been delivered. `None`: unchanged.
    pub(super) fn next(self, usage: Usage, quota: Quota) -> Option<Self> {
        if self.pending {
            return Some(Self { pending: false, ..self });
        }
        if threshold_reached(usage, quota) > self.percent {
            // Counting the warning keeps it from causing another.
            let usage =
                Usage { bytes: usage.bytes + WARNING.bytes, messages: usage.messages + WARNING.messages };
            return Some(Self { percent: threshold_reached(usage, quota), pending: true });
        }
        let (used, _) = fullness(usage, quota);
        let held =
            THRESHOLDS.into_iter().rfind(|(threshold, reset)| *threshold <= self.percent && used >= *reset);
        let percent = held.map_or(0, |(threshold, _)| threshold);
        (percent != self.percent).then_some(Self { percent, pending: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The thresholds warned of while a mailbox holds these numbers of messages, one after the other.
    fn warnings(limit: u64, counts: &[u64]) -> Vec<u64> {
        let (mut state, mut sent) = (State::default(), Vec::new());
        for &messages in counts {
            while let Some(next) =
                state.next(Usage { bytes: 0, messages }, Quota { bytes: 0, messages: limit })
            {
                sent.extend(state.pending.then_some(state.percent));
                state = next;
            }
        }
        sent
    }

    #[test]
    fn each_crossing_warns_once_and_hovering_does_not() {
        assert!(warnings(1000, &[0, 799]).is_empty());
        assert_eq!(warnings(1000, &[800, 799, 801, 700, 850]), [80]);
        assert_eq!(warnings(1000, &[800, 950, 900, 1000, 1200]), [80, 95]);
        assert_eq!(warnings(1000, &[960, 899, 850, 950]), [95, 95]);
        assert_eq!(warnings(1000, &[960, 699, 800]), [95, 80]);
    }

    #[test]
    fn a_warning_causes_no_other_and_never_blocks_a_tiny_mailbox() {
        let quota = Quota { bytes: 0, messages: 5 };
        let crossed = State::default().next(Usage { bytes: 0, messages: 4 }, quota);
        assert_eq!(crossed, Some(State { percent: 95, pending: true }));
        assert!(warnings(4, &[4]).is_empty());
        assert!(warnings(0, &[1_000_000]).is_empty());
    }

    #[test]
    fn the_tighter_limit_counts() {
        let quota = Quota { bytes: 100_000, messages: 100 };
        assert_eq!(fullness(Usage { bytes: 85_999, messages: 10 }, quota), (85, Limit::Bytes));
        assert_eq!(fullness(Usage { bytes: 85_999, messages: 96 }, quota), (96, Limit::Messages));
    }
}
