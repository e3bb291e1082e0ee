//! Taking the backup of one group from a replica: a body is read again unless the previous backup holds it under
//! the same hash. Its id proves nothing, because ids repeat after the volumes were rolled back.

mod bodies;
mod io;
mod runs;
mod state;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use quorumail_store::{BackupReader, BodyId, Store, StoreError};
use tokio::{runtime::Handle, sync::mpsc};
use tokio_util::sync::CancellationToken;

use self::io::{Io, Packer, Upload};
use crate::{
    BaseReader, Counts, GroupManifest, PackId, PackUse, Repository, RepositoryError,
    background::{background, processor_time},
    checkpoint::{Checkpoint, MIN_CHECKPOINT_BYTES},
    format::{self, BlobRef, ChunkEntry, GroupRoot, PackBytes, encode},
    known::KnownBodies,
    leftovers::Leftovers,
    notes::Notes,
    pack::buffer_of,
    pack_table::PackTable,
    parent::Parent,
    seal::Kind,
    take_remote::{GroupBase, RemoteBody},
};

/// Packs in memory, of slightly over 16 MiB each: one being filled with state, one with bodies, and one being uploaded.
const PACKS: usize = 3;

/// A replica of a group.
#[derive(Clone)]
pub struct Source<'a> {
    /// The node's store.
    pub store: &'a Store,
    /// The group's number.
    pub group: u32,
    /// The UID of the cluster, which scopes body ids. No two clusters may share one.
    pub cluster_uid: &'a str,
    /// Extracts the Raft log index from a position of the store; `None` if it cannot be decoded.
    pub log_index: fn(&[u8]) -> Option<u64>,
}

/// The progress of a group's backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Bodies that are in it so far; a long message consists of several.
    pub messages: u64,
    /// Sum of their lengths.
    pub bytes: u64,
    /// Bytes that were uploaded for it.
    pub uploaded_bytes: u64,
    /// The final value of `bytes`; 0 while that is unknown.
    pub total_bytes: u64,
}

struct Shared<P> {
    messages: AtomicU64,
    bytes: AtomicU64,
    uploaded_bytes: AtomicU64,
    total_bytes: AtomicU64,
    report: P,
}

impl<P: Fn(Progress)> Shared<P> {
    fn report(&self) {
        let get = |number: &AtomicU64| number.load(Ordering::Relaxed);
        (self.report)(Progress {
            messages: get(&self.messages),
            bytes: get(&self.bytes),
            uploaded_bytes: get(&self.uploaded_bytes),
            total_bytes: get(&self.total_bytes),
        });
    }
}

/// Backs up a group's current state, at one position of its log. The caller must hold a [`Lease`](crate::Lease) until
/// the backup is finished. The backup does not exist before [`Repository::finish`]. A cancelled or failed call leaves
/// packs and a checkpoint, from which the next backup continues, and which a prune deletes after the grace period.
///
/// # Errors
/// See [`RepositoryError`]: the repository's, the store's, [`RepositoryError::Cancelled`] and
/// [`RepositoryError::DeadlineExceeded`].
pub async fn take_group(
    repository: &Repository,
    source: Source<'_>,
    parent: Option<&GroupManifest>,
    progress: impl Fn(Progress) + Send + Sync + 'static,
    cancel: CancellationToken,
) -> Result<GroupManifest, RepositoryError> {
    take_group_with_base(repository, source, parent, None, progress, cancel).await
}

/// [`take_group`] for a replica whose base may be in another repository, which `base` reads.
///
/// # Errors
/// As [`take_group`]. An unreadable body in the base is not an error: it is logged, and a verification reports it.
pub async fn take_group_with_base(
    repository: &Repository,
    source: Source<'_>,
    parent: Option<&GroupManifest>,
    base: Option<BaseReader>,
    progress: impl Fn(Progress) + Send + Sync + 'static,
    cancel: CancellationToken,
) -> Result<GroupManifest, RepositoryError> {
    let take = repository.within_deadline(take(repository, source, parent, base, progress));
    tokio::select! {
        biased;
        () = cancel.cancelled() => Err(RepositoryError::Cancelled),
        taken = take => taken,
    }
}

