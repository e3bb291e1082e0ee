//! Brings the groups of a store to a cut: by replaying the archive where that is possible, and else from the backup.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use futures::{StreamExt, future::BoxFuture, stream};
use quorumail_store::{KNOWN_LEVELS, Store, StoreError, TAGGED_LEVEL};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{
    Cut,
    runs::{self, Entry},
    state,
};
use crate::{
    GroupManifest, Repository, RepositoryError,
    archive::{RunInfo, runs_below},
    background::blocking,
    format::encode,
    load::feed,
};

const GROUPS_AT_ONCE: usize = 2;
/// Runs of one group that are downloaded at once. Each has about 8 MiB at most.
const RUNS_AT_ONCE: usize = 3;
/// Commands in one batch of the index.
const COMMANDS_AT_ONCE: usize = 512;
/// The first byte of a cursor. Consensus refuses to start from such a position.
const CURSOR_FORMAT: u8 = 0xff;

/// The position of a followed group, which the store writes atomically with each change.
#[derive(Clone, Serialize, Deserialize)]
struct Cursor {
    cluster_uid: String,
    /// The log index of the backup that was loaded. Later bodies are local.
    loaded: u64,
    /// The format level of that backup.
    level: u32,
    /// The last log index in the state.
    index: u64,
}

impl Cursor {
    fn encode(&self) -> Vec<u8> {
        [&[CURSOR_FORMAT][..], &encode(self)[..]].concat()
    }

    fn decode(position: &[u8]) -> Option<Self> {
        postcard::from_bytes(position.strip_prefix(&[CURSOR_FORMAT])?).ok()
    }

    /// Whether replaying from here gives the same state as loading `base`, with no remote body that `base` lacks.
    ///
    /// The archive does not record where the tagged level began, so a replay across that point may differ from the
    /// source in details. Later levels are encoded in each command.
    fn leads_to(&self, base: &GroupManifest) -> bool {
        self.cluster_uid == base.cluster_uid
            && self.loaded <= base.log_index
            && (self.level >= TAGGED_LEVEL) == (base.level() >= TAGGED_LEVEL)
    }
}

/// When a group is loaded from the base although it has a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reload {
    /// Only if the archive does not lead to the base. A group that is beyond the cut stays there.
    IfNeeded,
    /// Also if it is beyond the cut, so that it ends exactly there.
    IfAhead,
    /// Also if it was loaded from an older backup, which frees the space of the bodies that were archived since.
    IfOlder,
}

/// Counters that a [`Follower`] updates while it works.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct LoadProgress {
    /// Messages of the base that are in the store.
    pub messages_loaded: AtomicU64,
    /// Messages of the base in the followed groups.
    pub messages_total: AtomicU64,
    /// Bytes of runs that remain to be applied to the groups in progress.
    pub pending_bytes: AtomicU64,
}

/// Loads and replays into a store on which Raft does not run.
#[derive(Debug)]
pub struct Follower {
    repository: Repository,
    store: Store,
    progress: Arc<LoadProgress>,
}

impl Follower {
    /// It continues from the state of `store`.
    pub fn new(repository: Repository, store: Store, progress: Arc<LoadProgress>) -> Self {
        Self { repository, store, progress }
    }

