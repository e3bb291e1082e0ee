//! Binding to both IP families.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1024;

/// Listens on `address`. `[::]` accepts IPv6 and IPv4 clients, and falls back to `0.0.0.0` on a host without IPv6.
///
/// # Errors
/// When the address is in use or cannot be bound.
///
/// # Panics
/// Outside a Tokio runtime.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    bind_with(address, open)
}

pub(crate) fn bind_with<T>(address: SocketAddr, open: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    match open(address) {
        // A port that is taken is an error: falling back would leave IPv6 clients to the other process.
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse => {
            tracing::debug!(%address, %error, "IPv6 is unavailable; listening on IPv4 only");
            open((Ipv4Addr::UNSPECIFIED, address.port()).into())
        }
        result => result,
    }
}

fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        // RFC 3493 5.3. The default depends on net.ipv6.bindv6only.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Converts the IPv4-mapped address that a dual-stack socket reports for an IPv4 client (RFC 4291 2.5.5.2) to IPv4.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
