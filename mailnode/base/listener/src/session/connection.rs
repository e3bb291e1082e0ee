//! One client's connection: bounded buffers in both directions, deadlines, TLS and the state of its login.

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::{Closed, Config, Event, LoginFailure};
use crate::pipelining::Pipelined;

/// Bytes of a command line. RFC 5034 4 asks for room for any SASL response of the mechanisms on offer.
pub const MAX_LINE: usize = 8 * 1024;
/// Bytes of one read.
const READ_BYTES: usize = 4 * 1024;
/// Bytes of output that are gathered before they are written, and that TLS buffers: one record (RFC 8446 5.1).
const WRITE_BYTES: usize = 16 * 1024;
/// Unsent bytes in the kernel's buffer, which counts against a container's memory limit.
const UNSENT_LIMIT: u32 = 64 * 1024;
/// For the last line and the TLS shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for S {}

/// A client's connection. Output is gathered, and written before the next wait for input, so pipelined commands get
/// their responses together.
pub struct Connection {
    stream: Box<dyn Stream>,
    remote: IpAddr,
    config: Arc<Config>,
    input: BytesMut,
    pipelined: Pipelined,
    output: Vec<u8>,
    /// Whether a write failed. A part of the output is lost then, so nothing may follow it.
    broken: bool,
    login_deadline: Instant,
    shutdown: CancellationToken,
    /// Set at the login, and cancelled when its password is replaced.
    revocation: Option<CancellationToken>,
    auth_failures: u32,
    errors: u32,
}

impl Connection {
    pub(super) fn new(
        stream: TcpStream,
        remote: IpAddr,
        config: Arc<Config>,
        shutdown: CancellationToken,
    ) -> Self {
        // Both only tune the socket.
        let _ = stream.set_nodelay(true);
        let _ = quorumail_os::limit_unsent(&stream, UNSENT_LIMIT);
        Self {
            stream: Box::new(stream),
            remote,
            login_deadline: Instant::now() + config.limits.login,
            config,
            input: BytesMut::new(),
            pipelined: Pipelined::default(),
            output: Vec::new(),
            broken: false,
            shutdown,
            revocation: None,
            auth_failures: 0,
            errors: 0,
        }
    }

    /// The client's address, from the PROXY header if there was one.
    pub fn remote(&self) -> IpAddr {
        self.remote
    }

    /// The time limit for one call of the backend.
    pub fn backend_timeout(&self) -> Duration {
        self.config.limits.backend
    }

    /// The scope of the commands that have been received. It ends when more input is read.
    pub fn pipelined(&mut self) -> &mut Pipelined {
        &mut self.pipelined
    }

