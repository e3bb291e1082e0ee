//! Accepts connections and determines the client's address.

use std::{
    io,
    net::SocketAddr,
    time::{Duration, Instant},
};

use ipnet::IpNet;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{
    canonical,
    proxy::{self, HeaderError, Preamble},
};

/// Connections per listener that wait for their PROXY header. Further ones from trusted networks are closed.
const MAX_PENDING: usize = 1024;
/// Minimum time between two warnings of one listener about dropped connections.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A connection, positioned after its PROXY header.
#[derive(Debug)]
#[non_exhaustive]
pub struct Accepted {
    /// The connection.
    pub stream: TcpStream,
    /// The address in the PROXY header, or else the peer's. Never IPv4-mapped.
    pub client: SocketAddr,
    /// Whether there was a PROXY header. If so, `client` is not on this machine, even if it is a loopback address.
    pub proxied: bool,
}

/// A listening socket that understands the PROXY protocol.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    trusted: Vec<IpNet>,
    /// One task per header, so that a slow peer delays no other.
    pending: JoinSet<(TcpStream, SocketAddr, Result<Preamble, HeaderError>)>,
    pub(crate) max_pending: usize,
    last_warning: Option<Instant>,
}

impl Listener {
    /// Only peers in the `trusted` networks may send a PROXY header.
    pub fn new(socket: TcpListener, trusted: &[IpNet]) -> Self {
        Self {
            socket,
            trusted: trusted.to_vec(),
            pending: JoinSet::new(),
            max_pending: MAX_PENDING,
            last_warning: None,
        }
    }

    /// Returns the next connection whose client is known. Cancel safe.
    ///
    /// # Errors
    /// Those of accept(2). A connection with an invalid header is logged and closed, and is not an error.
    pub async fn accept(&mut self) -> io::Result<Accepted> {
        loop {
            tokio::select! {
                biased;
                Some(finished) = self.pending.join_next() => {
                    let (stream, peer, preamble) = finished?;
                    let (client, proxied) = match preamble {
                        Ok(Preamble::Direct) => (peer, false),
                        Ok(Preamble::Local) => (peer, true),
                        Ok(Preamble::Client(client)) => (canonical(client), true),
                        // A TCP health check.
                        Err(HeaderError::Closed(_)) => continue,
                        Err(error) => {
                            self.warn(peer, &error.to_string());
                            continue;
                        }
                    };
                    return Ok(Accepted { stream, client, proxied });
                }
                accepted = self.socket.accept() => {
                    let (mut stream, peer) = accepted?;
                    let peer = canonical(peer);
                    if !self.trusted.iter().any(|network| network.contains(&peer.ip())) {
                        return Ok(Accepted { stream, client: peer, proxied: false });
                    }
                    if self.pending.len() >= self.max_pending {
                        self.warn(peer, "too many connections are waiting for their header");
                        continue;
                    }
                    self.pending.spawn(async move {
                        let preamble = proxy::read(&mut stream).await;
                        (stream, peer, preamble)
                    });
                }
            }
        }
    }

    fn warn(&mut self, peer: SocketAddr, reason: &str) {
        if self.last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            self.last_warning = Some(Instant::now());
            tracing::warn!(%peer, reason, "PROXY protocol: closed a connection from a trusted network");
        }
    }
}

impl From<TcpListener> for Listener {
    /// Trusts no network.
    fn from(socket: TcpListener) -> Self {
        Self::new(socket, &[])
    }
}
