//! The thin asynchronous driver: a stream with a framer on one side and an answer in the making on the other.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use quorumail_listener::pipelining::Pipelined;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

use crate::{
    Closed,
    codec::{Framer, Input, READ_LITERAL},
    compression::{self, Inflater},
    config::TlsSource,
    response::Out,
};

/// Octets of an answer that are gathered before they are written.
const WRITE_FROM: usize = 32 * 1024;
/// How long responses are gathered while pipelined commands run. Hundreds of APPENDs can be buffered, and a client that
/// receives nothing gives up: mbsync does so after 20 seconds.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Octets that are compressed before other tasks get their turn.
const COMPRESS_AT_ONCE: usize = 2 * WRITE_FROM;
/// Octets that TLS buffers for a slow client: one record (RFC 8446 5.1).
const TLS_BUFFER: usize = 16 * 1024;
/// Unsent octets in the kernel's buffer of a socket. That buffer counts against a container's memory limit, and would
/// otherwise grow to megabytes for each slow client.
const UNSENT_LIMIT: u32 = 64 * 1024;

const REVOKED: &str = "* BYE the account or its password was changed; log in again";

/// Plain or under TLS.
pub(crate) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    /// While a handshake runs.
    Between,
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Between => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Between => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Self::Between => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Self::Between => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Between => Poll::Ready(Ok(())),
        }
    }
}

async fn write_all(stream: &mut Stream, mut part: impl Buf, limit: Duration) -> Result<(), Closed> {
    let written = timeout(limit, stream.write_all_buf(&mut part)).await;
    written.map_err(|_| Closed::TimedOut)?.map_err(|_| Closed::Lost)
}

/// One client.
pub(crate) struct Connection {
    stream: Stream,
    pub(crate) framer: Framer,
    pub(crate) out: Out,
    pub(crate) pipelined: Pipelined,
    /// After COMPRESS, which applies to both directions.
    inflater: Option<Box<Inflater>>,
    write: Duration,
    /// Whether a write failed. A part of the output is lost then, so nothing may follow it.
    broken: bool,
    /// When the output was last written.
    flushed: Instant,
    shutdown: CancellationToken,
    /// Cancelled when the password of the login is replaced.
    pub(crate) revoked: CancellationToken,
}

impl Connection {
    pub(crate) fn new(
        stream: TcpStream,
        max_message: usize,
        write: Duration,
        shutdown: CancellationToken,
    ) -> Self {
        // Without it the connection only takes more memory.
        let _ = quorumail_os::limit_unsent(&stream, UNSENT_LIMIT);
        let framer = Framer::streaming(max_message as u64);
        let revoked = CancellationToken::new();
        Self {
            stream: Stream::Plain(stream),
            framer,
            out: Out::default(),
            pipelined: Pipelined::default(),
            inflater: None,
            write,
            broken: false,
            flushed: Instant::now(),
            shutdown,
            revoked,
        }
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(self.stream, Stream::Tls(_))
    }

    /// Goes over to TLS.
    pub(crate) async fn start_tls(&mut self, source: &dyn TlsSource, limit: Duration) -> Result<(), Closed> {
        let Stream::Plain(plain) = std::mem::replace(&mut self.stream, Stream::Between) else {
            return Err(Closed::Handshake);
        };
        // Boxed, so that a session's task does not keep its space.
        let handshake = Box::pin(TlsAcceptor::from(source.current()).accept(plain));
        let mut stream =
            timeout(limit, handshake).await.map_err(|_| Closed::TimedOut)?.map_err(|_| Closed::Handshake)?;
        stream.get_mut().1.set_buffer_limit(Some(TLS_BUFFER));
        self.stream = Stream::Tls(Box::new(stream));
        Ok(())
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.inflater.is_some()
    }

    /// Compresses everything after the output at hand and the command just read. RFC 4978 3.
    pub(crate) async fn start_compression(&mut self, max_message: usize) -> Result<(), Closed> {
        self.flush().await?;
        let received = self.framer.buffer().split();
        self.inflater = Some(Box::new(Inflater::new(received, max_message)));
        Ok(())
    }

    /// Called when a command has been executed.
    pub(crate) fn command_completed(&mut self) {
        if let Some(inflater) = &mut self.inflater {
            inflater.command_completed();
        }
    }

    /// Writes all of the answer at hand. A client that does not read for too long is given up.
    pub(crate) async fn flush(&mut self) -> Result<(), Closed> {
        if self.is_compressed() {
            self.write_compressed().await.inspect_err(|_| self.broken = true)?;
        }
        while !self.out.is_empty() {
            let part = Buf::take(&mut self.out, 2 * WRITE_FROM);
            let written = write_all(&mut self.stream, part, self.write).await;
            written.inspect_err(|_| self.broken = true)?;
        }
        let flushed = timeout(self.write, self.stream.flush()).await;
        self.flushed = Instant::now();
        flushed.map_err(|_| Closed::TimedOut)?.map_err(|_| Closed::Lost)
    }

