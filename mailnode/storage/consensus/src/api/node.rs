//! The interface that the server uses: it starts and stops a node, and delegates each call to the responsible
//! component.
//!
//! Large futures are boxed. The body of an `async fn` is compiled again in each crate that awaits it, and most of the
//! Raft engine with it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::SnapshotPolicy;
use quorumail_journal::Journal;
use quorumail_opaque::Opaque;
use quorumail_proto::peer::peer_server::PeerServer;
use tokio::sync::watch;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;

use crate::api::service::{self, PeerService};
use crate::api::start_error::StartError;
use crate::api::status::{self, GroupStatus};
use crate::cluster::coordinator::Progress;
use crate::cluster::level::Levels;
use crate::cluster::placement::Placement;
use crate::cluster::topology::{Topology, TopologyError};
use crate::components::Components;
use crate::config::{Config, Connector};
use crate::health::availability::Writes;
use crate::health::readiness;
use crate::machine::{GroupId, NodeId, StateMachine};
use crate::metrics::{Metrics, PeerTraffic};
use crate::node_core::Core;
use crate::replica::group::Group;
use crate::requests::propose::ProposeError;
use crate::requests::read_point::ReadPoint;
use crate::runtime::{offload, random_number};
use crate::storage::open::RecoveredLog;
use crate::transport::lane::check_node;
use crate::transport::peer_stream::PeerConnection;
use crate::transport::wire::MAX_MESSAGE_BYTES;
use crate::witness::{self, doubt};
use crate::{background, health::leadership};

/// Log entries in one append request, at most.
const MAX_APPEND_ENTRIES: u64 = 1024;

/// Consensus of this node. Clones share it.
#[derive(Clone)]
pub struct Consensus(pub(crate) Opaque<Arc<Components>>);

