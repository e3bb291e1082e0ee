//! The health of a node: its problems, whether it should serve clients, and the service that answers probes.

use std::sync::Arc;

use quorumail_opaque::async_impl;
use quorumail_proto::peer::peer_health_server::{PeerHealth, PeerHealthServer};
use quorumail_proto::peer::peer_snapshots_server::PeerSnapshotsServer;
use quorumail_proto::peer::peer_witness_server::PeerWitnessServer;
use quorumail_proto::peer::{ProbeReply, ProbeRequest};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::api::node::Consensus;
use crate::health::probes;
use crate::health::problems::{Problem, ProblemKind};
use crate::machine::GroupId;
use crate::node_core::Core;
use crate::snapshots::offers::OfferService;
use crate::transport::lane::check_node;
use crate::witness::exchange::WitnessService;

impl Consensus {
    /// All services that other nodes call, for port 9444: [`Consensus::peer_service`] and those of later versions.
    pub fn peer_routes(&self) -> Routes {
        let this = self.0.core.config.node;
        let check = move |call| check_node(this, call);
        Routes::new(self.peer_service())
            .add_service(PeerHealthServer::with_interceptor(HealthService(Arc::clone(&self.0.core)), check))
            .add_service(PeerSnapshotsServer::new(OfferService(Arc::clone(&self.0.core))))
            .add_service(PeerWitnessServer::with_interceptor(WitnessService(Arc::clone(&self.0.core)), check))
            .add_service(self.stops_service())
    }

    /// The faults that this node has noticed, by kind.
    pub fn problems(&self) -> Vec<Problem> {
        self.0.core.problems.all()
    }

    /// The other nodes from which no pulse has come for two leases: they are down, cut off, or of another history.
    pub fn silent_peers(&self) -> Vec<crate::Peer> {
        let (links, timeout) = (self.0.core.links.all(), 2 * self.0.core.config.lease());
        links.iter().filter(|link| !link.pulse.is_fresh(timeout)).map(|link| link.peer.clone()).collect()
    }

    /// Replaces the problems of a kind that the server detects. While there is a [`ProblemKind::FullDisk`] or a
    /// [`ProblemKind::DamagedIndex`], the node is [unfit](Consensus::unfit) if others are healthy.
    pub fn set_problems(&self, kind: ProblemKind, problems: Vec<Problem>) {
        self.0.core.problems.set(kind, problems);
    }

    /// Why this node should leave its clients to the other nodes: it cannot serve them all, and another node can. It
    /// is not [ready](Consensus::ready) then, and the server closes its sessions.
    pub fn unfit(&self) -> Option<String> {
        self.0.core.fitness.unfit()
    }

    /// Whether the group could commit new mail only with a node that has a [`ProblemKind::FullDisk`], as the nodes
    /// with its replicas have last reported. Nodes before version 0.6.0 count as having space.
    pub fn lacks_room(&self, group: GroupId) -> bool {
        self.0.core.fitness.cluster().reports().any(|report| report.without_room.contains(&group.0))
    }

    /// Whether no group [lacks room](Consensus::lacks_room).
    pub fn all_have_room(&self) -> bool {
        self.0.core.fitness.cluster().reports().all(|report| report.without_room.is_empty())
    }

    /// Resolves once this node has had no leader, and has heard no majority, for some seconds. It would not learn of
    /// changes that the others commit, so sessions that only wait for changes must end.
    pub async fn isolated(&self) {
        self.0.core.fitness.isolated().await;
    }
}

struct HealthService(Arc<Core>);

#[async_impl]
impl PeerHealth for HealthService {
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        Ok(Response::new(probes::answer(&self.0, request.into_inner())))
    }
}
