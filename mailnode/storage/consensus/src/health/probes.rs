//! Tests the link to each peer with round trips, which also exchange the nodes' health reports and clocks (ADR 63).
//!
//! Pulses show that a process runs. They pass a link with a wrong MTU, and say nothing about the other direction.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorumail_polling::poll_pause;
use quorumail_proto::message;
use quorumail_proto::peer::peer_health_client::PeerHealthClient;
use quorumail_proto::peer::{HealthReport, ProbeReply, ProbeRequest};
use tokio::time::{Instant, sleep_until};
use tonic::Code;
use tonic::transport::Channel;

use crate::health::lag;
use crate::health::link_health::{ProbeOutcome, ProbeSize};
use crate::health::problems::ProblemKind;
use crate::machine::NodeId;
use crate::node_core::Core;
use crate::transport::lane::{ForNode, status_text};
use crate::transport::link::Link;

/// The interval between probes of one size.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between large probes while nothing is suspicious. Traffic between zones costs money.
const QUIET_LARGE_INTERVAL: Duration = Duration::from_secs(10);
/// Larger than a jumbo frame (9,001 bytes).
static PADDING: [u8; 10 << 10] = [0; 10 << 10];
/// A probe is abandoned with its connection after this many timeouts, because a stalled connection may stay so for
/// minutes after the link is repaired. Until then, a late answer still shows that the link works.
const TIMEOUTS_PER_PROBE: u32 = 3;

/// Probes one peer until it leaves the cluster or this node stops.
pub(crate) async fn run(core: Arc<Core>, link: Arc<Link>) {
    let prober = |size| Prober { core: &core, link: &link, size, channel: None };
    let (mut small, mut large) = (prober(ProbeSize::Small), prober(ProbeSize::Large));
    let small = async {
        loop {
            small.probe().await;
        }
    };
    let large = async {
        loop {
            large.probe().await;
            let probed = Instant::now();
            while probed.elapsed() < QUIET_LARGE_INTERVAL && !is_suspicious(&core, &link) {
                poll_pause(PROBE_INTERVAL / 2).await;
            }
        }
    };
    futures::future::join(small, large).await;
}

/// Whether the link is unproven, requests on it are unanswered, or any node has seen a probe fail.
fn is_suspicious(core: &Core, link: &Link) -> bool {
    !link.health.carries_large_packets()
        || link.has_unanswered_requests()
        || core.fitness.cluster().reports().any(|report| report.has_doubts)
}

/// Answers a peer's probe.
pub(crate) fn answer(core: &Core, request: ProbeRequest) -> ProbeReply {
    if let Some(report) = request.report
        && let Some(link) = core.links.get(report.node)
    {
        link.health.hear(report);
    }
    message!(ProbeReply {
        padding: request.padding,
        report: own_report(core),
        clock: Some(core.clocks.reading())
    })
}

fn own_report(core: &Core) -> Option<HealthReport> {
    let mut report = core.fitness.cluster().report(core.config.node).cloned()?;
    // Not that of the last verdict, because the peers fill this volume until they know.
    report.is_full = core.problems.has(ProblemKind::FullDisk);
    Some(report)
}

/// A version before 0.5.0 reports nothing. It is taken to be healthy while it answers.
fn report_of_older_version(node: NodeId) -> HealthReport {
    message!(HealthReport { node, can_append: true, can_serve: true, accepts_leadership: true })
}

/// Whether this node or another one hears from the peer.
fn is_running(core: &Core, link: &Link) -> bool {
    link.health.report().is_some()
        || core.fitness.cluster().reports().any(|report| report.heard.contains(&link.peer.id))
}

fn record_failure(core: &Core, link: &Link, size: ProbeSize) {
    let outcome = if is_running(core, link) { ProbeOutcome::Failed } else { ProbeOutcome::PeerDown };
    link.health.record(size, outcome);
}

/// Waits for one timeout of a probe. It grows while either node waits for the CPU, also if that begins meanwhile.
async fn timeout(core: &Core, link: &Link) {
    let (begun, usual) = (Instant::now(), core.config.probe_timeout());
    let mut deadline = begun + usual;
    while Instant::now() < deadline {
        sleep_until(deadline).await;
        let lag_ms = own_report(core).map_or(0, |own| own.lag_ms).saturating_add(link.health.lag_ms());
        deadline = begun + lag::probe_timeout(usual, Duration::from_millis(lag_ms.into()));
    }
}

/// Sends the probes of one size to one peer.
struct Prober<'a> {
    core: &'a Core,
    link: &'a Link,
    size: ProbeSize,
    channel: Option<Channel>,
}

impl Prober<'_> {
    /// Sends one probe, and returns when the next may follow.
    async fn probe(&mut self) {
        if self.is_answered().await {
            self.link.health.record(self.size, ProbeOutcome::Answered);
            poll_pause(PROBE_INTERVAL).await;
        } else {
            self.channel = None;
        }
    }

    /// Waits for the answer to a new probe, and records a failure for each timeout that passes without it.
    async fn is_answered(&mut self) -> bool {
        let (core, link, size) = (self.core, self.link, self.size);
        let mut exchange = pin!(self.exchange(Instant::now()));
        for _ in 0..TIMEOUTS_PER_PROBE {
            let mut timeout = pin!(timeout(core, link));
            tokio::select! {
                biased;
                result = &mut exchange => {
                    let Err(reason) = result else { return true };
                    tracing::debug!(peer = link.peer.id, ?size, %reason, "probe failed");
                    // A refusal comes at once, while the peer still seems to run.
                    timeout.await;
                    record_failure(core, link, size);
                    break;
                }
                () = &mut timeout => record_failure(core, link, size),
            }
        }
        false
    }

    async fn exchange(&mut self, sent: Instant) -> Result<(), String> {
        let (peer, is_small) = (self.link.peer.id, self.size == ProbeSize::Small);
        let channel = match &self.channel {
            Some(channel) => channel.clone(),
            None => self.channel.insert(self.link.fresh_channel()?).clone(),
        };
        let padding = if is_small { Bytes::new() } else { Bytes::from_static(&PADDING) };
        let request = message!(ProbeRequest { padding, report: own_report(self.core) });
        let (report, clock) =
            match PeerHealthClient::with_interceptor(channel, ForNode(peer)).probe(request).await {
                Ok(reply) => {
                    let reply = reply.into_inner();
                    (reply.report, reply.clock)
                }
                Err(status) if status.code() == Code::Unimplemented => {
                    (Some(report_of_older_version(peer)), None)
                }
                Err(status) => return Err(status_text(&status)),
            };
        if let Some(report) = report {
            self.link.health.hear(report);
        }
        if is_small {
            self.core.clocks.observe(peer, sent, clock);
        }
        Ok(())
    }
}