impl Consensus {
    /// Starts all groups that this node holds, on the runtime of the caller, which must have several threads.
    ///
    /// The peer service ([`Consensus::peer_service`]) must be served soon after, or no leader is ever elected.
    ///
    /// # Errors
    /// When a group's log and state machine are inconsistent.
    pub fn start(
        config: Config,
        journal: Journal,
        recovered: RecoveredLog,
        machine: Arc<dyn StateMachine>,
        connector: Arc<dyn Connector>,
    ) -> BoxFuture<'static, Result<Consensus, StartError>> {
        Self::start_with_level_limit(config, journal, recovered, machine, connector, u32::MAX)
    }

    /// Like [`Consensus::start`], with a [limit](Consensus::set_level_limit) that holds from the first moment.
    ///
    /// # Errors
    /// When a group's log and state machine are inconsistent.
    pub fn start_with_level_limit(
        config: Config,
        journal: Journal,
        mut recovered: RecoveredLog,
        machine: Arc<dyn StateMachine>,
        connector: Arc<dyn Connector>,
        limit: u32,
    ) -> BoxFuture<'static, Result<Consensus, StartError>> {
        Box::pin(async move {
            config.levels.check(config.level)?;
            let topology = &config.topology;
            topology.check().map_err(|error| StartError::Config(error.to_string()))?;
            if topology.node(config.node).is_none() {
                return Err(StartError::Config(format!("node {} is not in the topology", config.node)));
            }
            if topology.founders.is_empty() {
                return Err(StartError::Config("the topology lists no founding nodes".into()));
            }
            let engine = Arc::new(engine_config(&config)?);
            let node = Arc::new(Components::new(Core::new(config, journal, machine, connector), engine));
            node.levels.set_limit(limit);
            let incarnation = random_number();
            let may_found = !recovered.is_founded;
            let findings = doubt::examine(&node.core, &mut recovered).await;
            node.replicas.start_groups(recovered).await?;
            doubt::apply(&node.core, findings);
            node.growth.publish().map_err(StartError::Config)?;
            background::spawn(&node, incarnation, may_found);
            Ok(Consensus(Opaque::new(node)))
        })
    }

    /// The service that other nodes call, for port 9444, with the message limits set. Refuses calls that are for
    /// another node.
    pub fn peer_service(
        &self,
    ) -> InterceptedService<PeerServer<PeerService>, impl Interceptor + Clone + use<>> {
        let (this, service) = (self.0.core.config.node, PeerServer::new(PeerService(Arc::clone(&self.0))));
        let service =
            service.max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES);
        InterceptedService::new(service, move |call| check_node(this, call))
    }

    /// Serves a peer stream in a new task, until the peer closes it or this node stops. The caller must have
    /// authenticated the peer as a node of this cluster. A stream that is meant for another node is refused.
    pub fn accept_stream(&self, connection: Box<dyn PeerConnection>) {
        self.0.core.links.strand.spawn(service::serve_stream(Arc::clone(&self.0), connection));
    }

    /// Proposes a command to a group, wherever its leader is, and returns the state machine's response once a majority
    /// has the command on disk and the leader has applied it. Retries with the same bytes until `within` has passed.
    ///
    /// # Errors
    /// With [`ProposeError::TimedOut`] the outcome is unknown. See [`ProposeError`] for the other cases.
    pub fn propose(
        &self,
        group: GroupId,
        command: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        Box::pin(
            async move { self.0.proposer.propose(group, command, within).await.map(|(answer, _)| answer) },
        )
    }

    /// Like [`Consensus::propose`]. If this node leads, the commit has also confirmed its replica, and the returned
    /// point saves a following read its quorum round.
    ///
    /// # Errors
    /// As [`Consensus::propose`].
    pub fn propose_confirming(
        &self,
        group: GroupId,
        command: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Result<(Bytes, Option<ReadPoint>), ProposeError>> {
        Box::pin(self.0.proposer.propose(group, command, within))
    }

    /// Answers a query from a state that contains everything acknowledged before the call.
    ///
    /// # Errors
    /// When it could not be answered within the time given.
    pub fn query(
        &self,
        group: GroupId,
        query: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        Box::pin(self.0.proposer.query(group, query, within))
    }

    /// Like [`Consensus::query`], but without a quorum round if the replica of `known` answers. The answer then
    /// contains everything acknowledged before the call that returned `known`. Needs format level 3.
    ///
    /// # Errors
    /// When it could not be answered within the time given.
    pub fn query_from(
        &self,
        group: GroupId,
        query: Bytes,
        known: Option<ReadPoint>,
        within: Duration,
    ) -> BoxFuture<'_, Result<(Bytes, Option<ReadPoint>), ProposeError>> {
        Box::pin(self.0.proposer.query_from(group, query, known, within))
    }

    /// Runs blocking work that reads this node's replica, once that is current. No quorum round is needed if `known`
    /// names this replica.
    ///
    /// # Errors
    /// [`ProposeError::NoReplica`] if there is no replica here or it is still being filled; otherwise as
    /// [`Consensus::catch_up`].
    pub async fn read_local<T: Send + 'static>(
        &self,
        group: GroupId,
        known: Option<ReadPoint>,
        within: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<(T, ReadPoint), ProposeError> {
        self.0.proposer.read_local(group, known, within, work).await
    }

    /// Whether this node has a replica of the group, voting or not.
    pub fn holds(&self, group: GroupId) -> bool {
        self.0.core.group(group).is_some()
    }

    /// Returns once this node's own replica of the group has everything that was acknowledged before the call.
    ///
    /// # Errors
    /// When there is no replica here, or it could not be brought up to date within the time given.
    pub async fn catch_up(&self, group: GroupId, within: Duration) -> Result<(), ProposeError> {
        self.0.proposer.catch_up(group, within).await
    }

    /// Whether this node leads the group and has heard from a majority within the lease. That does not make a local
    /// read linearizable; use [`Consensus::query`].
    pub fn leads(&self, group: GroupId) -> bool {
        self.0.core.group(group).is_some_and(|group| group.leads(self.0.core.config.lease()))
    }

    /// The groups that this node leads.
    pub fn led_groups(&self) -> Vec<GroupId> {
        let lease = self.0.core.config.lease();
        let groups = self.0.core.active_groups();
        groups.into_iter().filter(|group| group.leads(lease)).map(|group| group.id).collect()
    }

    /// The group's leader, as far as this node knows.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.0.proposer.leader_of(group)
    }

    /// The groups that this node leads, sorted. Changes whenever it wins or loses leadership of one.
    pub fn watch_leads(&self) -> watch::Receiver<Vec<GroupId>> {
        self.0.core.leads.subscribe()
    }

    /// The placement of every group in this node's latest plan, or the founding placement if it has no plan.
    pub fn placements(&self) -> BTreeMap<GroupId, Placement> {
        self.0.coordinator.placements()
    }

    /// Adopts a topology if it is newer than the current one, and returns whether it was. The topology spreads to all
    /// nodes, and the groups change their memberships step by step while they keep serving.
    ///
    /// # Errors
    /// When the topology is invalid, or differs from the current one of the same generation.
    pub fn reconfigure(&self, topology: Topology) -> Result<bool, TopologyError> {
        self.0.core.adopt(topology)
    }

    /// The format level of the cluster, as far as this node knows. It must not propose commands of a higher level.
    pub fn level(&self) -> u32 {
        self.0.levels.level()
    }

    /// Keeps the cluster from raising its format level above `limit`. A limit below the current level keeps that level.
    /// A new cluster ignores it.
    pub fn set_level_limit(&self, limit: u32) {
        self.0.levels.set_limit(limit);
    }

    /// Whether the limit of this node keeps the cluster below the highest level that this program knows.
    pub fn is_level_held(&self) -> bool {
        self.0.levels.offered() < self.levels().max
    }

    /// The format levels that this program knows.
    pub fn levels(&self) -> Levels {
        self.0.core.config.levels
    }

    /// The current topology and every later one. The caller should persist it and pass it to the next start.
    pub fn watch_topology(&self) -> watch::Receiver<Arc<Topology>> {
        self.0.core.topology.subscribe()
    }

    /// The cluster's progress towards the topology. Only the coordinator, which leads the directory, knows it.
    pub fn progress(&self) -> Option<Progress> {
        self.0.coordinator.progress()
    }

    /// All groups held here, except new partitions that are not in use yet.
    pub fn status(&self) -> Vec<GroupStatus> {
        self.0.core.active_groups().iter().map(|group| status::status_of(&self.0.core, group)).collect()
    }

    /// Checks that this node holds the directory, that it is not [unfit](Consensus::unfit), and that every replica here
    /// has a leader, may vote and has applied the committed log. Replicas that were created at run time and are still
    /// catching up do not count.
    ///
    /// # Errors
    /// A description of the first group that is not ready.
    pub fn ready(&self) -> Result<(), String> {
        readiness::of_node(&self.0.core, readiness::every_group_has_leader)
    }

    /// The readiness check for a node that has been ready before. It keeps serving the other groups when one has no
    /// leader, because no node can serve that one.
    ///
    /// # Errors
    /// As [`Consensus::ready`], but missing leaders are an error only if no group here has one.
    pub fn still_ready(&self) -> Result<(), String> {
        readiness::of_node(&self.0.core, readiness::some_group_has_leader)
    }

    /// Transfers leadership of all groups to other replicas, and declines it until the node is restarted. Returns how
    /// many groups it still leads after `within` (those with no other replica that could lead).
    pub fn hand_over(&self, within: Duration) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            self.0.core.availability.leave();
            leadership::hand_over(&self.0.core, &self.0.handshake, within).await
        })
    }

    /// As [`Consensus::hand_over`], for a process that is about to exit: it also returns when no other node accepts
    /// leadership, as when the whole cluster stops.
    pub fn hand_over_before_exit(&self, within: Duration) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            tokio::select! {
                biased;
                left = self.hand_over(within) => left,
                () = leadership::no_successor(&self.0.handshake) => leadership::led_count(&self.0.core),
            }
        })
    }

    /// As [`Consensus::hand_over`], but the node accepts leadership again if it still runs after `within` plus `aside`:
    /// the requester may have cancelled its plan or failed. Another call restarts the timer.
    pub fn step_aside(&self, within: Duration, aside: Duration) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            if let Some(turn) = self.0.core.availability.begin_aside() {
                let node = Arc::clone(&self.0);
                // A separate task, because the caller may be cancelled before the time is up.
                self.0.core.run(async move {
                    tokio::time::sleep(within + aside).await;
                    end_aside(&node.core, turn);
                });
            }
            leadership::hand_over(&self.0.core, &self.0.handshake, within).await
        })
    }

    /// Restricts what this node appends to its log. While it accepts no commands, it transfers leadership to nodes with
    /// free space. It can still be elected, because reads need a leader and must continue when no node has space. With
    /// [`Writes::Nothing`] it also rejects replicated commands and snapshots. Once the restriction is lifted, it
    /// catches up by itself.
    pub fn set_writes(&self, writes: Writes) {
        let before = self.0.core.availability.set_writes(writes);
        if before == Writes::All && writes != Writes::All {
            let node = Arc::clone(&self.0);
            self.0.core.tasks.spawn(async move {
                let stop = node.core.stop.clone();
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    () = leadership::hand_over_while_read_only(&node.core, &node.handshake) => {}
                }
            });
        }
    }

    /// Sets whether the disk is short of space. While it is, the logs are purged within seconds and without regard to
    /// their retention, so that compaction can free deleted mail that is still in them. A replica that falls behind
    /// meanwhile receives a snapshot.
    pub fn set_disk_pressure(&self, is_short: bool) {
        self.0.checkpointer.disk_pressure.send_replace(is_short);
    }

    /// Resolves with the reason when a group has to stop: its state machine or log failed. The process must exit then.
    pub async fn fatal(&self) -> String {
        self.0.core.fatal.reported().await
    }

    /// Stops all groups, in order, and makes the state machine durable.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.core.stop.cancel();
            self.0.core.tasks.close();
            self.0.core.tasks.wait().await;
            let groups = self.0.core.groups();
            let stop = |group: &Arc<Group>| {
                let raft = group.raft.clone();
                async move {
                    if let Err(error) = raft.shutdown().await {
                        tracing::warn!(%error, "a group did not shut down cleanly");
                    }
                }
            };
            futures::future::join_all(groups.iter().map(stop)).await;
            let (written, on_disk) = tokio::sync::oneshot::channel();
            self.0.core.journal.append(Vec::new(), move || {
                // The receiver waits below, unless the caller was cancelled.
                let _ = written.send(());
            });
            // The journal calls back or ends the process.
            let _ = on_disk.await;
            witness::watch::checkpoint(&self.0.core).await;
            let machine = self.0.core.machine.clone();
            match offload(move || machine.checkpoint()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::error!(%error, "failed to checkpoint at shutdown"),
                Err(error) => tracing::error!(%error, "checkpoint at shutdown did not finish"),
            }
        })
    }

    /// Stops all groups without an orderly shutdown, for a simulated crash. The caller has cut the node off from its
    /// disk and the network, so its remaining activity has no effect.
    #[cfg(feature = "simulation")]
    pub fn abandon(&self) {
        self.0.core.stop.cancel();
        for group in self.0.core.groups() {
            let raft = group.raft.clone();
            tokio::spawn(async move { raft.shutdown().await });
        }
    }

    /// Whether every replica here has all the entries that it helped to commit.
    #[cfg(feature = "simulation")]
    pub fn may_vote_everywhere(&self) -> bool {
        self.unproven().is_empty()
    }

    /// The groups whose replica here may still lack entries that it helped to commit.
    #[cfg(feature = "simulation")]
    pub fn unproven(&self) -> Vec<GroupId> {
        self.0.core.groups().iter().filter(|group| !group.log.is_proven()).map(|group| group.id).collect()
    }

    /// Counters of the traffic to peers.
    pub fn peer_traffic(&self) -> PeerTraffic {
        self.0.core.counters.peer_traffic()
    }

    /// Counters and the state of the groups.
    pub fn metrics(&self) -> Metrics {
        let mut metrics = self.0.core.counters.snapshot();
        metrics.unreadable_replicas = self.0.core.links.unreadable.count();
        metrics.pending_proposal_bytes = self.0.proposer.pending_bytes() as u64;
        metrics.append_in_flight_bytes = self.0.core.links.in_flight() as u64;
        metrics.disk_is_slow = self.0.core.disk.is_slow();
        metrics.disk_sync_seconds = self.0.core.disk.sync_us() as f64 / 1e6;
        for group in &self.0.core.active_groups() {
            metrics.log_disk_reads += group.log.disk_reads();
            metrics.groups.insert(group.id, status::metrics_of(&self.0.core, group));
        }
        metrics
    }
}

