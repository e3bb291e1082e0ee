//! TCP connections to filters.

use std::io;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, BufStream},
    net::TcpStream,
};

use crate::Error;

/// Connects to `host:port`. The name is resolved each time, since a Service may be recreated.
pub(crate) async fn connect(address: &str) -> io::Result<BufStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(BufStream::new(stream))
}

/// Reads until the filter closes the connection, at most `limit` bytes.
pub(crate) async fn read_to_end(reader: impl AsyncRead + Unpin, limit: usize) -> Result<String, Error> {
    let mut reply = Vec::new();
    reader.take(limit as u64 + 1).read_to_end(&mut reply).await?;
    match reply.len() {
        0 => Err(closed()),
        length if length > limit => Err(too_long(limit)),
        _ => Ok(String::from_utf8_lossy(&reply).into_owned()),
    }
}

pub(crate) fn closed() -> Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "closed without a reply").into()
}

pub(crate) fn too_long(limit: usize) -> Error {
    Error::Protocol(format!("longer than {limit} bytes"))
}
