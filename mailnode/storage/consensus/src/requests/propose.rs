//! Routes commands and queries to a group's leader, and retries them until they succeed or their deadline passes.
//!
//! A command with an unknown outcome is retried with the same bytes; the state machine deduplicates it by the id that
//! it contains. A query reads from the local replica once that has applied everything that was committed when the query
//! arrived. Usually one other replica can confirm that ([`paired_read`]); otherwise a majority confirms the leader and
//! its commit index (Raft's ReadIndex). Neither trusts a clock. A node without a replica forwards the query.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::raft::ClientWriteResponse;
use parking_lot::Mutex;
use quorumail_journal::mutation::{self, Mutation};
use quorumail_proto::peer::forward_request::Kind;
use quorumail_proto::peer::{ForwardRequest, ReadIndexRequest, forward_reply, read_index_reply};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::config::transfer_time;
use crate::health::availability::{READ_ONLY, Writes};
use crate::health::problems::ProblemKind;
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::group::{Group, STOPPED};
use crate::replica::quiescence;
use crate::requests::paired_read;
use crate::requests::query_pool::QueryPool;
use crate::requests::read_guard::{FAILED_READ, ReadGuard};
use crate::requests::read_point::{ReadPoint, split_index, with_index};
use crate::requests::read_quorum::Sequence;
use crate::transport::link::Link;
use crate::transport::wire::MAX_MESSAGE_BYTES;
use crate::types::{Command, LogId, TypeConfig, term_of};

const UNCONFIRMED: &str = "no majority confirmed the leader in time";
/// Largest command: leaves room for its head in a message and a journal record.
pub const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (1 << 20);
/// First and longest pause before the next attempt. The pause ends early when the group has a new leader.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// Every this many attempts, a node with a replica tries another node instead of the leader that it knows.
const ASK_OTHERS_INTERVAL: usize = 4;
/// Longest wait for one answer from another node: a node that hangs must not use up the whole time. A repeated
/// command is harmless. The [`transfer_time`] of the command is added.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

type WriteResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// Why a command or a query failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The deadline passed, or the group has stopped applying. A command may have been applied, or may still be.
    #[error("the request timed out; it may still take effect")]
    TimedOut,
    /// Too many command bytes are already waiting. Nothing was tried.
    #[error("too many commands are waiting")]
    Overloaded,
    /// There is no group of this number.
    #[error("no such group")]
    NoSuchGroup,
    /// The command is longer than [`MAX_COMMAND_BYTES`]. Nothing was tried.
    #[error("the command is too large")]
    TooLarge,
    /// The request needs a local replica, and this node has none of the group.
    #[error("this node has no replica of the group")]
    NoReplica,
    /// This node is being stopped. A command's outcome may be unknown.
    #[error("this node is stopping")]
    Stopping,
}

/// How one attempt ended.
pub(crate) enum Attempt<T> {
    Done(T),
    /// The node that was asked is not the leader; the value is the leader that it knows, if any.
    NotLeader(Option<NodeId>),
    Failed(String),
}

impl<T> Attempt<T> {
    fn and_then<U>(self, next: impl FnOnce(T) -> Attempt<U>) -> Attempt<U> {
        match self {
            Attempt::Done(value) => next(value),
            Attempt::NotLeader(leader) => Attempt::NotLeader(leader),
            Attempt::Failed(reason) => Attempt::Failed(reason),
        }
    }
}

/// The index of the last entry that the replica has applied.
fn applied(group: &Group) -> u64 {
    group.applied.borrow().last.map_or(0, |last| last.index)
}

fn not_leader<T>(forward: ForwardToLeader<TypeConfig>) -> Attempt<T> {
    match forward.reason {
        ForwardReason::LeaseExpired => Attempt::Failed("the leader's lease has expired".into()),
        ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => Attempt::NotLeader(forward.leader_id),
    }
}

fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

/// Executes the commands and queries of this node, and those that peers forward to it.
pub(crate) struct Proposer {
    core: Arc<Core>,
    /// One permit per byte of the commands in progress.
    proposal_permits: Semaphore,
    query_pool: QueryPool,
    /// The last known leaders of the groups that have no replica on this node.
    hints: Mutex<BTreeMap<GroupId, NodeId>>,
}

