//! The engine's network interface: appends travel over the shared lanes, and everything else as separate calls.

use std::cell::Cell;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, abortable};
use futures::{Stream, StreamExt};
use openraft::RaftNetworkFactory;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse};
use quorumail_proto::peer::{GroupCall, LaneFrame, lane_frame, lane_reply};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::config::transfer_time;
use crate::machine::{GroupId, NodeId};
use crate::replica::adapter::{Snapshot, SnapshotData};
use crate::requests::read_quorum::ReadQuorum;
use crate::snapshots::snapshot_out;
use crate::storage::log::PURGED;
use crate::transport::append_pacing::Unanswered;
use crate::transport::commit_deferral::defer_commits;
use crate::transport::lane::{SESSION_REQUESTS, Session, SessionReply};
use crate::transport::link::{Link, Links};
use crate::transport::wire::{self, FORMAT, VoteCall};
use crate::types::{
    AppendRequest, AppendResult, RpcError, TypeConfig, Unreachable, Vote, VoteRequest, VoteResponse,
};

/// How long a session waits for an answer before it counts as stalled. The [`transfer_time`] of the bytes in flight is
/// added.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a vote or a transfer may take.
const CALL_TIMEOUT: Duration = Duration::from_millis(1500);
/// The pause before the engine retries an unreachable peer. It is constant, so that a returning peer is used at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Creates the engine's clients of one group.
pub(crate) struct Factory {
    pub(crate) group: GroupId,
    pub(crate) links: Arc<Links>,
    /// The interval between a leader's heartbeats.
    pub(crate) heartbeat: Duration,
    pub(crate) read_quorum: Arc<ReadQuorum>,
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Network;

    async fn new_client(&mut self, target: NodeId, _node: &openraft::EmptyNode) -> Network {
        Network { group: self.group, target, links: self.links.clone(), beats: None }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _node: &openraft::EmptyNode) -> Network {
        let beats = Some((self.heartbeat, self.read_quorum.clone()));
        Network { group: self.group, target, links: self.links.clone(), beats }
    }
}

/// A client of one group to one peer.
pub(crate) struct Network {
    group: GroupId,
    target: NodeId,
    links: Arc<Links>,
    /// Only for a heartbeat client: the interval at which an unanswered heartbeat is resent, and where replies are
    /// recorded.
    beats: Option<(Duration, Arc<ReadQuorum>)>,
}

fn unreachable(reason: impl ToString) -> RpcError {
    RpcError::Unreachable(Unreachable::from_string(reason))
}

#[derive(Clone, Copy)]
enum Call {
    Vote,
    PreVote,
    TransferLeader,
}

impl Network {
    /// The link to the peer, once the logs have been compared.
    async fn link(&self) -> Result<Arc<Link>, RpcError> {
        let link = self.links.get(self.target);
        let link = link.ok_or_else(|| unreachable(format!("node {} is not configured", self.target)))?;
        link.clear(self.group).await.map_err(unreachable)?;
        Ok(link)
    }

    async fn call<Answer: serde::de::DeserializeOwned>(
        &self,
        call: Call,
        request: &impl serde::Serialize,
    ) -> Result<Answer, RpcError> {
        let link = self.link().await?;
        let mut client = link.client().map_err(unreachable)?;
        let request = GroupCall { group: self.group.0, format: FORMAT, payload: wire::encode(request) };
        let answer = async {
            match call {
                Call::Vote => client.vote(request).await,
                Call::PreVote => client.pre_vote(request).await,
                Call::TransferLeader => client.transfer_leader(request).await,
            }
        };
        let answer = tokio::time::timeout(CALL_TIMEOUT, answer)
            .await
            .map_err(|_| unreachable(format!("no response within {CALL_TIMEOUT:?}")))?
            .map_err(|status| unreachable(link.failed(&status)))?
            .into_inner();
        wire::decode(answer.format, &answer.payload).map_err(unreachable)
    }
}

impl NetBackoff<TypeConfig> for Network {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_PAUSE)))
    }
}

impl NetVote<TypeConfig> for Network {
    async fn vote(&mut self, rpc: VoteRequest, _option: RPCOption) -> Result<VoteResponse, RpcError> {
        self.call(Call::Vote, &VoteCall::new(&rpc)).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest, _option: RPCOption) -> Result<VoteResponse, RpcError> {
        self.call(Call::PreVote, &VoteCall::new(&rpc)).await
    }
}

impl NetTransferLeader<TypeConfig> for Network {
    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.call(Call::TransferLeader, &req).await
    }
}

/// A request that has been sent. Its permits are released when it is answered.
struct InFlight {
    _room: OwnedSemaphorePermit,
    timeout: Duration,
    _unanswered: Option<Unanswered>,
}

