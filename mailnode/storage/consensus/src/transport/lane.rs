//! One ordered stream of requests to one peer, shared by all groups.
//!
//! Every peer has three lanes: the log's and the one for forwarded commands, each bounded by a window of bytes in
//! flight, and one for heartbeats, so that they do not queue behind large bodies. Requests of one session stay in
//! order; sessions do not wait for each other except for room in the window. A lane that breaks ends all its sessions
//! at once; the next session reconnects.
//!
//! A lane runs on a peer stream, or over gRPC if the peer does not support those.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use quorumail_proto::peer::peer_client::PeerClient;
use quorumail_proto::peer::{
    EndOfSession, LaneFrame, LaneFrames, LaneReplies, LaneReply, lane_frame, lane_reply,
};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::cluster::topology::Peer;
use crate::config::{Connector, LaneTransport};
use crate::machine::NodeId;
use crate::metrics::Counters;
use crate::strand::Strand;
use crate::transport::batches::Batches;
use crate::transport::peer_stream::{self, Incoming, Sending};
use crate::transport::wire::MAX_MESSAGE_BYTES;

/// Bytes of commands sent to one peer and not yet answered. A larger request goes alone.
const WINDOW_BYTES: usize = 32 << 20;
/// Requests of one session sent and not yet answered; the receiver has buffers for as many.
pub(crate) const SESSION_REQUESTS: usize = 32;
/// Frames that wait for the transport to take the next batch.
const QUEUED_FRAMES: usize = 64;
/// How long opening a stream may take, the connection included.
const OPEN_TIMEOUT: Duration = Duration::from_millis(1500);
/// For this long after a failed connect, new sessions get the same error instead of trying again.
const FAILURE_MEMORY: Duration = Duration::from_millis(50);

/// The header that names the node that a call is for. An address may belong to another node by now, and its replies
/// must not count for the previous one. Versions without this header do not check.
const FOR_NODE: &str = "quorumail-node";

/// The gRPC client for a peer.
pub(crate) type Calls = PeerClient<InterceptedService<Channel, ForNode>>;

/// Adds the header [`FOR_NODE`] to calls.
#[derive(Debug, Clone)]
pub(crate) struct ForNode(pub(crate) NodeId);

impl Interceptor for ForNode {
    fn call(&mut self, mut call: Request<()>) -> Result<Request<()>, Status> {
        call.metadata_mut().insert(FOR_NODE, self.0.into());
        Ok(call)
    }
}

/// Refuses a call that is for another node than this one.
pub(crate) fn check_node(this: NodeId, call: Request<()>) -> Result<Request<()>, Status> {
    match call.metadata().get(FOR_NODE) {
        Some(node) if *node != MetadataValue::from(this) => {
            Err(Status::unavailable(format!("this is node {this}, and the call was for {node:?}")))
        }
        _ => Ok(call),
    }
}

