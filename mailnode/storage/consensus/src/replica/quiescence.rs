//! Idle groups go quiet: they send no heartbeats and run no election timers until there is work again.
//!
//! A leader that has been idle for a while, and whose replicas have its whole log, offers quiescence with its term and
//! last index. A follower with exactly that state accepts and stops its election timer. When all followers have
//! accepted, the leader stops its heartbeats. Offers and acceptances travel in the pulses (`liveness`), which from then
//! on show each side that the other's process is alive.
//!
//! A group wakes
//! - on the leader, for a command, a read or a vote request, or when a follower's process or acceptance is lost;
//! - on a follower, when entries arrive, when the leader's process is lost or silent, or one lease after the leader
//!   stops listing the group. If it still leads, its heartbeat arrives within that lease.
//!
//! Leases expire while a group is quiet. A quiet follower therefore rejects pre-votes itself while the leader's pulse
//! is fresh, and a quiet leader renews its lease before it answers one. A node that is cut off only from the leader
//! thus does not disrupt the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use quorumail_proto::peer::QuietGroup;
use tokio::time::Instant;

use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::replica::quiescence_state::{Mark, Phase};

/// A leader offers quiescence after this long without commands and reads.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between checks of the groups.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

fn listed(group: GroupId, mark: Mark) -> QuietGroup {
    QuietGroup { group: group.0, term: mark.term, index: mark.index }
}

impl Group {
    /// The term and the last index, if the whole log is applied. The replicas of a quiet group agree on these.
    fn mark(&self) -> Option<Mark> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let index = metrics.last_log_index?;
        let done = metrics.last_applied.is_some_and(|applied| applied.index == index);
        done.then_some(Mark { term: metrics.current_term, index })
    }

    /// The other replicas, if this one leads, has applied its log to the end, and all others have all of it.
    fn all_caught_up(&self) -> Option<(Mark, Arc<[NodeId]>)> {
        let mark = self.mark()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader || metrics.current_term != mark.term {
            return None;
        }
        let committed = metrics.cluster_committed.is_some_and(|id| id.index == mark.index);
        let membership = metrics.membership_config.membership();
        let nodes = membership.nodes().map(|(node, _)| *node);
        let followers: Arc<[NodeId]> = nodes.filter(|node| *node != metrics.id).collect();
        let has_all = |node: &NodeId| {
            let matched = metrics.replication.as_ref().and_then(|all| all.get(node).copied().flatten());
            matched.is_some_and(|matched| matched.index == mark.index)
        };
        (committed && followers.iter().all(has_all)).then_some((mark, followers))
    }

    /// Wakes the group at this replica. Quick, and harmless when it is awake.
    pub(crate) async fn wake(&self) {
        match self.quiet.set(Phase::Awake) {
            Phase::Awake | Phase::Offered { .. } => {}
            Phase::Leading { .. } => {
                *self.quiet.woken.lock() = Some(Instant::now());
                self.raft.runtime_config().tick(true);
                // Fails only when the group is being stopped.
                let _ = self.raft.trigger().heartbeat().await;
            }
            Phase::Following { .. } => self.raft.runtime_config().tick(true),
        }
    }

    /// Wakes a quiet follower if a request of the leader requires it. Call it before the engine gets the request.
    pub(crate) async fn wake_by_append(&self, carries_entries: bool) {
        let dismissed = match &*self.quiet.phase.lock() {
            Phase::Following { dismissed, .. } => dismissed.is_some(),
            _ => return,
        };
        // A heartbeat alone may have been in flight when the leader went silent.
        if carries_entries || dismissed {
            self.wake().await;
        }
    }

    /// Handles a peer's offer, or its absence.
    fn receive_offer(&self, peer: NodeId, offer: Option<Mark>) {
        let mut phase = self.quiet.phase.lock();
        match (&mut *phase, offer) {
            (Phase::Following { leader, mark, dismissed }, offer) if *leader == peer => {
                if offer == Some(*mark) {
                    *dismissed = None;
                } else {
                    dismissed.get_or_insert_with(Instant::now);
                }
            }
            (Phase::Awake, Some(offered)) => {
                let leader = *self.leader.borrow();
                let agrees = leader.node == Some(peer) && leader.term == offered.term;
                if agrees && self.log.is_proven() && self.mark() == Some(offered) {
                    *phase = Phase::Following { leader: peer, mark: offered, dismissed: None };
                    self.quiet.asleep.store(true, Ordering::SeqCst);
                    self.raft.runtime_config().tick(false);
                }
            }
            _ => {}
        }
    }
}

/// Records work for a group, and wakes it if it is quiet.
pub(crate) async fn note_activity(core: &Core, group: &Group) {
    group.quiet.touch();
    if group.quiet.is_asleep() {
        wake(core, group).await;
    }
}