    /// Writes the pending output and performs the TLS handshake.
    pub async fn start_tls(&mut self) -> Result<(), Closed> {
        self.flush().await?;
        // Plaintext that follows STARTTLS may have been injected (RFC 5804 2.2).
        self.input.clear();
        let plain = std::mem::replace(&mut self.stream, Box::new(tokio::io::empty()));
        let handshake = TlsAcceptor::from(Arc::clone(&self.config.tls)).accept(plain);
        let outcome = self.shutdown.run_until_cancelled(timeout_at(self.login_deadline, handshake)).await;
        let outcome = outcome.ok_or(Closed::Shutdown)?.map_err(|_| Closed::TimedOut)?;
        let mut stream = outcome.map_err(|_| Closed::Handshake)?;
        stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES));
        self.stream = Box::new(stream);
        Ok(())
    }

    /// Runs a login attempt, which returns the account and the token that revokes its session. A failure is delayed,
    /// and too many end the session.
    pub async fn log_in<A>(
        &mut self,
        attempt: impl Future<Output = Result<(A, CancellationToken), LoginFailure>>,
    ) -> Result<Result<A, LoginFailure>, Closed> {
        let outcome =
            timeout(self.backend_timeout(), attempt).await.unwrap_or(Err(LoginFailure::Unavailable));
        let failure = match outcome {
            Ok((account, revocation)) => {
                self.config.observer.observe(Event::Login(Ok(())));
                self.revocation = Some(revocation);
                return Ok(Ok(account));
            }
            Err(failure) => failure,
        };
        self.config.observer.observe(Event::Login(Err(failure)));
        sleep(self.config.limits.auth_delay).await;
        self.auth_failures += 1;
        if self.auth_failures >= self.config.limits.auth_failures {
            return Err(Closed::AuthFailures);
        }
        Ok(Err(failure))
    }

    /// Counts a command that was understood and answered.
    pub async fn finish_command(&mut self, name: &'static str, ok: bool) -> Result<(), Closed> {
        self.errors = 0;
        self.config.observer.observe(Event::Command { name, ok });
        self.flush_when_full().await
    }

    /// Counts a command that was not understood. Too many in a row end the session.
    pub fn invalid_command(&mut self) -> Result<(), Closed> {
        self.config.observer.observe(Event::Command { name: "invalid", ok: false });
        self.errors += 1;
        if self.errors >= self.config.limits.errors { Err(Closed::Errors) } else { Ok(()) }
    }

    /// The next line, without its CRLF or LF.
    pub async fn read_line(&mut self) -> Result<Bytes, Closed> {
        // Also before commands that are already buffered.
        if self.revocation.as_ref().is_some_and(CancellationToken::is_cancelled) {
            return Err(Closed::Revoked);
        }
        let (deadline, mut searched) = (self.deadline(), 0);
        loop {
            let end = self.input[searched..].iter().position(|byte| *byte == b'\n').map(|at| searched + at);
            if end.unwrap_or(self.input.len()) > MAX_LINE {
                return Err(Closed::TooLong);
            }
            if let Some(end) = end {
                let line = self.input.split_to(end + 1).freeze();
                return Ok(line.slice(..end - usize::from(line.ends_with(b"\r\n"))));
            }
            searched = self.input.len();
            self.fill(deadline).await?;
        }
    }

    /// Reads `length` bytes, and passes them to `receive` piece by piece.
    pub async fn read_bytes(
        &mut self,
        mut length: usize,
        mut receive: impl FnMut(&[u8]),
    ) -> Result<(), Closed> {
        let deadline = self.deadline();
        while length > 0 {
            if self.input.is_empty() {
                self.fill(deadline).await?;
            }
            let piece = self.input.split_to(length.min(self.input.len()));
            length -= piece.len();
            receive(&piece);
        }
        Ok(())
    }

    fn deadline(&self) -> Instant {
        if self.revocation.is_some() { Instant::now() + self.config.limits.idle } else { self.login_deadline }
    }

    async fn fill(&mut self, deadline: Instant) -> Result<(), Closed> {
        self.pipelined.end();
        self.flush().await?;
        // An idle connection keeps no output buffer.
        self.output = Vec::new();
        // A timeout does not fire while input keeps arriving.
        if Instant::now() >= deadline {
            return Err(Closed::TimedOut);
        }
        let revocation = self.revocation.clone().unwrap_or_default();
        self.input.reserve(READ_BYTES);
        let mut limited = (&mut self.stream).take(READ_BYTES as u64);
        tokio::select! {
            biased;
            () = self.shutdown.cancelled() => Err(Closed::Shutdown),
            () = revocation.cancelled() => Err(Closed::Revoked),
            read = timeout_at(deadline, limited.read_buf(&mut self.input)) => match read {
                Ok(Ok(1..)) => Ok(()),
                Ok(_) => Err(Closed::Lost),
                Err(_) => Err(Closed::TimedOut),
            },
        }
    }

    /// The pending output. Call [`Connection::flush_when_full`] while adding much to it.
    pub fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Adds a line and its CRLF to the output.
    pub fn put_line(&mut self, line: &str) {
        self.output.extend_from_slice(line.as_bytes());
        self.output.extend_from_slice(b"\r\n");
    }

    /// Writes once enough output has been gathered. This is the back-pressure of long responses.
    pub async fn flush_when_full(&mut self) -> Result<(), Closed> {
        if self.output.len() >= WRITE_BYTES { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<(), Closed> {
        if self.output.is_empty() {
            return Ok(());
        }
        self.broken = true;
        let write = async {
            self.stream.write_all(&self.output).await?;
            self.stream.flush().await
        };
        timeout(self.config.limits.write, write)
            .await
            .map_err(|_| Closed::TimedOut)?
            .map_err(|_| Closed::Lost)?;
        self.broken = false;
        self.output.clear();
        Ok(())
    }

    /// Writes the rest of the output and the last line, and shuts down, as far as the client cooperates.
    pub(super) async fn close(&mut self, farewell: Option<String>) {
        if self.broken {
            return;
        }
        self.output.extend_from_slice(farewell.unwrap_or_default().as_bytes());
        let close = async {
            if self.flush().await.is_ok() && self.stream.shutdown().await.is_ok() {
                // Closing with unread input resets the connection, and the client could lose the last line.
                let _ = tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await;
            }
        };
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }
}