/// A gRPC client of a peer with the message limits set.
pub(crate) fn client(node: NodeId, channel: Channel) -> Calls {
    PeerClient::with_interceptor(channel, ForNode(node))
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// A reply in a session, or the reason why there will be none.
pub(crate) type SessionReply = Result<lane_reply::Answer, String>;

type Sessions = Mutex<Option<BTreeMap<u64, mpsc::Sender<SessionReply>>>>;

/// An open or broken stream.
#[derive(Debug)]
pub(crate) struct Stream {
    frames: mpsc::Sender<LaneFrame>,
    /// None once the stream is broken.
    sessions: Sessions,
    next_session: AtomicU64,
    /// False over gRPC.
    is_peer_stream: bool,
}

impl Stream {
    fn mark_broken(&self) {
        // Dropping the senders notifies every session.
        self.sessions.lock().take();
    }

    fn dispatch(&self, reply: LaneReply) {
        let mut sessions = self.sessions.lock();
        let Some(sessions) = sessions.as_mut() else { return };
        let message = match reply.answer {
            Some(lane_reply::Answer::Closed(reason)) => Err(reason),
            Some(answer) => Ok(answer),
            None => Err("empty response".to_owned()),
        };
        let closed = message.is_err();
        let Some(session) = sessions.get(&reply.session) else { return };
        // A session never has more unanswered requests than its channel has room for; a peer that answers more
        // often than it was asked loses the session.
        if session.try_send(message).is_err() || closed {
            sessions.remove(&reply.session);
        }
    }
}

/// A stream that is being opened, or the result: on failure, its time and reason. Waiting for it holds no lock.
type Opening = Shared<BoxFuture<'static, Result<Arc<Stream>, (Instant, String)>>>;

pub(crate) struct Lane {
    peer: Peer,
    connector: Arc<dyn Connector>,
    counters: Arc<Counters>,
    strand: Strand,
    window: Arc<Semaphore>,
    newest: Mutex<Option<Opening>>,
}

impl Lane {
    pub(crate) fn new(
        peer: Peer,
        connector: Arc<dyn Connector>,
        counters: Arc<Counters>,
        strand: Strand,
    ) -> Lane {
        let window = Arc::new(Semaphore::new(WINDOW_BYTES));
        Lane { peer, connector, counters, strand, window, newest: Mutex::default() }
    }

    /// Reserves window space for a request of this size. The caller holds it until the request is answered.
    pub(crate) async fn room(&self, bytes: usize) -> tokio::sync::OwnedSemaphorePermit {
        let permits = u32::try_from(bytes.clamp(1, WINDOW_BYTES)).expect("the window is smaller than 4 GiB");
        self.window.clone().acquire_many_owned(permits).await.expect("the window is never closed")
    }

    /// Bytes of commands sent and not yet answered.
    pub(crate) fn in_flight(&self) -> usize {
        WINDOW_BYTES - self.window.available_permits()
    }

    /// Begins a session, and connects if there is no stream. If `kept` is true, the peer keeps the session for several
    /// requests; otherwise it carries one.
    pub(crate) async fn session(&self, kept: bool) -> Result<Session, String> {
        let opening = {
            // Not a fair async lock: a waiter that is not polled on its turn would block all waiters behind it.
            let mut newest = self.newest.lock();
            if let Some(opened) = newest.as_ref().and_then(Shared::peek) {
                match opened {
                    Ok(stream) => {
                        if let Some(session) = Session::begin(stream, kept) {
                            return Ok(session);
                        }
                    }
                    Err((at, reason)) if at.elapsed() < FAILURE_MEMORY => return Err(reason.clone()),
                    Err(_) => {}
                }
                *newest = None;
            }
            newest.get_or_insert_with(|| self.begin_opening()).clone()
        };
        let stream = opening.await.map_err(|(_, reason)| reason)?;
        Ok(Session::begin(&stream, kept).ok_or("the stream closed immediately")?)
    }

    /// Sends a single request in a new session, if a peer stream is open and its queue has room. Otherwise returns the
    /// request. It never waits, so a caller that is not polled cannot hold a place in the queue.
    pub(crate) fn try_send(&self, request: lane_frame::Request) -> Result<Session, lane_frame::Request> {
        let stream = match self.newest.lock().as_ref().and_then(Shared::peek) {
            Some(Ok(stream)) if stream.is_peer_stream => stream.clone(),
            _ => return Err(request),
        };
        let Ok(slot) = stream.frames.try_reserve() else { return Err(request) };
        let Some(session) = Session::begin(&stream, false) else { return Err(request) };
        slot.send(LaneFrame { session: session.id, request: Some(request) });
        Ok(session)
    }

    /// Opens the stream in its own task. On a slow network the caller may time out first, and the next caller then gets
    /// the stream.
    fn begin_opening(&self) -> Opening {
        let counters = self.counters.clone();
        let opening = open(self.peer.clone(), self.connector.clone(), counters.clone(), self.strand.clone());
        let opening = tokio::time::timeout(OPEN_TIMEOUT, opening).map(move |opened| {
            let opened =
                opened.unwrap_or_else(|_| Err(format!("failed to open a stream within {OPEN_TIMEOUT:?}")));
            opened.inspect_err(|_| counters.peer_failed()).map_err(|reason| (Instant::now(), reason))
        });
        let opening = opening.boxed().shared();
        tokio::spawn(opening.clone().map(drop));
        opening
    }
}

async fn open(
    peer: Peer,
    connector: Arc<dyn Connector>,
    counters: Arc<Counters>,
    strand: Strand,
) -> Result<Arc<Stream>, String> {
    let transport = connector.connect(&peer).await.map_err(|error| error.to_string())?;
    let is_peer_stream = matches!(transport, LaneTransport::Stream(_));
    let (frames, queue) = mpsc::channel(QUEUED_FRAMES);
    let batches = Batches::new(queue).counted(counters.clone()).map(|frames| LaneFrames { frames });
    let (replies, sending): (Incoming<LaneReplies>, Sending) = match transport {
        LaneTransport::Stream(mut connection) => {
            peer_stream::greet(&mut connection, peer.id).await?;
            counters.lanes_opened.add_stream();
            peer_stream::start(connection, batches)
        }
        LaneTransport::Grpc(channel) => {
            let replies = client(peer.id, channel).lane(batches).await;
            let replies = replies.map_err(|status| status_text(&status))?.into_inner();
            counters.lanes_opened.add_grpc();
            let replies = replies.map(|batch| batch.map_err(|status| status_text(&status)));
            // The channel's own tasks do the sending.
            (replies.boxed(), std::future::pending::<String>().boxed())
        }
    };
    counters.connected();
    tracing::debug!(peer = peer.id, is_peer_stream, "stream is up");
    let stream = Arc::new(Stream {
        frames,
        sessions: Mutex::new(Some(BTreeMap::new())),
        next_session: AtomicU64::new(1),
        is_peer_stream,
    });
    // The task ends with the stream: when the peer or the network ends it, or its last reference is dropped.
    let weak = Arc::downgrade(&stream);
    strand.spawn(async move {
        let end = tokio::select! {
            biased;
            end = sending => end,
            end = dispatch_replies(replies, weak.clone()) => end,
        };
        let Some(stream) = weak.upgrade() else { return };
        stream.mark_broken();
        counters.peer_failed();
        tracing::debug!(peer = peer.id, %end, "stream is down");
    });
    Ok(stream)
}

/// Passes replies to their sessions until the stream ends; returns the reason.
async fn dispatch_replies(mut batches: Incoming<LaneReplies>, stream: Weak<Stream>) -> String {
    while let Some(batch) = batches.next().await {
        match (batch, stream.upgrade()) {
            (Ok(batch), Some(stream)) => batch.replies.into_iter().for_each(|reply| stream.dispatch(reply)),
            (Ok(_), None) => return "abandoned".to_owned(),
            (Err(reason), _) => return reason,
        }
    }
    "closed by the peer".to_owned()
}

/// A gRPC status with the error below it, which is where tonic puts the transport's reason.
pub(crate) fn status_text(status: &tonic::Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => format!("{}: {} ({source})", status.code(), status.message()),
        None => format!("{}: {}", status.code(), status.message()),
    }
}

