//! Serves IMAP on a listener, with the accept loop of [`quorumail_listener::serve`].

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use async_trait::async_trait;
use quorumail_listener::{Accepted, Admission, ConnectionLimit, Gate, Handler, Listener};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use crate::{
    Backend, Closed, Config, Event, Limit, Observer,
    connection::Connection,
    session::{Session, Shared},
};

/// For a client that exceeds a connection limit.
const REFUSAL: &str = "* BYE [UNAVAILABLE] too many connections, try again later\r\n";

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
    listener: Listener,
    config: Arc<Config>,
    backend: Arc<dyn Backend>,
    shutdown: CancellationToken,
    observer: Arc<dyn Observer>,
) {
    assert!(!config.implicit_tls || config.tls.is_some(), "implicit TLS needs a certificate");
    let gate = Gate::new(config.limits.connections, config.limits.connections_per_address);
    let grace = config.limits.shutdown;
    let proxied_shared = Arc::new(Shared {
        config: Arc::new(Config { allow_plaintext_auth_from_loopback: false, ..Config::clone(&config) }),
        backend: backend.clone(),
        observer: observer.clone(),
    });
    let shared = Arc::new(Shared { config, backend, observer });
    let server = Server { shared, proxied_shared, shutdown: shutdown.clone() };
    quorumail_listener::serve(listener, gate, Arc::new(server), shutdown, grace).await;
}

struct Server {
    shared: Arc<Shared>,
    /// For a client behind a proxy, which is not on this machine, whatever its address.
    proxied_shared: Arc<Shared>,
    shutdown: CancellationToken,
}

#[async_trait]
impl Handler for Server {
    async fn session(&self, accepted: Accepted, admission: Admission) {
        let Accepted { stream, client, proxied, .. } = accepted;
        let shared = if proxied { &self.proxied_shared } else { &self.shared };
        session(stream, client.ip(), shared, self.shutdown.clone()).await;
        drop(admission);
    }

    fn refused(&self, _client: SocketAddr, limit: ConnectionLimit) -> &'static str {
        self.shared.observer.observe(Event::Refused(match limit {
            ConnectionLimit::Total => Limit::Connections,
            ConnectionLimit::PerAddress => Limit::ConnectionsPerAddress,
        }));
        if self.shared.config.implicit_tls { "" } else { REFUSAL }
    }

    fn aborted(&self) {
        self.shared.observer.observe(Event::Closed(Closed::Shutdown));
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
