//! The peer stream: a lane directly on a connection, without HTTP/2 (ADR 33).
//!
//! One task at each end reads and writes the connection, and a batch is one write. TCP provides the flow control. All
//! integers are little endian. Both sides first send the id of the accepting node (u64). Then each sends batches:
//!
//! 1. A length (u32) and the batch as a message of `peer.proto`, with its payloads left empty.
//! 2. A length (u32) and the bytes of each payload, in the order of [`Batch::payloads`].
//!
//! With the payloads outside the message, a large one is sent without a copy, and each is received into an allocation
//! of its own, so that a cached command does not keep its whole batch in memory. An empty batch is a keepalive.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use quorumail_polling::next_poll;
use quorumail_proto::peer::{LaneFrames, LaneReplies, forward_reply, lane_frame, lane_reply};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::{Interval, MissedTickBehavior, interval_at, timeout};

use crate::machine::NodeId;
use crate::transport::wire::MAX_MESSAGE_BYTES;

/// The ALPN name of the peer stream (RFC 7301). A change of the framing or of [`Batch::payloads`] needs a new name.
pub const PEER_STREAM_PROTOCOL: &[u8] = b"quorumail-peer/1";

/// How long the other side may take to send its greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// How often each side sends a keepalive and checks for silence.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive intervals without a byte from the peer that end the stream. Counting intervals instead of measuring time
/// keeps a process that was itself suspended from blaming its peers.
const SILENT_INTERVALS: u32 = 4;
/// Payloads are copied into one write up to this size; one that does not fit is written on its own.
const WRITE_BUFFER_BYTES: usize = 128 << 10;
/// Size of a length prefix.
const LENGTH_BYTES: usize = size_of::<u32>();

/// An authenticated, ordered byte stream to another node of the cluster.
pub trait PeerConnection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> PeerConnection for T {}

/// The requests or replies that are sent together.
pub(crate) trait Batch: prost::Message + Default + 'static {
    /// The fields that can be large. Which fields are listed must not depend on their contents.
    fn payloads(&mut self) -> Vec<&mut Bytes>;
}

impl Batch for LaneFrames {
    fn payloads(&mut self) -> Vec<&mut Bytes> {
        let mut payloads = Vec::new();
        for frame in &mut self.frames {
            match &mut frame.request {
                Some(lane_frame::Request::Append(append) | lane_frame::Request::Heartbeat(append)) => {
                    payloads.extend(append.commands.iter_mut());
                }
                Some(lane_frame::Request::Forward(forward)) => payloads.push(&mut forward.payload),
                Some(lane_frame::Request::End(_)) | None => {}
            }
        }
        payloads
    }
}

impl Batch for LaneReplies {
    fn payloads(&mut self) -> Vec<&mut Bytes> {
        let mut payloads = Vec::new();
        for reply in &mut self.replies {
            if let Some(lane_reply::Answer::Forward(forward)) = &mut reply.answer
                && let Some(forward_reply::Outcome::Answer(answer)) = &mut forward.outcome
            {
                payloads.push(answer);
            }
        }
        payloads
    }
}

/// Checks that both sides agree on which node has accepted the connection. An address may belong to another node by
/// now, and its replies must not count for the previous one.
pub(crate) async fn greet(connection: &mut Box<dyn PeerConnection>, acceptor: NodeId) -> Result<(), String> {
    let exchange = async {
        connection.write_u64_le(acceptor).await?;
        connection.flush().await?;
        connection.read_u64_le().await
    };
    match timeout(GREETING_TIMEOUT, exchange).await {
        Ok(Ok(named)) if named == acceptor => Ok(()),
        Ok(Ok(named)) => {
            Err(format!("expected a stream to node {acceptor}, but the peer names node {named}"))
        }
        Ok(Err(error)) => Err(format!("failed to exchange greetings: {error}")),
        Err(_) => Err(format!("no greeting within {GREETING_TIMEOUT:?}")),
    }
}

/// The received batches. An error is the last item.
pub(crate) type Incoming<B> = BoxStream<'static, Result<B, String>>;

/// Sends batches and keepalives while it is polled. Resolves with the reason when the stream has ended.
pub(crate) type Sending = BoxFuture<'static, String>;

/// Starts the exchange of batches on a greeted connection, which is closed when both results are dropped.
pub(crate) fn start<In, Out, S>(connection: Box<dyn PeerConnection>, outgoing: S) -> (Incoming<In>, Sending)
where
    In: Batch,
    Out: Batch,
    S: Stream<Item = Out> + Send + Unpin + 'static,
{
    let (read, write) = tokio::io::split(connection);
    let activity = Arc::new(Activity::default());
    let reader = Reader { half: read, activity: activity.clone() };
    let writer = Writer { half: write, buffer: Vec::new(), activity: activity.clone() };
    let incoming = futures::stream::try_unfold(reader, |mut reader| async move {
        match reader.receive::<In>().await {
            Ok(batch) => Ok(Some((batch, reader))),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err("closed by the peer".to_owned())
            }
            Err(error) => Err(format!("failed to receive: {error}")),
        }
    });
    let sending = async move {
        tokio::select! {
            biased;
            sent = writer.run(outgoing) => match sent {
                Ok(()) => "closed by this node".to_owned(),
                Err(error) => format!("failed to send: {error}"),
            },
            () = activity.silence() => {
                format!("the peer was silent for {:?}", KEEPALIVE_INTERVAL * SILENT_INTERVALS)
            }
        }
    };
    (incoming.boxed(), sending.boxed())
}

