//! Replaces a group's state with that of a backup. The bodies stay in the repository.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;
use futures::{StreamExt, stream};
use quorumail_store::{PairKind, StateLoader};
use tokio::sync::mpsc;

use super::LoadProgress;
use crate::{
    BlobRef, GroupManifest, Repository, RepositoryError,
    background::blocking,
    chunks,
    format::{GroupRoot, decode},
    load::feed,
    repository::READS_AT_ONCE,
    seal::Kind,
};

/// Any damage is an error, and leaves the group as it was.
pub(super) async fn load(
    repository: &Repository,
    group: &GroupManifest,
    mut loader: StateLoader,
    position: Vec<u8>,
    progress: Arc<LoadProgress>,
) -> Result<(), RepositoryError> {
    let blobs = state_blobs(repository, group).await?;
    let (count, repository) = (blobs.len(), repository.clone());
    let reads = stream::iter(blobs).map(move |blob| read(repository.clone(), blob));
    let (sender, mut received) = mpsc::channel::<Result<(String, Bytes), RepositoryError>>(1);
    let fill = blocking(move || -> Result<(), RepositoryError> {
        for _ in 0..count {
            let (object, chunk) = received.blocking_recv().ok_or(RepositoryError::Cancelled)??;
            for pair in chunks::pairs(&object, &chunk) {
                let (key, value) = pair?;
                match StateLoader::kind(key, value)? {
                    PairKind::Body(..) => loader.put_remote(key, value)?,
                    kind => {
                        progress.messages_loaded.fetch_add(u64::from(kind == PairKind::Message), Relaxed);
                        loader.put(key, value)?;
                    }
                }
            }
        }
        Ok(loader.finish(&position)?)
    });
    futures::join!(fill, feed(reads.buffered(READS_AT_ONCE), sender)).0
}

async fn state_blobs(
    repository: &Repository,
    group: &GroupManifest,
) -> Result<Vec<BlobRef>, RepositoryError> {
    let Some(blob) = &group.root else { return Ok(Vec::new()) };
    let object = blob.pack.object();
    let root: GroupRoot = decode(&object, &repository.read_blob(Kind::Root, blob).await?)?;
    let blobs: Option<Vec<BlobRef>> =
        root.state_chunks().iter().map(|chunk| root.blob(chunk.hash, chunk.at)).collect();
    blobs.ok_or_else(|| RepositoryError::damaged(object, "a root refers to a pack that is not in its table"))
}

async fn read(repository: Repository, blob: BlobRef) -> Result<(String, Bytes), RepositoryError> {
    Ok((blob.pack.object(), repository.read_blob(Kind::Chunk, &blob).await?))
}
