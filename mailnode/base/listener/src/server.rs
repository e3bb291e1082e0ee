//! The accept loop of the mail protocols: connection limits, a task for each session, and graceful shutdown.

use std::{
    io::{self, Write as _},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use tokio::{
    task::{JoinError, JoinSet},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{Accepted, Admission, ConnectionLimit, Gate, Listener};

/// Pause after a failed accept, which mostly means that file descriptors have run out.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A protocol's part in [`serve`]. No method may block.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Serves one client, who counts against the limits until `admission` is dropped.
    async fn session(&self, accepted: Accepted, admission: Admission);

    /// A client exceeds a limit. Returns the line to send before closing, with its CRLF; empty under implicit TLS.
    fn refused(&self, client: SocketAddr, limit: ConnectionLimit) -> &'static str;

    /// A session was aborted: it outlasted the grace period of a shutdown, or the future of [`serve`] was dropped.
    fn aborted(&self) {}

    /// The grace period of a shutdown has ended, and sessions are still running.
    fn grace_expired(&self) {}

    /// A session panicked. The others continue.
    fn panicked(&self, _error: &JoinError) {}

    /// accept(2) failed. It is retried after a pause.
    fn accept_failed(&self, _error: &io::Error) {}
}

/// Serves the clients that `gate` admits until `shutdown`. Then closes the socket, gives the sessions `grace` to end,
/// and aborts the rest. Dropping the future aborts all sessions.
pub async fn serve(
    mut listener: Listener,
    gate: Arc<Gate>,
    handler: Arc<dyn Handler>,
    shutdown: CancellationToken,
    grace: Duration,
) {
    let mut sessions = JoinSet::<()>::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            Some(ended) = sessions.join_next() => {
                if let Err(error) = ended {
                    handler.panicked(&error);
                }
                continue;
            }
            accepted = listener.accept() => accepted,
        };
        let accepted = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                handler.accept_failed(&error);
                sleep(ACCEPT_RETRY_INTERVAL).await;
                continue;
            }
        };
        match gate.enter(accepted.client.ip()) {
            Ok(admission) => {
                let handler = Arc::clone(&handler);
                sessions.spawn(async move {
                    let mut guard = AbortGuard { handler: &*handler, is_finished: false };
                    handler.session(accepted, admission).await;
                    guard.finish();
                });
            }
            Err(limit) => {
                let line = handler.refused(accepted.client, limit);
                // A refusal costs no task: the socket is non-blocking, and one line fits into its empty buffer.
                let _ = accepted.stream.into_std().and_then(|mut stream| stream.write_all(line.as_bytes()));
            }
        }
    }
    drop(listener);
    let all_ended = async { while sessions.join_next().await.is_some() {} };
    if timeout(grace, all_ended).await.is_err() {
        handler.grace_expired();
        sessions.shutdown().await;
    }
}

/// Calls [`Handler::aborted`] if a session's task is dropped before its end.
struct AbortGuard<'a> {
    handler: &'a dyn Handler,
    is_finished: bool,
}

impl AbortGuard<'_> {
    fn finish(&mut self) {
        self.is_finished = true;
    }
}

impl Drop for AbortGuard<'_> {
    fn drop(&mut self) {
        if !self.is_finished && !std::thread::panicking() {
            self.handler.aborted();
        }
    }
}
