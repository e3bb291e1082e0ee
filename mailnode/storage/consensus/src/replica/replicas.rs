//! The lifecycle of the replicas on this node: started from the journal, created empty for a leader to fill, and
//! removed once their group has moved elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use quorumail_proto::peer::MembersRequest;

use crate::api::start_error::StartError;
use crate::machine::{GroupId, MachineError, NodeId};
use crate::node_core::Core;
use crate::replica::adapter::{Adapter, Applied, Raft};
use crate::replica::group::{Group, Leader};
use crate::replica::replica_tasks;
use crate::requests::propose::{Attempt, Proposer};
use crate::requests::read_quorum::ReadQuorum;
use crate::runtime::offload;
use crate::storage::contents::Contents;
use crate::storage::forced_log::fit_to_state;
use crate::storage::log::GroupLog;
use crate::storage::open::RecoveredLog;
use crate::transport::handshake::Handshake;
use crate::transport::network::Factory;
use crate::types::Vote;

/// The most groups that start concurrently; each may have log to replay.
const STARTS_AT_ONCE: usize = 8;
/// How long the leader of a group may take to report its members.
const MEMBERS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// Starts, creates and removes the replicas of this node.
pub(crate) struct Replicas {
    core: Arc<Core>,
    handshake: Arc<Handshake>,
    proposer: Arc<Proposer>,
    engine: Arc<openraft::Config>,
    /// The groups whose replica was removed from this node, each with its last vote.
    pub(crate) forgotten: Mutex<BTreeMap<GroupId, Option<Vote>>>,
    /// Held while a replica is created or removed.
    pub(crate) changing: tokio::sync::Mutex<()>,
}

