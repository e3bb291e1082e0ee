//! The peer service: the gRPC calls and the peer streams that other nodes open to this one.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use quorumail_opaque::async_impl;
use quorumail_proto::peer::forward_request::Kind;
use quorumail_proto::peer::peer_server::Peer;
use quorumail_proto::peer::{
    Append, AppendAnswer, BodyReply, BodyRequest, ForwardReply, ForwardRequest, GroupCall, GroupReply,
    GrowReply, GrowRequest, HelloReply, HelloRequest, LaneFrame, LaneFrames, LaneReplies, LaneReply,
    MembersReply, MembersRequest, NotLeader, PulseEcho, PulseFrame, RaiseReply, RaiseRequest, ReadIndexReply,
    ReadIndexRequest, ReplicaReply, ReplicaRequest, ReshapeReply, ReshapeRequest, SnapshotChunk,
    SnapshotReply, Standing, SurveyReply, SurveyRequest, forward_reply, lane_frame, lane_reply,
    read_index_reply,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::api::bodies;
use crate::cluster::topology::{self, TopologyError};
use crate::components::Components;
use crate::health::availability::{READ_ONLY, Writes};
use crate::machine::GroupId;
use crate::replica::group::Group;
use crate::requests::paired_read;
use crate::requests::propose::Attempt;
use crate::snapshots::snapshot_in::Stream;
use crate::transport::batches::Batches;
use crate::transport::lane::{SESSION_REQUESTS, status_text};
use crate::transport::peer_stream::{self, PeerConnection};
use crate::transport::wire::{self, FORMAT, SnapshotHead, VoteCall};
use crate::types::{AppendRequest, AppendResult, TypeConfig, VoteRequest, VoteResponse};
use crate::witness::fork;
use crate::{cluster::membership, health::liveness, replica::quiescence};

/// Replies that may wait for one peer's stream.
const QUEUED_REPLIES: usize = 256;
/// The most concurrent heartbeats of one peer.
const HEARTBEATS_AT_ONCE: usize = 256;
/// The most concurrent commands and queries of one peer. Further ones are rejected rather than queued, so that one
/// stalled group cannot block the others.
const FORWARDED_AT_ONCE: usize = 4096;
/// The most sessions on one stream: one per group, and a few that are about to end.
const MAX_SESSIONS: usize = 4096;
/// The longest timeout that a peer may set on a forwarded request.
const MAX_FORWARD_TIMEOUT: Duration = Duration::from_secs(60);

/// The peer service of a node.
pub struct PeerService(pub(crate) Arc<Components>);

impl PeerService {
    fn group(&self, group: u32) -> Result<Arc<Group>, Status> {
        self.0
            .core
            .group(GroupId(group))
            .ok_or_else(|| Status::not_found(format!("this node has no replica of group {group}")))
    }
}

fn refused(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

fn answer(message: &impl serde::Serialize) -> Response<GroupReply> {
    Response::new(GroupReply { format: FORMAT, payload: wire::encode(message) })
}

fn decode<T: serde::de::DeserializeOwned>(call: &GroupCall) -> Result<T, Status> {
    wire::decode(call.format, &call.payload).map_err(|error| Status::invalid_argument(error.to_string()))
}

#[async_impl]
impl Peer for PeerService {
    type LaneStream = BoxStream<'static, Result<LaneReplies, Status>>;
    type PulseStream = ReceiverStream<Result<PulseEcho, Status>>;
    type InstallSnapshotStream = ReceiverStream<Result<SnapshotReply, Status>>;

    async fn lane(
        &self,
        request: Request<Streaming<LaneFrames>>,
    ) -> Result<Response<Self::LaneStream>, Status> {
        self.0.core.counters.lanes_accepted.add_grpc();
        let (receiver, replies) = Receiver::new(self.0.clone());
        let frames = request.into_inner().map(|batch| batch.map_err(|status| status_text(&status)));
        tokio::spawn(receiver.run(frames.boxed()));
        Ok(Response::new(replies.map(Ok).boxed()))
    }

    async fn pulse(
        &self,
        request: Request<Streaming<PulseFrame>>,
    ) -> Result<Response<Self::PulseStream>, Status> {
        let (echoes, queue) = mpsc::channel(1);
        tokio::spawn(liveness::receive(self.0.core.clone(), request.into_inner(), echoes));
        Ok(Response::new(ReceiverStream::new(queue)))
    }

    async fn vote(&self, request: Request<GroupCall>) -> Result<Response<GroupReply>, Status> {
        let (group, vote) = self.vote_request(request.get_ref())?;
        if group.quiet.is_asleep() {
            quiescence::wake(&self.0.core, &group).await;
        }
        let response: VoteResponse = group.raft.vote(vote).await.map_err(refused)?;
        Ok(answer(&response))
    }

    async fn pre_vote(&self, request: Request<GroupCall>) -> Result<Response<GroupReply>, Status> {
        let (group, vote) = self.vote_request(request.get_ref())?;
        let lease = self.0.core.config.lease();
        let pulse_of = |leader: u64| self.0.core.links.get(leader).and_then(|link| link.pulse.heard());
        let leader = group.leader.borrow().node;
        let kept_quiet =
            group.quiet.follows().and_then(pulse_of).is_some_and(|pulse| pulse.elapsed() < lease);
        if kept_quiet || group.leader_is_back(lease, leader.and_then(pulse_of)) {
            return Err(refused("the current leader is still alive"));
        }
        if group.quiet.is_asleep() {
            quiescence::wake(&self.0.core, &group).await;
        }
        let response: VoteResponse = group.raft.pre_vote(vote).await.map_err(refused)?;
        Ok(answer(&response))
    }

    async fn transfer_leader(&self, request: Request<GroupCall>) -> Result<Response<GroupReply>, Status> {
        let call = request.into_inner();
        let (group, transfer) =
            (self.group(call.group)?, decode::<TransferLeaderRequest<TypeConfig>>(&call)?);
        if *transfer.to_node_id() == self.0.core.config.node
            && (!self.0.core.availability.accepts_leadership() || !group.log.is_proven())
        {
            return Err(refused("this node does not accept leadership at the moment"));
        }
        group.wake().await;
        let response = group.raft.handle_transfer_leader(transfer).await.map_err(refused)?;
        Ok(answer(&response))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Self::InstallSnapshotStream>, Status> {
        let mut chunks = request.into_inner();
        let first = chunks
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the snapshot stream is empty"))?;
        let group = self.group(first.group)?;
        let head = SnapshotHead::decode(first.format, &first.meta)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        if self.0.core.availability.writes() == Writes::Nothing {
            return Err(Status::failed_precondition(READ_ONLY));
        }
        if !group.may_follow(head.vote.leader_id.term) {
            return Err(Status::failed_precondition(REJOINING));
        }
        if !fork::admits_snapshot(&self.0.core, &group, &head).await {
            return Err(Status::failed_precondition(fork::OTHER_HISTORY));
        }
        self.0.levels.reach(head.level).await.map_err(refused)?;
        let (replies, queue) = mpsc::channel(QUEUED_REPLIES);
        let stream = Stream { head, snapshot: first.snapshot, chunks, replies };
        self.0.core.run_until(group.stop.clone(), stream.receive(self.0.core.clone(), group));
        Ok(Response::new(ReceiverStream::new(queue)))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexReply>, Status> {
        let request = request.into_inner();
        let group = self.group(request.group)?;
        let within = Duration::from_millis(request.timeout_ms.into()).min(MAX_FORWARD_TIMEOUT);
        let outcome = match self.0.proposer.read_index_here(&group, within).await {
            Attempt::Done(index) => read_index_reply::Outcome::Index(index),
            Attempt::NotLeader(leader) => read_index_reply::Outcome::NotLeader(NotLeader { leader }),
            Attempt::Failed(reason) => read_index_reply::Outcome::Unavailable(reason),
        };
        Ok(Response::new(ReadIndexReply { outcome: Some(outcome) }))
    }

    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let request = request.into_inner();
        let config = &self.0.core.config;
        if request.cluster != config.cluster {
            tracing::warn!(node = request.node, "rejected a call from a node of another cluster");
            return Err(Status::failed_precondition("this node belongs to another cluster"));
        }
        self.0.levels.refuse_unknown(request.level).map_err(Status::failed_precondition)?;
        self.0.levels.warn_if_outdated(request.node, request.max_level);
        if let Some(received) = request.topology {
            let invalid = |error: TopologyError| Status::invalid_argument(error.to_string());
            self.0.core.adopt(topology::from_wire(received).map_err(invalid)?).map_err(invalid)?;
        }
        let topology = self.0.core.topology();
        let same_generation = topology.generation == request.generation;
        let differs = same_generation && topology.fingerprint() != request.fingerprint;
        Ok(Response::new(HelloReply {
            node: config.node,
            version: config.version.clone(),
            initialised: self.0.replicas.initialised(),
            generation: topology.generation,
            topology: (topology.generation > request.generation || differs)
                .then(|| topology::to_wire(&topology)),
            cluster: config.cluster.clone(),
            leaving: !self.0.core.availability.accepts_leadership(),
            level: self.0.levels.reached(),
            min_level: config.levels.min,
            max_level: config.levels.max,
            standings: self.standings(),
        }))
    }

    async fn survey(&self, request: Request<SurveyRequest>) -> Result<Response<SurveyReply>, Status> {
        if request.get_ref().cluster != self.0.core.config.cluster {
            return Err(Status::failed_precondition("this node belongs to another cluster"));
        }
        Ok(Response::new(membership::survey_here(&self.0.core, self.0.levels.offered())))
    }

    async fn reshape(&self, request: Request<ReshapeRequest>) -> Result<Response<ReshapeReply>, Status> {
        let step = membership::change_here(&self.0.core, request.into_inner()).await.map_err(refused)?;
        Ok(Response::new(ReshapeReply { step }))
    }

    async fn prepare(&self, request: Request<ReplicaRequest>) -> Result<Response<ReplicaReply>, Status> {
        let request = request.into_inner();
        self.0.replicas.prepare(GroupId(request.group), request.generation).await.map_err(refused)?;
        Ok(Response::new(ReplicaReply {}))
    }

    async fn forget(&self, request: Request<ReplicaRequest>) -> Result<Response<ReplicaReply>, Status> {
        let request = request.into_inner();
        self.0.replicas.forget(GroupId(request.group), request.generation).await.map_err(refused)?;
        Ok(Response::new(ReplicaReply {}))
    }

    async fn raise(&self, request: Request<RaiseRequest>) -> Result<Response<RaiseReply>, Status> {
        self.0.levels.raise_here(request.into_inner()).await.map_err(refused)?;
        Ok(Response::new(RaiseReply {}))
    }

    async fn grow(&self, request: Request<GrowRequest>) -> Result<Response<GrowReply>, Status> {
        self.0.growth.request_here(request.into_inner().partitions).await.map_err(refused)?;
        Ok(Response::new(GrowReply {}))
    }

    async fn members(&self, request: Request<MembersRequest>) -> Result<Response<MembersReply>, Status> {
        let group = self.group(request.into_inner().group)?;
        let members = self.0.replicas.members_here(&group).await.map_err(refused)?;
        Ok(Response::new(MembersReply { members }))
    }

    async fn fetch_body(&self, request: Request<BodyRequest>) -> Result<Response<BodyReply>, Status> {
        let BodyRequest { group, index } = request.into_inner();
        let group = self.group(group)?;
        let body = bodies::for_peer(&self.0, &group, index).await.map_err(Status::data_loss)?;
        Ok(Response::new(BodyReply { body }))
    }
}

/// Why an append or a snapshot is refused by a replica that has lost its disk.
const REJOINING: &str = "this replica is rejoining and cannot confirm that this leader is current";

impl PeerService {
    /// Decodes a request for a vote or a pre-vote, and checks that the replica may give one.
    fn vote_request(&self, call: &GroupCall) -> Result<(Arc<Group>, VoteRequest), Status> {
        let group = self.group(call.group)?;
        let own = group.raft.server_metrics().borrow_watched().vote;
        let vote = decode::<VoteCall>(call)?.into_request(own);
        self.check_vote(&group, &vote)?;
        Ok((group, vote))
    }

    fn check_vote(&self, group: &Group, vote: &VoteRequest) -> Result<(), Status> {
        // Every founded voter of an added partition may campaign, so an empty replica must not vote even for a
        // candidate with only the first entry. Nor may any replica vote before the directory has started the group (see
        // `layout`).
        let is_added = group.id.0 > self.0.core.config.partitions;
        let is_first_election = vote.last_log_id.is_none_or(|last| last.index == 0);
        if is_added
            && is_first_election
            && !(group.log.is_proven() && self.0.core.layout().has_started(group.id))
        {
            return Err(refused("this replica of a new partition does not vote yet"));
        }
        // The engine rejects a candidate that is behind this replica, and names its term in the reply.
        if vote.last_log_id >= group.log.last()
            && fork::knows_better_log(&self.0.core, group, vote.last_log_id)
        {
            return Err(Status::failed_precondition("another replica has entries that the candidate lacks"));
        }
        if group.may_vote_for(vote) {
            return Ok(());
        }
        self.0.core.counters.vote_refused();
        Err(refused("this replica is not caught up yet and does not vote"))
    }

    /// The state of every replica on this node.
    fn standings(&self) -> Vec<Standing> {
        let groups = self.0.core.groups();
        // A node with an abandoned replica is about to leave.
        let is_damaged =
            self.0.core.machine.is_damaged() || groups.iter().any(|group| group.log.is_abandoned());
        groups
            .iter()
            .map(|group| group.standing(is_damaged || self.0.core.links.unreadable.is(group.id)))
            .collect()
    }
}

/// Executes a command or query that a peer has forwarded.
async fn serve(node: &Components, request: ForwardRequest) -> forward_reply::Outcome {
    let Some(group) = node.core.group(GroupId(request.group)) else {
        // The group has moved away, or was never here: the caller tries another node.
        return forward_reply::Outcome::NotLeader(NotLeader { leader: None });
    };
    let within = Duration::from_millis(request.timeout_ms.into()).min(MAX_FORWARD_TIMEOUT);
    let attempt = match request.kind() {
        Kind::Propose => node.proposer.propose_here(&group, request.payload, within).await,
        Kind::Query => node.proposer.query_here(&group, request.payload, within).await,
        Kind::QueryFrom => node.proposer.query_here_from(&group, &request.payload, within).await,
        Kind::Unspecified => Attempt::Failed("neither a command nor a query".to_owned()),
    };
    match attempt {
        Attempt::Done(answer) => forward_reply::Outcome::Answer(answer),
        Attempt::NotLeader(leader) => forward_reply::Outcome::NotLeader(NotLeader { leader }),
        Attempt::Failed(reason) => forward_reply::Outcome::Unavailable(reason),
    }
}

/// Serves a lane on a peer stream.
pub(crate) async fn serve_stream(node: Arc<Components>, mut connection: Box<dyn PeerConnection>) {
    if node.core.stop.is_cancelled() {
        return;
    }
    if let Err(reason) = peer_stream::greet(&mut connection, node.core.config.node).await {
        tracing::debug!(%reason, "refused a peer stream");
        return;
    }
    node.core.counters.lanes_accepted.add_stream();
    let (receiver, replies) = Receiver::new(node);
    let (frames, sending) = peer_stream::start(connection, replies);
    let mut receiving = pin!(receiver.run(frames));
    let end = tokio::select! {
        biased;
        end = sending => end,
        () = &mut receiving => return,
    };
    tracing::debug!(%end, "accepted stream is down");
    // The reply queue is closed now, which stops the receiver between two batches instead of within a request.
    receiving.await;
}

/// The receiving end of one lane.
struct Receiver {
    node: Arc<Components>,
    replies: mpsc::Sender<LaneReply>,
    sessions: BTreeMap<u64, mpsc::Sender<AppendRequest>>,
    heartbeats: Arc<Semaphore>,
    forwarded: Arc<Semaphore>,
}

impl Receiver {
    /// Returns a receiver and the batches of its replies.
    fn new(node: Arc<Components>) -> (Receiver, BoxStream<'static, LaneReplies>) {
        let (replies, queue) = mpsc::channel(QUEUED_REPLIES);
        let batches =
            Batches::new(queue).counted(node.core.counters.clone()).map(|replies| LaneReplies { replies });
        let receiver = Receiver {
            node,
            replies,
            sessions: BTreeMap::new(),
            heartbeats: Arc::new(Semaphore::new(HEARTBEATS_AT_ONCE)),
            forwarded: Arc::new(Semaphore::new(FORWARDED_AT_ONCE)),
        };
        (receiver, batches.boxed())
    }

    async fn run(mut self, mut batches: peer_stream::Incoming<LaneFrames>) {
        loop {
            let batch = tokio::select! {
                biased;
                () = self.node.core.stop.cancelled() => return,
                () = self.replies.closed() => return,
                batch = batches.next() => batch,
            };
            // The end of the stream drops the sessions, which ends the engine's side of them.
            let batch = match batch {
                Some(Ok(batch)) => batch,
                Some(Err(end)) => {
                    tracing::debug!(%end, "accepted stream is down");
                    return;
                }
                None => return,
            };
            for LaneFrame { session, request } in batch.frames {
                if let Err(reason) = self.take(session, request).await {
                    self.sessions.remove(&session);
                    if self.replies.send(closed(session, reason)).await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    async fn take(&mut self, session: u64, request: Option<lane_frame::Request>) -> Result<(), String> {
        match request {
            Some(lane_frame::Request::Append(append)) => {
                let (group, request) = self.admit(append).await?;
                self.append(session, group, request)
            }
            Some(lane_frame::Request::Heartbeat(append)) => {
                let (group, request) = self.admit(append).await?;
                let turn =
                    self.heartbeats.clone().acquire_owned().await.map_err(|error| error.to_string())?;
                let replies = self.replies.clone();
                self.node.core.links.strand.spawn(async move {
                    let _turn = turn;
                    // This fails only if the peer has disconnected, and then it needs no reply.
                    let _ = replies.send(single(&group, session, request).await).await;
                });
                Ok(())
            }
            Some(lane_frame::Request::Forward(request)) if paired_read::is_question(&request) => {
                let answer = paired_read::answer(&self.node.core, GroupId(request.group));
                let reply = LaneReply { session, answer: Some(lane_reply::Answer::Forward(answer)) };
                self.replies.send(reply).await.map_err(|error| error.to_string())
            }
            Some(lane_frame::Request::Forward(request)) => {
                let turn = self.forwarded.clone().try_acquire_owned();
                let turn = turn.map_err(|_| "too many forwarded commands are in progress".to_owned())?;
                let (node, replies) = (self.node.clone(), self.replies.clone());
                self.node.core.links.strand.spawn(async move {
                    let _turn = turn;
                    let outcome = tokio::select! {
                        biased;
                        () = replies.closed() => return,
                        outcome = serve(&node, request) => outcome,
                    };
                    let reply = lane_reply::Answer::Forward(ForwardReply { outcome: Some(outcome) });
                    // As above.
                    let _ = replies.send(LaneReply { session, answer: Some(reply) }).await;
                });
                Ok(())
            }
            Some(lane_frame::Request::End(_)) => {
                self.sessions.remove(&session);
                Ok(())
            }
            None => Err("unknown request type".to_owned()),
        }
    }

    /// Checks that the group's replica here may take an append request, and prepares it for one.
    async fn admit(&self, append: Append) -> Result<(Arc<Group>, AppendRequest), String> {
        let group = GroupId(append.group);
        let group = self
            .node
            .core
            .group(group)
            .ok_or_else(|| format!("this node has no replica of group {}", group.0))?;
        if self.node.core.availability.writes() == Writes::Nothing && !append.commands.is_empty() {
            return Err(READ_ONLY.into());
        }
        self.node.core.counters.append_received(append.commands.iter().map(Bytes::len).sum());
        let request = wire::decode_append(append).map_err(|error| error.to_string())?;
        if !group.may_follow(request.vote.leader_id.term) {
            return Err(REJOINING.into());
        }
        if !fork::admits_append(&self.node.core, &group, &request).await {
            return Err(fork::OTHER_HISTORY.into());
        }
        if let Some(level) = wire::level_in(&request) {
            self.node.levels.reach(level).await?;
        }
        group.observe_append(&request);
        if group.quiet.is_asleep() {
            group.wake_if_dismissed().await;
        }
        Ok((group, request))
    }

    fn append(&mut self, session: u64, group: Arc<Group>, request: AppendRequest) -> Result<(), String> {
        if !self.sessions.contains_key(&session) {
            if self.sessions.len() >= MAX_SESSIONS {
                return Err("too many sessions".into());
            }
            let (requests, input) = mpsc::channel(SESSION_REQUESTS + 1);
            self.node.core.links.strand.spawn(serve_session(group, session, input, self.replies.clone()));
            self.sessions.insert(session, requests);
        }
        let requests = &self.sessions[&session];
        // The sender never has more requests in flight than the channel holds, so this fails only if the session has
        // ended.
        requests.try_send(request).map_err(|error| format!("the session rejected the request: {error}"))
    }
}

fn closed(session: u64, reason: String) -> LaneReply {
    LaneReply { session, answer: Some(lane_reply::Answer::Closed(reason)) }
}

fn reply(session: u64, result: &AppendResult) -> LaneReply {
    let answer = AppendAnswer { format: FORMAT, payload: wire::encode_append_result(result) };
    LaneReply { session, answer: Some(lane_reply::Answer::Append(answer)) }
}

async fn single(group: &Group, session: u64, request: AppendRequest) -> LaneReply {
    match group.raft.append_entries(request).await {
        Ok(result) => reply(session, &result),
        Err(error) => closed(session, error.to_string()),
    }
}

async fn serve_session(
    group: Arc<Group>,
    session: u64,
    input: mpsc::Receiver<AppendRequest>,
    replies: mpsc::Sender<LaneReply>,
) {
    let mut results = pin!(group.raft.stream_append(ReceiverStream::new(input)));
    while let Some(result) = results.next().await {
        let (reply, over) = match result {
            Ok(result) => (reply(session, &result), result.is_err()),
            Err(fatal) => (closed(session, fatal.to_string()), true),
        };
        if replies.send(reply).await.is_err() || over {
            return;
        }
    }
}