    /// Durably brings `groups` to the cut. After an error or a crash, each group has a prefix of its log, and the call
    /// can be repeated. If the future is dropped, writes may continue for a moment.
    pub fn advance<'a>(
        &'a self,
        cut: &'a Cut,
        groups: &'a [u32],
        reload: Reload,
    ) -> BoxFuture<'a, Result<(), RepositoryError>> {
        Box::pin(async move {
            let (mut work, mut total, mut loaded) = (Vec::new(), 0, 0);
            for &group in groups {
                let (Some(base), Some(&target)) = (cut.base.group(group), cut.positions.get(&group)) else {
                    let reason = format!("group {group} is not in the backup {}", cut.base.id);
                    return Err(RepositoryError::BadConfiguration(reason));
                };
                let (found, known) = (base.level(), *KNOWN_LEVELS.end());
                if found > known {
                    return Err(RepositoryError::NewerRecords(StoreError::Format { found, known }));
                }
                let store = self.store.clone();
                let position = blocking(move || store.position(group)).await?;
                let cursor = position.as_deref().and_then(Cursor::decode).filter(|cursor| {
                    cursor.leads_to(base)
                        && match reload {
                            Reload::IfNeeded => true,
                            Reload::IfAhead => cursor.index <= target,
                            Reload::IfOlder => cursor.loaded == base.log_index,
                        }
                });
                total += base.counts.messages;
                loaded += if cursor.is_some() { base.counts.messages } else { 0 };
                work.push(self.advance_group(base, cursor, target));
            }
            self.progress.messages_total.store(total, Relaxed);
            self.progress.messages_loaded.store(loaded, Relaxed);
            self.progress.pending_bytes.store(0, Relaxed);
            // An error does not cancel the other groups: their writes would race with the next call.
            let results: Vec<_> = stream::iter(work).buffer_unordered(GROUPS_AT_ONCE).collect().await;
            let store = self.store.clone();
            blocking(move || store.checkpoint()).await?;
            results.into_iter().collect()
        })
    }

    async fn advance_group(
        &self,
        base: &GroupManifest,
        cursor: Option<Cursor>,
        target: u64,
    ) -> Result<(), RepositoryError> {
        let cursor = match cursor {
            None => self.load(base).await?,
            Some(cursor) => match self.replay(base.group, cursor, base.log_index).await {
                Err(error) if error.is_damage() => {
                    tracing::warn!(group = base.group, %error, "the archive does not lead to the backup");
                    self.progress.messages_loaded.fetch_sub(base.counts.messages, Relaxed);
                    self.load(base).await?
                }
                replayed => replayed?,
            },
        };
        self.replay(base.group, cursor, target).await.map(drop)
    }

    async fn load(&self, base: &GroupManifest) -> Result<Cursor, RepositoryError> {
        let (group, index) = (base.group, base.log_index);
        tracing::info!(group, index, messages = base.counts.messages, "loading a group from a backup");
        let cursor =
            Cursor { cluster_uid: base.cluster_uid.clone(), loaded: index, level: base.level(), index };
        let progress = Arc::clone(&self.progress);
        state::load(&self.repository, base, self.store.load(group), cursor.encode(), progress).await?;
        Ok(cursor)
    }

    async fn replay(&self, group: u32, mut cursor: Cursor, target: u64) -> Result<Cursor, RepositoryError> {
        if cursor.index >= target {
            return Ok(cursor);
        }
        let listed = runs::list(&self.repository, &cursor.cluster_uid, group, cursor.index, target).await?;
        let mut chain: Vec<RunInfo> = runs::after(cursor.index, &listed).into_iter().cloned().collect();
        let Some(last) = chain.iter().position(|run| run.last >= target) else {
            let (prefix, next) =
                (runs_below(&cursor.cluster_uid, group), runs::end(cursor.index, &listed) + 1);
            return Err(RepositoryError::Missing { object: format!("{prefix}{next:020}-*") });
        };
        chain.truncate(last + 1);
        self.progress.pending_bytes.fetch_add(chain.iter().map(|run| run.bytes).sum(), Relaxed);
        let (repository, store, progress) =
            (self.repository.clone(), self.store.clone(), Arc::clone(&self.progress));
        let reads = stream::iter(chain.clone()).map(move |run| runs::read(repository.clone(), run));
        let (sender, mut received) = mpsc::channel::<Result<Vec<Entry>, RepositoryError>>(1);
        let apply = blocking(move || -> Result<Cursor, RepositoryError> {
            for run in chain {
                let entries = received.blocking_recv().ok_or(RepositoryError::Cancelled)??;
                apply(&store, group, &mut cursor, entries, run.last.min(target))?;
                progress.pending_bytes.fetch_sub(run.bytes, Relaxed);
            }
            Ok(cursor)
        });
        futures::join!(apply, feed(reads.buffered(RUNS_AT_ONCE), sender)).0
    }
}

/// Applies the entries after the cursor, up to log index `last`.
fn apply(
    store: &Store,
    group: u32,
    cursor: &mut Cursor,
    mut entries: Vec<Entry>,
    last: u64,
) -> Result<(), StoreError> {
    entries.retain(|entry| entry.index > cursor.index && entry.index <= last);
    for batch in entries.chunks(COMMANDS_AT_ONCE) {
        cursor.index = batch[batch.len() - 1].index;
        let commands = batch.iter().map(|entry| (entry.index, entry.command.clone())).collect();
        store.replay(group, cursor.level, commands, &cursor.encode())?;
    }
    // Raft's own entries have no command.
    cursor.index = last;
    store.apply(group, Vec::new(), &cursor.encode()).map(drop)
}
