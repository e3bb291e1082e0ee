//! Keeps the node's memory current on its disk and on its peers, and lists losses and forks as problems.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumail_journal::NoteWrite;
use quorumail_polling::poll_pause;
use tokio::time::Instant;

use crate::health::problems::{Problem, ProblemKind};
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::transport::clearance::COMPARISON_TIMEOUT;
use crate::witness::fork;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The least time between two comparisons with a peer that only refresh its memory. An idle cluster makes none.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a loss stays a problem after the replicas have been refilled.
const REPORT_TIME: Duration = Duration::from_secs(15 * 60);

/// Ends with the node.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        let revision = record_own_positions(&core);
        for link in core.links.all() {
            let is_compared = link.is_compared();
            let last = link.clearance.last.lock();
            let is_outdated = last.sent_revision < revision || !is_compared || !last.conflicts.is_empty();
            if is_outdated && last.attempted.is_some_and(|at| at.elapsed() >= REFRESH_INTERVAL) {
                link.clearance.wanted.notify_one();
            }
        }
        let loss = loss(&core).map(|message| Problem::new(ProblemKind::LostWrites, message));
        core.problems.set(ProblemKind::LostWrites, loss);
        core.problems.set(ProblemKind::ForkedHistory, forks(&core));
        if let Err(error) = core.memory.save(&core.journal, NoteWrite::Unsynced).await {
            tracing::debug!(%error, "failed to save the positions of the logs; will retry");
        }
        tokio::select! {
            biased;
            () = core.memory.changed.notified() => {}
            () = poll_pause(POLL_INTERVAL) => {}
        }
    }
}

/// Makes the memory durable, before the logs are purged and when the node stops.
pub(crate) async fn checkpoint(core: &Core) {
    record_own_positions(core);
    let terms: BTreeMap<_, _> =
        core.groups().iter().map(|group| (group.id, group.log.committed_terms())).collect();
    let saved = core.memory.save(&core.journal, NoteWrite::Atomic).await;
    if let Err(error) = saved.and(core.memory.save_terms(&core.journal, terms).await) {
        tracing::warn!(%error, "failed to save the positions of the logs");
    }
}

/// Returns their revision.
fn record_own_positions(core: &Core) -> u64 {
    let mut state = core.memory.state.lock();
    let groups = core.groups();
    if state.remember(core.config.node, groups.iter().map(|group| (group.id, group.synced()))) {
        state.revision += 1;
    }
    if !state.doubt.groups.is_empty() {
        state.doubt.groups.retain(|group| core.group(*group).is_some_and(|group| !group.log.is_proven()));
        state.doubted = Some(Instant::now());
    }
    let nodes = core.topology();
    state.positions.retain(|node, _| nodes.node(*node).is_some());
    state.revision
}

/// What this node's disk has lost, and what its replicas wait for.
fn loss(core: &Core) -> Option<String> {
    let (doubt, may_have_lost_entries) = {
        let state = core.memory.state.lock();
        state.doubted.filter(|at| at.elapsed() < REPORT_TIME)?;
        (state.doubt.clone(), state.may_have_lost_entries)
    };
    let groups = doubt.groups.iter().filter_map(|group| core.group(*group));
    let mut silent: BTreeSet<NodeId> =
        groups.flat_map(|group| group.membership().voter_ids().collect::<Vec<_>>()).collect();
    let has_had_time = core.started.elapsed() > COMPARISON_TIMEOUT;
    silent.retain(|node| has_had_time && core.links.get(*node).is_some_and(|link| !link.is_compared()));
    let silent: Vec<String> = silent.iter().map(|node| format!("node {node}")).collect();
    let state = if doubt.groups.is_empty() {
        match may_have_lost_entries {
            true => "No intact majority was left, so acknowledged changes may be gone; get missing mail back from \
                     a backup".to_owned(),
            false => "Its replicas have caught up again; check its storage".to_owned(),
        }
    } else if silent.is_empty() {
        format!("Its replicas of {} are being refilled", describe(&doubt.groups))
    } else {
        format!(
            "Its replicas of {} wait for {}, which may have the only copy of acknowledged mail. Start it, or if its \
             volume is lost, run `quorumail node recover`",
            describe(&doubt.groups),
            silent.join(" and ")
        )
    };
    Some(format!("its disk has lost data that it had synced: {}. {state}", doubt.evidence))
}

fn forks(core: &Core) -> Vec<Problem> {
    let problem = |message: String| Problem::new(ProblemKind::ForkedHistory, message);
    let abandoned: BTreeSet<GroupId> = fork::abandoned(core).into_iter().collect();
    if !abandoned.is_empty() {
        return vec![problem(format!(
            "the history of {} has forked, because another node's disk lost data. This volume may hold acknowledged \
             mail that the cluster lacks; do not delete it",
            describe(&abandoned)
        ))];
    }
    let mut problems = Vec::new();
    for link in core.links.all() {
        let (peer, conflicts) = (link.peer.id, link.clearance.last.lock().conflicts.clone());
        if !conflicts.is_empty() {
            let message = format!(
                "the history of {} has forked, because a disk lost data: node {peer} has acknowledged other changes \
                 than this node. See `quorumail node salvage` before you delete either volume",
                describe(&conflicts)
            );
            problems.push(problem(message).with_peer(peer));
        }
    }
    problems
}

/// Such as "the directory and partitions 2, 5".
fn describe(groups: &BTreeSet<GroupId>) -> String {
    let numbers: Vec<String> =
        groups.iter().filter(|group| group.0 > 0).map(|group| group.0.to_string()).collect();
    let partitions = match numbers.len() {
        0 => None,
        1 => Some(format!("partition {}", numbers[0])),
        2..=8 => Some(format!("partitions {}", numbers.join(", "))),
        count => Some(format!("{count} partitions")),
    };
    let directory = groups.contains(&GroupId(0)).then(|| "the directory".to_owned());
    directory.into_iter().chain(partitions).collect::<Vec<_>>().join(" and ")
}
