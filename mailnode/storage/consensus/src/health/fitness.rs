//! Judges whether this node can serve all users, reports that to the peers, and lists the problems of its links and its
//! process (ADR 63).

use std::sync::Arc;
use std::time::Duration;

use quorumail_polling::next_poll;
use quorumail_proto::message;
use quorumail_proto::peer::HealthReport;
use tokio::time::{Instant, sleep_until};

use crate::health::availability::Writes;
use crate::health::cluster_health::ClusterHealth;
use crate::health::lag::{self, Lag};
use crate::health::link_health::ProbeSize;
use crate::health::problems::{Problem, ProblemKind};
use crate::health::readiness;
use crate::health::recurrence::{Backoff, Recurrence, WINDOW};
use crate::node_core::Core;

/// The interval between verdicts.
const INTERVAL: Duration = Duration::from_millis(500);
/// A peer counts as heard until it has missed this many pulses.
const MISSED_PULSES: u32 = 4;
/// How long leadership has to move to a node that this one reaches, before this one leaves the Service.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// A node with a full disk leaves the Service after this long. By then it knows whether the others have filled up too.
const FULL_DISK_DELAY: Duration = Duration::from_secs(3);
/// How long a node that has lost its leaders waits for a majority to be heard again, before it counts as isolated.
const ISOLATION_DELAY: Duration = Duration::from_secs(3);
/// The first and the longest time that a node stays out of the Service after its fault has ended.
const UNFIT_BACKOFF: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
/// The first and the longest time until leadership returns to a node after its fault has ended.
const PROBATION: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(10 * 60));
/// A verdict that is this late shows that the process has not run.
const FREEZE: Duration = Duration::from_millis(1500);
/// Groups lose their leader together. Losses within this time, or this soon after a transfer, have the same cause.
const ELECTION_BURST: Duration = Duration::from_secs(5);
/// So many freezes, long syncs or losses of leadership within the [`WINDOW`] are a problem.
const RECURRENCES: u32 = 4;
/// Freezes and long syncs are a problem of this node only if a peer has this many times fewer. Load affects all alike.
const PEER_FACTOR: u32 = 4;

/// Renews the verdict; ends with the node.
pub(crate) async fn watch(core: Arc<Core>) {
    let mut judge = Judge::new();
    loop {
        judge.judge(&core, Instant::now());
        let due = next_poll(INTERVAL);
        sleep_until(due).await;
        judge.lag.note(due, Instant::now());
    }
}

/// What earlier verdicts have seen.
struct Judge {
    judged: Instant,
    lag: Lag,
    freezes: Recurrence,
    elections: Recurrence,
    /// The counters of lost leadership and of transfers.
    losses_and_transfers: (u64, u64),
    transferred: Option<Instant>,
    lacks_leader_since: Option<Instant>,
    is_alone_since: Option<Instant>,
    is_full_since: Option<Instant>,
    has_served: bool,
    probation: Backoff,
    unfit: Backoff,
}

impl Judge {
    fn new() -> Judge {
        Judge {
            judged: Instant::now(),
            lag: Lag::default(),
            freezes: Recurrence::default(),
            elections: Recurrence::default(),
            losses_and_transfers: (0, 0),
            transferred: None,
            lacks_leader_since: None,
            is_alone_since: None,
            is_full_since: None,
            has_served: false,
            probation: Backoff::new(PROBATION.0, PROBATION.1),
            unfit: Backoff::new(UNFIT_BACKOFF.0, UNFIT_BACKOFF.1),
        }
    }

