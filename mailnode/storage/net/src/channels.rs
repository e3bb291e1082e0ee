//! Connections between nodes over mutual TLS: gRPC channels and peer streams to other nodes, and the connections that a
//! service accepts. ALPN selects the protocol of each connection to the peer port.
//!
//! Each new connection takes the certificates as they are then, so renewed ones are used without a restart. Both
//! sides know each other by role and not by address: addresses of pods change, and the authority signs only for this
//! cluster (see [`crate::identity`]).

use std::{future::Future, io, net::SocketAddr, pin::Pin, sync::Arc, task, time::Duration};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use quorumail_consensus::{ConnectError, LaneTransport, PEER_STREAM_PROTOCOL, Peer, PeerConnection};
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{
    codegen::{Service, http::Uri},
    transport::{Channel, Endpoint},
};

use crate::{
    buffered::Buffered,
    certificate_time::is_conflict_of_peer,
    identity::{self, NODE_NAME, Role},
    tls::InternalTls,
};

/// For a client to finish its TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Handshakes at a time at one service; further clients wait in the listen backlog.
const MAX_HANDSHAKES: usize = 64;
/// Connections that wait to be served.
const ACCEPTED: usize = 16;
/// A peer that is silent this long is asked, so that a dead connection is found.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// For the answer to it.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// HTTP/2 flow control: enough for a few large messages on the way, so that they do not stop heartbeats.
const STREAM_WINDOW: u32 = 8 * 1024 * 1024;
/// All streams of a connection.
const CONNECTION_WINDOW: u32 = 32 * 1024 * 1024;
/// After a failed accept (no file descriptors left, as a rule).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An address that cannot be made into a channel.
#[derive(Debug, thiserror::Error)]
#[error("{address:?} is not a valid peer address")]
pub struct BadAddress {
    address: String,
}

/// A channel to the admin port of a node; connects when it is used, and again when the connection is lost.
pub fn channel(tls: &Arc<InternalTls>, address: &str) -> Result<Channel, BadAddress> {
    let (tls, address) = (Arc::clone(tls), address.to_owned());
    channel_from(Connector { tls, config: InternalTls::client, address, established: None })
}

fn channel_from(connector: Connector) -> Result<Channel, BadAddress> {
    let bad = || BadAddress { address: connector.address.clone() };
    let endpoint = Endpoint::from_shared(format!("http://{}", connector.address)).map_err(|_| bad())?;
    Ok(quorumail_consensus::endpoint(endpoint).connect_with_connector_lazy(connector))
}

fn peer_channel(
    tls: Arc<InternalTls>,
    address: String,
    established: Option<client::TlsStream<Buffered>>,
) -> Result<Channel, BadAddress> {
    channel_from(Connector { tls, config: InternalTls::peer_grpc_client, address, established })
}

/// The name of the protocol ends with the history, if there is one.
fn is_peer_stream(protocol: Option<&[u8]>) -> bool {
    protocol.is_some_and(|name| name.starts_with(PEER_STREAM_PROTOCOL))
}

/// How consensus reaches its peers.
pub struct PeerConnector(pub Arc<InternalTls>);

impl quorumail_consensus::Connector for PeerConnector {
    fn channel(&self, peer: &Peer) -> Result<Channel, ConnectError> {
        let failed = |error: BadAddress| ConnectError { node: peer.id, reason: error.to_string() };
        peer_channel(Arc::clone(&self.0), peer.address.clone(), None).map_err(failed)
    }

    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<LaneTransport, ConnectError>> {
        let (tls, node, address) = (Arc::clone(&self.0), peer.id, peer.address.clone());
        Box::pin(async move {
            negotiate(tls, address).await.map_err(|error| ConnectError { node, reason: error.to_string() })
        })
    }
}

/// Offers the peer stream. If the peer selects HTTP/2, the same connection is used for gRPC.
async fn negotiate(tls: Arc<InternalTls>, address: String) -> io::Result<LaneTransport> {
    let stream = dial(&tls, tls.peer_client(), &address).await?;
    if is_peer_stream(stream.get_ref().1.alpn_protocol()) {
        return Ok(LaneTransport::Stream(Box::new(stream)));
    }
    peer_channel(tls, address, Some(stream)).map(LaneTransport::Grpc).map_err(io::Error::other)
}

/// Opens the connections of a channel.
struct Connector {
    tls: Arc<InternalTls>,
    config: fn(&InternalTls) -> Arc<ClientConfig>,
    address: String,
    /// Used instead of the first new connection.
    established: Option<client::TlsStream<Buffered>>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<client::TlsStream<Buffered>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> task::Poll<io::Result<()>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (tls, config, address, established) =
            (Arc::clone(&self.tls), self.config, self.address.clone(), self.established.take());
        Box::pin(async move {
            match established {
                Some(stream) => Ok(TokioIo::new(stream)),
                None => dial(&tls, config(&tls), &address).await.map(TokioIo::new),
            }
        })
    }
}

/// Connects to a node and verifies its certificate.
async fn dial(
    tls: &InternalTls,
    config: Arc<ClientConfig>,
    address: &str,
) -> io::Result<client::TlsStream<Buffered>> {
    let stream = TcpStream::connect(&*tls.hosts.find(address).await?).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(NODE_NAME).expect("the name of nodes is a DNS name");
    let connected = TlsConnector::from(config).connect(name, Buffered::new(stream)).await;
    if let Err(error) = &connected
        && let Some(conflict) = tls.clock_conflicts().note_outgoing(error)
    {
        // Once for all peers.
        if tls.refusals.is_news(conflict) {
            tracing::warn!(address, %error, "{conflict}");
        }
    } else if let Err(error) = &connected
        && is_about_certificates(error)
        && tls.refusals.is_news(address)
    {
        tracing::warn!(
            address,
            %error,
            expected = tls.authority(),
            "a node's certificate was rejected; it must be signed by the CA in tls.internal.ca, \
             which must be the same on all nodes of the cluster"
        );
    }
    connected
}

