//! The console's HTTPS server, bounded in connections and in time.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use ipnet::IpNet;
use parking_lot::Mutex;
use quorumail_desk::Desks;
use rustls::ServerConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::{router, throttle::network};

/// Connections at the same time; more wait to be accepted.
const MAX_CONNECTIONS: usize = 256;
/// Connections from one client that is not a trusted proxy; more are closed.
const MAX_CONNECTIONS_PER_CLIENT: usize = 96;
/// For the TLS handshake, for the head of a request, and between requests.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
/// A connection takes new requests for this long, and has the same time again to finish the last one.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(300);
/// Longest head of a request, in bytes.
const MAX_HEAD: usize = 32 << 10;
/// How long requests that are under way may take at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// Until the next try when no connection can be accepted, as without file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Options of the console.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Proxies whose `X-Forwarded-For` header names the client.
    pub trusted_proxies: Vec<IpNet>,
}

/// The other end of the TCP connection.
#[derive(Clone, Copy)]
pub(super) struct Peer(pub(super) IpAddr);

/// Serves the console of `desks` until `stop` is cancelled. Without `tls`, a proxy must provide HTTPS: browsers send the
/// console's cookies only over HTTPS.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    desks: Arc<dyn Desks>,
    settings: Settings,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let router = router::build(crate::routes::all(), desks, settings.clone());
    let (acceptor, clients) = (tls.map(TlsAcceptor::from), Clients::default());
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
        };
        let (stream, peer) = match accepted {
            Ok((stream, peer)) => (stream, quorumail_listener::canonical(peer)),
            Err(error) => {
                tracing::warn!(%error, "failed to accept a console connection; trying again");
                sleep(ACCEPT_RETRY_INTERVAL).await;
                continue;
            }
        };
        let (slot, open) = Slot::take(&clients, network(peer.ip()));
        if open > MAX_CONNECTIONS_PER_CLIENT
            && !settings.trusted_proxies.iter().any(|net| net.contains(&peer.ip()))
        {
            tracing::debug!(%peer, "closed a console connection: the client has too many");
            continue;
        }
        let serving = connection(stream, peer, acceptor.clone(), router.clone(), stop.clone());
        connections.spawn(async move {
            let _slot = slot;
            serving.await;
        });
    }
    drop(listener);
    let _ = timeout(SHUTDOWN_TIMEOUT, async { while connections.join_next().await.is_some() {} }).await;
    Ok(())
}

/// Open connections of each client.
type Clients = Arc<Mutex<HashMap<IpAddr, usize>>>;

/// Counts one connection until it is dropped.
struct Slot(Clients, IpAddr);

impl Slot {
    /// Also returns how many connections the client has now.
    fn take(clients: &Clients, client: IpAddr) -> (Self, usize) {
        let open = *clients.lock().entry(client).and_modify(|open| *open += 1).or_insert(1);
        (Self(Arc::clone(clients), client), open)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut clients = self.0.lock();
        if let Some(open @ 2..) = clients.remove(&self.1) {
            clients.insert(self.1, open - 1);
        }
    }
}

async fn connection(
    stream: TcpStream,
    peer: SocketAddr,
    acceptor: Option<TlsAcceptor>,
    router: Router,
    stop: CancellationToken,
) {
    let _ = stream.set_nodelay(true);
    let Some(acceptor) = acceptor else { return requests(stream, peer, router, stop).await };
    match timeout(CLIENT_TIMEOUT, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => requests(stream, peer, router, stop).await,
        Ok(Err(error)) => tracing::debug!(%peer, %error, "TLS handshake with a console client failed"),
        Err(_) => tracing::debug!(%peer, "TLS handshake with a console client timed out"),
    }
}

async fn requests<S>(stream: S, peer: SocketAddr, router: Router, stop: CancellationToken)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let router = TowerToHyperService::new(router);
    let service = hyper::service::service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(Peer(peer.ip()));
        hyper::service::Service::call(&router, request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(CLIENT_TIMEOUT).max_buf_size(MAX_HEAD);
    let mut served = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service));
    let result = match stop.run_until_cancelled(timeout(CONNECTION_LIFETIME, served.as_mut())).await {
        Some(Ok(result)) => result,
        _ => {
            served.as_mut().graceful_shutdown();
            timeout(CONNECTION_LIFETIME, served).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = result {
        tracing::debug!(%peer, %error, "a console connection ended early");
    }
}

#[cfg(test)]
mod tests {
    use quorumail_desk::Desk;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    struct NoDesks;

    #[async_trait::async_trait]
    impl Desks for NoDesks {
        async fn all(&self) -> Vec<Desk> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn without_a_desk_the_pages_say_how_to_create_one() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), CancellationToken::new());
        let server =
            tokio::spawn(serve(listener, None, Arc::new(NoDesks), Settings::default(), stop.clone()));
        for (path, status, text) in [
            ("/", "503", "kind: SupportDesk"),
            ("/login", "503", "kind: SupportDesk"),
            ("/status/", "503", "kind: SupportDesk"),
            ("/assets/console.css", "200", "text/css"),
            ("/audit?actor=a", "303", "location: /audit/?actor=a"),
            ("/nothing", "404", "content-security-policy"),
        ] {
            let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
            let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            stream.read_to_string(&mut response).await.unwrap();
            assert!(response[9..].starts_with(status) && response.contains(text), "{path}: {response}");
        }
        stop.cancel();
        server.await.unwrap().unwrap();
    }
}