    async fn write_compressed(&mut self) -> Result<(), Closed> {
        let mut piece = Bytes::new();
        while !piece.is_empty() || !self.out.is_empty() {
            // Pieces are gathered, because each is compressed without reference to the one before.
            let mut plain = Vec::with_capacity((piece.len() + self.out.len()).min(COMPRESS_AT_ONCE));
            while plain.len() < COMPRESS_AT_ONCE {
                if piece.is_empty() {
                    let Some(next) = self.out.next_piece() else { break };
                    piece = next;
                }
                plain.extend_from_slice(&piece.split_to(piece.len().min(COMPRESS_AT_ONCE - plain.len())));
            }
            let compressed = compression::deflate(&plain).map_err(|_| Closed::Lost)?;
            drop(plain);
            write_all(&mut self.stream, &compressed[..], self.write).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Writes when enough has been gathered: this is the back-pressure of long answers.
    pub(crate) async fn flush_when_full(&mut self) -> Result<(), Closed> {
        if self.out.len() >= WRITE_FROM { self.flush().await } else { Ok(()) }
    }

    /// The next command, or why there is none. Writes what waits before it waits.
    pub(crate) async fn next_input(&mut self, until: Instant) -> Result<Input, Closed> {
        if self.flushed.elapsed() >= FLUSH_INTERVAL {
            self.flush().await?;
        }
        loop {
            // Also before commands that are already buffered.
            if self.revoked.is_cancelled() {
                self.out.line(REVOKED);
                return Err(Closed::Ended);
            }
            if let Some(input) = self.framer.next_input() {
                return Ok(input);
            }
            self.flush().await?;
            self.read(until).await?;
        }
    }

    /// The next line that is no command.
    pub(crate) async fn next_line(&mut self, until: Instant) -> Result<Result<Bytes, &'static str>, Closed> {
        loop {
            if let Some(line) = self.framer.next_line() {
                return Ok(line);
            }
            self.flush().await?;
            self.read(until).await?;
        }
    }

    /// The next piece of a literal of which `left` octets remain.
    pub(crate) async fn read_literal(&mut self, left: usize, until: Instant) -> Result<Bytes, Closed> {
        if self.framer.buffer().is_empty() {
            self.read_up_to(READ_LITERAL, until).await?;
        }
        let buffer = self.framer.buffer();
        Ok(buffer.split_to(left.min(buffer.len())).freeze())
    }

    /// Reads a piece. Can be cancelled without losing anything.
    pub(crate) async fn read(&mut self, until: Instant) -> Result<(), Closed> {
        // The wait may be long: buffers that the last command has grown are not kept.
        self.out.release();
        if self.framer.buffer().is_empty() {
            *self.framer.buffer() = BytesMut::new();
        }
        self.read_up_to(self.framer.read_at_once(), until).await
    }

    async fn read_up_to(&mut self, at_once: usize, until: Instant) -> Result<(), Closed> {
        while let Some(inflater) = &mut self.inflater {
            // Little input can be much work.
            tokio::task::yield_now().await;
            match inflater.inflate(self.framer.buffer(), at_once) {
                Ok(0) => self.receive(at_once, until).await?,
                Ok(_) => return Ok(()),
                Err(error) => {
                    self.out.line(&format!("* BYE {error}"));
                    return Err(Closed::Ended);
                }
            }
        }
        self.receive(at_once, until).await
    }

    /// Reads from the stream, for the inflater if there is one, or else for the framer.
    async fn receive(&mut self, at_once: usize, until: Instant) -> Result<(), Closed> {
        self.pipelined.end();
        // A timeout only ends a read that waits, and endless input need not amount to a command.
        if Instant::now() >= until {
            return Err(Closed::TimedOut);
        }
        let buffer = match &mut self.inflater {
            Some(inflater) => &mut inflater.input,
            None => self.framer.buffer(),
        };
        buffer.reserve(at_once);
        let mut limited = (&mut self.stream).take(at_once as u64);
        tokio::select! {
            biased;
            () = self.shutdown.cancelled() => Err(Closed::Shutdown),
            () = self.revoked.cancelled() => {
                self.out.line(REVOKED);
                Err(Closed::Ended)
            }
            read = timeout_at(until, limited.read_buf(buffer)) => match read {
                Err(_) => Err(Closed::TimedOut),
                Ok(Ok(1..)) => Ok(()),
                Ok(Ok(0) | Err(_)) => Err(Closed::Lost),
            },
        }
    }

    /// Says the last words and closes in an orderly way, as far as the client goes along.
    pub(crate) async fn close(&mut self) {
        /// The client is told why it is closed, but nobody waits long for it to listen.
        const LAST_WORDS: Duration = Duration::from_secs(2);
        let _ = timeout(LAST_WORDS, async {
            if !self.broken && self.flush().await.is_ok() {
                let _ = self.stream.shutdown().await;
            }
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_response_does_not_wait_for_all_pipelined_commands() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, limit) = (listener.accept().await.unwrap().0, Duration::from_secs(30));
        let mut connection = Connection::new(stream, 1024, limit, CancellationToken::new());
        connection.framer.buffer().extend_from_slice(b"a NOOP\r\nb NOOP\r\n");
        assert!(connection.next_input(Instant::now() + limit).await.is_ok());

        // The first command was slow.
        connection.flushed -= FLUSH_INTERVAL;
        connection.out.line("a OK");
        assert!(connection.next_input(Instant::now() + limit).await.is_ok());

        let mut response = [0; 6];
        timeout(limit, client.read_exact(&mut response)).await.unwrap().unwrap();
        assert_eq!(&response, b"a OK\r\n");
    }
}
