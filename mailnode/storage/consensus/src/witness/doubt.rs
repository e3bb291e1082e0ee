//! When a node doubts its replicas. They share one disk, so a loss in one log puts all of them in doubt.

use std::collections::BTreeSet;

use quorumail_journal::mutation::{MemoryMutation, is_memory};
use tokio::time::Instant;

use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::runtime::offload;
use crate::storage::open::RecoveredLog;
use crate::witness::memory::{Positions, State};

/// What a start has found, before the replicas exist.
pub(crate) struct Findings {
    /// Of a loss that is new.
    evidence: Option<String>,
    /// The replicas that a recovery has made the only voters. Their logs are right by definition.
    forced: BTreeSet<GroupId>,
}

/// Loads the node's memory, and compares the replayed logs with it.
pub(crate) async fn examine(core: &Core, recovered: &mut RecoveredLog) -> Findings {
    let (terms, unreadable) = core.memory.load(&core.journal).await;
    let machine = core.machine.clone();
    let has_state = move || machine.position(GroupId(0)).is_ok_and(|position| position.is_some());
    let is_missing = recovered.is_empty() && offload(has_state).await.unwrap_or(false);
    let mut state = core.memory.state.lock();
    let mut forced = BTreeSet::new();
    for (group, log) in &mut recovered.groups {
        if let Some(saved) = terms.get(group) {
            log.terms.prepend(saved);
        }
        match log.is_forced {
            true => _ = forced.insert(*group),
            false => state.at_start.extend(log.end_with_vote().map(|end| (*group, end))),
        }
    }
    let loss = core.journal.losses().last().filter(|loss| loss.resumes_at != state.doubt.journal_loss);
    let own = state.positions.get(&core.config.node);
    let evidence = if let Some(loss) = loss {
        state.doubt.journal_loss = loss.resumes_at;
        Some(loss.to_string())
    } else if is_missing {
        Some("its journal is missing".to_owned())
    } else if own.is_some_and(|own| state.is_behind(own)) {
        Some("its journal ends before a position that it had recorded".to_owned())
    } else {
        unreadable.map(|error| error.to_string())
    };
    recovered.may_have_lost = evidence.is_some() || !state.doubt.groups.is_empty();
    Findings { evidence, forced }
}

/// Puts the replicas in doubt that have just been started, after a new loss or an unresolved one.
pub(crate) fn apply(core: &Core, findings: Findings) {
    let mut state = core.memory.state.lock();
    let mut groups = std::mem::take(&mut state.doubt.groups);
    if let Some(evidence) = findings.evidence {
        groups = core.groups().iter().map(|group| group.id).collect();
        state.doubt.evidence = evidence;
    }
    groups.retain(|group| !findings.forced.contains(group));
    if !groups.is_empty() {
        begin(core, &mut state, groups);
    }
}

/// Compares the logs as they were at the start with what a peer remembers of them. Only its first report counts,
/// because later ones include what this process has written.
pub(crate) fn check(core: &Core, state: &mut State, peer: NodeId, remembered: &Positions) {
    if !state.checked.insert(peer) || state.doubted.is_some() || !state.is_behind(remembered) {
        return;
    }
    state.doubt.evidence = format!("its logs went back behind what node {peer} remembers of them");
    // A peer has resolved its own doubt on this node's word.
    if state.has_vouched {
        state.note_possible_loss();
    }
    begin(core, state, core.groups().iter().map(|group| group.id).collect());
}

fn begin(core: &Core, state: &mut State, groups: BTreeSet<GroupId>) {
    if is_memory(MemoryMutation::TrustOwnDisk) {
        return;
    }
    groups.iter().filter_map(|group| core.group(*group)).for_each(|group| group.doubt());
    (state.doubt.groups, state.doubted) = (groups, Some(Instant::now()));
    core.memory.changed.notify_one();
}