async fn take<P: Fn(Progress) + Send + Sync + 'static>(
    repository: &Repository,
    source: Source<'_>,
    parent: Option<&GroupManifest>,
    mounted: Option<BaseReader>,
    report: P,
) -> Result<GroupManifest, RepositoryError> {
    let shared = Arc::new(Shared {
        messages: AtomicU64::new(0),
        bytes: AtomicU64::new(0),
        uploaded_bytes: AtomicU64::new(0),
        total_bytes: AtomicU64::new(0),
        report,
    });
    let (packs, mut finished) = mpsc::channel::<Upload>(PACKS);
    let (give_back, buffers) = mpsc::channel::<Vec<u8>>(PACKS);
    for _ in 0..PACKS {
        give_back.try_send(Vec::new()).expect("there is room for all buffers");
    }
    let checkpoint = Checkpoint::object(source.cluster_uid, source.group);
    let work = {
        let (checkpoint, parent_root) = (checkpoint.clone(), parent.and_then(|parent| parent.root));
        let (repository, shared) = (repository.clone(), Arc::clone(&shared));
        let (store, group, cluster_uid) = (source.store.clone(), source.group, source.cluster_uid.to_owned());
        let (parent, log_index, runtime) = (parent.cloned(), source.log_index, Handle::current());
        background(move || {
            let reader = store.backup(group)?;
            let applied_at = format::now();
            let position = reader.position().to_vec();
            let log_index = if position.is_empty() {
                0
            } else {
                log_index(&position)
                    .ok_or(StoreError::Damaged("the position of the group cannot be decoded"))?
            };
            let io = Io {
                repository,
                runtime,
                packs,
                buffers,
                unpaced: 0,
                looked: (Instant::now(), processor_time()),
                gave_way: Duration::ZERO,
            };
            let base = match reader.base().cloned() {
                Some(base) => Some(io.ask(move |target| GroupBase::open(target, mounted, base, group))?),
                None => None,
            };
            let base_manifest = base.as_ref().and_then(|base| base.manifest.clone());
            let is_first = parent.is_none() && base_manifest.is_none();
            // The base is a valid parent even if a predecessor took it: this log continues its body ids.
            let candidates =
                parent.filter(|parent| parent.cluster_uid == cluster_uid).into_iter().chain(base_manifest);
            let resumed = io.ask(move |repository| async move {
                Checkpoint::resume(&repository, &checkpoint, parent_root, log_index).await
            })?;
            let parent = match resumed {
                None => io.first_usable_parent(candidates, group, log_index)?,
                resumed => resumed,
            };
            let taker = Taker::new(io, reader, parent, base, is_first, &shared);
            let manifest = GroupManifest {
                group,
                cluster_uid,
                position,
                log_index,
                applied_at,
                root: None,
                counts: Counts::default(),
                packs: Vec::new(),
                uploaded_bytes: 0,
            };
            taker.run(manifest, parent_root)
        })
    };
    while let Some(upload) = finished.recv().await {
        let (id, bytes) = match upload {
            Upload::Pack(id, bytes) => (id, bytes),
            Upload::Checkpoint(plain) => {
                // It only saves the next attempt some work.
                if let Err(error) = repository.write_record(&checkpoint, Kind::Checkpoint, plain).await {
                    let group = source.group;
                    tracing::warn!(group, %error, "failed to write a checkpoint; the backup continues");
                }
                continue;
            }
        };
        let len = bytes.len() as u64;
        repository.0.objects.put(&id.object(), bytes.clone()).await?;
        // After the last pack, the receiver may be gone.
        let _ = give_back.try_send(buffer_of(bytes));
        shared.uploaded_bytes.fetch_add(len, Ordering::Relaxed);
        shared.report();
    }
    let mut manifest = work.await?;
    manifest.uploaded_bytes = shared.uploaded_bytes.load(Ordering::Relaxed);
    Ok(manifest)
}

struct Taker<'a, P> {
    io: Io,
    reader: BackupReader,
    parent: Option<Arc<Parent>>,
    base: Option<Arc<GroupBase>>,
    /// Remote bodies that were fetched and are stored next.
    fetched: HashMap<BodyId, RemoteBody>,
    /// Counts towards [`bodies::RECHECKED_BYTES`].
    rechecked_bytes: u64,
    /// Local bodies that could not be read.
    omitted: u32,
    /// The lengths of the base's packs with unreadable bodies.
    damaged_packs: HashMap<PackId, u64>,
    /// No parent was given for the group, not even an unusable one.
    is_first: bool,
    shared: &'a Shared<P>,
    /// State, runs and roots, which a restore reads first.
    state: Packer,
    bodies: Packer,
    table: PackTable,
    known: KnownBodies,
    /// The packs that unfinished backups left and, for a first backup, all others. `None` until the first body is
    /// stored.
    left: Option<Arc<Leftovers>>,
    root: GroupRoot,
    counts: Counts,
    /// Of the replica's last backup, and of this one.
    earlier: Arc<Notes>,
    notes: Notes,
}

