//! Loads the state of a backup's groups into a local store. The bodies stay in the repository.

use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use quorumail_journal::Position;
use quorumail_opaque::boxed;
use quorumail_store::{Command, LogCommand, MailboxId, StateSelection, Store, Timestamp};
use tokio::sync::mpsc;

use crate::{
    Damage, GroupManifest, LoadedBodies, Manifest, PackId, Repository, RepositoryError, Touched,
    archive::{self, Point, RunInfo},
    background::blocking,
    blocks::{Origin, RepositoryBodies},
    clocks::fast_clock,
    filler::{ChunkRead, Filler, Problem, RunRead, selected},
    format::{BodyRun, ChunkEntry, GroupRoot, RunEntry, decode},
    lease::Lease,
    repository::READS_AT_ONCE,
    seal::Kind,
};

/// Fetched chunks and runs that may be queued for loading.
const WAITING: usize = 2;
/// Commands that are replayed in one step, and their bytes.
const REPLAYED_AT_ONCE: usize = 256;
const REPLAYED_BYTES: usize = 8 << 20;

/// The position of a loaded group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reached {
    /// Raft log index of the last entry that is in it.
    pub log_index: u64,
    /// The instant of the state. If damage ended the replay early, everything from this instant on is missing.
    pub at: Timestamp,
}

impl Reached {
    /// The position if the replay stops before this run.
    fn up_to(self, run: &RunInfo) -> Self {
        Self { at: self.at.max(run.first_at), ..self }
    }
}

/// Where the replay of the archive ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplayEnd {
    /// Before each group's first command with a later time.
    Instant(Timestamp),
    /// The same for the last instant of the archive, except that a group with commands from a fast clock is replayed
    /// whole: they would hide everything after them.
    Latest(Timestamp),
}

impl ReplayEnd {
    /// The instant.
    pub fn at(self) -> Timestamp {
        let (Self::Instant(at) | Self::Latest(at)) = self;
        at
    }
}

/// A backup that can be read like any store. Bodies are fetched from the repository on demand.
pub struct LoadedBackup {
    store: Store,
    bodies: LoadedBodies,
    damage: Vec<Damage>,
    reached: BTreeMap<u32, Reached>,
    cut_short: Vec<u32>,
    state_bytes: u64,
    /// Locks out pruning while the backup is read.
    _kept: Option<Lease>,
}

impl std::fmt::Debug for LoadedBackup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadedBackup")
            .field("damage", &self.damage)
            .field("reached", &self.reached)
            .finish_non_exhaustive()
    }
}

impl LoadedBackup {
    /// The loaded state, for reading only. Its calls block on disk and network.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The bodies of the store's messages, for bulk reads.
    pub fn bodies(&self) -> &LoadedBodies {
        &self.bodies
    }

    /// The parts of the state and the archive that could not be read; the rest is loaded. An unreadable body is
    /// reported only when it is requested.
    pub fn damage(&self) -> &[Damage] {
        &self.damage
    }

    /// The loaded groups and their positions.
    pub fn reached(&self) -> &BTreeMap<u32, Reached> {
        &self.reached
    }

    /// The groups whose replay stopped at a command from a fast clock, although later commands precede the instant.
    pub fn cut_short(&self) -> &[u32] {
        &self.cut_short
    }

    /// The stored bytes of the state chunks and body locations that the load has read.
    pub fn state_bytes(&self) -> u64 {
        self.state_bytes
    }
}

impl Repository {
    /// Loads groups of a backup into a directory, which must be empty or absent. An empty `groups` means all. With
    /// `until`, the archive is replayed up to and including that instant.
    ///
    /// # Errors
    /// [`RepositoryError::OutsideWindow`] if the archive does not reach `until`, and all errors of the repository and
    /// the store. Damage in single objects is not an error: see [`LoadedBackup::damage`]. If a group's archive or its
    /// starting state is damaged, its replay ends there: see [`LoadedBackup::reached`].
    pub async fn load(
        &self,
        manifest: &Manifest,
        groups: &[u32],
        until: Option<Timestamp>,
        dir: &Path,
    ) -> Result<LoadedBackup, RepositoryError> {
        self.load_to(manifest, groups, until.map(ReplayEnd::Instant), dir).await
    }