impl Replicas {
    pub(crate) fn new(
        core: Arc<Core>,
        handshake: Arc<Handshake>,
        proposer: Arc<Proposer>,
        engine: Arc<openraft::Config>,
    ) -> Replicas {
        Replicas {
            core,
            handshake,
            proposer,
            engine,
            forgotten: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    /// The groups that this node knows to exist: those with an initialised replica and those whose replica was removed.
    pub(crate) fn initialised(&self) -> Vec<u32> {
        let groups = self.core.groups();
        let held = groups.iter().filter(|group| group.log.is_initialised()).map(|group| group.id.0);
        held.chain(self.forgotten.lock().keys().map(|group| group.0)).collect()
    }

    /// Starts the replicas of this node. A group is held when its log is here, or when it is founded with this node and
    /// was never removed from it: then the replica may have been lost with the disk.
    pub(crate) async fn start_groups(&self, mut recovered: RecoveredLog) -> Result<(), StartError> {
        let mut held: Vec<(GroupId, Contents)> = Vec::new();
        // The journal also has the partitions that were added later, which the directory replica may not know yet.
        let known: BTreeSet<GroupId> =
            self.core.founding.keys().chain(recovered.groups.keys()).copied().collect();
        for group in known {
            let contents = recovered.groups.remove(&group);
            if let Some(vote) = contents.as_ref().and_then(Contents::is_forgotten) {
                // The node may have ended between the two steps of a removal.
                self.remove_state(group).await?;
                self.forgotten.lock().insert(group, vote);
            } else if contents.is_some() || self.core.founding[&group].holds(self.core.config.node) {
                held.push((group, contents.unwrap_or_default()));
            }
        }
        let starts =
            held.into_iter().map(|(id, contents)| self.start_group(id, contents, recovered.may_have_lost));
        let started: Vec<Arc<Group>> =
            futures::stream::iter(starts).buffer_unordered(STARTS_AT_ONCE).try_collect().await?;
        self.core.groups.write().extend(started.into_iter().map(|group| (group.id, group)));
        self.share_cache();
        Ok(())
    }

    async fn start_group(
        &self,
        id: GroupId,
        mut contents: Contents,
        may_have_lost: bool,
    ) -> Result<Arc<Group>, StartError> {
        let failed = |reason: String| StartError::Group { group: id.0, reason };
        if may_have_lost {
            let machine = self.core.machine.clone();
            let position =
                offload(move || machine.position(id)).await.map_err(|error| failed(error.to_string()))??;
            let applied =
                position.map(|bytes| Applied::decode(id, &bytes)).transpose()?.and_then(|at| at.last);
            let fitted = fit_to_state(&self.core.journal, id, &mut contents, applied).await;
            fitted.map_err(|error| failed(error.to_string()))?;
        }
        let purged = contents.purged();
        let log = GroupLog::new(id, self.core.journal.clone(), self.cache_share(), contents);
        let (machine, adapter_log) = (self.core.machine.clone(), log.clone());
        let (levels, fatal, counters) =
            (self.core.config.levels, self.core.fatal.clone(), self.core.counters.clone());
        let (short_work, unreadable) = (self.core.short_work.clone(), self.core.links.unreadable.clone());
        let opening = offload(move || {
            Adapter::open(id, machine, adapter_log, levels, fatal, counters, short_work, unreadable)
        });
        let adapter = opening.await.map_err(|error| failed(error.to_string()))??;
        let (applied, stopped) = (adapter.progress(), adapter.stopped());
        // The log is purged only up to the state machine's last checkpoint.
        let here = applied.borrow().last;
        if here < purged {
            let (applied, purged) = (here.map_or(0, |id| id.index), purged.map_or(0, |id| id.index));
            return Err(StartError::Lost { group: id.0, applied, purged });
        }
        let read_quorum = Arc::new(ReadQuorum::default());
        let factory = Factory {
            group: id,
            links: self.core.links.clone(),
            heartbeat: self.core.config.heartbeat,
            read_quorum: read_quorum.clone(),
        };
        let raft = Raft::new(self.core.config.node, self.engine.clone(), factory, log.clone(), adapter);
        let raft = self.core.links.strand.scope(raft).await.map_err(|error| failed(error.to_string()))?;
        // While the topology has never changed, the founding placement applies.
        let original = self.core.topology().is_original();
        let preferred = self.core.founding.get(&id).filter(|_| original).map(|placed| placed.voters[0]);
        let stop = self.core.stop.child_token();
        Ok(Arc::new(Group::new(id, raft, log, preferred, stop, applied, stopped, read_quorum)))
    }

    /// The cache limit of one group's log, assuming that the groups are spread evenly.
    fn cache_share(&self) -> u64 {
        let nodes = self.core.founding[&GroupId(0)].members().len().max(1) as u64;
        let replicas = u64::from(self.core.config.partitions) * self.core.config.replicas as u64;
        self.core.config.cache_bytes
            / (replicas.div_ceil(nodes).min(u64::from(self.core.config.partitions)) + 1)
    }

    /// Keeps the logs within the node's cache when it holds more replicas than it did in the new cluster.
    fn share_cache(&self) {
        let groups = self.core.groups();
        let share = self.cache_share().min(self.core.config.cache_bytes / groups.len().max(1) as u64);
        for group in groups {
            group.log.limit_cache(share);
        }
    }

    async fn remove_state(&self, group: GroupId) -> Result<(), MachineError> {
        let machine = self.core.machine.clone();
        offload(move || machine.remove(group)).await.unwrap_or_else(|error| {
            Err(MachineError { group: group.0, reason: format!("removal did not finish: {error}") })
        })
    }

    /// Creates an empty replica, unless there is one. `generation` is that of the topology which the caller follows.
    pub(crate) async fn prepare(self: &Arc<Self>, id: GroupId, generation: u64) -> Result<(), String> {
        let node = self.clone();
        self.run_to_completion(async move { node.create_replica(id, generation).await }).await
    }

    /// Removes a replica whose group has moved away. The group's leader is asked for the members first: a replica that
    /// is still a member is never removed.
    pub(crate) async fn forget(self: &Arc<Self>, id: GroupId, generation: u64) -> Result<(), String> {
        let node = self.clone();
        self.run_to_completion(async move { node.remove_replica(id, generation).await }).await
    }

    /// Runs work that must not stop halfway in its own task, so that it finishes even if the caller is cancelled.
    async fn run_to_completion(
        &self,
        work: impl Future<Output = Result<(), String>> + Send + 'static,
    ) -> Result<(), String> {
        self.core.tasks.spawn(work).await.unwrap_or_else(|error| Err(error.to_string()))
    }

    async fn create_replica(self: &Arc<Self>, id: GroupId, generation: u64) -> Result<(), String> {
        let _turn = self.changing.lock().await;
        self.core.refuse_older(generation)?;
        if id.0 > self.core.layout().placed() {
            return Err(format!("there is no group {}", id.0));
        }
        if self.core.group(id).is_some() {
            return Ok(());
        }
        self.remove_state(id).await.map_err(|error| error.to_string())?;
        // Keep the last vote of an earlier replica on this node.
        let contents = match self.forgotten.lock().get(&id) {
            Some(vote) => Contents::forgotten(*vote),
            None => Contents::default(),
        };
        let group = self.start_group(id, contents, false).await.map_err(|error| error.to_string())?;
        group.set_joining();
        self.forgotten.lock().remove(&id);
        self.proposer.forget_hint(id);
        self.core.groups.write().insert(id, group.clone());
        self.share_cache();
        replica_tasks::spawn(&self.core, &self.handshake, &group);
        tracing::info!(group = id.0, "created an empty replica");
        Ok(())
    }

    async fn remove_replica(&self, id: GroupId, generation: u64) -> Result<(), String> {
        let _turn = self.changing.lock().await;
        self.core.refuse_older(generation)?;
        let Some(group) = self.core.group(id) else { return Ok(()) };
        let members = tokio::select! {
            biased;
            () = self.core.stop.cancelled() => return Err("the node is being stopped".into()),
            members = self.ask_members(id) => members?,
        };
        if members.contains(&self.core.config.node) {
            return Err(format!("this node is a member of group {}: {members:?}", id.0));
        }
        self.core.groups.write().remove(&id);
        group.stop.cancel();
        if let Err(error) = group.raft.shutdown().await {
            tracing::warn!(group = id.0, %error, "a group did not shut down cleanly");
        }
        // The engine does not wait for batches that are still being applied, and those read the log.
        let mut applied = group.applied.clone();
        while applied.changed().await.is_ok() {}
        // Wake the waiters; their retry finds that there is no replica here.
        group.leader.send_replace(Leader::default());
        // The log goes first: if the process ends in between, the next start removes the state.
        let vote = group.log.forget().await;
        self.forgotten.lock().insert(id, vote);
        if let Err(error) = self.remove_state(id).await {
            self.core.fatal.report(error.to_string());
        }
        self.core.links.unreadable.clear(id);
        self.share_cache();
        self.core.publish_leadership();
        tracing::info!(group = id.0, ?members, "removed the local replica");
        Ok(())
    }

    /// The members of a group that this node leads, once a majority has confirmed that it does.
    pub(crate) async fn members_here(&self, group: &Arc<Group>) -> Result<Vec<NodeId>, String> {
        let confirmed = match self.proposer.read_index_here(group, MEMBERS_TIMEOUT).await {
            Attempt::Done(index) => index,
            Attempt::NotLeader(_) => return Err("this node does not lead the group".into()),
            Attempt::Failed(reason) => return Err(reason),
        };
        let metrics = group.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        // An uncommitted membership may still be reverted.
        if stored.log_id().as_ref().is_none_or(|id| id.index > confirmed) {
            return Err("the membership is being changed".into());
        }
        Ok(stored.membership().nodes().map(|(node, _)| *node).collect())
    }

    async fn ask_members(&self, id: GroupId) -> Result<Vec<NodeId>, String> {
        let mut reasons = BTreeMap::new();
        for node in self.core.topology().ids() {
            let Some(link) = self.core.links.get(node) else { continue };
            let Ok(mut client) = link.client() else { continue };
            let asked = client.members(MembersRequest { group: id.0 });
            match tokio::time::timeout(MEMBERS_TIMEOUT, asked).await {
                Ok(Ok(reply)) => return Ok(reply.into_inner().members),
                Ok(Err(status)) => drop(reasons.insert(node, link.failed(&status))),
                Err(_) => drop(reasons.insert(node, "no response".to_owned())),
            }
        }
        Err(format!("failed to reach a leader of group {}: {reasons:?}", id.0))
    }
}
