//! Disconnects clients that send a request body or read a response too slowly, however long the transfer is.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

/// The time that a client earns with each byte: it must transfer about 1 KB a second on average.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);
/// How long a closing connection waits for the client to close too.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits the time that a transfer in one direction waits for the client. Time that the node takes does not count.
struct MinimumRate {
    max_credit: Duration,
    /// How long the next wait may last.
    credit: Duration,
    /// Fires when the current wait has used up the credit.
    waiting: Option<Pin<Box<Sleep>>>,
}

impl MinimumRate {
    fn new(max_credit: Duration) -> Self {
        Self { max_credit, credit: max_credit, waiting: None }
    }

    /// The transfer is blocked. Ready with an error once it has been for too long.
    fn poll_blocked<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        let credit = self.credit;
        ready!(self.waiting.get_or_insert_with(|| Box::pin(sleep(credit))).as_mut().poll(context));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client is too slow")))
    }

    fn advance(&mut self, bytes: usize) {
        if let Some(timer) = self.waiting.take() {
            self.credit = timer.deadline().saturating_duration_since(Instant::now());
        }
        let earned = TIME_PER_BYTE.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX));
        self.credit = self.max_credit.min(self.credit + earned);
    }

    fn account(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let Poll::Ready(written) = written else { return self.poll_blocked(context) };
        Poll::Ready(written.inspect(|bytes| self.advance(*bytes)))
    }
}

/// A request body that fails if the client sends it too slowly.
pub(crate) struct RequestBody {
    body: Incoming,
    rate: MinimumRate,
}

impl RequestBody {
    pub(crate) fn new(body: Incoming, stall_timeout: Duration) -> Self {
        Self { body, rate: MinimumRate::new(stall_timeout) }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match Pin::new(&mut self.body).poll_frame(context) {
            Poll::Pending => self.rate.poll_blocked(context).map(Some),
            Poll::Ready(Some(Ok(frame))) => {
                self.rate.advance(frame.data_ref().map_or(0, Bytes::len));
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(Some(Err(error))) => Poll::Ready(Some(Err(io::Error::other(error)))),
            Poll::Ready(None) => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A connection whose writes fail if the client reads too slowly.
pub(crate) struct Socket {
    stream: TcpStream,
    rate: MinimumRate,
    /// Set once the sending side is closed.
    linger: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream, stall_timeout: Duration) -> Self {
        Self { stream, rate: MinimumRate::new(stall_timeout), linger: None }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.rate.account(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.rate.account(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// RFC 9112 9.6: closing with unread input resets the connection, and the client would lose the response that
    /// refuses its request. So input is discarded for a while.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, linger, .. } = self.get_mut();
        if linger.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
        }
        let timer = linger.get_or_insert_with(|| Box::pin(sleep(LINGER_TIMEOUT)));
        let mut discarded = [0; 16 << 10];
        while timer.as_mut().poll(context).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            let read = ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}