fn keepalive_ticks() -> Interval {
    let mut ticks = interval_at(next_poll(KEEPALIVE_INTERVAL), KEEPALIVE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Tracks whether the peer is alive. Any received byte proves it, so a slow transfer is never taken for silence. While
/// this side applies back-pressure and does not read, a successful write counts instead.
#[derive(Default)]
struct Activity {
    progress: AtomicBool,
    reading: AtomicBool,
}

impl Activity {
    /// Resolves when there has been no progress for [`SILENT_INTERVALS`].
    async fn silence(&self) {
        let (mut ticks, mut silent) = (keepalive_ticks(), 0);
        while silent < SILENT_INTERVALS {
            ticks.tick().await;
            silent = if self.progress.swap(false, Relaxed) { 0 } else { silent + 1 };
        }
    }
}

/// The bytes that one batch may still take.
struct SizeLimit(usize);

impl SizeLimit {
    fn new() -> SizeLimit {
        SizeLimit(MAX_MESSAGE_BYTES)
    }

    /// Accounts for one part of the batch, and returns its length prefix.
    fn take(&mut self, length: usize) -> io::Result<u32> {
        match (self.0.checked_sub(length.saturating_add(LENGTH_BYTES)), u32::try_from(length)) {
            (Some(left), Ok(prefix)) => {
                self.0 = left;
                Ok(prefix)
            }
            _ => Err(io::Error::other(format!("a batch is larger than {MAX_MESSAGE_BYTES} bytes"))),
        }
    }
}

struct Reader {
    half: ReadHalf<Box<dyn PeerConnection>>,
    activity: Arc<Activity>,
}

impl Reader {
    async fn receive<B: Batch>(&mut self) -> io::Result<B> {
        self.activity.reading.store(true, Relaxed);
        let mut limit = SizeLimit::new();
        let message = self.part(&mut limit).await?;
        let mut batch = B::decode(message).map_err(io::Error::other)?;
        for payload in batch.payloads() {
            *payload = self.part(&mut limit).await?;
        }
        self.activity.reading.store(false, Relaxed);
        Ok(batch)
    }

    /// Reads a length and that many bytes. Small reads are cheap, because TLS buffers whole records.
    async fn part(&mut self, limit: &mut SizeLimit) -> io::Result<Bytes> {
        let length = self.half.read_u32_le().await? as usize;
        self.activity.progress.store(true, Relaxed);
        limit.take(length)?;
        let mut buffer = BytesMut::with_capacity(length).limit(length);
        while buffer.has_remaining_mut() {
            if self.half.read_buf(&mut buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.activity.progress.store(true, Relaxed);
        }
        Ok(buffer.into_inner().freeze())
    }
}

struct Writer {
    half: WriteHalf<Box<dyn PeerConnection>>,
    /// Empty between batches; kept for its capacity.
    buffer: Vec<u8>,
    activity: Arc<Activity>,
}

impl Writer {
    /// Sends batches until there are no more.
    async fn run<B, S>(mut self, mut batches: S) -> io::Result<()>
    where
        B: Batch,
        S: Stream<Item = B> + Unpin,
    {
        let mut ticks = keepalive_ticks();
        loop {
            let batch = tokio::select! {
                biased;
                batch = batches.next() => batch,
                _ = ticks.tick() => Some(B::default()),
            };
            let Some(batch) = batch else { return Ok(()) };
            self.send(batch).await?;
        }
    }

    async fn send<B: Batch>(&mut self, mut batch: B) -> io::Result<()> {
        let payloads: Vec<Bytes> = batch.payloads().into_iter().map(std::mem::take).collect();
        let (mut buffer, mut limit) = (std::mem::take(&mut self.buffer), SizeLimit::new());
        buffer.put_u32_le(limit.take(batch.encoded_len())?);
        batch.encode(&mut buffer).map_err(io::Error::other)?;
        for payload in payloads {
            buffer.put_u32_le(limit.take(payload.len())?);
            if buffer.len() + payload.len() <= WRITE_BUFFER_BYTES {
                buffer.extend_from_slice(&payload);
            } else {
                self.write(&buffer).await?;
                buffer.clear();
                self.write(&payload).await?;
            }
        }
        self.write(&buffer).await?;
        buffer.clear();
        self.buffer = buffer;
        self.half.flush().await
    }

    async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let written = self.half.write(bytes).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            bytes = &bytes[written..];
            if !self.activity.reading.load(Relaxed) {
                self.activity.progress.store(true, Relaxed);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "peer_stream_tests.rs"]
mod tests;
