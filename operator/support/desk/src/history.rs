//! A week of measurements for the console's charts, kept without Prometheus.
//!
//! A worker samples the cluster once a minute. The samples are a state document of the platform, so every operator pod
//! can read them, also while the mail cluster is down. Samples older than two hours are merged by the hour, which bounds
//! the document to about 300 of them.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorumail_proto::admin::ClusterStatus;
use serde::{Deserialize, Serialize};

use crate::{Desk, DeskError, Scope, health};

const STATE: &str = "history";
const HOUR: i64 = 3600;
/// Seconds for which samples are kept unmerged.
const DETAILED_FOR: i64 = 2 * HOUR;
/// Seconds for which samples are kept.
const KEPT_FOR: i64 = 7 * 24 * HOUR;
/// After a longer pause, in seconds, it is unknown when the mail of that time was delivered, and it is left out.
const MAX_PAUSE: i64 = 15 * 60;

/// The measurements of one minute, or of a longer period. `None`: not measured.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Sample {
    /// Unix seconds.
    pub at: i64,
    /// Messages delivered to local mailboxes.
    pub received: Option<u64>,
    /// Recipients whose server accepted a message.
    pub sent: Option<u64>,
    /// The most recipients that waited in the queues.
    pub queued: Option<u64>,
    /// The highest use of any node's disk, in percent.
    pub disk_percent: Option<u64>,
    /// The slowest probe that passed, in milliseconds.
    pub probe_millis: Option<u64>,
    /// Whether a probe failed.
    pub probe_failed: bool,
}

impl Sample {
    fn merge(&mut self, other: &Self) {
        let sum = |a: Option<u64>, b: Option<u64>| a.into_iter().chain(b).reduce(u64::saturating_add);
        self.received = sum(self.received, other.received);
        self.sent = sum(self.sent, other.sent);
        self.queued = self.queued.max(other.queued);
        self.disk_percent = self.disk_percent.max(other.disk_percent);
        self.probe_millis = self.probe_millis.max(other.probe_millis);
        self.probe_failed |= other.probe_failed;
    }
}

/// A node's counters when it last answered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Counters {
    /// When they were read, in Unix seconds.
    at: i64,
    /// When the node started, in Unix milliseconds.
    since: i64,
    received: Option<u64>,
    sent: u64,
}

/// The samples of one desk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// Oldest first.
    samples: Vec<Sample>,
    /// By node.
    counters: BTreeMap<u64, Counters>,
}

impl History {
    /// When the oldest sample was taken, in Unix seconds.
    pub fn start(&self) -> Option<i64> {
        self.samples.first().map(|sample| sample.at)
    }

    /// `count` consecutive periods of `step` seconds, of which the last one contains `now`.
    pub fn periods(&self, now: Timestamp, step: i64, count: i64) -> Vec<Sample> {
        let first = now.as_second().div_euclid(step) - count + 1;
        let empty = |period| Sample { at: period * step, ..Sample::default() };
        let mut periods: Vec<Sample> = (first..first + count).map(empty).collect();
        for sample in &self.samples {
            let index = usize::try_from(sample.at.div_euclid(step) - first).ok();
            if let Some(period) = index.and_then(|index| periods.get_mut(index)) {
                period.merge(sample);
            }
        }
        periods
    }

    /// What the nodes did since the previous call.
    fn measure(&mut self, status: &ClusterStatus, at: i64) -> Sample {
        self.counters.retain(|_, counters| at - counters.at <= MAX_PAUSE);
        let queued = health::queues(status).iter().map(|queue| queue.recipients).sum();
        // Leaders report the queues, so the sum is too low while one is missing.
        let mut sample = Sample { at, queued: has_quorum(status).then_some(queued), ..Sample::default() };
        for report in &status.nodes {
            let Some(health) = report.status.as_ref().and_then(|status| status.health.as_ref()) else {
                continue;
            };
            let used = health.disk_size_bytes.saturating_sub(health.disk_free_bytes);
            let disk_percent = used.saturating_mul(100).checked_div(health.disk_size_bytes);
            sample.merge(&Sample { disk_percent, ..Sample::default() });
            let Some(outgoing) = &health.outgoing else { continue };
            let (since, received, sent) = (outgoing.since, health.stored_messages, outgoing.delivered);
            let before = match self.counters.insert(report.node, Counters { at, since, received, sent }) {
                Some(before) if before.since == since => before,
                // The counters of a node that has just started began at zero.
                _ if at - since / 1000 <= MAX_PAUSE => Counters::default(),
                _ => continue,
            };
            sample.merge(&Sample {
                received: received.map(|received| received.saturating_sub(before.received.unwrap_or(0))),
                sent: Some(sent.saturating_sub(before.sent)),
                ..Sample::default()
            });
        }
        sample
    }