    fn judge(&mut self, core: &Core, now: Instant) {
        self.count_events(core, now);
        let peers: Vec<HealthReport> =
            core.links.all().iter().filter_map(|link| link.health.report()).collect();
        let with = |own: &HealthReport| peers.iter().chain([own]).cloned().collect::<ClusterHealth>();
        let bad_disk = bad_disk(core, lag::is_overloaded(self.lag.longest()));
        let mut own = self.observations(core, bad_disk.is_some(), now);
        let cluster = with(&own);
        let fault = bad_disk.or(self.link_fault(core, &cluster, now));
        let has_broken_link = !cluster.broken_links(own.node).is_empty();
        if core.fitness.take_step_down() || has_broken_link || fault.is_some() {
            self.probation.note(now);
        }
        own.without_room = without_room(core, &cluster);
        self.is_full_since = own.is_full.then(|| self.is_full_since.unwrap_or(now));
        // A node that starts with a full disk has no clients to keep.
        let is_just_full =
            self.has_served && self.is_full_since.is_some_and(|since| now - since < FULL_DISK_DELAY);
        let may_leave =
            peers.iter().any(|peer| peer.can_serve) && (!is_just_full || core.fitness.unfit().is_some());
        let unfit = self.unfit(core.fitness.unfit(), fault, may_leave, now);
        own.is_on_probation = self.probation.is_waiting(now);
        own.can_serve = !self.unfit.is_waiting(now)
            && !core.availability.is_leaving()
            && readiness::of_replicas(core, readiness::some_group_has_leader).is_ok();
        self.has_served |= own.can_serve;
        self.list_problems(core, &own, &peers, now);
        core.fitness.set_isolated(self.is_isolated(core, &own, now));
        core.fitness.publish(with(&own), unfit);
    }

    /// Whether this node has no leader and hears no majority. Nodes that are ill but hear each other are not isolated.
    fn is_isolated(&mut self, core: &Core, own: &HealthReport, now: Instant) -> bool {
        let is_alone = own.heard.len() < core.topology().ids().len() / 2
            && readiness::of_replicas(core, readiness::some_group_has_leader).is_err();
        self.is_alone_since = is_alone.then(|| self.is_alone_since.unwrap_or(now));
        self.is_alone_since.is_some_and(|since| now - since >= ISOLATION_DELAY)
    }

    fn count_events(&mut self, core: &Core, now: Instant) {
        if now - std::mem::replace(&mut self.judged, now) > INTERVAL + FREEZE {
            self.freezes.note(now, Duration::ZERO);
        }
        let (losses, transfers) = core.counters.losses_and_transfers();
        let before = std::mem::replace(&mut self.losses_and_transfers, (losses, transfers));
        if transfers > before.1 {
            self.transferred = Some(now);
        }
        // A process that waits for the CPU misses heartbeats. If only this one does, its freezes are the problem.
        let is_explained = lag::is_overloaded(self.lag.longest())
            || self.transferred.is_some_and(|at| now - at <= ELECTION_BURST);
        if losses > before.0 && !is_explained {
            self.elections.note(now, ELECTION_BURST);
        }
    }

    /// The part of this node's report that does not depend on the reports of the peers.
    fn observations(&self, core: &Core, has_bad_disk: bool, now: Instant) -> HealthReport {
        let links = core.links.all();
        let silence = core.config.pulse_interval() * MISSED_PULSES;
        message!(HealthReport {
            node: core.config.node,
            heard: links
                .iter()
                .filter(|link| link.pulse.is_fresh(silence))
                .map(|link| link.peer.id)
                .collect(),
            broken: links
                .iter()
                .filter(|link| link.health.broken().is_some())
                .map(|link| link.peer.id)
                .collect(),
            has_doubts: links.iter().any(|link| link.health.is_doubtful()),
            has_bad_disk,
            can_append: core.availability.writes() != Writes::Nothing && !core.disk.is_waiting(),
            accepts_leadership: core.availability.accepts_leadership(),
            long_syncs: core.disk.long_syncs(now),
            freezes: self.freezes.count(now),
            lag_ms: u32::try_from(self.lag.longest().as_millis()).unwrap_or(u32::MAX),
            is_full: core.problems.has(ProblemKind::FullDisk),
            stopped: core
                .groups()
                .iter()
                .filter_map(|group| group.stopped_at().map(|_| group.id.0))
                .collect(),
        })
    }

