//! The listener: takes connections within its limits, runs a session for each, and stops in an orderly way.

use std::{net::IpAddr, sync::Arc, time::Duration};

use quorumail_listener::{Accepted, ConnectionLimit, Gate, Listener};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    Backend, Closed, Config, Event, Limit, Observer,
    connection::Connection,
    session::{Session, Shared},
};

/// After a failed accept (out of file descriptors, mostly): time to let some go.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Clients that are told at the same time why they are turned away.
const REFUSALS: usize = 100;
/// Time for a client that is turned away to read why.
const REFUSAL: Duration = Duration::from_secs(1);

/// Serves clients of `listener` until `shutdown`, and then until the sessions have ended or the limit for that is
/// over.
///
/// # Panics
/// When the configuration wants implicit TLS and has no certificate.
pub async fn serve(
    listener: TcpListener,
    config: Arc<Config>,
    backend: Arc<dyn Backend>,
    shutdown: CancellationToken,
    observer: Arc<dyn Observer>,
) {
    serve_listener(listener.into(), config, backend, shutdown, observer).await;
}

/// Like [`serve`], for a listener that may trust PROXY headers.
///
/// # Panics
/// When the configuration has implicit TLS but no certificate.
pub async fn serve_listener(
    mut listener: Listener,
    config: Arc<Config>,
    backend: Arc<dyn Backend>,
    shutdown: CancellationToken,
    observer: Arc<dyn Observer>,
) {
    assert!(!config.implicit_tls || config.tls.is_some(), "implicit TLS needs a certificate");
    let gate = Gate::new(config.limits.connections, config.limits.connections_per_address);
    let sessions = TaskTracker::new();
    let refusals = Arc::new(Semaphore::new(REFUSALS));
    let force = CancellationToken::new();
    // A client behind a proxy is not on this machine, whatever its address.
    let proxied_shared = Arc::new(Shared {
        config: Arc::new(Config { allow_plaintext_auth_from_loopback: false, ..Config::clone(&config) }),
        backend: backend.clone(),
        observer: observer.clone(),
    });
    let shared = Arc::new(Shared { config, backend, observer });
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        let Ok(Accepted { stream, client, proxied, .. }) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let remote = client.ip();
        let shared = if proxied { &proxied_shared } else { &shared };
        match gate.enter(remote) {
            Ok(place) => {
                let (shared, shutdown, force) = (shared.clone(), shutdown.clone(), force.clone());
                sessions.spawn(async move {
                    let _place = place;
                    tokio::select! {
                        biased;
                        () = force.cancelled() => shared.observer.observe(Event::Closed(Closed::Shutdown)),
                        () = session(stream, remote, &shared, shutdown) => {}
                    }
                });
            }
            Err(limit) => {
                shared.observer.observe(Event::Refused(match limit {
                    ConnectionLimit::Total => Limit::Connections,
                    ConnectionLimit::PerAddress => Limit::ConnectionsPerAddress,
                }));
                refuse(stream, &shared.config, &refusals);
            }
        }
    }
    drop(listener);
    sessions.close();
    if timeout(shared.config.limits.shutdown, sessions.wait()).await.is_err() {
        force.cancel();
        sessions.wait().await;
    }
}

async fn session(stream: TcpStream, remote: IpAddr, shared: &Arc<Shared>, shutdown: CancellationToken) {
    let config = &shared.config;
    shared.observer.observe(Event::Opened);
    // Answers are written as a whole, so that waiting for more to send only delays them.
    let _ = stream.set_nodelay(true);
    let mut connection = Connection::new(stream, config.max_message_size, config.limits.write, shutdown);
    if shared.backend.token_discovery_url().is_some() {
        connection.framer.allow_tokens();
    }
    let mut ready = Ok(());
    if let (true, Some(tls)) = (config.implicit_tls, &config.tls) {
        ready = connection.start_tls(tls.as_ref(), config.limits.handshake).await;
        if ready.is_ok() {
            shared.observer.observe(Event::Tls);
        }
    }
    let closed = match ready {
        Ok(()) => Session::new(connection, remote, shared.clone()).run().await,
        Err(closed) => closed,
    };
    shared.observer.observe(Event::Closed(closed));
}

/// Tells a client why it is not taken, without making anybody wait. Under implicit TLS, and when many are being told,
/// it is just closed.
fn refuse(mut stream: TcpStream, config: &Config, refusals: &Arc<Semaphore>) {
    let Ok(permit) = refusals.clone().try_acquire_owned() else { return };
    if config.implicit_tls {
        return;
    }
    tokio::spawn(async move {
        let _permit = permit;
        let told = stream.write_all(b"* BYE [UNAVAILABLE] too many connections, try again later\r\n");
        let _ = timeout(REFUSAL, told).await;
    });
}