/// Whether one side of a handshake did not accept the other's certificate.
fn is_about_certificates(error: &io::Error) -> bool {
    use rustls::{AlertDescription as Alert, Error};
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(_)) => true,
        Some(Error::AlertReceived(alert)) => {
            matches!(alert, Alert::UnknownCA | Alert::BadCertificate | Alert::DecryptError)
        }
        _ => false,
    }
}

/// A tonic server with the settings of both services.
pub fn server() -> tonic::transport::Server {
    tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
}

/// A connection of a client that showed a certificate with an allowed role.
pub type Accepted = ReceiverStream<io::Result<server::TlsStream<Buffered>>>;

/// Accepts connections of clients with one of the roles until cancelled.
pub fn incoming(
    listener: TcpListener,
    tls: Arc<InternalTls>,
    allowed: &'static [Role],
    stop: CancellationToken,
) -> Accepted {
    accept(listener, tls, allowed, stop, None)
}

/// Accepts connections of other nodes until cancelled. Peer streams are passed to `on_stream`, which must not block,
/// and gRPC connections are returned.
pub fn incoming_peers(
    listener: TcpListener,
    tls: Arc<InternalTls>,
    stop: CancellationToken,
    on_stream: impl Fn(Box<dyn PeerConnection>) + Send + Sync + 'static,
) -> Accepted {
    let on_stream: StreamHandler = Arc::new(on_stream);
    accept(listener, tls, &[Role::Node], stop, Some(on_stream))
}

type StreamHandler = Arc<dyn Fn(Box<dyn PeerConnection>) + Send + Sync>;

/// The peer stream is negotiated only if there is a handler for it.
fn accept(
    listener: TcpListener,
    tls: Arc<InternalTls>,
    allowed: &'static [Role],
    stop: CancellationToken,
    on_stream: Option<StreamHandler>,
) -> Accepted {
    let (send, receive) = mpsc::channel(ACCEPTED);
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    tokio::spawn(async move {
        loop {
            let Ok(permit) = Arc::clone(&handshakes).acquire_owned().await else { return };
            let accepted = tokio::select! {
                () = stop.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            let (stream, remote) = match accepted {
                Ok((stream, remote)) => (stream, quorumail_listener::canonical(remote)),
                Err(error) => {
                    tracing::warn!(%error, "a gRPC connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let (tls, send, on_stream) = (Arc::clone(&tls), send.clone(), on_stream.clone());
            let config = if on_stream.is_some() { tls.peer_server() } else { tls.server() };
            tokio::spawn(async move {
                let deadline = tokio::time::Instant::now() + HANDSHAKE_TIMEOUT;
                // The operator checks that the pod is reachable by connecting and closing.
                if let Ok(Ok(0)) = tokio::time::timeout_at(deadline, stream.peek(&mut [0])).await {
                    return;
                }
                let shaken = tokio::time::timeout_at(deadline, handshake(stream, config, allowed)).await;
                drop(permit);
                match shaken {
                    Ok(Ok(stream)) if is_peer_stream(stream.get_ref().1.alpn_protocol()) => {
                        if let Some(on_stream) = &on_stream {
                            on_stream(Box::new(stream));
                        }
                    }
                    // The receiver is gone only when the service stops.
                    Ok(Ok(stream)) => drop(send.send(Ok(stream)).await),
                    Ok(Err(error)) => {
                        if on_stream.is_some() {
                            tls.clock_conflicts().note_incoming(remote.ip(), &error);
                        }
                        log_refusal(&tls, remote, &error);
                    }
                    Err(_) => tracing::warn!(%remote, "a gRPC client did not finish its TLS handshake"),
                }
            });
        }
    });
    ReceiverStream::new(receive)
}

fn log_refusal(tls: &InternalTls, remote: SocketAddr, error: &io::Error) {
    if !tls.refusals.is_news(&remote.ip().to_string()) {
        return;
    }
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    if matches!(cause, Some(rustls::Error::NoApplicationProtocol)) {
        tracing::warn!(
            %remote,
            "refused a node of another history; if this continues after `quorumail node recover`, salvage and replace \
             the volume of the node that took no part in it"
        );
    } else if is_conflict_of_peer(error) {
        tracing::warn!(%remote, "a client's clock and this node's certificate disagree; check that clock, and the certificate's dates");
    } else {
        tracing::warn!(
            %remote,
            %error,
            expected = tls.authority(),
            "a gRPC client was rejected; its certificate must be signed by the CA in tls.internal.ca and specify its \
             role"
        );
    }
}

async fn handshake(
    stream: TcpStream,
    config: Arc<ServerConfig>,
    allowed: &[Role],
) -> io::Result<server::TlsStream<Buffered>> {
    stream.set_nodelay(true)?;
    let stream = TlsAcceptor::from(config).accept(Buffered::new(stream)).await?;
    let role = stream.get_ref().1.peer_certificates().and_then(|chain| identity::role(chain.first()?));
    match role {
        Some(role) if allowed.contains(&role) => Ok(stream),
        Some(role) => Err(io::Error::other(format!("a certificate of role {role:?} is not accepted here"))),
        None => Err(io::Error::other("the certificate specifies no role in this cluster")),
    }
}

#[cfg(test)]
#[path = "channels_tests.rs"]
mod tests;