/// A leader's replication of one group to the peer, one heartbeat, or one forwarded command. Ended by dropping it.
pub(crate) struct Session {
    stream: Arc<Stream>,
    pub(crate) id: u64,
    pub(crate) replies: mpsc::Receiver<SessionReply>,
    /// Whether the peer keeps the session and must be notified of its end.
    kept: bool,
}

impl Session {
    fn begin(stream: &Arc<Stream>, kept: bool) -> Option<Session> {
        let mut sessions = stream.sessions.lock();
        let known = sessions.as_mut()?;
        let id = stream.next_session.fetch_add(1, Ordering::Relaxed);
        let (sender, replies) = mpsc::channel(SESSION_REQUESTS + 1);
        known.insert(id, sender);
        Some(Session { stream: stream.clone(), id, replies, kept })
    }

    /// The sender for its frames. Sending fails once the stream is broken.
    pub(crate) fn frames(&self) -> mpsc::Sender<LaneFrame> {
        self.stream.frames.clone()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        match self.stream.sessions.lock().as_mut() {
            Some(sessions) => sessions.remove(&self.id),
            None => return,
        };
        if !self.kept {
            return;
        }
        let end = lane_frame::Request::End(EndOfSession {});
        let end = LaneFrame { session: self.id, request: Some(end) };
        if let Err(mpsc::error::TrySendError::Full(end)) = self.stream.frames.try_send(end) {
            let frames = self.stream.frames.clone();
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(async move { frames.send(end).await });
            }
        }
    }
}