    fn push(&mut self, new: Sample) {
        let mut merged = BTreeMap::<i64, Sample>::new();
        // Samples from the future remain after the clock was set back.
        let kept = self.samples.iter().filter(|old| (-HOUR..=KEPT_FOR).contains(&(new.at - old.at)));
        for sample in kept.chain([&new]) {
            let step = if new.at - sample.at > DETAILED_FOR { HOUR } else { 60 };
            let at = sample.at - sample.at.rem_euclid(step);
            merged.entry(at).or_insert(Sample { at, ..Sample::default() }).merge(sample);
        }
        self.samples = merged.into_values().collect();
    }

    /// A damaged document only costs the charts their past.
    fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }
}

/// Whether every Raft group has a reachable leader and a reachable majority.
pub fn has_quorum(status: &ClusterStatus) -> bool {
    let is_up = |node: &u64| status.nodes.iter().any(|report| report.node == *node && report.reachable);
    !status.groups.is_empty()
        && status.groups.iter().all(|group| {
            let up = group.voters.iter().filter(|voter| is_up(voter)).count();
            group.leader.as_ref().is_some_and(is_up) && up * 2 > group.voters.len()
        })
}

/// The history of a desk. A tenant's has only the probes of its own domains.
pub async fn load(desk: &Desk) -> Result<History, DeskError> {
    let stored = desk.platform.load_state(STATE).await?;
    Ok(stored.map(|(text, _)| History::parse(&text)).unwrap_or_default())
}

/// Takes one sample.
pub async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let (text, version) = desk.platform.load_state(STATE).await?.unzip();
    let mut history = text.map(|text| History::parse(&text)).unwrap_or_default();
    let mut sample = Sample { at: now.as_second(), ..Sample::default() };
    if desk.scope == Scope::Cluster
        && let Ok(status) = desk.admin.cluster_status().await
    {
        sample = history.measure(&status, sample.at);
    }
    for probe in desk.platform.probe().await? {
        if now.as_second() - probe.at.as_second() <= MAX_PAUSE {
            let millis = probe.latency.and_then(|latency| u64::try_from(latency.as_millis()).ok());
            sample.merge(&Sample {
                probe_millis: millis,
                probe_failed: !probe.passed(),
                ..Sample::default()
            });
        }
    }
    history.push(sample);
    let text = serde_json::to_string(&history).map_err(|error| DeskError::Failed(error.to_string()))?;
    desk.platform.save_state(STATE, &text, version).await
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{GroupStatus, NodeHealth, NodeReport, NodeStatus, OutgoingHealth};

    use super::*;

    const START: i64 = 500_000 * HOUR;

    fn node(started: i64, received: u64) -> ClusterStatus {
        let health = NodeHealth {
            stored_messages: Some(received),
            outgoing: Some(OutgoingHealth { since: started * 1000, ..OutgoingHealth::default() }),
            ..NodeHealth::default()
        };
        let status = Some(NodeStatus { health: Some(health), ..NodeStatus::default() });
        ClusterStatus { nodes: vec![NodeReport { status, ..NodeReport::default() }], ..Default::default() }
    }

    #[test]
    fn mail_is_counted_once_across_restarts_and_pauses() {
        let mut history = History::default();
        for (at, status, expected) in [
            (0, node(0, 9000), None),
            (60, node(0, 9005), Some(5)),
            (120, ClusterStatus::default(), None),
            (180, node(0, 9007), Some(2)),
            (240, node(START + 200, 3), Some(3)),
            (9000, node(START + 200, 500), None),
            (9060, node(START + 200, 501), Some(1)),
        ] {
            assert_eq!(history.measure(&status, START + at).received, expected, "at {at}");
        }
    }

    #[test]
    fn the_history_is_bounded_and_merging_keeps_sums_and_peaks() {
        let mut history = History::default();
        let last = 8 * 24 * 12 - 1;
        for n in 0..=last {
            let queued = Some(if n == last - 100 { 77 } else { 1 });
            history.push(Sample { at: START + n * 300, received: Some(2), queued, ..Sample::default() });
        }
        assert!(history.samples.len() < 200, "{}", history.samples.len());
        let day = history.periods(Timestamp::from_second(START + last * 300).unwrap(), HOUR, 24);
        assert_eq!(day.iter().map(|hour| hour.received).collect::<Vec<_>>(), [Some(24); 24]);
        assert_eq!(day.iter().filter_map(|hour| hour.queued).max(), Some(77));
        assert_eq!(History::parse(&serde_json::to_string(&history).unwrap()), history);
    }

    #[test]
    fn a_leader_without_a_reachable_majority_is_no_quorum() {
        let status = |up: u64| ClusterStatus {
            nodes: (0..3)
                .map(|node| NodeReport { node, reachable: node < up, ..Default::default() })
                .collect(),
            groups: vec![GroupStatus { leader: Some(0), voters: vec![0, 1, 2], ..Default::default() }],
            ..Default::default()
        };
        assert!(has_quorum(&status(2)) && !has_quorum(&status(1)));
    }
}
