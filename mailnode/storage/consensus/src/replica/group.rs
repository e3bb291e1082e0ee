//! One replica on this node: its engine, its log, and what it knows about the group's leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;
use quorumail_journal::mutation::{self, Mutation};
use quorumail_proto::peer::Standing;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::machine::{GroupId, NodeId};
use crate::replica::adapter::{Applied, Raft, Stopped};
use crate::replica::elections::Elections;
use crate::replica::quiescence_state::Quiet;
use crate::requests::read_quorum::ReadQuorum;
use crate::snapshots::snapshot_slot::Incoming;
use crate::storage::log::GroupLog;
use crate::storage::tip::{Role, Synced, Tip};
use crate::types::{AppendRequest, LogId, Membership, NO_NODE, Vote, VoteRequest, term_of};

/// Why a replica that has stopped applying fails a request. Peers receive this text, and do not retry.
pub(crate) const STOPPED: &str = "the group has stopped at a command that cannot be applied";

/// The leader and its term, as far as this node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Leader {
    pub(crate) node: Option<NodeId>,
    pub(crate) term: u64,
}

/// The leader according to the engine.
pub(crate) fn current_leader(raft: &Raft) -> Leader {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    Leader { node: metrics.current_leader, term: metrics.vote.leader_id.term }
}

/// A replica held by this node.
pub(crate) struct Group {
    pub(crate) id: GroupId,
    pub(crate) raft: Raft,
    pub(crate) log: GroupLog,
    /// The node that should lead when it is healthy; `None` while that is unknown.
    pub(crate) preferred: Mutex<Option<NodeId>>,
    pub(crate) applied: watch::Receiver<Applied>,
    /// While it is set, the engine's applied index runs ahead of `applied`.
    pub(crate) stopped: watch::Receiver<Option<Stopped>>,
    pub(crate) leader: watch::Sender<Leader>,
    /// The entry that must be applied before this replica may vote; see [`Group::may_vote_for`].
    proof: watch::Sender<Option<LogId>>,
    /// The lowest term whose leader may be followed by a replica that may not vote yet; see [`crate::replica::rejoin`].
    follows_from: Mutex<Option<u64>>,
    /// Notified when the replica must rejoin its group while it runs.
    pub(crate) doubted: Notify,
    /// Cancelled when the replica is removed or the node stops.
    pub(crate) stop: CancellationToken,
    /// Whether it was created at run time, and has not caught up since.
    joining: AtomicBool,
    pub(crate) incoming: Incoming,
    /// When a leader was last heard here, in milliseconds since `started`; zero before the first time.
    heard: AtomicU64,
    /// The last lease that was released early.
    released: Mutex<Option<Released>>,
    started: Instant,
    /// The last index of one to two [`crate::config::CAUGHT_UP_PERIOD`]s ago.
    pub(crate) due_index: AtomicU64,
    /// The next index to apply when a peer's request for a body last waited in vain.
    pub(crate) stalled_at: AtomicU64,
    pub(crate) quiet: Quiet,
    pub(crate) elections: Elections,
    pub(crate) read_quorum: Arc<ReadQuorum>,
}

/// A lease that was released because its leader's process was lost.
#[derive(Debug, Clone, Copy)]
struct Released {
    term: u64,
    at: Instant,
}

impl Group {
    pub(crate) fn new(
        id: GroupId,
        raft: Raft,
        log: GroupLog,
        preferred: Option<NodeId>,
        stop: CancellationToken,
        applied: watch::Receiver<Applied>,
        stopped: watch::Receiver<Option<Stopped>>,
        read_quorum: Arc<ReadQuorum>,
    ) -> Group {
        Group {
            id,
            raft,
            log,
            preferred: Mutex::new(preferred),
            stop,
            joining: AtomicBool::new(false),
            applied,
            stopped,
            leader: watch::Sender::new(Leader::default()),
            proof: watch::Sender::new(None),
            follows_from: Mutex::new(None),
            doubted: Notify::new(),
            incoming: Incoming::default(),
            heard: AtomicU64::new(0),
            released: Mutex::new(None),
            started: Instant::now(),
            due_index: AtomicU64::new(0),
            stalled_at: AtomicU64::new(u64::MAX),
            quiet: Quiet::default(),
            elections: Elections::default(),
            read_quorum,
        }
    }

    /// Whether this replica may help to elect the candidate.
    ///
    /// A replica that has lost its disk has forgotten what it had helped to commit. If it voted before it has caught
    /// up, a candidate without those entries could win, and they would be lost. So an empty replica votes only for
    /// the very first leader of a new group, whose log is the initial membership and nothing else, until it has
    /// applied everything that was committed when a leader first wrote to it. That is remembered on disk.
    ///
    /// A replica that was emptied for a rebuild knows where its log ended, and votes as that log would. So does one in
    /// doubt, once the others have reported how far its log can have reached.
    pub(crate) fn may_vote_for(&self, request: &VoteRequest) -> bool {
        if mutation::is(Mutation::VoteOnEmptyDisk) {
            return true;
        }
        if let Some(end) = self.log.former_end() {
            return request.last_log_id >= Some(end);
        }
        let is_first_election = request.last_log_id.is_none_or(|last| last.index == 0);
        self.log.is_proven() || (is_first_election && !self.log.is_in_doubt() && !self.log.is_abandoned())
    }