impl<'a, P: Fn(Progress)> Taker<'a, P> {
    fn new(
        io: Io,
        reader: BackupReader,
        parent: Option<Parent>,
        base: Option<GroupBase>,
        is_first: bool,
        shared: &'a Shared<P>,
    ) -> Self {
        let earlier = Notes::of_last_backup(&reader);
        Self {
            notes: earlier.successor(),
            earlier,
            io,
            reader,
            parent: parent.map(Arc::new),
            base: base.map(Arc::new),
            fetched: HashMap::new(),
            rechecked_bytes: 0,
            omitted: 0,
            damaged_packs: HashMap::new(),
            is_first,
            shared,
            state: Packer::default(),
            bodies: Packer::default(),
            table: PackTable::default(),
            known: KnownBodies::default(),
            left: None,
            root: GroupRoot::default(),
            counts: Counts::default(),
        }
    }

    fn run(
        mut self,
        mut manifest: GroupManifest,
        parent_root: Option<BlobRef>,
    ) -> Result<GroupManifest, RepositoryError> {
        if manifest.position.is_empty() {
            return Ok(manifest);
        }
        self.take_state()?;
        self.take_derived()?;
        self.take_bodies(parent_root, manifest.log_index)?;
        self.state.close(&self.io)?;
        self.bodies.close(&self.io)?;
        // Other groups may still fail. A resumed checkpoint is renewed, so that a prune keeps its packs.
        let is_resumed = self.parent.as_ref().is_some_and(|parent| parent.root_blob.is_none());
        if is_resumed || self.bodies.closed_bytes >= MIN_CHECKPOINT_BYTES {
            self.checkpoint(parent_root, manifest.log_index)?;
        }
        let root = self.take_root()?;
        manifest.root = Some(root);
        manifest.counts = self.counts;
        let uses = self.table.iter();
        manifest.packs =
            uses.map(|(pack, live_bytes)| PackUse { pack, bytes: self.bytes_of(pack), live_bytes }).collect();
        self.notes.keep(&self.reader);
        Ok(manifest)
    }

    fn checkpoint(&mut self, parent: Option<BlobRef>, log_index: u64) -> Result<(), RepositoryError> {
        self.state.close(&self.io)?;
        self.bodies.close(&self.io)?;
        let chunks = self.root.chunks.iter().map(|chunk| ChunkEntry { first_key: Vec::new(), ..*chunk });
        let root = GroupRoot { packs: self.packs(), chunks: chunks.collect(), runs: self.root.runs.clone() };
        let upload = Upload::Checkpoint(encode(&Checkpoint { parent, log_index, root }));
        self.io.packs.blocking_send(upload).map_err(|_| RepositoryError::Cancelled)
    }

    /// The packs that are referred to so far, which must all be closed.
    fn packs(&self) -> Vec<PackBytes> {
        self.table.iter().map(|(id, _)| PackBytes { id, bytes: self.bytes_of(id) }).collect()
    }

    fn take_root(&mut self) -> Result<BlobRef, RepositoryError> {
        self.root.packs = self.packs();
        let encoded = encode(&self.root);
        let hash = self.io.keys().hash(&encoded);
        let same = self.parent.as_ref().and_then(|parent| parent.usable(parent.root_blob?));
        let blob = match same.filter(|blob| blob.hash == hash) {
            Some(blob) => blob,
            None => {
                let blob = self.state.add(&mut self.io, Kind::Root, hash, &encoded)?;
                self.state.close(&self.io)?;
                blob
            }
        };
        self.table.place_twice(&blob);
        Ok(blob)
    }

    /// Length of a pack that is referred to.
    fn bytes_of(&self, pack: PackId) -> u64 {
        let new = self.state.sizes.get(&pack).or_else(|| self.bodies.sizes.get(&pack)).copied();
        let known = || self.parent.as_ref().and_then(|parent| parent.pack_bytes(pack));
        let left = || self.left.as_ref().and_then(|left| left.pack_bytes(pack));
        let damaged = self.damaged_packs.get(&pack).copied();
        new.or(damaged)
            .or_else(known)
            .or_else(left)
            .expect("a pack that is referred to is closed, or was there before")
    }

    fn advance(&self, bodies: u64, bytes: u64) {
        self.shared.messages.fetch_add(bodies, Ordering::Relaxed);
        self.shared.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.shared.report();
    }

    fn check_cancelled(&self) -> Result<(), RepositoryError> {
        if self.io.packs.is_closed() { Err(RepositoryError::Cancelled) } else { Ok(()) }
    }
}
