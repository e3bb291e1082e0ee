//! Follows the source until the nodes have agreed on the plan of a promotion.
//!
//! The lowest of the nodes that have loaded their groups writes the plan, and the others copy it. There is only one: a
//! standby's plan is the fence, which is written once, and a recovery's needs every node to report that it has none.
//!
//! The plan lists data directories rather than nodes. A directory that replaces a lost one must not start from the cut,
//! because it would vote without the entries that its predecessor had acknowledged.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{BoxFuture, join_all};
use quorumail_access::disk::Disk;
use quorumail_backup::{Cluster, Fence, Lineage, Origin};
use quorumail_config::standby::{Mode, Standby as Settings};
use quorumail_consensus::{Config, RecoveredLog, command_index};
use quorumail_journal::Journal;
use quorumail_maintenance::compactor::Compaction;
use quorumail_net::{channels, tls::InternalTls};
use quorumail_proto::admin::{
    GetStandbyStatusRequest, StandbyPhase, StandbyStatus, standby_client::StandbyClient,
};
use quorumail_store::{JournalBodies, Store};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::{
    Problem, Stage, Standby,
    forks::Followed,
    seeding::Replicas,
    source::{self, Source},
};

/// Bounds of the time between two polls of the repository. Each reads the fence and the source's progress reports.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(15);
const PROMOTION_INTERVAL: Duration = Duration::from_millis(200);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a standby's promotion waits for all nodes, before a majority of each group is enough.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns once Raft can start on the journal and the store.
pub(crate) fn load<'a>(
    standby: &'a Standby,
    (journal, recovered, store): (&'a Journal, &'a mut RecoveredLog, &'a Store),
    consensus: &'a Config,
    tls: &'a Arc<InternalTls>,
) -> BoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move {
        if standby.state().stage != Stage::Loading {
            return Ok(());
        }
        let mut peers = Vec::new();
        for peer in consensus.topology.nodes.iter().filter(|peer| peer.id != consensus.node) {
            peers.push(channels::channel(tls, &peer.admin)?);
        }
        let stop = CancellationToken::new();
        let disk = Disk::watch(&standby.config.data_dir, standby.config.disk, stop.clone());
        let compaction = Compaction {
            store: store.clone(),
            bodies: JournalBodies::new(journal.clone(), command_index),
            journal: journal.clone(),
            disk: Arc::clone(&disk),
            options: standby.config.compaction,
            totals: Arc::default(),
        };
        let (compaction, guard) = (tokio::spawn(compaction.run(stop.clone())), stop.drop_guard());
        let replicas =
            Replicas { store: store.clone(), journal: journal.clone(), consensus: consensus.clone() };
        let followed = Followed::default();
        Promotion { standby, replicas, recovered, disk, peers, followed, source: None, waiting_since: None }
            .run()
            .await;
        // The node starts its own compaction, and there must be only one.
        drop(guard);
        Ok(compaction.await?)
    })
}

struct Promotion<'a> {
    standby: &'a Standby,
    replicas: Replicas,
    recovered: &'a mut RecoveredLog,
    disk: Arc<Disk>,
    peers: Vec<Channel>,
    followed: Followed,
    source: Option<Source>,
    /// Since when the node has been waiting for a plan. It applies nothing meanwhile, so as not to pass the cut.
    waiting_since: Option<Instant>,
}

/// The time until the next round, and a problem that does not prevent a promotion.
type Pause = (Duration, Option<Problem>);