impl Proposer {
    pub(crate) fn new(core: Arc<Core>) -> Proposer {
        let proposal_permits = Semaphore::new(core.config.proposal_bytes.min(Semaphore::MAX_PERMITS));
        let query_pool = QueryPool::new(core.short_work.clone());
        Proposer { core, proposal_permits, query_pool, hints: Mutex::default() }
    }

    /// Bytes of the commands in progress.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.core.config.proposal_bytes.saturating_sub(self.proposal_permits.available_permits())
    }

    pub(crate) fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        match self.core.group(group) {
            Some(group) => group.leader.borrow().node,
            None => self.hints.lock().get(&group).copied(),
        }
    }

    /// Remembers the leader of a group that is not held here.
    fn note_leader(&self, group: GroupId, leader: Option<NodeId>) {
        if self.core.group(group).is_some() {
            return;
        }
        let mut hints = self.hints.lock();
        match leader {
            Some(leader) => hints.insert(group, leader),
            None => hints.remove(&group),
        };
    }

    pub(crate) fn forget_hint(&self, group: GroupId) {
        self.hints.lock().remove(&group);
    }

    pub(crate) async fn propose(
        &self,
        group: GroupId,
        command: Bytes,
        within: Duration,
    ) -> Result<(Bytes, Option<ReadPoint>), ProposeError> {
        if command.len() > MAX_COMMAND_BYTES {
            return Err(ProposeError::TooLarge);
        }
        let started = Instant::now();
        let deadline = started + within;
        // A command larger than the whole budget takes all of it, and runs alone.
        let permits =
            u32::try_from(command.len().clamp(1, self.core.config.proposal_bytes)).unwrap_or(u32::MAX);
        let room = timeout_at(deadline, self.proposal_permits.acquire_many(permits)).await;
        let Ok(Ok(_room)) = room else {
            self.core.counters.proposal_overloaded();
            return Err(ProposeError::Overloaded);
        };
        let size = command.len();
        let outcome = self
            .until_done(group, deadline, |leader| self.try_propose(group, leader, command.clone(), deadline));
        let outcome = outcome.await;
        match &outcome {
            Ok(_) => self.core.counters.proposed(size, started.elapsed()),
            Err(ProposeError::TimedOut) => self.core.counters.proposal_timed_out(),
            Err(_) => {}
        }
        outcome
    }

    pub(crate) async fn query(
        &self,
        group: GroupId,
        query: Bytes,
        within: Duration,
    ) -> Result<Bytes, ProposeError> {
        let deadline = Instant::now() + within;
        let answer =
            self.until_done(group, deadline, |leader| self.try_query(group, leader, query.clone(), deadline));
        let answer = answer.await;
        self.core.counters.queried(answer.is_ok());
        answer
    }

    pub(crate) async fn query_from(
        &self,
        group: GroupId,
        query: Bytes,
        known: Option<ReadPoint>,
        within: Duration,
    ) -> Result<(Bytes, Option<ReadPoint>), ProposeError> {
        let (deadline, query) = (Instant::now() + within, &query);
        let attempt = |node: NodeId| async move {
            if node == self.core.config.node {
                let answer = self.try_query(group, node, query.clone(), deadline).await;
                return answer.and_then(|answer| Attempt::Done((answer, None)));
            }
            let index = known.filter(|point| point.node == node).map_or(0, |point| point.index);
            let within = deadline.saturating_duration_since(Instant::now());
            let answer =
                self.forward(group, node, Kind::QueryFrom, with_index(query.clone(), index), within).await;
            answer.and_then(|answer| match split_index(&answer) {
                Some((answer, index)) => Attempt::Done((answer, Some(ReadPoint { node, index }))),
                None => Attempt::Failed("the response has no log index".into()),
            })
        };
        let answer = self.until_done(group, deadline, attempt).await;
        if !matches!(&answer, Ok((_, point)) if known.is_some() && *point == known) {
            self.core.counters.queried(answer.is_ok());
        }
        answer
    }

    pub(crate) async fn read_local<T: Send + 'static>(
        &self,
        group: GroupId,
        known: Option<ReadPoint>,
        within: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<(T, ReadPoint), ProposeError> {
        let node = self.core.config.node;
        let held =
            self.core.group(group).filter(|held| self.is_readable(held)).ok_or(ProposeError::NoReplica)?;
        let point = match known.filter(|point| point.node == node && point.index <= applied(&held)) {
            Some(point) => point,
            None => {
                let current = self.catch_up(group, within).await;
                if current != Err(ProposeError::NoReplica) {
                    self.core.counters.queried(current.is_ok());
                }
                current?;
                ReadPoint { node, index: applied(&held) }
            }
        };
        let guard = ReadGuard::begin(&self.core);
        let value = self.query_pool.run(work).await.map_err(|_| ProposeError::Stopping)?;
        if guard.must_repeat(&self.core, &held) {
            return Err(ProposeError::NoReplica);
        }
        // The state of a replica that is being removed may be gone already.
        if held.stop.is_cancelled() { Err(ProposeError::NoReplica) } else { Ok((value, point)) }
    }

    /// A replica that is still being filled, or whose disk hangs or is full, may take long to reach a read index. One
    /// with a damaged index may not find what it has.
    fn is_readable(&self, group: &Group) -> bool {
        let has_bad_disk = self.core.disk.is_stuck()
            || self.core.availability.writes() == Writes::Nothing
            || self.core.problems.has(ProblemKind::DamagedIndex);
        let leads = || group.leader.borrow().node == Some(self.core.config.node);
        !group.is_joining()
            && group.stopped_at().is_none()
            && !self.core.links.unreadable.has_just_failed_query()
            && (!has_bad_disk || leads())
    }

    /// Repeats attempts, each at the node that seems to lead, until one is done.
    async fn until_done<T, Trying>(
        &self,
        group: GroupId,
        deadline: Instant,
        attempt: impl Fn(NodeId) -> Trying,
    ) -> Result<T, ProposeError>
    where
        Trying: Future<Output = Attempt<T>>,
    {
        if !self.core.is_active(group) {
            return Err(ProposeError::NoSuchGroup);
        }
        let mut hint = None;
        let mut pause = FIRST_PAUSE;
        let mut turn = 0;
        let mut last = "the group has no known leader".to_owned();
        let timed_out = |tried: usize, last: &str| {
            tracing::warn!(group = group.0, attempts = tried, last, "request timed out");
            Err(ProposeError::TimedOut)
        };
        let mut tried = 0usize;
        loop {
            if self.core.stop.is_cancelled() {
                return Err(ProposeError::Stopping);
            }
            let known = hint.take().or_else(|| self.leader_of(group));
            // A node without a replica that knows no leader tries all nodes in turn. A node with a replica does so
            // occasionally, because its group may have moved without it.
            let ask_others = match self.core.group(group) {
                Some(_) => tried % ASK_OTHERS_INTERVAL == ASK_OTHERS_INTERVAL - 1,
                None => known.is_none(),
            };
            let leader = if ask_others {
                turn += 1;
                self.any_node(turn).or(known)
            } else {
                known
            };
            if let Some(leader) = leader {
                match timeout_at(deadline, attempt(leader)).await {
                    Ok(Attempt::Done(answer)) => {
                        self.note_leader(group, Some(leader));
                        return Ok(answer);
                    }
                    Ok(Attempt::NotLeader(other)) => {
                        last = format!("node {leader} does not lead the group");
                        self.note_leader(group, other);
                        hint = other.filter(|other| *other != leader);
                    }
                    Ok(Attempt::Failed(reason)) if reason == STOPPED => return timed_out(tried + 1, STOPPED),
                    Ok(Attempt::Failed(reason)) => {
                        tracing::debug!(group = group.0, leader, %reason, "attempt failed");
                        last = format!("node {leader}: {reason}");
                        self.note_leader(group, None);
                    }
                    Err(_) => {
                        return timed_out(
                            tried + 1,
                            &format!("node {leader} had not responded yet; previous attempt: {last}"),
                        );
                    }
                }
                self.core.counters.proposal_retried();
            }
            if Instant::now() >= deadline {
                return timed_out(tried + 1, &last);
            }
            // A first hint is followed at once, unless it only repeats what was tried.
            if hint.is_none() || tried > 0 {
                self.pause(group, leader, pause.min(deadline - Instant::now())).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
            tried += 1;
        }
    }

    /// Each of the other nodes in turn, except those behind a broken link.
    fn any_node(&self, turn: usize) -> Option<NodeId> {
        let mut others = self.core.topology().ids();
        others.retain(|node| self.core.links.get(*node).is_some_and(|link| link.health.broken().is_none()));
        others.get(turn.checked_rem(others.len())?).copied()
    }

    /// Waits until this node's replica has applied everything that was acknowledged before the call.
    pub(crate) fn catch_up(
        &self,
        group: GroupId,
        within: Duration,
    ) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            if !self.core.is_active(group) {
                return Err(ProposeError::NoSuchGroup);
            }
            let deadline = Instant::now() + within;
            let held = self.core.group(group).ok_or(ProposeError::NoReplica)?;
            let held = &held;
            let attempt = |leader: NodeId| async move {
                let within = deadline.saturating_duration_since(Instant::now());
                match self.read_index(held, leader, within).await {
                    Attempt::Done(index) if held.wait_applied(index).await => Attempt::Done(Bytes::new()),
                    Attempt::Done(_) => Attempt::Failed(held.why_not_applied()),
                    Attempt::NotLeader(leader) => Attempt::NotLeader(leader),
                    Attempt::Failed(reason) => Attempt::Failed(reason),
                }
            };
            tokio::select! {
                biased;
                () = held.stop.cancelled() => match self.core.stop.is_cancelled() {
                    true => Err(ProposeError::Stopping),
                    false => Err(ProposeError::NoReplica),
                },
                done = self.until_done(group, deadline, attempt) => done.map(drop),
            }
        })
    }

    /// Waits, but not longer than until the group has another leader.
    async fn pause(&self, group: GroupId, tried: Option<NodeId>, pause: Duration) {
        let changed = async {
            match self.core.group(group) {
                Some(group) => {
                    let mut leader = group.leader.subscribe();
                    let other = |leader: &crate::replica::group::Leader| {
                        leader.node.is_some() && leader.node != tried
                    };
                    if leader.wait_for(other).await.is_err() {
                        std::future::pending::<()>().await;
                    }
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = tokio::time::sleep(pause) => {}
            () = changed => {}
            () = self.core.stop.cancelled() => {}
        }
    }

    async fn try_propose(
        &self,
        group: GroupId,
        leader: NodeId,
        command: Bytes,
        deadline: Instant,
    ) -> Attempt<(Bytes, Option<ReadPoint>)> {
        let within = deadline.saturating_duration_since(Instant::now());
        let (answer, point) = match self.core.group(group) {
            Some(held) if leader == self.core.config.node => {
                let answer = self.propose_here(&held, command, within).await;
                // The entry follows all that were committed before this call, and this replica has applied it.
                (answer, Some(ReadPoint { node: leader, index: applied(&held) }))
            }
            _ => (self.forward(group, leader, Kind::Propose, command, within).await, None),
        };
        answer.and_then(|answer| Attempt::Done((answer, point)))
    }

    async fn try_query(
        &self,
        group: GroupId,
        leader: NodeId,
        query: Bytes,
        deadline: Instant,
    ) -> Attempt<Bytes> {
        let within = deadline.saturating_duration_since(Instant::now());
        match self.core.group(group) {
            Some(held) if leader == self.core.config.node => self.query_here(&held, query, within).await,
            Some(held) if self.is_readable(&held) => match self.read_index(&held, leader, within).await {
                Attempt::Done(index) => self.query_at(&held, query, index).await,
                Attempt::NotLeader(leader) => Attempt::NotLeader(leader),
                Attempt::Failed(reason) => Attempt::Failed(reason),
            },
            _ => self.forward(group, leader, Kind::Query, query, within).await,
        }
    }

    /// Proposes to this node's own engine.
    pub(crate) async fn propose_here(
        &self,
        group: &Arc<Group>,
        command: Bytes,
        within: Duration,
    ) -> Attempt<Bytes> {
        if self.core.availability.is_read_only() {
            return Attempt::Failed(READ_ONLY.into());
        }
        if group.stopped_at().is_some() && group.leader.borrow().node == Some(self.core.config.node) {
            return Attempt::Failed(STOPPED.into());
        }
        if group.level() < self.core.config.levels.min {
            // A version that supports no lower level raises a new group before it does anything else with it.
            return Attempt::Failed(
                "the group has not been raised to a format level that this node supports yet".into(),
            );
        }
        let write = pin!(self.write(group, command));
        match self.ask_engine(group, Instant::now() + within, write).await {
            Some(Ok(response)) => {
                response.data.map_or_else(|| Attempt::Failed(STOPPED.into()), Attempt::Done)
            }
            Some(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => not_leader(forward),
            // Truncated by a new leader's log. If another replica kept it, it may still be committed: the command's id
            // makes the next attempt harmless.
            Some(Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(forward)))) => {
                not_leader(forward)
            }
            Some(Err(error)) => Attempt::Failed(error.to_string()),
            None => Attempt::Failed("not committed in time".into()),
        }
    }

    /// Waits for a call to this node's engine; `None` if the deadline passes, or the disk is stuck and the replica has
    /// no lease. While such a disk stores a vote, the engine neither answers nor reports that it has been replaced, and
    /// a caller without a replica cannot see the new leader.
    async fn ask_engine<T>(
        &self,
        group: &Group,
        deadline: Instant,
        mut call: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        let lease = self.core.config.lease();
        loop {
            if let Ok(answer) = timeout_at(deadline.min(Instant::now() + lease), &mut call).await {
                return Some(answer);
            }
            if Instant::now() >= deadline || (self.core.disk.is_stuck() && !group.leads(lease)) {
                return None;
            }
        }
    }

    /// Passes a command to the engine. That refuses it without a lease, which a quiet group lets expire.
    async fn write(&self, group: &Group, command: Bytes) -> WriteResult {
        let write = || group.raft.client_write(Command::Normal(command.clone()));
        match write().await {
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(ForwardToLeader {
                reason: ForwardReason::LeaseExpired,
                ..
            }))) => {
                // The heartbeats of a read renew the lease.
                if group.raft.get_read_linearizer(ReadPolicy::ReadIndex).await.is_err() {
                    quiescence::wake(&self.core, group).await;
                }
                write().await
            }
            result => result,
        }
    }

    /// The index that a reader of the local replica has to wait for. `leader` is the node that seems to lead.
    async fn read_index(&self, group: &Arc<Group>, leader: NodeId, within: Duration) -> Attempt<u64> {
        // A caller that takes this node for the leader must learn if it is not.
        let is_leader = group.leader.borrow().node == Some(leader);
        if is_leader && let Some(index) = paired_read::confirm(&self.core, group).await {
            return Attempt::Done(index);
        }
        match leader == self.core.config.node {
            true => self.read_index_here(group, within).await,
            false => self.ask_read_index(group.id, leader, within).await,
        }
    }

    /// The index that a reader has to wait for, confirmed by a majority, if this node leads. The heartbeats of the round
    /// also tell the followers that the index is committed.
    pub(crate) async fn read_index_here(&self, group: &Arc<Group>, within: Duration) -> Attempt<u64> {
        let index = self.quorum_round(group, within).await;
        if matches!(index, Attempt::Failed(_)) {
            quiescence::wake(&self.core, group).await;
        }
        index
    }

    async fn quorum_round(&self, group: &Arc<Group>, within: Duration) -> Attempt<u64> {
        if mutation::is(Mutation::ReadWithoutMajority)
            && group.leader.borrow().node == Some(self.core.config.node)
        {
            return Attempt::Done(applied(group));
        }
        let (read, deadline) = (group.read_quorum.begin(), Instant::now() + within);
        let round = pin!(group.raft.get_read_linearizer(ReadPolicy::ReadIndex));
        match self.ask_engine(group, deadline, round).await {
            Some(Ok(linearizer)) => {
                self.confirm_read(group, read, *linearizer.read_log_id().log_id(), deadline).await
            }
            Some(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                not_leader(forward)
            }
            Some(Err(error)) => Attempt::Failed(error.to_string()),
            None => Attempt::Failed(UNCONFIRMED.into()),
        }
    }

    /// Returns the engine's read index once heartbeats have confirmed it; see [`crate::requests::read_quorum`].
    async fn confirm_read(
        &self,
        group: &Group,
        read: Sequence,
        at: LogId,
        deadline: Instant,
    ) -> Attempt<u64> {
        let config = &self.core.config;
        // Leaves the caller time to find a new leader.
        let deadline = deadline.min(Instant::now() + config.lease());
        loop {
            let members = group.membership();
            // The read index is never below the leader's first entry, so it has the leader's term.
            let confirmed =
                group.read_quorum.confirmed(config.node, term_of(&at), read, members.get_joint_config());
            if timeout_at(deadline.min(Instant::now() + config.heartbeat), confirmed).await.is_ok() {
                return Attempt::Done(at.index);
            }
            // The heartbeat may be lost, and a busy group sends no periodic ones.
            if Instant::now() >= deadline || group.raft.trigger().heartbeat().await.is_err() {
                return Attempt::Failed(UNCONFIRMED.into());
            }
        }
    }

    /// Answers from this node's replica if it leads.
    pub(crate) async fn query_here(
        &self,
        group: &Arc<Group>,
        query: Bytes,
        within: Duration,
    ) -> Attempt<Bytes> {
        match self.read_index(group, self.core.config.node, within).await {
            Attempt::Done(index) => self.query_at(group, query, index).await,
            Attempt::NotLeader(leader) => Attempt::NotLeader(leader),
            Attempt::Failed(reason) => Attempt::Failed(reason),
        }
    }

    /// Answers a forwarded query that ends with the index of an earlier answer from this replica, or with zero.
    pub(crate) async fn query_here_from(
        &self,
        group: &Arc<Group>,
        payload: &Bytes,
        within: Duration,
    ) -> Attempt<Bytes> {
        let Some((query, known)) = split_index(payload) else {
            return Attempt::Failed("the query has no log index".into());
        };
        let index = match (1..=applied(group)).contains(&known) && !group.stop.is_cancelled() {
            true => Attempt::Done(known),
            false => self.read_index(group, self.core.config.node, within).await,
        };
        match index {
            Attempt::Done(index) => {
                let answer = self.query_at(group, query, index).await;
                answer.and_then(|answer| Attempt::Done(with_index(answer, index)))
            }
            Attempt::NotLeader(leader) => Attempt::NotLeader(leader),
            Attempt::Failed(reason) => Attempt::Failed(reason),
        }
    }

    /// Answers from this node's replica once it has applied the entry.
    async fn query_at(&self, group: &Arc<Group>, query: Bytes, index: u64) -> Attempt<Bytes> {
        if !group.wait_applied(index).await {
            return Attempt::Failed(group.why_not_applied());
        }
        let guard = ReadGuard::begin(&self.core);
        if let Some(answer) = self.core.machine.slow_query(group.id, &query) {
            // Off the strand, because it decrypts and decompresses what it fetches.
            let answer = match AbortOnDropHandle::new(tokio::spawn(answer)).await {
                Ok(answer) => answer,
                Err(error) => return Attempt::Failed(format!("query did not finish: {error}")),
            };
            // The state of a replica that was removed meanwhile looks empty.
            return match group.stop.is_cancelled() {
                true => Attempt::Failed("the replica is being stopped".into()),
                false if guard.must_repeat(&self.core, group) => Attempt::Failed(FAILED_READ.into()),
                false => Attempt::Done(answer),
            };
        }
        let (machine, id) = (self.core.machine.clone(), group.id);
        match self.query_pool.run(move || machine.query(id, query)).await {
            Ok(_) if guard.must_repeat(&self.core, group) => Attempt::Failed(FAILED_READ.into()),
            Ok(answer) => Attempt::Done(answer),
            Err(error) => Attempt::Failed(format!("query did not finish: {error}")),
        }
    }

    async fn ask_read_index(&self, group: GroupId, leader: NodeId, within: Duration) -> Attempt<u64> {
        let Some(link) = self.core.links.get(leader) else {
            return Attempt::Failed(format!("node {leader} is not configured"));
        };
        // An index of another history says nothing about the replica here.
        let mut client = match self.while_leading(group, &link, 0, link.clear(group)).await {
            Some(cleared) => match cleared.and_then(|()| link.client()) {
                Ok(client) => client,
                Err(reason) => return Attempt::Failed(reason),
            },
            None => return Attempt::NotLeader(None),
        };
        let within = within.min(FORWARD_TIMEOUT);
        let request = ReadIndexRequest { group: group.0, timeout_ms: milliseconds(within) };
        let reply =
            match self.while_leading(group, &link, 0, timeout(within, client.read_index(request))).await {
                Some(Ok(Ok(reply))) => reply.into_inner(),
                Some(Ok(Err(status))) => return Attempt::Failed(link.failed(&status)),
                Some(Err(_)) => return Attempt::Failed(format!("no response from node {leader}")),
                None => return Attempt::NotLeader(None),
            };
        match reply.outcome {
            Some(read_index_reply::Outcome::Index(index)) => Attempt::Done(index),
            Some(read_index_reply::Outcome::NotLeader(other)) => Attempt::NotLeader(other.leader),
            Some(read_index_reply::Outcome::Unavailable(reason)) => Attempt::Failed(reason),
            None => Attempt::Failed("the response has no outcome".into()),
        }
    }

    async fn forward(
        &self,
        group: GroupId,
        leader: NodeId,
        kind: Kind,
        payload: Bytes,
        within: Duration,
    ) -> Attempt<Bytes> {
        let Some(link) = self.core.links.get(leader) else {
            return Attempt::Failed(format!("node {leader} is not configured"));
        };
        self.core.counters.forwarded();
        let bytes = payload.len();
        let within = within.min(FORWARD_TIMEOUT + transfer_time(bytes));
        let request =
            ForwardRequest { group: group.0, kind: kind.into(), payload, timeout_ms: milliseconds(within) };
        let reply =
            match self.while_leading(group, &link, bytes, timeout(within, link.forward(request))).await {
                Some(Ok(Ok(reply))) => reply,
                Some(Ok(Err(reason))) => return Attempt::Failed(reason),
                Some(Err(_)) => return Attempt::Failed(format!("no response from node {leader}")),
                None => return Attempt::NotLeader(None),
            };
        match reply.outcome {
            Some(forward_reply::Outcome::Answer(answer)) => Attempt::Done(answer),
            Some(forward_reply::Outcome::NotLeader(other)) => Attempt::NotLeader(other.leader),
            Some(forward_reply::Outcome::Unavailable(reason)) => Attempt::Failed(reason),
            None => Attempt::Failed("the response has no outcome".into()),
        }
    }

    /// Runs a call that sends `bytes` to the leader, which may be cut off and never answer. The call is abandoned when
    /// this node's own replica learns of another leader or, without a replica, when the leader's pulses stop or the link
    /// to it breaks.
    async fn while_leading<T>(
        &self,
        group: GroupId,
        leader: &Link,
        bytes: usize,
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let replaced = async {
            if let Some(group) = self.core.group(group) {
                let mut view = group.leader.subscribe();
                let _ = view.wait_for(|view| view.node.is_some_and(|node| node != leader.peer.id)).await;
                return;
            }
            let config = &self.core.config;
            tokio::time::sleep(config.lease() + transfer_time(bytes)).await;
            while leader.pulse.is_fresh(config.lease()) && leader.health.broken().is_none() {
                tokio::time::sleep(config.heartbeat).await;
            }
        };
        tokio::select! {
            biased;
            done = call => Some(done),
            () = replaced => None,
        }
    }
}
