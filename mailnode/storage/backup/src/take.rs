//! Taking the backup of one group from a replica: a body is read again unless the previous backup holds it under
//! the same hash. Its id proves nothing, because ids repeat after the volumes were rolled back.

use std::{
    collections::HashMap,
    mem,
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use quorumail_store::{BackupReader, BodyHash, BodyId, PairKind, Store, StoreError, StoredBody, hash_body};
use tokio::{runtime::Handle, sync::mpsc};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    BaseReader, Counts, GroupManifest, PackId, PackUse, Repository, RepositoryError,
    background::{background, processor_time},
    checkpoint::{Checkpoint, MIN_CHECKPOINT_BYTES},
    chunks,
    format::{
        self, BlobRef, BodyRun, ChunkEntry, GroupRoot, Hash, PackBytes, RUN_BODIES, RunBody, RunEntry, encode,
    },
    known::KnownBodies,
    leftovers::Leftovers,
    notes::{ChunkCounts, ChunkNote, Notes, RunNote},
    pack::{PackWriter, buffer_of},
    pack_table::PackTable,
    parent::Parent,
    seal::{Keys, Kind, MAX_PLAIN},
    take_remote::{self, GroupBase, RemoteBody},
};

/// Packs in memory, of slightly over 16 MiB each: one being filled with state, one with bodies, and one being uploaded.
const PACKS: usize = 3;

/// Bytes that are compressed between two checks of the rate limit.
const PACE_BYTES: usize = 128 << 10;
/// How often a backup checks for more urgent work.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);

/// Bytes of remote bodies that one backup of a group downloads only to check them against a new hash.
const RECHECKED_BYTES: u64 = 16 << 30;
/// Unreadable local bodies that a group's backup omits. With more, the disk has failed, and another replica must do it.
const MAX_OMITTED: u32 = 100;
/// A repair from another replica may only be slow, so the first unreadable body is tried again after this time.
const REREAD_DELAY: Duration = Duration::from_secs(5);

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

/// Uploads are written in order, so a checkpoint follows the packs that it refers to.
enum Upload {
    Pack(PackId, Bytes),
    Checkpoint(Vec<u8>),
}

