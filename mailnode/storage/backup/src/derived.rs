//! Loads the digests and indexes that follow the state in the backup of a group with a base.

use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture, stream};
use quorumail_store::DerivedImport;

use crate::{
    BackupId, BlobRef, Repository, RepositoryError,
    background::blocking,
    chunks,
    format::{GroupRoot, decode},
    seal::Kind,
};

/// Chunks, of at most about 1 MiB, that are fetched concurrently.
const READS_AT_ONCE: usize = 4;

impl Repository {
    /// Passes a group's derived data, if the backup has any, to `import`, and finishes it. Damaged chunks are skipped:
    /// the replica rebuilds their content.
    ///
    /// # Errors
    /// When the repository is unavailable, the group's root cannot be read, or the store fails. It can be repeated.
    pub fn load_derived<'a>(
        &'a self,
        backup: &'a BackupId,
        group: u32,
        mut import: DerivedImport,
    ) -> BoxFuture<'a, Result<(), RepositoryError>> {
        Box::pin(async move {
            let (blobs, repository) = (self.derived_chunks(backup, group).await?, self.clone());
            let mut reads = stream::iter(blobs)
                .map(move |blob| read_chunk(repository.clone(), blob))
                .buffered(READS_AT_ONCE);
            while let Some(chunk) = reads.next().await {
                let chunk = chunk?;
                import = blocking(move || put_chunk(import, chunk)).await?;
            }
            Ok(blocking(move || import.finish()).await?)
        })
    }

    async fn derived_chunks(&self, backup: &BackupId, group: u32) -> Result<Vec<BlobRef>, RepositoryError> {
        let manifest = self.base_manifest(backup).await?;
        let Some(blob) = manifest.group(group).and_then(|group| group.root) else { return Ok(Vec::new()) };
        let object = blob.pack.object();
        let root: GroupRoot = decode(&object, &self.read_blob(Kind::Root, &blob).await?)?;
        let derived = &root.chunks[root.state_chunks().len()..];
        let blobs: Option<Vec<BlobRef>> =
            derived.iter().map(|entry| root.blob(entry.hash, entry.at)).collect();
        blobs.ok_or_else(|| {
            RepositoryError::damaged(object, "a root refers to a pack that is not in its table")
        })
    }
}

/// `None` if it is damaged.
async fn read_chunk(repository: Repository, blob: BlobRef) -> Result<Option<Bytes>, RepositoryError> {
    match repository.read_blob(Kind::Chunk, &blob).await {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "part of the indexes in a backup is damaged; rebuilding it from the messages");
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn put_chunk(mut import: DerivedImport, chunk: Option<Bytes>) -> Result<DerivedImport, RepositoryError> {
    let Some(chunk) = chunk else {
        import.skip()?;
        return Ok(import);
    };
    for pair in chunks::pairs("a chunk of derived data", &chunk) {
        let (key, value) = pair?;
        import.put(key, value)?;
    }
    Ok(import)
}