/// Wakes the group and notifies its replicas. On a leader, returns when it may write, or one lease later.
pub(crate) async fn wake(core: &Core, group: &Group) {
    if !group.quiet.is_asleep() {
        return;
    }
    group.wake().await;
    core.links.hurry();
    let mut metrics = group.raft.metrics();
    let renewed = async {
        loop {
            {
                let now = metrics.borrow_watched();
                let acked = now.last_quorum_acked.map(|acked| acked.into_inner().elapsed());
                let alone = now.membership_config.voter_ids().count() == 1;
                if now.state != ServerState::Leader
                    || alone
                    || acked.is_some_and(|acked| acked < core.config.lease())
                {
                    return;
                }
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    };
    let _ = tokio::time::timeout(core.config.lease(), renewed).await;
}

/// What this node offers to a peer.
pub(crate) fn offers(core: &Core, peer: NodeId) -> Vec<QuietGroup> {
    let offered =
        core.groups().into_iter().filter_map(|group| Some(listed(group.id, group.quiet.offer(peer)?)));
    offered.collect()
}

/// The offers of a peer that this node has accepted.
pub(crate) fn acceptances(core: &Core, peer: NodeId) -> Vec<QuietGroup> {
    let accepted =
        core.groups().into_iter().filter_map(|group| Some(listed(group.id, group.quiet.acceptance(peer)?)));
    accepted.collect()
}

/// Compares what a peer offers with every group here.
pub(crate) fn receive_offers(core: &Core, peer: NodeId, offers: &[QuietGroup]) {
    let offers: BTreeMap<u32, Mark> =
        offers.iter().map(|offer| (offer.group, Mark { term: offer.term, index: offer.index })).collect();
    for group in core.groups() {
        group.receive_offer(peer, offers.get(&group.id.0).copied());
    }
}

/// Whether the peer has accepted this very offer.
fn has_accepted(core: &Core, peer: NodeId, group: GroupId, mark: Mark) -> bool {
    let Some(link) = core.links.get(peer) else { return false };
    link.pulse.is_fresh(core.config.lease()) && link.pulse.accepts(&listed(group, mark))
}

/// The start of a group's current idle period.
struct IdlePeriod {
    activity: u64,
    since: Instant,
}

/// Puts groups to sleep, and wakes those whose other replicas are gone.
pub(crate) async fn run(core: Arc<Core>) {
    let mut idle_periods: BTreeMap<GroupId, IdlePeriod> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        for group in core.groups() {
            check(&core, &group, &mut idle_periods).await;
        }
    }
}

async fn check(core: &Core, group: &Group, idle_periods: &mut BTreeMap<GroupId, IdlePeriod>) {
    let activity = group.quiet.activity.load(Ordering::SeqCst);
    let idle = idle_periods.entry(group.id).or_insert_with(|| IdlePeriod { activity, since: Instant::now() });
    if idle.activity != activity {
        *idle = IdlePeriod { activity, since: Instant::now() };
    }
    let phase = group.quiet.phase.lock().clone();
    let lease = core.config.lease();
    match phase {
        Phase::Awake => {
            if idle.since.elapsed() < IDLE_TIMEOUT || core.availability.is_leaving() || !group.leads(lease) {
                return;
            }
            if let Some((mark, followers)) = group.all_caught_up() {
                group.quiet.set(Phase::Offered { mark, followers });
                core.links.hurry();
            }
        }
        Phase::Offered { mark, followers } => {
            let still = group.all_caught_up().is_some_and(|(now, to)| now == mark && to == followers);
            if !still || idle.since.elapsed() < IDLE_TIMEOUT || core.availability.is_leaving() {
                group.wake().await;
                return core.links.hurry();
            }
            if followers.iter().all(|follower| has_accepted(core, *follower, group.id, mark)) {
                group.raft.runtime_config().tick(false);
                group.quiet.set(Phase::Leading { mark, followers });
                tracing::debug!(group = group.id.0, "the group is quiet");
                if group.quiet.activity.load(Ordering::SeqCst) != activity {
                    wake(core, group).await;
                }
            }
        }
        Phase::Leading { mark, followers } => {
            let still = group.mark() == Some(mark)
                && followers.iter().all(|follower| has_accepted(core, *follower, group.id, mark));
            if !still || core.availability.is_leaving() {
                wake(core, group).await;
            }
        }
        Phase::Following { leader, dismissed, mark } => {
            let lives = core.links.get(leader).is_some_and(|link| link.pulse.is_fresh(lease));
            let left = dismissed.is_some_and(|dismissed| dismissed.elapsed() > lease);
            let replaced = *group.leader.borrow()
                != crate::replica::group::Leader { node: Some(leader), term: mark.term };
            if !lives || left || replaced {
                group.wake().await;
            }
        }
    }
}
