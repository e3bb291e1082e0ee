//! Reads a PROXY protocol header, version 1 or 2, and not one byte more.
//!
//! Section numbers refer to HAProxy's proxy-protocol.txt.

use std::{io, net::SocketAddr, time::Duration};

use ppp::{v1, v2};
use tokio::{
    io::AsyncReadExt as _,
    net::TcpStream,
    time::{sleep, timeout},
};

/// How long a peer may stay silent before it counts as a direct client that waits for the greeting. Section 2 asks for
/// at least 3 seconds, to cover a TCP retransmission.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(3);
/// For the whole header, from its first byte.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Between checks of an incomplete signature. Peeked bytes keep the socket readable, so readiness cannot be awaited.
const SIGNATURE_INTERVAL: Duration = Duration::from_millis(20);
const V1_SIGNATURE: &[u8] = b"PROXY ";
/// Section 2.1, including CRLF.
const V1_MAX_LENGTH: usize = 107;
/// Section 2.2: signature, command, family and length.
const V2_FIXED_LENGTH: usize = 16;
/// Addresses and TLVs. The format allows 64 KiB; load balancers send a few hundred bytes at most.
const V2_MAX_PAYLOAD: usize = 4096;

/// How a connection from a trusted network starts.
#[derive(Debug)]
pub(crate) enum Preamble {
    /// Without a header: the peer is the client.
    Direct,
    /// With a header that names no client, as in a health check (LOCAL or UNKNOWN).
    Local,
    /// With the client's address.
    Client(SocketAddr),
}

/// Why a connection is dropped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("the connection was closed: {0}")]
    Closed(#[from] io::Error),
    #[error("the header was incomplete after {} s", HEADER_TIMEOUT.as_secs())]
    TimedOut,
    #[error("the header is too long")]
    TooLong,
    #[error("invalid version 1 header: {0}")]
    V1(#[from] v1::BinaryParseError),
    #[error("invalid version 2 header: {0}")]
    V2(#[from] v2::ParseError),
}

/// Consumes the header, if there is one.
///
/// The header is optional because pods often share a network with the load balancer, and must still be served.
pub(crate) async fn read(stream: &mut TcpStream) -> Result<Preamble, HeaderError> {
    match timeout(FIRST_BYTE_TIMEOUT, peek(stream, &mut [0])).await {
        Ok(peeked) => peeked?,
        Err(_) => return Ok(Preamble::Direct),
    };
    timeout(HEADER_TIMEOUT, read_started(stream)).await.unwrap_or(Err(HeaderError::TimedOut))
}

async fn read_started(stream: &mut TcpStream) -> Result<Preamble, HeaderError> {
    let mut buffer = [0; V2_FIXED_LENGTH];
    loop {
        let start = peek(stream, &mut buffer).await?;
        if start.starts_with(V1_SIGNATURE) {
            return read_v1(stream).await;
        }
        if start.starts_with(v2::PROTOCOL_PREFIX) {
            return read_v2(stream).await;
        }
        if !V1_SIGNATURE.starts_with(start) && !v2::PROTOCOL_PREFIX.starts_with(start) {
            return Ok(Preamble::Direct);
        }
        sleep(SIGNATURE_INTERVAL).await;
    }
}

/// Returns at least one byte, and leaves it in the socket.
async fn peek<'a>(stream: &TcpStream, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
    match stream.peek(buffer).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        length => Ok(&buffer[..length]),
    }
}

async fn read_v1(stream: &mut TcpStream) -> Result<Preamble, HeaderError> {
    let (mut line, mut length) = ([0; V1_MAX_LENGTH], 0);
    while !line[..length].ends_with(b"\n") {
        if length == V1_MAX_LENGTH {
            return Err(HeaderError::TooLong);
        }
        let available = peek(stream, &mut line[length..]).await?;
        let wanted = available.iter().position(|byte| *byte == b'\n').map_or(available.len(), |end| end + 1);
        length += stream.read_exact(&mut line[length..length + wanted]).await?;
    }
    Ok(match v1::Header::try_from(&line[..length])?.addresses {
        v1::Addresses::Tcp4(ip) => Preamble::Client((ip.source_address, ip.source_port).into()),
        v1::Addresses::Tcp6(ip) => Preamble::Client((ip.source_address, ip.source_port).into()),
        v1::Addresses::Unknown => Preamble::Local,
    })
}

async fn read_v2(stream: &mut TcpStream) -> Result<Preamble, HeaderError> {
    let mut bytes = vec![0; V2_FIXED_LENGTH];
    stream.read_exact(&mut bytes).await?;
    let payload = usize::from(u16::from_be_bytes([bytes[V2_FIXED_LENGTH - 2], bytes[V2_FIXED_LENGTH - 1]]));
    if payload > V2_MAX_PAYLOAD {
        return Err(HeaderError::TooLong);
    }
    bytes.resize(V2_FIXED_LENGTH + payload, 0);
    stream.read_exact(&mut bytes[V2_FIXED_LENGTH..]).await?;
    let header = v2::Header::try_from(bytes.as_slice())?;
    // Section 2.2: the addresses of a LOCAL header are ignored.
    Ok(match (header.command, header.addresses) {
        (v2::Command::Proxy, v2::Addresses::IPv4(ip)) => {
            Preamble::Client((ip.source_address, ip.source_port).into())
        }
        (v2::Command::Proxy, v2::Addresses::IPv6(ip)) => {
            Preamble::Client((ip.source_address, ip.source_port).into())
        }
        _ => Preamble::Local,
    })
}