/// The answers of a session, in order.
struct Answers {
    in_flight: mpsc::Receiver<InFlight>,
    session: Session,
    _pump: AbortOnDrop,
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Answers {
    /// The answer to the oldest request; `None` once there are no more requests.
    async fn next(&mut self) -> Option<Result<AppendResult, RpcError>> {
        let request = self.in_flight.recv().await?;
        let answer = match tokio::time::timeout(request.timeout, self.session.replies.recv()).await {
            Ok(reply) => append_result(reply),
            Err(_) => Err(format!("no response within {:?}", request.timeout)),
        };
        if let Err(reason) = &answer {
            tracing::debug!(session = self.session.id, %reason, "append session ended");
        }
        Some(answer.map_err(unreachable))
    }
}

/// Decodes the reply to an append. `None` means that the session has ended.
fn append_result(reply: Option<SessionReply>) -> Result<AppendResult, String> {
    match reply.ok_or("the stream was interrupted")?? {
        lane_reply::Answer::Append(answer) => {
            wire::decode_append_result(answer.format, &answer.payload).map_err(|error| error.to_string())
        }
        _ => Err("unexpected response type".to_owned()),
    }
}

/// Sends a heartbeat, and repeats it at `every` until one is answered: followers must hear their leader however long
/// the replies take. The engine cancels it after its own timeout.
async fn send_heartbeat(
    link: &Link,
    group: GroupId,
    heartbeat: AppendRequest,
    every: Duration,
) -> Result<AppendResult, String> {
    let mut session = link.heartbeats.session(false).await?;
    let (append, bytes) = wire::encode_append(group.0, heartbeat);
    let frame = LaneFrame { session: session.id, request: Some(lane_frame::Request::Heartbeat(append)) };
    // Not an interval: even its first tick waits for the timer's next millisecond.
    loop {
        link.counters.append_sent(bytes);
        session.frames().send(frame.clone()).await.map_err(|_| "the stream was interrupted")?;
        if let Ok(reply) = tokio::time::timeout(every, session.replies.recv()).await {
            return append_result(reply);
        }
    }
}

/// The engine's requests, up to the first whose entries have been purged. Must be polled in the scope of [`PURGED`].
///
/// The session then ends without an error, which would make the engine abandon what it has begun since, such as a
/// snapshot.
fn until_purged<S>(input: S, session: u64) -> BoxStream<'static, AppendRequest>
where
    S: Stream<Item = AppendRequest> + Send + 'static,
{
    let requests = input.take_while(move |request| {
        let purged = PURGED.with(Cell::take);
        if purged {
            tracing::debug!(session, after = ?request.prev_log_id, "the entries to be sent have been purged");
        }
        std::future::ready(!purged)
    });
    requests.boxed()
}

/// Sends the engine's requests as fast as the window allows, until they end, their entries are purged, or the stream
/// breaks. Runs in the scope of [`PURGED`].
async fn pump<S>(
    input: S,
    (session, frames): (u64, mpsc::Sender<LaneFrame>),
    group: GroupId,
    link: Arc<Link>,
    in_flight: mpsc::Sender<InFlight>,
) where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    let mut requests = defer_commits(until_purged(input, session), group, link.counters.clone()).peekable();
    while let Some((request, unanswered)) = link.pacer.next_request(&mut requests, &link.counters).await {
        let (append, bytes) = wire::encode_append(group.0, request);
        let room = link.log.room(bytes).await;
        let timeout = REPLY_TIMEOUT + transfer_time(bytes.max(link.log.in_flight()));
        // Queued before it is sent, so that its reply or failure always finds it.
        if in_flight.send(InFlight { _room: room, timeout, _unanswered: unanswered }).await.is_err() {
            return;
        }
        link.counters.append_sent(bytes);
        let frame = LaneFrame { session, request: Some(lane_frame::Request::Append(append)) };
        if frames.send(frame).await.is_err() {
            return;
        }
    }
}

impl NetStreamAppend<TypeConfig> for Network {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if let Some((every, read_quorum)) = &self.beats {
                let link = self.link().await?;
                let heartbeat = input.next().await.ok_or_else(|| unreachable("there is nothing to send"))?;
                let (term, sequence) = (heartbeat.vote.leader_id.term, read_quorum.begin());
                let answer = send_heartbeat(&link, self.group, heartbeat, *every).await.map_err(unreachable);
                // A follower whose log conflicts has accepted the leader all the same.
                if matches!(answer, Ok(Ok(_) | Err(AppendError::Conflict { .. }))) {
                    read_quorum.acknowledge(self.target, term, sequence);
                }
                return Ok(Box::pin(futures::stream::iter([answer])) as BoxStream<'s, _>);
            }
            let opened = async {
                let link = self.link().await?;
                let session = link.log.session(true).await.map_err(unreachable)?;
                Ok((link, session))
            };
            let (link, session) = match opened.await {
                Ok(opened) => opened,
                Err(error) => {
                    // The engine applies its backoff only when the next request is pulled, which has not happened.
                    tokio::time::sleep(RETRY_PAUSE).await;
                    return Err(error);
                }
            };
            let (sent, in_flight) = mpsc::channel(SESSION_REQUESTS);
            let to = (session.id, session.frames());
            let pump = pump(input, to, self.group, link, sent);
            let (task, pump) = abortable(PURGED.scope(Cell::new(false), pump));
            self.links.strand.spawn(task);
            let answers = Answers { in_flight, session, _pump: AbortOnDrop(pump) };
            let answers = futures::stream::unfold(Some(answers), |answers| async move {
                let mut answers = answers?;
                let answer = answers.next().await?;
                let go_on = matches!(answer, Ok(Ok(_)));
                Some((answer, go_on.then_some(answers)))
            });
            Ok(Box::pin(answers) as BoxStream<'s, _>)
        })
    }
}

impl NetSnapshot<TypeConfig> for Network {
    type SnapshotData = SnapshotData;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let asked = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        let send = async {
            let link = self.link().await?;
            snapshot_out::send(&self.links, &link, self.group, vote, asked).await.map_err(unreachable)
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => Ok(sent?),
        }
    }
}
