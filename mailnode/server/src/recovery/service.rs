//! The service of `node_recovery.proto`.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use quorumail_access::groups::{self, Groups};
use quorumail_backup::Repository;
use quorumail_consensus::ProblemKind;
use quorumail_net::channels;
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        EnlistInNodeRecoveryRequest, GetNodeRecoveryRequest, LostGroup, LostGroupSource, NodeRecoveryPlan,
        NodeRecoveryStatus, PlanNodeRecoveryRequest, StartNodeRecoveryRequest,
        node_recovery_client::NodeRecoveryClient,
        node_recovery_server::{NodeRecovery, NodeRecoveryServer},
    },
    message,
};
use tonic::{Request, Response, Status};

use super::{
    Recovery, fence, lineage,
    plan::{self, Places, Refusal},
    repository,
    state::{self, Plan, Source, Stage},
    survey::PEER_TIMEOUT,
};

pub(crate) struct RecoveryService(Arc<Recovery>);

impl RecoveryService {
    pub(crate) fn server(recovery: &Arc<Recovery>) -> NodeRecoveryServer<Self> {
        NodeRecoveryServer::new(Self(Arc::clone(recovery)))
    }
}

#[async_impl]
impl NodeRecovery for RecoveryService {
    async fn get_node_recovery(
        &self,
        request: Request<GetNodeRecoveryRequest>,
    ) -> Result<Response<NodeRecoveryStatus>, Status> {
        let status = self.0.status().await;
        if request.get_ref().history.is_some_and(|history| history != status.history) {
            self.0.has_news.store(true, Relaxed);
        }
        Ok(Response::new(status))
    }

    async fn plan_node_recovery(
        &self,
        request: Request<PlanNodeRecoveryRequest>,
    ) -> Result<Response<NodeRecoveryPlan>, Status> {
        let planned = self.0.plan(self.0.running()?, request.get_ref().without_repository).await;
        Ok(Response::new(describe(&planned.map_err(refused)?.0)))
    }

    async fn start_node_recovery(
        &self,
        request: Request<StartNodeRecoveryRequest>,
    ) -> Result<Response<NodeRecoveryStatus>, Status> {
        self.0.start(request.into_inner()).await?;
        Ok(Response::new(self.0.status().await))
    }

    async fn enlist_in_node_recovery(
        &self,
        request: Request<EnlistInNodeRecoveryRequest>,
    ) -> Result<Response<NodeRecoveryStatus>, Status> {
        self.0.enlist(request.get_ref().history)?;
        Ok(Response::new(self.0.status().await))
    }
}

fn refused(reason: impl std::fmt::Display) -> Status {
    Status::failed_precondition(reason.to_string())
}

impl Recovery {
    async fn status(&self) -> NodeRecoveryStatus {
        let report = serde_json::to_string(&self.report().await).expect("a report can always be encoded");
        let state = self.state();
        let obstacle = self.stopped_partition().unwrap_or_else(|| self.obstacle.lock().clone());
        message!(NodeRecoveryStatus {
            node: self.config.node(),
            history: state.history(),
            cluster: state.plan.as_ref().map(Plan::successor).unwrap_or_default(),
            in_progress: state.is_in_progress(),
            participants: state.plan.as_ref().map(Plan::participants).unwrap_or_default(),
            obstacle,
            shortfalls: state.shortfalls,
            report,
        })
    }

    /// The takeover needs every partition, so it waits until a stopped one is skipped or the program is fixed.
    fn stopped_partition(&self) -> Option<String> {
        let mut problems = self.groups.get()?.consensus.problems().into_iter();
        problems.find(|problem| problem.kind == ProblemKind::StoppedPartition).map(|problem| problem.message)
    }

    fn running(&self) -> Result<&Groups, Status> {
        let groups = self.groups.get().filter(|_| !self.restart.is_cancelled());
        groups.map(Arc::as_ref).ok_or_else(|| refused(Refusal::NotReady(self.config.node())))
    }

    async fn plan(
        &self,
        groups: &Groups,
        without_repository: bool,
    ) -> Result<(Plan, Option<Repository>), Refusal> {
        let survey = self.survey(groups).await;
        let placements = groups.consensus.placements();
        let planned = placements.into_iter().map(|(group, placed)| (group.0, placed.voters)).collect();
        let places = Places { planned, replicas: self.config.replicas };
        let mut plan = plan::make(&survey, &self.config.cluster, &places)?;
        let mounted = if without_repository { None } else { self.repository().await? };
        if let Some(mounted) = &mounted {
            repository::improve(&mut plan, &survey, mounted).await?;
        }
        Ok((plan, mounted))
    }