/// Accepts leadership again, unless the node has had another reason to decline it in the meantime.
fn end_aside(core: &Core, turn: u64) {
    if !core.availability.end_aside(turn) {
        return;
    }
    tracing::info!("the node was not stopped after stepping aside; it accepts leadership again");
    core.groups().iter().for_each(|group| core.let_elect(group));
}

fn engine_config(config: &Config) -> Result<openraft::Config, StartError> {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let engine = openraft::Config {
        cluster_name: config.cluster.clone(),
        // The engine also uses this as the heartbeat timeout. So it gets the timeout, and `replica_tasks` sends the
        // heartbeats at the real interval.
        heartbeat_interval: milliseconds(config.heartbeat_timeout()),
        enable_heartbeat: false,
        enable_tick: false,
        // `Elections` switches them on once the replica may vote.
        enable_elect: false,
        election_timeout_min: milliseconds(config.election_timeout.start),
        election_timeout_max: milliseconds(config.election_timeout.end),
        enable_pre_vote: Some(true),
        // A leader that has crashed does not campaign at its start: it may be read-only, or replaced already.
        enable_leader_restore: Some(false),
        // A replica that lost its disk returns empty under its old id, so its log reverts.
        allow_log_reversion: Some(true),
        max_payload_entries: MAX_APPEND_ENTRIES,
        // This crate handles checkpoints and retention; the engine neither builds snapshots nor purges by itself.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..openraft::Config::default()
    };
    engine.validate().map_err(|error| StartError::Config(error.to_string()))
}
