//! Lets `quorumail node salvage` read a volume that serves no mail. Nothing here writes to that volume. ADR 73.
//!
//! A refused mailnode serves its volume on the admin port. For a retired volume, the command starts a mailnode that
//! serves nothing else, on a Unix socket.

mod read_only_disk;
mod refused;
mod service;

use std::{fs::File, path::Path};

use anyhow::Context as _;
use quorumail_net::channels;
pub(crate) use refused::{reason, serve as serve_refused};
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;

use self::service::OldVolumeService;

/// Serves the data directory `dir` on a new `socket` until `stop`. The directory may be mounted read-only.
///
/// # Errors
/// If it is no data directory, or a mailnode uses it.
pub async fn serve_retired(dir: &Path, socket: &Path, stop: CancellationToken) -> anyhow::Result<()> {
    let (lock, name) = (File::open(dir), dir.display());
    let lock = lock.with_context(|| format!("failed to open {name}"))?;
    anyhow::ensure!(dir.join("journal").is_dir(), "{name} is not a data directory: it has no journal");
    lock.try_lock_shared().with_context(|| format!("a mailnode is using {name}"))?;
    let listener =
        UnixListener::bind(socket).with_context(|| format!("failed to bind {}", socket.display()))?;
    let callers = futures::stream::poll_fn(move |context| {
        listener.poll_accept(context).map(|accepted| Some(accepted.map(|(stream, _)| stream)))
    });
    let server = channels::server().add_service(OldVolumeService::server(dir));
    Ok(stop.run_until_cancelled(server.serve_with_incoming(callers)).await.unwrap_or(Ok(()))?)
}