/// Connects the thread that reads the store to the async runtime and the repository.
struct Io {
    repository: Repository,
    runtime: Handle,
    packs: mpsc::Sender<Upload>,
    /// The buffers of uploaded packs, for reuse.
    buffers: mpsc::Receiver<Vec<u8>>,
    /// Bytes compressed since the last check of the rate limit.
    unpaced: usize,
    /// When the thread last checked for more urgent work, and its CPU time then.
    looked: (Instant, Duration),
    /// The total time for which it has yielded to more urgent work.
    gave_way: Duration,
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
    fn ask<T: Send + 'static, F: Future<Output = Result<T, RepositoryError>> + Send + 'static>(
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

    fn first_usable_parent(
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

    fn keys(&self) -> &Keys {
        &self.repository.0.keys
    }

    /// Waits for a free buffer, and starts a pack in it.
    fn new_pack(&mut self) -> Result<PackWriter, RepositoryError> {
        // The channel closes when the backup is cancelled.
        let buffer = self.buffers.blocking_recv().ok_or(RepositoryError::Cancelled)?;
        Ok(PackWriter::filling(buffer, self.keys()))
    }

    /// Yields to more urgent work. Call it between any two steps.
    fn yield_if_busy(&mut self) -> Result<(), RepositoryError> {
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
    fn pace(&mut self, bytes: usize) -> Result<(), RepositoryError> {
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
struct Packer {
    open: Option<PackWriter>,
    sizes: HashMap<PackId, u64>,
    /// The sum of `sizes`.
    closed_bytes: u64,
}

impl Packer {
    fn add(&mut self, io: &mut Io, kind: Kind, hash: Hash, plain: &[u8]) -> Result<BlobRef, RepositoryError> {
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

    fn close(&mut self, io: &Io) -> Result<(), RepositoryError> {
        let Some(writer) = self.open.take() else { return Ok(()) };
        let (id, bytes) = writer.finish();
        self.sizes.insert(id, bytes.len() as u64);
        self.closed_bytes += bytes.len() as u64;
        // The channel closes when the backup is cancelled.
        io.packs.blocking_send(Upload::Pack(id, bytes)).map_err(|_| RepositoryError::Cancelled)
    }
}

/// A body's blob, and the hash that its bytes were checked against.
type Stored = (BlobRef, Option<BodyHash>);

struct Taker<'a, P> {
    io: Io,
    reader: BackupReader,
    parent: Option<Arc<Parent>>,
    base: Option<Arc<GroupBase>>,
    /// Remote bodies that were fetched and are stored next.
    fetched: HashMap<BodyId, RemoteBody>,
    /// Counts towards [`RECHECKED_BYTES`].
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

    fn take_state(&mut self) -> Result<(), RepositoryError> {
        let (mut chunk, mut first_key, mut counts) = (Vec::new(), Vec::new(), ChunkCounts::default());
        while let Some(pair) = self.reader.next_pair()? {
            self.io.yield_if_busy()?;
            if chunks::is_cut(self.io.keys(), chunk.len(), &pair.key, &pair.value) {
                self.add_state_chunk(mem::take(&mut first_key), &chunk, mem::take(&mut counts))?;
                chunk.clear();
            }
            if chunk.is_empty() {
                if self.skip_chunks(&pair.key) {
                    continue;
                }
                first_key.clone_from(&pair.key);
            }
            match pair.kind {
                PairKind::Mailbox => counts.mailboxes += 1,
                PairKind::Message => counts.messages += 1,
                PairKind::Body(_, len) => counts.body_bytes += u64::from(len),
                PairKind::Other => {}
            }
            chunks::push(&mut chunk, &pair.key, &pair.value);
        }
        if !chunk.is_empty() {
            self.add_state_chunk(first_key, &chunk, counts)?;
        }
        let mut bytes = 0;
        for ChunkNote { counts, .. } in &self.notes.chunks {
            self.counts.mailboxes += u64::from(counts.mailboxes);
            self.counts.messages += u64::from(counts.messages);
            bytes += counts.body_bytes;
        }
        self.shared.total_bytes.store(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn add_state_chunk(
        &mut self,
        first_key: Vec<u8>,
        chunk: &[u8],
        counts: ChunkCounts,
    ) -> Result<(), RepositoryError> {
        let hash = self.add_chunk(first_key.clone(), chunk, counts.messages)?;
        self.notes.chunks.push(ChunkNote { first_key, hash, counts });
        Ok(())
    }

    /// Reuses the parent's chunks from `key` on without reading them, as long as they are unchanged. Returns whether
    /// there was one; the reader then continues after the last.
    fn skip_chunks(&mut self, key: &[u8]) -> bool {
        let Some(parent) = &self.parent else { return false };
        let Some(first) = self.earlier.chunk_at(key) else { return false };
        let (chunks, mut next) = (&self.earlier.chunks, first);
        let start_of = |number: usize| chunks.get(number).map(|note| note.first_key.as_slice());
        while let Some(note) = chunks.get(next)
            && self.reader.are_pairs_unchanged(&note.first_key, start_of(next + 1))
            && let Some((_, blob)) = parent.chunk(&note.hash)
        {
            let (first_key, at) = (note.first_key.clone(), self.table.place_twice(&blob));
            self.root.chunks.push(ChunkEntry {
                first_key,
                hash: note.hash,
                at,
                messages: note.counts.messages,
            });
            self.notes.chunks.push(note.clone());
            next += 1;
        }
        if next > first {
            self.reader.skip_pairs_to(start_of(next));
        }
        next > first
    }

    /// In chunks of their own, which a reader of the state can skip.
    fn take_derived(&mut self) -> Result<(), RepositoryError> {
        let (mut chunk, mut first_key) = (Vec::new(), Vec::new());
        while let Some((key, value)) = self.reader.next_derived()? {
            self.io.yield_if_busy()?;
            if chunks::is_cut(self.io.keys(), chunk.len(), &key, &value) {
                self.add_chunk(mem::take(&mut first_key), &chunk, 0)?;
                chunk.clear();
            }
            if chunk.is_empty() {
                first_key.clone_from(&key);
            }
            chunks::push(&mut chunk, &key, &value);
        }
        if !chunk.is_empty() {
            self.add_chunk(first_key, &chunk, 0)?;
        }
        Ok(())
    }

    fn add_chunk(
        &mut self,
        first_key: Vec<u8>,
        chunk: &[u8],
        messages: u32,
    ) -> Result<Hash, RepositoryError> {
        self.check_cancelled()?;
        let hash = self.io.keys().hash(chunk);
        let blob = match self.parent.as_ref().and_then(|parent| parent.chunk(&hash)) {
            Some((_, blob)) => blob,
            None => {
                self.io.pace(chunk.len())?;
                self.state.add(&mut self.io, Kind::Chunk, hash, chunk)?
            }
        };
        let at = self.table.place_twice(&blob);
        self.root.chunks.push(ChunkEntry { first_key, hash, at, messages });
        Ok(hash)
    }

    fn take_bodies(&mut self, parent_root: Option<BlobRef>, log_index: u64) -> Result<(), RepositoryError> {
        let (mut range, mut saved_bytes) = (Vec::<StoredBody>::new(), 0);
        // A checkpoint replaces the parent, so it must reach at least as far.
        let last_range = |root: &GroupRoot| root.runs.last().map(|run| run.range);
        let parent_range = self.parent.as_ref().and_then(|parent| last_range(&parent.root));
        while let Some(body) = self.reader.next_body()? {
            self.io.yield_if_busy()?;
            if range.first().is_some_and(|first| first.id.0 / RUN_BODIES != body.id.0 / RUN_BODIES) {
                self.add_run(&range)?;
                range.clear();
                if Checkpoint::is_due(self.bodies.closed_bytes, saved_bytes)
                    && last_range(&self.root) >= parent_range
                {
                    self.checkpoint(parent_root, log_index)?;
                    saved_bytes = self.bodies.closed_bytes;
                }
            }
            if !(range.is_empty() && self.skip_runs(body.id)) {
                range.push(body);
            }
        }
        if !range.is_empty() {
            self.add_run(&range)?;
        }
        Ok(())
    }

    /// [`Taker::skip_chunks`] for the runs from the one on that begins with `body`.
    fn skip_runs(&mut self, body: BodyId) -> bool {
        let (earlier, range) = (Arc::clone(&self.earlier), body.0 / RUN_BODIES);
        let mut last = None;
        for note in earlier.runs_from(range) {
            // Includes the ranges before it that had no bodies.
            let from = last.unwrap_or(BodyId(range * RUN_BODIES));
            let ids = note.ids.filter(|_| self.reader.are_bodies_unchanged(from..=note.last_id()));
            let Some(entry) = ids.and_then(|ids| self.share_run(note.range, &ids)) else { break };
            self.advance(entry.bodies.into(), entry.bytes);
            self.counts.bodies += u64::from(entry.bodies);
            self.counts.body_bytes += entry.bytes;
            self.root.runs.push(entry);
            self.notes.runs.push(*note);
            last = Some(note.last_id());
        }
        if let Some(last) = last {
            self.reader.skip_bodies_through(last);
        }
        last.is_some()
    }

    /// The bodies of one range of ids, of which there is at least one.
    fn add_run(&mut self, bodies: &[StoredBody]) -> Result<(), RepositoryError> {
        self.check_cancelled()?;
        let range = bodies[0].id.0 / RUN_BODIES;
        let ids = hash_of_ids(bodies.iter().map(|body| (body.id.0, body.len, body.hash())));
        let is_identified = bodies.iter().all(|body| body.hash().is_some() || body.is_remote());
        let bytes: u64 = bodies.iter().map(|body| u64::from(body.len)).sum();
        let count = u32::try_from(bodies.len()).expect("a range has few ids");
        let entry = match is_identified.then(|| self.share_run(range, &ids)).flatten() {
            Some(entry) => {
                self.advance(bodies.len() as u64, bytes);
                entry
            }
            None => self.store_run(range, bodies)?,
        };
        self.counts.bodies += u64::from(count);
        self.counts.body_bytes += bytes;
        self.root.runs.push(entry);
        self.notes.runs.push(RunNote { range, ids: is_identified.then_some(ids) });
        Ok(())
    }

    /// Reuses the parent's run, if it lists the same bodies and all of its packs are usable.
    fn share_run(&mut self, range: u64, ids: &Hash) -> Option<RunEntry> {
        let parent = self.parent.as_ref()?;
        let run = parent.run(range).filter(|run| run.ids == *ids && parent.may_share(run))?;
        let blob = parent.run_blob(run)?;
        let at = self.table.place_twice(&blob);
        let mut uses = Vec::with_capacity(run.uses.len());
        for (pack, live) in &run.uses {
            uses.push((self.table.add(parent.root.packs[*pack as usize].id, *live), *live));
        }
        Some(RunEntry { at, uses, ..run.clone() })
    }

    fn store_run(&mut self, range: u64, bodies: &[StoredBody]) -> Result<RunEntry, RepositoryError> {
        let run =
            self.parent.as_ref().and_then(|parent| Some((Arc::clone(parent), parent.run(range)?.clone())));
        let before = match run {
            Some((parent, run)) => {
                self.io.ask(async move |repository| parent.read_run(&repository, &run).await)?
            }
            None => None,
        };
        let mut run = BodyRun::default();
        let mut table = PackTable::default();
        for (number, body) in bodies.iter().enumerate() {
            let stored = match self.known_body(before.as_ref(), body) {
                None if body.is_remote() => self.store_remote(before.as_ref(), &bodies[number..])?,
                None => match self.read_local(body)? {
                    Some(bytes) => Some((self.store_again(before.as_ref(), body, &bytes)?, body.hash())),
                    None => None,
                },
                known => known,
            };
            if let Some((blob, checked)) = stored {
                let (id, at) = (body.id.0, table.place(&blob));
                run.bodies.push(RunBody { id, hash: blob.hash, at, len: body.len, checked });
            }
            self.advance(1, body.len.into());
        }
        run.packs = table.iter().map(|(pack, _)| pack).collect();
        let encoded = run.encode();
        let hash = self.io.keys().hash(&encoded);
        let same = self.parent.as_ref().and_then(|parent| {
            parent.run(range).filter(|run| run.hash == hash).and_then(|run| parent.run_blob(run))
        });
        let blob = match same {
            Some(blob) => blob,
            None => self.state.add(&mut self.io, Kind::Run, hash, &encoded)?,
        };
        let at = self.table.place_twice(&blob);
        let uses = table.iter().map(|(pack, live)| (self.table.add(pack, live), live)).collect();
        let count = u32::try_from(bodies.len()).expect("a range has few ids");
        let ids = hash_of_ids(run.bodies.iter().map(|body| (body.id, body.len, body.checked)));
        Ok(RunEntry {
            range,
            hash,
            at,
            ids: if run.bodies.len() == bodies.len() { ids } else { RunEntry::INCOMPLETE },
            bodies: count,
            bytes: run.bodies.iter().map(|body| u64::from(body.len)).sum(),
            uses,
        })
    }

    /// `None` if no replica has it. One lost message must not stop the backups of all other mail;
    /// [`Repository::check_bodies`] reports it.
    fn read_local(&mut self, body: &StoredBody) -> Result<Option<Bytes>, RepositoryError> {
        let mut read = self.reader.read(body);
        if read.is_err() && self.omitted == 0 {
            std::thread::sleep(REREAD_DELAY);
            self.check_cancelled()?;
            read = self.reader.read(body);
        }
        match read {
            Err(StoreError::Bodies(reason)) if self.omitted < MAX_OMITTED => {
                tracing::error!(
                    body = body.id.0,
                    reason,
                    "a message body is unreadable; the backup continues"
                );
                self.omitted += 1;
                Ok(None)
            }
            read => Ok(Some(read?)),
        }
    }

    /// The parent's body of the same id and length, if its pack may be used again.
    fn parent_body(&self, before: Option<&BodyRun>, body: &StoredBody) -> Option<Stored> {
        let known = before?.find(body.id.0).filter(|known| known.len == body.len)?;
        Some((self.parent.as_ref()?.usable(before?.blob(known)?)?, known.checked))
    }

    /// The parent's copy of a body, if the body need not be read.
    fn known_body(&self, before: Option<&BodyRun>, body: &StoredBody) -> Option<Stored> {
        self.parent_body(before, body).filter(|(_, checked)| match checked {
            Some(_) => *checked == body.hash(),
            // It stays unchecked, and a verification reads it.
            None => body.is_remote() && (body.hash().is_none() || self.rechecked_bytes >= RECHECKED_BYTES),
        })
    }

    /// Stores a body that has been read, unless the parent's turns out to have the same bytes.
    fn store_again(
        &mut self,
        before: Option<&BodyRun>,
        body: &StoredBody,
        bytes: &[u8],
    ) -> Result<BlobRef, RepositoryError> {
        self.check_cancelled()?;
        self.io.yield_if_busy()?;
        let hash = self.io.keys().hash(bytes);
        match self.parent_body(before, body) {
            Some((blob, _)) if blob.hash == hash => Ok(blob),
            _ => self.store_body(hash, bytes),
        }
    }

    /// Copies the first of `bodies` from the base, and fetches the next remote ones with it. Returns `None` if the
    /// backup must omit it.
    fn store_remote(
        &mut self,
        before: Option<&BodyRun>,
        bodies: &[StoredBody],
    ) -> Result<Option<Stored>, RepositoryError> {
        let (body, id) = (&bodies[0], bodies[0].id);
        if self.parent_body(before, body).is_some() {
            self.rechecked_bytes += u64::from(body.len);
        }
        if !self.fetched.contains_key(&id) {
            let base =
                self.base.clone().ok_or(StoreError::Damaged("a group with remote bodies has no base"))?;
            let others =
                bodies[1..].iter().filter(|body| body.is_remote() && self.known_body(before, body).is_none());
            let ids = take_remote::batch([body].into_iter().chain(others));
            self.fetched = self.io.ask(move |_| async move { base.fetch(ids).await })?;
        }
        match self.fetched.remove(&id).expect("a batch includes its first body") {
            RemoteBody::Read(bytes) if body.hash().is_some_and(|hash| hash != hash_body(&bytes)) => {
                tracing::error!(body = id.0, "the base holds other bytes than the body was accepted with");
                Ok(None)
            }
            RemoteBody::Read(bytes) => Ok(Some((self.store_again(before, body, &bytes)?, body.hash()))),
            RemoteBody::Damaged(blob, pack_bytes) => {
                self.damaged_packs.insert(blob.pack, pack_bytes);
                Ok(Some((blob, None)))
            }
            RemoteBody::Omitted => Ok(None),
        }
    }

    fn store_body(&mut self, hash: Hash, bytes: &[u8]) -> Result<BlobRef, RepositoryError> {
        if self.left.is_none() {
            if let Some(parent) = self.parent.clone() {
                let mut known = mem::take(&mut self.known);
                self.known = self.io.ask(async move |repository| {
                    parent.newest_bodies(&repository, &mut known).await?;
                    Ok(known)
                })?;
            }
            let is_first = self.is_first;
            let left = self.io.ask(async move |repository| Leftovers::list(&repository, is_first).await)?;
            self.left = Some(Arc::new(left));
        }
        if let Some(blob) = self.known.get(&hash) {
            return Ok(blob);
        }
        if let Some(left) = self.left.clone().filter(|left| left.may_have(&hash)) {
            let mut known = mem::take(&mut self.known);
            let found;
            (found, self.known) = self.io.ask(async move |repository| {
                let found = left.find(&repository, &hash, &mut known).await?;
                Ok((found, known))
            })?;
            if let Some(blob) = found {
                return Ok(blob);
            }
        }
        // Throttle only after deduplication: bodies that an unfinished backup uploaded cost little, and this one must
        // get further.
        self.io.pace(bytes.len())?;
        let blob = self.bodies.add(&mut self.io, Kind::Body, hash, bytes)?;
        self.known.remember(blob);
        Ok(blob)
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

fn hash_of_ids(bodies: impl Iterator<Item = (u64, u32, Option<BodyHash>)>) -> Hash {
    let mut hasher = blake3::Hasher::new();
    for (id, len, hash) in bodies {
        hasher.update(&id.to_le_bytes()).update(&len.to_le_bytes());
        if let Some(hash) = hash {
            hasher.update(&hash.0);
        }
    }
    *hasher.finalize().as_bytes()
}
