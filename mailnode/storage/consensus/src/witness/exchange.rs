//! The call in which two nodes compare their logs, and what they remember of each other's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumail_journal::mutation::{MemoryMutation, is_memory};
use quorumail_opaque::async_impl;
use quorumail_proto::message;
use quorumail_proto::peer::LogReport;
use quorumail_proto::peer::peer_witness_client::PeerWitnessClient;
use quorumail_proto::peer::peer_witness_server::PeerWitness;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::storage::tip::{Role, Tip};
use crate::transport::clearance::COMPARISON_TIMEOUT;
use crate::transport::lane::ForNode;
use crate::transport::link::Link;
use crate::transport::wire::{self, FORMAT};
use crate::witness::doubt;
use crate::witness::memory::Positions;

/// The terms of each log in a report. The node that is further ahead compares them with all of its own.
const REPORTED_TERMS: usize = 4;
/// The least time between two calls to a peer.
const CALL_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Serialize, Deserialize)]
struct Report {
    cluster: String,
    node: NodeId,
    tips: BTreeMap<GroupId, Tip>,
    /// What the sender remembers of the receiver.
    remembered: Positions,
    /// Whether the sender has compared its logs with what the receiver remembers of it.
    has_checked: bool,
    is_in_doubt: bool,
    /// The groups in which the sender has found two histories.
    conflicts: BTreeSet<GroupId>,
}

/// Compares with the peer at once, and then whenever that is asked for.
pub(crate) async fn run(core: Arc<Core>, link: Arc<Link>) {
    // Of its own, so that a large report never delays a vote.
    let mut channel = None;
    loop {
        let compared = timeout(COMPARISON_TIMEOUT, compare(&core, &link, &mut channel)).await;
        let compared = compared.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        if let Err(status) = &compared {
            tracing::debug!(peer = link.peer.id, %status, "failed to compare the logs");
            channel = None;
        }
        {
            let (mut last, now) = (link.clearance.last.lock(), Some(Instant::now()));
            (last.attempted, last.completed) = (now, compared.map_or(last.completed, |()| now));
        }
        link.clearance.attempts.send_replace(());
        sleep(CALL_PAUSE).await;
        link.clearance.wanted.notified().await;
    }
}

async fn compare(core: &Core, link: &Link, channel: &mut Option<Channel>) -> Result<(), Status> {
    let channel = match channel {
        Some(channel) => channel.clone(),
        None => channel.insert(link.fresh_channel().map_err(Status::unavailable)?).clone(),
    };
    let mut client = PeerWitnessClient::with_interceptor(channel, ForNode(link.peer.id));
    let mut conflicts = BTreeSet::new();
    // The second call names the conflicts that only this node could find, before Raft sends anything.
    for _ in 0..2 {
        let (request, revision) = report(core, link.peer.id, conflicts);
        let theirs = match client.compare_logs(request).await {
            Err(status) if status.code() == Code::Unimplemented => {
                let mut last = link.clearance.last.lock();
                (last.tips, last.conflicts, last.sent_revision) = (None, BTreeSet::new(), u64::MAX);
                return Ok(());
            }
            reply => decode(core, reply?.get_ref())?,
        };
        let known = theirs.conflicts.clone();
        conflicts = receive(core, link, theirs);
        link.clearance.last.lock().sent_revision = revision;
        if conflicts.is_subset(&known) {
            break;
        }
    }
    Ok(())
}

pub(crate) struct WitnessService(pub(crate) Arc<Core>);

#[async_impl]
impl PeerWitness for WitnessService {
    async fn compare_logs(&self, request: Request<LogReport>) -> Result<Response<LogReport>, Status> {
        let theirs = decode(&self.0, request.get_ref())?;
        let peer = theirs.node;
        // One of the two has an older topology. The caller still learns what it needs to find a conflict.
        let Some(link) = self.0.links.get(peer) else {
            return Ok(Response::new(report(&self.0, peer, BTreeSet::new()).0));
        };
        let (reply, revision) = report(&self.0, peer, receive(&self.0, &link, theirs));
        let mut last = link.clearance.last.lock();
        (last.attempted, last.sent_revision) = (Some(Instant::now()), revision);
        Ok(Response::new(reply))
    }
}

/// Also returns the revision of this node's positions that the peer will remember, or 0.
fn report(core: &Core, peer: NodeId, conflicts: BTreeSet<GroupId>) -> (LogReport, u64) {
    let (remembered, has_checked, is_in_doubt, revision) = {
        let state = core.memory.state.lock();
        let remembered = state.positions.get(&peer).cloned().unwrap_or_default();
        (remembered, state.has_checked(peer), !state.doubt.groups.is_empty(), state.revision)
    };
    let mut tips = BTreeMap::new();
    for group in core.groups() {
        let mut tip = group.tip(core.config.lease());
        tip.terms.keep_last(REPORTED_TERMS);
        tips.insert(group.id, tip);
    }
    let (cluster, node) = (core.config.cluster.clone(), core.config.node);
    let payload =
        wire::encode(&Report { cluster, node, tips, remembered, has_checked, is_in_doubt, conflicts });
    (message!(LogReport { format: FORMAT, payload }), if has_checked { revision } else { 0 })
}

fn decode(core: &Core, report: &LogReport) -> Result<Report, Status> {
    let report: Report = wire::decode(report.format, &report.payload)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    if report.cluster != core.config.cluster {
        return Err(Status::failed_precondition("the nodes belong to different clusters"));
    }
    Ok(report)
}

/// Acts on a peer's report, and returns the conflicts that this node finds in it.
fn receive(core: &Core, link: &Link, theirs: Report) -> BTreeSet<GroupId> {
    {
        let mut state = core.memory.state.lock();
        doubt::check(core, &mut state, link.peer.id, &theirs.remembered);
        state.has_vouched |= theirs.is_in_doubt;
        if theirs.has_checked {
            state.remember(link.peer.id, theirs.tips.iter().map(|(group, tip)| (*group, tip.synced)));
        }
    }
    let mut found = BTreeSet::new();
    for (id, tip) in theirs.tips.iter().filter(|_| !is_memory(MemoryMutation::IgnoreForks)) {
        let Some(group) = core.group(*id) else { continue };
        if group.tip(core.config.lease()).conflicts_with(tip) {
            found.insert(*id);
        }
        if tip.role == Role::ConfirmedLeader && (found.contains(id) || theirs.conflicts.contains(id)) {
            group.abandon();
        }
    }
    let mut last = link.clearance.last.lock();
    (last.tips, last.conflicts) = (Some(theirs.tips), &found | &theirs.conflicts);
    if !last.conflicts.is_empty() {
        core.memory.changed.notify_one();
    }
    found
}