    /// Before the last step, it has at most closed the silent nodes, so the call may be cancelled and repeated.
    async fn start(&self, request: StartNodeRecoveryRequest) -> Result<(), Status> {
        let _turn = self.starting.lock().await;
        let (groups, node) = (self.running()?, self.config.node());
        let (mut plan, mounted) = self.plan(groups, request.without_repository).await.map_err(refused)?;
        // Two nodes must not start two recoveries at once.
        if let Some(first) = plan.participants().into_iter().min().filter(|first| *first != node) {
            return Err(refused(format!("only mailnode {first} can start the recovery; connect to it")));
        }
        if let Some(silent) = plan.silent.iter().find(|silent| !request.gone.contains(silent)) {
            return Err(refused(format!("mailnode {silent} is not confirmed as destroyed or off")));
        }
        if request.plan != Some(describe(&plan)) {
            return Err(refused(
                "the mailnodes or their data have changed since the plan was made; try again",
            ));
        }
        (plan.history, plan.rank.1) = (rand::random_range(1..=u64::MAX), groups::now().0);
        let mut others = plan.participants();
        others.retain(|other| *other != node);
        for other in others {
            let enlisted = self.enlist_peer(groups, other, plan.history).await;
            enlisted.map_err(|status| refused(format!("mailnode {other}: {}", status.message())))?;
        }
        if let Some(mounted) = mounted {
            let recorded = mounted.record_lineage(lineage(&plan), plan.generation - 1).await;
            plan.generation = recorded.map_err(|error| refused(Refusal::Repository(error)))?.generation;
            // The fence spares the enlisted volumes.
            self.enlist(plan.history)?;
            fence::write(&mounted, &plan).await.map_err(|error| refused(Refusal::Repository(error)))?;
        }
        tracing::warn!(cluster = plan.successor(), gone = ?plan.silent, "starting a new history from the survivors");
        let recorded = self.update(|state| {
            state.enlisted = Some(plan.history);
            state.follow(&plan, Stage::Preparing, true);
        });
        recorded.map_err(|error| Status::unavailable(format!("failed to record the plan: {error}")))
    }

    fn enlist(&self, history: u64) -> Result<(), Status> {
        self.running()?;
        let recorded = self.update(|state| {
            if state.stage != Stage::Preparing {
                state.enlisted = Some(history);
            }
        });
        recorded
            .map_err(|error| Status::unavailable(format!("failed to write to the data directory: {error}")))
    }

    async fn enlist_peer(&self, groups: &Groups, node: u64, history: u64) -> Result<(), Status> {
        let topology = groups.consensus.watch_topology().borrow().clone();
        let peer = topology.node(node).ok_or_else(|| refused("it has left the cluster"))?;
        let mut client = NodeRecoveryClient::new(channels::channel(&self.tls, &peer.admin).map_err(refused)?);
        let call = client.enlist_in_node_recovery(message!(EnlistInNodeRecoveryRequest { history }));
        tokio::time::timeout(PEER_TIMEOUT, call).await.map_err(|_| refused("it does not answer"))?.map(drop)
    }
}

fn describe(plan: &Plan) -> NodeRecoveryPlan {
    let group = |lost: &state::LostGroup| {
        let source = match lost.source {
            Source::Nothing => LostGroupSource::Nothing,
            Source::Replica => LostGroupSource::Replica,
            Source::ReplicaAndArchive { .. } => LostGroupSource::ReplicaAndArchive,
            Source::Backup { .. } => LostGroupSource::Backup,
        };
        message!(LostGroup {
            group: lost.group,
            node: lost.node,
            source: source.into(),
            complete_until: lost.complete_until,
            newer_backup: lost.newer_backup.as_ref().map(ToString::to_string).unwrap_or_default(),
        })
    };
    message!(NodeRecoveryPlan {
        cluster: plan.predecessor.clone(),
        survivors: plan.survivors.clone(),
        empty: plan.empty.clone(),
        silent: plan.silent.clone(),
        groups: plan.groups.iter().map(group).collect(),
        partitions: plan.partitions,
        repository: plan.repository.clone(),
    })
}