    /// Whether this replica may accept anything from a leader of the term.
    pub(crate) fn may_follow(&self, term: u64) -> bool {
        if mutation::is(Mutation::FollowOnEmptyDisk) {
            return true;
        }
        // A replica that is being rebuilt has kept its vote, so the engine rejects deposed leaders.
        self.log.is_proven()
            || self.log.former_end().is_some()
            || (self.follows_from.lock().is_some_and(|lowest| term >= lowest) && !self.log.is_abandoned())
    }

    /// Stops voting and following until the replica has [rejoined](crate::replica::rejoin).
    pub(crate) fn doubt(&self) {
        *self.follows_from.lock() = None;
        self.proof.send_replace(None);
        self.log.doubt();
        self.elections.allow(&self.raft, false);
        self.doubted.notify_one();
    }

    /// Stops voting and following, because the group has gone on with another history.
    pub(crate) fn abandon(&self) {
        self.log.abandon();
        self.elections.allow(&self.raft, false);
    }

    /// Gives the vote of a term to no node, unless the replica has reached that term. Returns whether it has now; the
    /// engine refuses while a leader's lease lasts.
    pub(crate) async fn raise_term(&self, term: u64) -> bool {
        if self.log.term() < term {
            // The result shows in the log.
            let _ = self.raft.vote(VoteRequest::new(Vote::new(term, NO_NODE), self.log.last())).await;
        }
        self.log.term() >= term
    }

    pub(crate) fn synced(&self) -> Option<Synced> {
        let applied = self.applied.borrow().last;
        self.log.synced(applied)
    }