    /// Why broken links keep this node from serving all users.
    fn link_fault(&mut self, core: &Core, cluster: &ClusterHealth, now: Instant) -> Option<String> {
        let broken = cluster.broken_links(core.config.node);
        let lacks_leader = !broken.is_empty()
            && core.active_groups().iter().any(|group| {
                readiness::heard_leader(core, group).is_none_or(|leader| broken.contains(&leader))
            });
        self.lacks_leader_since = lacks_leader.then(|| self.lacks_leader_since.unwrap_or(now));
        let is_cut_off = cluster.is_cut_off(core.config.node, &core.topology().ids());
        (is_cut_off || self.lacks_leader_since.is_some_and(|since| now - since >= LEADER_TIMEOUT)).then(
            || {
                let nodes: Vec<String> = broken.iter().map(|node| format!("node {node}")).collect();
                format!("this node cannot exchange data with {}", nodes.join(" or "))
            },
        )
    }

    /// A node leaves the Service only while a peer vouches that it can serve, so some node always stays.
    fn unfit(
        &mut self,
        before: Option<String>,
        fault: Option<String>,
        may_leave: bool,
        now: Instant,
    ) -> Option<String> {
        if fault.is_some() {
            self.unfit.note(now);
        }
        fault.or(before).filter(|_| may_leave && self.unfit.is_waiting(now))
    }

    fn list_problems(&self, core: &Core, own: &HealthReport, peers: &[HealthReport], now: Instant) {
        let links = core.links.all().into_iter().filter_map(|link| {
            let peer = link.peer.id;
            let message = match link.health.broken()? {
                ProbeSize::Small => {
                    format!("cannot reach node {peer}, which is running; check the network between them")
                }
                ProbeSize::Large => {
                    format!("large packets to or from node {peer} are lost; check the MTU on both")
                }
            };
            Some(Problem::new(ProblemKind::Link, message).with_peer(peer))
        });
        core.problems.set(ProblemKind::Link, links);
        let stands_out = |count: fn(&HealthReport) -> u32| {
            let is_far_better = |peer: &HealthReport| count(peer).saturating_mul(PEER_FACTOR) <= count(own);
            peers.iter().any(is_far_better).then(|| count(own))
        };
        for (kind, count, what) in [
            (
                ProblemKind::Freezes,
                stands_out(|report| report.freezes),
                "the process stood still for seconds",
            ),
            (
                ProblemKind::StutteringDisk,
                stands_out(|report| report.long_syncs),
                "a sync of the disk took over a second",
            ),
            (ProblemKind::Elections, Some(self.elections.count(now)), "lost leadership unexpectedly"),
        ] {
            let minutes = WINDOW.as_secs() / 60;
            let message = |count| format!("{what} {count} times in the last {minutes} minutes");
            let count = count.filter(|count| *count >= RECURRENCES);
            core.problems.set(kind, count.map(|count| Problem::new(kind, message(count))));
        }
    }
}

/// Why this node's disk keeps it from serving all users. The syncs of an overloaded process are slow on any disk.
fn bad_disk(core: &Core, is_overloaded: bool) -> Option<String> {
    let faults = [
        // Not while a new index fills: readiness covers that, and this verdict would outlast it.
        (core.machine.is_damaged(), "this node's index is damaged"),
        (
            core.groups().iter().any(|group| group.log.is_abandoned()),
            "this node's volume has an abandoned history",
        ),
        (core.problems.has(ProblemKind::FullDisk), "this node's volume is full"),
        (core.disk.is_stuck() && !is_overloaded, "this node's disk takes seconds to sync"),
    ];
    faults.into_iter().find(|(is_present, _)| *is_present).map(|(_, reason)| reason.to_owned())
}

/// The groups with a replica here that could commit new mail only with a full node.
fn without_room(core: &Core, cluster: &ClusterHealth) -> Vec<u32> {
    if !cluster.reports().any(|report| report.is_full) {
        return Vec::new();
    }
    let mut groups = core.active_groups();
    groups.retain(|group| cluster.lacks_room(&group.membership().voter_ids().collect::<Vec<_>>()));
    groups.iter().map(|group| group.id.0).collect()
}