impl Promotion<'_> {
    async fn run(mut self) {
        let mut backoff = MIN_POLL_INTERVAL;
        while self.standby.state().stage == Stage::Loading {
            let round = self.round().await;
            backoff = if round.is_ok() { MIN_POLL_INTERVAL } else { (backoff * 2).min(MAX_POLL_INTERVAL) };
            let (pause, problem) = round.unwrap_or_else(|problem| (backoff, Some(problem)));
            // The objects of a new repository cannot be decrypted with the keys of the one that it has replaced.
            let is_damage = matches!(&problem, Some(Problem::Repository(error)) if error.is_damage());
            if is_damage && self.forget_replaced_source().await {
                continue;
            }
            self.standby.report(problem.as_ref());
            // A timeout is the normal case.
            let _ = tokio::time::timeout(pause, self.standby.requested.notified()).await;
        }
    }

    /// Returns whether the location now holds another repository than the one that was followed.
    async fn forget_replaced_source(&mut self) -> bool {
        let Ok(current) = self.standby.mounted.checked_source().await else { return false };
        self.source.take_if(|source| source.repository.id() != current.repository().id()).is_some()
    }

    async fn round(&mut self) -> Result<Pause, Problem> {
        let standby = self.standby;
        let calls: Vec<_> = self.peers.iter().cloned().map(status_of).collect();
        let mut nodes: Vec<StandbyStatus> = join_all(calls).await.into_iter().flatten().collect();
        nodes.insert(0, standby.status());
        let plan = nodes.iter().find_map(|node| serde_json::from_str::<Fence>(&node.plan).ok());
        let active = nodes.iter().find(|node| node.phase() == StandbyPhase::Active);
        if plan.is_some() || active.is_some() {
            return self.carry_out(plan, active).await;
        }
        let mut settings = Settings::load(&standby.config.file)?.ok_or(Problem::NotConfigured)?;
        if self.source.is_none() {
            standby.observed.lock().source.clone_from(&settings.source);
        }
        let request = nodes.iter().find_map(|node| node.request).map(|request| request.new_uid_validity);
        if let Some(new_uid_validity) = request.or((settings.mode != Mode::Standby).then_some(false)) {
            standby.request_promotion(new_uid_validity)?;
        }
        let repository = standby.mounted.source().await?.repository().clone();
        let mut fork = None;
        if settings.mode == Mode::Standby {
            if self.source.is_none() || standby.state().new_uid_validity.is_some() {
                self.followed.expire();
            }
            (settings.source, fork) = self.followed.resolve(&repository, &settings.source).await?;
        }
        standby.observed.lock().source.clone_from(&settings.source);
        if settings.mode == Mode::Standby
            && let Some(fence) = repository.fence(&settings.source).await?
        {
            if !nodes.iter().any(|node| fence.volumes.get(&node.node) == Some(&node.volume)) {
                return Err(Problem::AlreadyPromoted(fence.successor));
            }
            return self.carry_out(Some(fence), None).await;
        }
        if let Some(fork) = fork {
            self.waiting_since = None;
            return Err(fork);
        }
        self.source.take_if(|source| !source.reconnect(&settings, &repository));
        let mut source = match self.source.take() {
            Some(source) => source,
            None => {
                self.waiting_since = None;
                standby.observed.lock().set_phase(StandbyPhase::Loading);
                Source::open(settings, repository, &standby.holder()).await?
            }
        };
        let result = match self.waiting_since {
            None => self.follow(&mut source).await,
            Some(since) => self.write_plan(&mut source, &nodes, since.elapsed() >= STRAGGLER_TIMEOUT).await,
        };
        self.source = Some(source);
        result
    }

    async fn follow(&mut self, source: &mut Source) -> Result<Pause, Problem> {
        let warning = source.follow(self.standby, &self.replicas, self.disk.room()).await?;
        let warning = warning.or(source.repository.key_warning().map(Problem::from));
        if self.standby.state().new_uid_validity.is_some() {
            self.standby.observed.lock().set_phase(StandbyPhase::Promoting);
            self.waiting_since = Some(Instant::now());
            return Ok((Duration::ZERO, None));
        }
        let mut observed = self.standby.observed.lock();
        observed.set_phase(StandbyPhase::Following);
        // The lag reflects how often the source ships.
        Ok(((source::lag(observed.complete_until) / 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL), warning))
    }

    /// Writes the plan, if enough nodes are ready and this is the lowest of them.
    async fn write_plan(
        &mut self,
        source: &mut Source,
        nodes: &[StandbyStatus],
        is_late: bool,
    ) -> Result<Pause, Problem> {
        let (consensus, is_standby) = (&self.replicas.consensus, source.settings.mode == Mode::Standby);
        let founders = &consensus.topology.founders;
        let volumes: BTreeMap<u64, u64> = nodes
            .iter()
            .filter(|node| node.phase() == StandbyPhase::Promoting && node.source == source.settings.source)
            .filter(|node| founders.contains(&node.node))
            .map(|node| (node.node, node.volume))
            .collect();
        let ready = Vec::from_iter(volumes.keys().copied());
        let missing: Vec<u64> = founders.iter().copied().filter(|node| !ready.contains(node)).collect();
        let is_enough = |partitions: u32| {
            missing.is_empty()
                || (is_standby && is_late && self.replicas.placement(partitions).has_quorum(&ready))
        };
        if !is_enough(nodes[0].partitions) {
            return Ok((PROMOTION_INTERVAL, is_late.then_some(Problem::WaitingForNodes(missing))));
        }
        if ready.first() != Some(&consensus.node) {
            return Ok((PROMOTION_INTERVAL, None));
        }
        let cut = match source.final_cut(&self.replicas).await {
            Ok(cut) if is_enough(cut.base.last_partition()) => cut,
            Ok(_) => return Err(Problem::WaitingForNodes(missing)),
            Err(problem) => {
                // Following again adopts a backup that was taken after a damaged run.
                if matches!(&problem, Problem::Repository(error) if error.is_damage()) {
                    self.waiting_since = None;
                }
                return Err(problem);
            }
        };
        let founding = rand::random_range(1..=u64::MAX);
        let successor = Cluster::uid_of(&consensus.cluster, founding);
        let mut plan = Fence::new(&source.settings.source, &successor, cut.base.id, cut.at);
        (plan.positions, plan.volumes) = (cut.positions, volumes);
        (plan.founding, plan.level) = (founding, consensus.levels.max);
        plan.new_uid_validity = self.standby.state().new_uid_validity == Some(true);
        // Nobody learns the identifiers of a rehearsal.
        if source.settings.mode != Mode::Rehearsal {
            let origin = if is_standby { Origin::Promotion } else { Origin::Recovery };
            let draft = Lineage::new(&plan.cluster_uid, &successor, origin);
            source.repository.record_lineage(draft, self.replicas.store.generation(0)?).await?;
        }
        if is_standby {
            // The next round reads the fence, which may be that of another standby.
            source.repository.put_fence(&plan).await?;
        } else {
            self.standby.update(|state| state.plan = Some(plan))?;
        }
        Ok((Duration::ZERO, None))
    }

    /// Prepares the replicas for Raft. `active` is a peer that has finished the takeover, or has never needed one.
    async fn carry_out(
        &mut self,
        plan: Option<Fence>,
        active: Option<&StandbyStatus>,
    ) -> Result<Pause, Problem> {
        let (standby, node) = (self.standby, self.replicas.consensus.node);
        standby.update(|state| state.plan.clone_from(&plan))?;
        if let Some(plan) = plan.filter(|plan| plan.volumes.get(&node) == Some(&standby.state().volume)) {
            tracing::info!(successor = plan.successor, backup = %plan.base, cut = plan.cut.0, "promoting");
            match self.replicas.seed(standby, &plan, self.recovered).await {
                Err(error @ Problem::Repository(_)) if active.is_some() => {
                    tracing::warn!(%error, "failed to reach the cut, which the other nodes have passed");
                }
                seeded => {
                    seeded?;
                    standby.update(|state| state.stage = Stage::TakingOver)?;
                    return Ok((Duration::ZERO, None));
                }
            }
        }
        self.replicas.discard().await?;
        standby.update(|state| match active {
            Some(peer) => {
                (state.promoted_at, state.is_lossless) = (peer.promoted_at, peer.lossless);
                state.stage = Stage::Active;
            }
            None => state.stage = Stage::TakingOver,
        })?;
        Ok((Duration::ZERO, None))
    }
}

async fn status_of(peer: Channel) -> Option<StandbyStatus> {
    let mut client = StandbyClient::new(peer);
    let reply =
        tokio::time::timeout(PEER_TIMEOUT, client.get_standby_status(GetStandbyStatusRequest {})).await;
    Some(reply.ok()?.ok()?.into_inner())
}