    pub(crate) fn tip(&self, lease: Duration) -> Tip {
        let led_term = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader).then_some(metrics.vote.leader_id.term)
        };
        let applied = self.applied.borrow().last;
        let mut tip = self.log.tip(applied);
        if led_term == Some(tip.term) {
            let has_committed = tip.committed.is_some_and(|committed| term_of(&committed) == tip.term);
            tip.role = if has_committed && self.leads(lease) { Role::ConfirmedLeader } else { Role::Leader };
        }
        tip
    }

    /// Leaders of this term and later ones may be followed.
    pub(crate) fn follow_from(&self, term: u64) {
        *self.follows_from.lock() = Some(term);
    }

    fn now(&self) -> u64 {
        self.milliseconds(Instant::now())
    }

    /// Milliseconds since the group was started here, and never zero.
    fn milliseconds(&self, at: Instant) -> u64 {
        let since = at.saturating_duration_since(self.started);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX).max(1)
    }

    /// Remembers that the lease of the term's leader is released early.
    pub(crate) fn release_lease(&self, term: u64) {
        *self.released.lock() = Some(Released { term, at: Instant::now() });
    }

    /// Whether a leader whose lease was released has been heard again within the lease. That takes an append and also a
    /// pulse, because appends may have been in flight when its process ended. The engine does not renew a released
    /// lease in the same term, so without this check a false alarm would leave the leader open to disruption from then
    /// on.
    pub(crate) fn leader_is_back(&self, lease: Duration, pulse: Option<Instant>) -> bool {
        let Some(released) = *self.released.lock() else { return false };
        let heard = self.heard.load(Ordering::Relaxed);
        let lease = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
        self.leader.borrow().term == released.term
            && pulse.is_some_and(|pulse| pulse > released.at)
            && heard > self.milliseconds(released.at)
            && self.now() < heard.saturating_add(lease)
    }

    /// Whether an append from a leader, usually a heartbeat, has arrived within this time.
    pub(crate) fn heard_within(&self, within: Duration) -> bool {
        let heard = self.heard.load(Ordering::Relaxed);
        let within = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
        heard > 0 && self.now() < heard.saturating_add(within)
    }

    /// Records an incoming append request, for [`Group::may_vote_for`] and [`Group::leader_is_back`].
    pub(crate) fn observe_append(&self, request: &AppendRequest) {
        self.heard.store(self.now(), Ordering::Relaxed);
        if self.log.is_proven() {
            return;
        }
        let Some(commit) = request.leader_commit else { return };
        // A leader's commit index covers all earlier terms once an entry of its own term is committed.
        if request.vote.leader_id.term == term_of(&commit) {
            self.proof.send_if_modified(|proof| {
                let first = proof.is_none();
                proof.get_or_insert(commit);
                first
            });
        }
    }

    /// Waits until the replica may vote, and records that durably. Returns false if the group stops first.
    pub(crate) async fn prove_when_caught_up(&self) -> bool {
        let (mut applied, mut proof) = (self.applied.clone(), self.proof.subscribe());
        let mut stopped = self.stopped.clone();
        while !self.log.is_proven() {
            // A vote needs only the log.
            let passed = stopped.borrow_and_update().map(|stopped| stopped.passed);
            let last = applied.borrow_and_update().last.max(passed);
            let proven_by = *proof.borrow_and_update();
            if proven_by.is_some_and(|proof| last >= Some(proof)) {
                self.log.prove().await;
                tracing::info!(group = self.id.0, ?last, "replica is caught up and may vote");
                return true;
            }
            // Either can change last: a snapshot may supply everything before a leader announces its commit index, and
            // in an idle group nothing follows.
            let changed = tokio::select! {
                changed = applied.changed() => changed,
                changed = proof.changed() => changed,
                changed = stopped.changed() => changed,
            };
            if changed.is_err() {
                return false;
            }
        }
        true
    }

    /// Whether this node leads the group and has heard from a majority within the lease: from the group's replicas, or,
    /// while the group is quiet, from their processes.
    pub(crate) fn leads(&self, lease: Duration) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return false;
        }
        // Each message asks this several times, and `voter_ids` allocates.
        let mut voters = metrics.membership_config.get_joint_config().iter().flatten();
        let alone = voters.next().is_some_and(|first| voters.all(|other| other == first));
        alone
            || self.quiet.vouches(lease)
            || metrics.last_quorum_acked.is_some_and(|acked| acked.into_inner().elapsed() < lease)
    }

    /// Notes that the replica was created at run time.
    pub(crate) fn set_joining(&self) {
        self.joining.store(true, Ordering::Release);
    }

    /// Whether the replica was created at run time and has not caught up yet.
    pub(crate) fn is_joining(&self) -> bool {
        self.joining.load(Ordering::Acquire) && !self.log.is_proven()
    }

    /// The replicas as this node knows them.
    pub(crate) fn membership(&self) -> Membership {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().clone()
    }

    /// Whether the node votes in the group.
    pub(crate) fn is_voter(&self, node: NodeId) -> bool {
        self.membership().voter_ids().any(|voter| voter == node)
    }

    /// The format level at the last entry applied here.
    pub(crate) fn level(&self) -> u32 {
        self.applied.borrow().level
    }

    /// The log index of the command at which this replica has stopped applying.
    pub(crate) fn stopped_at(&self) -> Option<u64> {
        self.stopped.borrow().map(|stopped| stopped.index)
    }

    /// The index of the last entry that the state machine has applied.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.applied.borrow().last.map(|last| last.index)
    }

    /// Waits until this replica has applied the entry. Returns false if it is shut down or has stopped applying.
    pub(crate) async fn wait_applied(&self, index: u64) -> bool {
        let applied = async {
            let mut applied = self.applied.clone();
            applied.wait_for(|applied| applied.next_index() > index).await.is_ok()
        };
        let stopped = async {
            let mut stopped = self.stopped.clone();
            stopped.wait_for(Option::is_some).await.is_ok()
        };
        tokio::select! {
            biased;
            is_applied = applied => is_applied,
            _ = stopped => false,
        }
    }

    /// Why [`Group::wait_applied`] has returned false.
    pub(crate) fn why_not_applied(&self) -> String {
        let reason = if self.stopped_at().is_some() { STOPPED } else { "the replica is being stopped" };
        reason.to_owned()
    }

    /// Waits until a stopped replica has let the entry pass. Returns false if it resumes or is shut down instead.
    pub(crate) async fn wait_passed(&self, index: u64) -> bool {
        let mut stopped = self.stopped.clone();
        let waited = stopped.wait_for(|stopped| stopped.is_none_or(|stopped| stopped.passed.index >= index));
        waited.await.is_ok_and(|stopped| stopped.is_some())
    }

    /// The state that this replica reports to rejoining replicas and to leaders that look for a transfer target.
    pub(crate) fn standing(&self, unreadable: bool) -> Standing {
        let (term, proven) = (self.log.term(), self.log.is_proven());
        let passed = self.stopped.borrow().map(|stopped| stopped.passed);
        let committed = self.applied.borrow().last.max(passed).map_or(0, |last| last.index);
        // Keeps leadership away from it.
        let unreadable = unreadable || passed.is_some();
        let membership = self.membership();
        let mut configs = membership.get_joint_config().iter().map(|voters| voters.iter().copied().collect());
        let first: Vec<NodeId> = configs.next().unwrap_or_default();
        let (voters, old_voters) = match configs.next_back() {
            Some(last) => (last, first),
            None => (first, Vec::new()),
        };
        Standing { group: self.id.0, term, proven, committed, voters, old_voters, unreadable }
    }
}