    /// [`Repository::load`], which may also end at the latest state.
    #[boxed]
    pub async fn load_to(
        &self,
        manifest: &Manifest,
        groups: &[u32],
        end: Option<ReplayEnd>,
        dir: &Path,
    ) -> Result<LoadedBackup, RepositoryError> {
        self.load_at(manifest, groups, end, &BTreeMap::new(), None, dir).await
    }

    /// [`Repository::load`], with an `earlier` instant than `end` for some groups. With `only`, the state that this
    /// mailbox does not need may be left out.
    pub(crate) async fn load_at(
        &self,
        manifest: &Manifest,
        groups: &[u32],
        end: Option<ReplayEnd>,
        earlier: &BTreeMap<u32, Timestamp>,
        only: Option<MailboxId>,
        dir: &Path,
    ) -> Result<LoadedBackup, RepositoryError> {
        self.within_deadline(async {
            let kept = self.keep("a restore").await;
            let is_wanted = |group: &&GroupManifest| groups.is_empty() || groups.contains(&group.group);
            let wanted: Vec<&GroupManifest> = manifest.groups.iter().filter(is_wanted).collect();
            let archived = match end {
                Some(_) => {
                    let from = wanted.iter().map(|group| (group.group, group.log_index)).collect();
                    self.runs_of_groups(&manifest.cluster.uid, from).await?
                }
                None => BTreeMap::new(),
            };
            let (mut chosen, mut cut_short) = (Vec::new(), Vec::new());
            for group in wanted {
                let all = archived.get(&group.group).map_or(&[][..], Vec::as_slice);
                let from = Point { log_index: group.log_index, at: group.applied_at };
                let mut until = end.map(ReplayEnd::at);
                match end.and_then(|end| Some((end, fast_clock(from, all, end.at())?))) {
                    Some((ReplayEnd::Latest(_), fast)) => until = Some(fast.highest),
                    Some((ReplayEnd::Instant(at), fast)) if fast.corrected <= at => {
                        cut_short.push(group.group)
                    }
                    _ => {}
                }
                let until = earlier.get(&group.group).map(|at| group.applied_at.max(*at)).or(until);
                let runs = match until {
                    Some(until) => runs_until(group, all, until)?,
                    None => Vec::new(),
                };
                chosen.push((group, runs, until));
            }
            if let Some(missing) = groups.iter().find(|wanted| manifest.group(**wanted).is_none()) {
                let reason = format!("group {missing} is not in the backup {}", manifest.id);
                return Err(RepositoryError::BadConfiguration(reason));
            }
            let bodies = Arc::new(RepositoryBodies::new(self)?);
            let store = open(dir.to_owned(), Arc::clone(&bodies)).await?;
            let mut loading = Loading {
                repository: self,
                manifest,
                store,
                bodies,
                packs: HashMap::new(),
                damage: Vec::new(),
                state_bytes: AtomicU64::new(0),
            };
            let mut reached = BTreeMap::new();
            for (group, runs, until) in chosen {
                if let Some(at) = loading.group(group, &runs, until, only).await? {
                    reached.insert(group.group, at);
                }
            }
            let Loading { store, bodies, damage, state_bytes, .. } = loading;
            let (bodies, state_bytes) = (LoadedBodies(bodies), state_bytes.into_inner());
            Ok(LoadedBackup { store, bodies, damage, reached, cut_short, state_bytes, _kept: kept })
        })
        .await
    }
}

/// The runs with commands that lead from a group's backup to an instant.
fn runs_until(
    group: &GroupManifest,
    runs: &[RunInfo],
    until: Timestamp,
) -> Result<Vec<RunInfo>, RepositoryError> {
    let from = Point { log_index: group.log_index, at: group.applied_at };
    let mut chain = archive::chain(from, runs);
    let latest = chain.iter().map(|run| run.last_at).fold(from.at, Timestamp::max);
    if !(from.at..=latest).contains(&until) {
        return Err(RepositoryError::OutsideWindow {
            asked: until,
            windows: vec![(from.at, latest)],
            backup: None,
        });
    }
    // The runs after the first that passes `until` hold only later commands, or ones that must not be applied.
    if let Some(enough) = chain.iter().position(|run| run.last_at > until) {
        chain.truncate(enough + 1);
    }
    Ok(chain.into_iter().filter(|run| !run.is_empty() && run.first_at <= until).cloned().collect())
}

