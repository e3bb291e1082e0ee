//! The I/O of the thread that takes a backup: repository calls, throttling, and packs on their way to the upload.

use std::{
    collections::HashMap,
    mem,
    panic::resume_unwind,
    time::{Duration, Instant},
};

use bytes::Bytes;
use quorumail_store::StoreError;
use tokio::{runtime::Handle, sync::mpsc};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    GroupManifest, PackId, Repository, RepositoryError,
    background::processor_time,
    format::{BlobRef, Hash},
    pack::PackWriter,
    parent::Parent,
    seal::{Keys, Kind, MAX_PLAIN},
};

/// Bytes that are compressed between two checks of the rate limit.
const PACE_BYTES: usize = 128 << 10;
/// How often a backup checks for more urgent work.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);

/// Uploads are written in order, so a checkpoint follows the packs that it refers to.
pub(super) enum Upload {
    Pack(PackId, Bytes),
    Checkpoint(Vec<u8>),
}

/// Connects the thread that reads the store to the async runtime and the repository.
pub(super) struct Io {
    pub(super) repository: Repository,
    pub(super) runtime: Handle,
    pub(super) packs: mpsc::Sender<Upload>,
    /// The buffers of uploaded packs, for reuse.
    pub(super) buffers: mpsc::Receiver<Vec<u8>>,
    /// Bytes compressed since the last check of the rate limit.
    pub(super) unpaced: usize,
    /// When the thread last checked for more urgent work, and its CPU time then.
    pub(super) looked: (Instant, Duration),
    /// The total time for which it has yielded to more urgent work.
    pub(super) gave_way: Duration,
}

impl Io {
    /// Blocks on a future, unless the backup is cancelled.
    fn wait<T>(&self, work: impl Future<Output = Result<T, RepositoryError>>) -> Result<T, RepositoryError> {
        self.runtime.block_on(async {
            tokio::select! {
                () = self.packs.closed() => Err(RepositoryError::Cancelled),
                done = work => done,
            }
        })
    }

    /// Runs a repository call on the runtime's threads, which have normal priority.
    pub(super) fn ask<T: Send + 'static, F: Future<Output = Result<T, RepositoryError>> + Send + 'static>(
        &self,
        work: impl FnOnce(Repository) -> F,
    ) -> Result<T, RepositoryError> {
        let asked = AbortOnDropHandle::new(self.runtime.spawn(work(self.repository.clone())));
        self.wait(async {
            match asked.await {
                Ok(done) => done,
                Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
                Err(_) => Err(RepositoryError::Cancelled),
            }
        })
    }

    pub(super) fn first_usable_parent(
        &self,
        candidates: impl Iterator<Item = GroupManifest>,
        group: u32,
        log_index: u64,
    ) -> Result<Option<Parent>, RepositoryError> {
        for candidate in candidates {
            let parent = self
                .ask(async move |repository| Parent::read(&repository, &candidate, group, log_index).await)?;
            if parent.is_some() {
                return Ok(parent);
            }
        }
        Ok(None)
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.repository.0.keys
    }

    /// Waits for a free buffer, and starts a pack in it.
    fn new_pack(&mut self) -> Result<PackWriter, RepositoryError> {
        // The channel closes when the backup is cancelled.
        let buffer = self.buffers.blocking_recv().ok_or(RepositoryError::Cancelled)?;
        Ok(PackWriter::filling(buffer, self.keys()))
    }

    /// Yields to more urgent work. Call it between any two steps.
    pub(super) fn yield_if_busy(&mut self) -> Result<(), RepositoryError> {
        if self.looked.0.elapsed() < YIELD_INTERVAL {
            return Ok(());
        }
        let now = processor_time();
        let taken = now.saturating_sub(self.looked.1);
        if let Some(other) = self.repository.0.objects.more_urgent() {
            let before = self.gave_way;
            self.gave_way += self.wait(async { Ok(other.give_way(taken, before).await) })?;
        }
        self.looked = (Instant::now(), now);
        Ok(())
    }

    /// Applies the rate limit. Call it before compressing `bytes`.
    pub(super) fn pace(&mut self, bytes: usize) -> Result<(), RepositoryError> {
        self.unpaced += bytes;
        if self.unpaced < PACE_BYTES {
            return Ok(());
        }
        let (bytes, objects) = (mem::take(&mut self.unpaced), &self.repository.0.objects);
        if !objects.is_held_back() {
            return Ok(());
        }
        self.wait(async {
            objects.pace(bytes).await;
            Ok(())
        })
    }
}

/// Fills packs of one kind and queues them for upload.
#[derive(Default)]
pub(super) struct Packer {
    open: Option<PackWriter>,
    pub(super) sizes: HashMap<PackId, u64>,
    /// The sum of `sizes`.
    pub(super) closed_bytes: u64,
}

impl Packer {
    pub(super) fn add(
        &mut self,
        io: &mut Io,
        kind: Kind,
        hash: Hash,
        plain: &[u8],
    ) -> Result<BlobRef, RepositoryError> {
        if plain.len() > MAX_PLAIN {
            let reason = format!("a body of {} bytes exceeds the backup limit of {MAX_PLAIN}", plain.len());
            return Err(StoreError::Bodies(reason).into());
        }
        let writer = match self.open.take() {
            Some(writer) => writer,
            None => io.new_pack()?,
        };
        let writer = self.open.insert(writer);
        let blob = writer.add(kind, hash, plain);
        if writer.is_full() {
            self.close(io)?;
        }
        Ok(blob)
    }

    pub(super) fn close(&mut self, io: &Io) -> Result<(), RepositoryError> {
        let Some(writer) = self.open.take() else { return Ok(()) };
        let (id, bytes) = writer.finish();
        self.sizes.insert(id, bytes.len() as u64);
        self.closed_bytes += bytes.len() as u64;
        // The channel closes when the backup is cancelled.
        io.packs.blocking_send(Upload::Pack(id, bytes)).map_err(|_| RepositoryError::Cancelled)
    }
}
