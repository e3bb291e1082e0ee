//! What the probes to one peer have shown. The `probes` module sends them.

use std::time::Duration;

use parking_lot::Mutex;
use quorumail_proto::peer::HealthReport;
use tokio::time::Instant;

/// Consecutive failures after which a link is broken. They outlast the evidence that a dead peer was alive.
const FAILURES: u32 = 3;
/// Consecutive answers after which a broken link works again.
const ANSWERS: u32 = 3;
/// Reports arrive twice a second, so one that is older than this is from a peer that has fallen silent.
const REPORT_TIMEOUT: Duration = Duration::from_millis(2500);
/// An overloaded peer reports seldom, so its lag counts for longer than the rest of its report.
const LAG_TIMEOUT: Duration = Duration::from_secs(30);

/// The two kinds of probes. Each has its own connection, because one lost packet stalls all that follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeSize {
    /// Fits into any packet.
    Small,
    /// Needs packets of the full MTU.
    Large,
}

/// How a probe ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeOutcome {
    Answered,
    /// No answer, although the peer is known to run.
    Failed,
    /// No answer, and no node hears from the peer. That is no fault of the link.
    PeerDown,
}

/// The recent outcomes of one kind of probe.
#[derive(Debug, Default, Clone, Copy)]
struct Streak {
    failures: u32,
    answers: u32,
    is_broken: bool,
}

impl Streak {
    fn after(self, outcome: ProbeOutcome) -> Streak {
        match outcome {
            ProbeOutcome::Answered => {
                let answers = self.answers.saturating_add(1);
                Streak { failures: 0, answers, is_broken: self.is_broken && answers < ANSWERS }
            }
            ProbeOutcome::Failed => {
                let failures = self.failures.saturating_add(1);
                Streak { failures, answers: 0, is_broken: self.is_broken || failures >= FAILURES }
            }
            ProbeOutcome::PeerDown => Streak::default(),
        }
    }
}

/// The health of the link to one peer, and the peer's last report.
#[derive(Debug, Default)]
pub(crate) struct LinkHealth {
    /// By [`ProbeSize`].
    streaks: Mutex<[Streak; 2]>,
    report: Mutex<Option<(Instant, HealthReport)>>,
}

impl LinkHealth {
    pub(crate) fn record(&self, size: ProbeSize, outcome: ProbeOutcome) {
        let streak = &mut self.streaks.lock()[size as usize];
        *streak = streak.after(outcome);
    }

    /// Forgets the failures so far, because a connection has opened where others could not. DNS names a new pod seconds
    /// after it has started; a probe that still waits for the name must not break the link of a node that is now ready.
    pub(crate) fn became_reachable(&self) {
        self.streaks.lock().iter_mut().for_each(|streak| streak.failures = 0);
    }

    /// The smallest probes that fail, if the link is broken.
    pub(crate) fn broken(&self) -> Option<ProbeSize> {
        let streaks = *self.streaks.lock();
        [ProbeSize::Small, ProbeSize::Large].into_iter().find(|size| streaks[*size as usize].is_broken)
    }

    /// Whether the link is broken or has failed its last probe.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.streaks.lock().iter().any(|streak| streak.is_broken || streak.failures > 0)
    }

    /// Whether the last large probe was answered.
    pub(crate) fn carries_large_packets(&self) -> bool {
        self.streaks.lock()[ProbeSize::Large as usize].answers > 0
    }

    pub(crate) fn hear(&self, report: HealthReport) {
        *self.report.lock() = Some((Instant::now(), report));
    }

    /// The peer's report, unless it has fallen silent.
    pub(crate) fn report(&self) -> Option<HealthReport> {
        let report = self.report.lock();
        report.as_ref().filter(|(at, _)| at.elapsed() < REPORT_TIMEOUT).map(|(_, report)| report.clone())
    }

    /// The lag that the peer has last reported.
    pub(crate) fn lag_ms(&self) -> u32 {
        let report = self.report.lock();
        report.as_ref().filter(|(at, _)| at.elapsed() < LAG_TIMEOUT).map_or(0, |(_, report)| report.lag_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::ProbeOutcome::{Answered, Failed, PeerDown};
    use super::*;

    fn is_broken_after(outcomes: &[ProbeOutcome]) -> bool {
        outcomes.iter().fold(Streak::default(), |streak, outcome| streak.after(*outcome)).is_broken
    }

    #[test]
    fn a_link_breaks_and_recovers_only_after_several_probes_in_a_row() {
        assert!(!is_broken_after(&[Failed, Failed, Answered, Failed, Failed]));
        assert!(is_broken_after(&[Failed, Failed, Failed]));
        assert!(is_broken_after(&[Failed, Failed, Failed, Answered, Answered, Failed, Answered, Answered]));
        assert!(!is_broken_after(&[Failed, Failed, Failed, Answered, Answered, Answered]));
    }

    #[test]
    fn failures_from_before_a_peer_became_reachable_do_not_break_its_link() {
        let health = LinkHealth::default();
        let fail = |times| (0..times).for_each(|_| health.record(ProbeSize::Large, Failed));
        fail(2);
        health.became_reachable();
        fail(2);
        assert_eq!(health.broken(), None);
        fail(1);
        health.became_reachable();
        assert_eq!(health.broken(), Some(ProbeSize::Large), "only answers repair a link");
    }

    #[test]
    fn a_dead_peer_is_no_broken_link() {
        assert!(!is_broken_after(&[Failed, Failed, PeerDown, PeerDown, Failed]));
    }
}