async fn open(dir: PathBuf, bodies: Arc<RepositoryBodies>) -> Result<Store, RepositoryError> {
    blocking(move || {
        let is_free = match std::fs::read_dir(&dir) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        };
        if !is_free {
            let reason = format!(
                "{} is not an empty directory; a backup can only be loaded into an empty one",
                dir.display()
            );
            return Err(RepositoryError::BadConfiguration(reason));
        }
        Ok(Store::open(&dir, bodies)?)
    })
    .await
}

struct Loading<'a> {
    repository: &'a Repository,
    manifest: &'a Manifest,
    store: Store,
    bodies: Arc<RepositoryBodies>,
    /// Numbers of packs in the table of origins.
    packs: HashMap<PackId, u64>,
    damage: Vec<Damage>,
    state_bytes: AtomicU64,
}

impl Loading<'_> {
    /// None when the group's root cannot be read.
    async fn group(
        &mut self,
        group: &GroupManifest,
        runs: &[RunInfo],
        until: Option<Timestamp>,
        only: Option<MailboxId>,
    ) -> Result<Option<Reached>, RepositoryError> {
        let reached = Reached { log_index: group.log_index, at: group.applied_at };
        let mut is_whole = true;
        if let Some(blob) = &group.root {
            let read = self.repository.read_blob(Kind::Root, blob).await;
            let root = match read.and_then(|plain| decode::<GroupRoot>(&blob.pack.object(), &plain)) {
                Ok(root) => root,
                Err(error) if error.is_damage() => {
                    self.damaged(group, &blob.pack.object(), &error, group.counts.messages);
                    return Ok(None);
                }
                Err(error) => return Err(error),
            };
            // Archived commands depend on the state of other mailboxes, such as shared bodies.
            is_whole = self.state(group, root, only.filter(|_| runs.is_empty())).await?;
        }
        match (until, runs.first()) {
            (None, _) => Ok(Some(reached)),
            // A replay needs the complete state.
            (Some(_), Some(first)) if !is_whole => Ok(Some(reached.up_to(first))),
            (Some(until), _) => self.replay_all(group, runs, until, reached).await.map(Some),
        }
    }

    /// Loads a group's state, or `only` what a mailbox needs. Returns whether that is complete, apart from the
    /// locations of its bodies.
    async fn state(
        &mut self,
        group: &GroupManifest,
        root: GroupRoot,
        only: Option<MailboxId>,
    ) -> Result<bool, RepositoryError> {
        for pack in &root.packs {
            let bodies = &self.bodies;
            self.packs.entry(pack.id).or_insert_with(|| bodies.add(Origin::Pack(pack.id)));
        }
        let lost =
            self.bodies.add(Origin::Lost("the body location table is damaged at that entry".to_owned()));
        let start = |selection: Option<StateSelection>| {
            Filler::new(self.store.load(group.group), self.packs.clone(), lost, selection)
        };
        let mut filler = start(only.map(StateSelection::of_mailbox));
        loop {
            let part = filler.selection.as_ref().map(|selection| selected(&root, selection));
            filler = self.pass(filler, part.as_ref().unwrap_or(&root)).await?;
            if part.is_some() && !filler.problems.is_empty() {
                // Passes may meet the same damage twice. A whole load reports it once, and its full extent.
                blocking(move || drop(filler)).await;
                filler = start(None);
            } else if !filler.selection.as_mut().is_some_and(StateSelection::advance) {
                break;
            }
        }
        let (Filler { loader, is_whole, problems, .. }, position) = (filler, group.position.clone());
        blocking(move || loader.finish(&position)).await?;
        for Problem { object, error, messages } in problems {
            self.damaged(group, &object, &error, messages);
        }
        Ok(is_whole)
    }

    /// Passes the chunks and runs of `root` to the filler.
    async fn pass(&self, mut filler: Filler, root: &GroupRoot) -> Result<Filler, RepositoryError> {
        let (chunks, chunks_in) = mpsc::channel(WAITING);
        let (runs, runs_in) = mpsc::channel(WAITING);
        let work = blocking(move || filler.fill(chunks_in, runs_in).map(|()| filler));
        let feed_chunks = feed(self.read_chunks(root), chunks);
        let feed_runs = feed(self.read_runs(root), runs);
        let (filled, (), ()) = futures::join!(work, feed_chunks, feed_runs);
        filled
    }

    fn read_chunks<'r>(&'r self, root: &'r GroupRoot) -> impl Stream<Item = ChunkRead> + 'r {
        let read = move |entry: &'r ChunkEntry| async move {
            let (object, read) = self.read(root, Kind::Chunk, entry.hash, entry.at).await;
            ChunkRead { object, messages: entry.messages, read }
        };
        stream::iter(root.state_chunks()).map(read).buffered(READS_AT_ONCE)
    }

    fn read_runs<'r>(&'r self, root: &'r GroupRoot) -> impl Stream<Item = RunRead> + 'r {
        let read = move |entry: &'r RunEntry| async move {
            let (object, read) = self.read(root, Kind::Run, entry.hash, entry.at).await;
            let read = read.and_then(|plain| BodyRun::decode(&object, &plain));
            RunRead { object, range: entry.range, bodies: entry.bodies, read }
        };
        stream::iter(&root.runs).map(read).buffered(WAITING)
    }

    async fn read(
        &self,
        root: &GroupRoot,
        kind: Kind,
        hash: crate::format::Hash,
        at: crate::format::Place,
    ) -> (String, Result<Bytes, RepositoryError>) {
        self.state_bytes.fetch_add(at.len.into(), Relaxed);
        match root.blob(hash, at) {
            Some(blob) => (blob.pack.object(), self.repository.read_blob(kind, &blob).await),
            None => {
                let object = self.manifest.id.object();
                let error =
                    RepositoryError::damaged(&object, "a root refers to a pack that is not in its table");
                (object, Err(error))
            }
        }
    }

    fn damaged(&mut self, group: &GroupManifest, object: &str, error: &RepositoryError, messages: u64) {
        let touches = vec![Touched { backup: self.manifest.id.clone(), group: group.group, messages }];
        self.damage.push(Damage { object: object.to_owned(), what: error.to_string(), touches });
    }

    /// Applies runs up to the first that cannot be read.
    async fn replay_all(
        &mut self,
        group: &GroupManifest,
        runs: &[RunInfo],
        until: Timestamp,
        mut reached: Reached,
    ) -> Result<Reached, RepositoryError> {
        for run in runs {
            match self.replay(group, run, reached.log_index, until).await {
                Ok(log_index) => reached = Reached { log_index, at: reached.at.max(run.last_at) },
                Err(error) if error.is_damage() => {
                    // The number of messages in it is unknown.
                    self.damaged(group, &run.object(), &error, 0);
                    return Ok(reached.up_to(run));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Reached { at: until, ..reached })
    }

    /// Applies a run's commands after `done`, or none if it is damaged. Returns the index of the last one.
    async fn replay(
        &self,
        group: &GroupManifest,
        run: &RunInfo,
        done: u64,
        until: Timestamp,
    ) -> Result<u64, RepositoryError> {
        let plain = self.repository.read_archive_run(run).await?;
        let (store, run, number, position) =
            (self.store.clone(), run.clone(), group.group, group.position.clone());
        let segment = self.bodies.add(Origin::Run(run.clone()));
        blocking(move || {
            archive::commands(&run, &plain).try_for_each(|command| command.map(drop))?;
            let (mut batch, mut bytes, mut last) = (Vec::new(), 0, done);
            for command in archive::commands(&run, &plain) {
                let command = command?;
                if command.at > until {
                    break;
                }
                if command.index <= done {
                    continue;
                }
                if batch.len() >= REPLAYED_AT_ONCE || bytes >= REPLAYED_BYTES {
                    store.apply_at_levels(number, std::mem::take(&mut batch), &position)?;
                    bytes = 0;
                }
                let len = u32::try_from(command.command.len()).expect("a run is shorter than 4 GiB");
                let record = Position { segment, offset: command.offset as u64, len };
                let range = command.offset..command.offset + command.command.len();
                let logged =
                    LogCommand { index: command.index, command: plain.slice(range), record, offset: 0 };
                batch.push((Command::level(command.command), logged));
                bytes += command.command.len();
                last = command.index;
            }
            store.apply_at_levels(number, batch, &position)?;
            Ok(last)
        })
        .await
    }
}

pub(crate) async fn feed<T>(read: impl Stream<Item = T>, to: mpsc::Sender<T>) {
    futures::pin_mut!(read);
    while let Some(item) = read.next().await {
        // The loader has failed, and reports the error.
        if to.send(item).await.is_err() {
            break;
        }
    }
}
