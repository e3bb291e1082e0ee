//! The store: all groups of a node over one index.
//!
//! Every batch of commands is one atomic batch of the index, together with the position in the log that it reached, so
//! after a crash the index holds exactly the result of some prefix of the log: fjall frames a batch with its length and
//! a checksum in its one journal, drops an incomplete one with all after it, and writes memtables out between batches.
//! A batch is not synced: that is what [`Store::checkpoint`] does, and what is lost after it is applied again from the
//! log. See `recovery.rs` for what a power failure may leave.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::ControlFlow,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorumail_journal::Position;
use quorumail_opaque::Opaque;
use tokio::sync::broadcast;

use crate::{
    Bodies, BodyRef, Digests, Directory, FolderId, KNOWN_LEVELS, MailboxId, Query, Repair, Reply, StoreError,
    Timestamp,
    body_store::{
        body_table::BodyState,
        compressed::COMPRESSED,
        live::{LiveBytes, Pins, Readers},
        live_count::LiveCount,
    },
    commands::apply,
    database::{
        index::{Batch, Index},
        txn::{SnapshotView, Txn, View},
    },
    delivery::queue::QueueIndex,
    derived::digests::{Fresh, NoDigests},
    directory::accounts,
    keys,
    queries::answers::{self, FromIndex},
};

/// Format of the index; a later one is refused at start. Backups hold records of the index as they are: a new format of
/// these is one of backups too.
pub const STATE_FORMAT: u32 = 5;
/// How many changes a subscriber may lag. One that lags further gets an error and must reread everything.
const CHANGES_KEPT: usize = 4096;
/// Keys removed in one batch while the space of an old state is cleared.
const CLEAR_BATCH: usize = 10_000;

/// A committed command and where this node's journal holds it.
#[derive(Debug, Clone)]
pub struct LogCommand {
    /// Raft log index.
    pub index: u64,
    /// The command, as proposed.
    pub command: Bytes,
    /// The record of this node's journal that carries it.
    pub record: Position,
    /// Where in the record's payload the command starts.
    pub offset: u32,
}

/// A change in a committed batch, for subscribers. A receiver that has lagged must reread everything that it watches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Change {
    /// Messages of a folder were added, changed or removed.
    Folder {
        /// The number of the group.
        group: u32,
        /// The mailbox that changed.
        mailbox: MailboxId,
        /// The folder that changed.
        folder: FolderId,
    },
    /// Folders of a mailbox were created, deleted, renamed or subscribed.
    FolderList {
        /// The number of the group.
        group: u32,
        /// The mailbox that changed.
        mailbox: MailboxId,
    },
    /// Entries of a group's queue were added, changed or removed.
    Queue {
        /// The number of the group.
        group: u32,
    },
    /// Domains or mailboxes of the directory changed.
    Directory,
    /// A snapshot replaced a group's state: everything may have changed.
    Group {
        /// The number of the group.
        group: u32,
    },
}

/// One group of the store.
pub(crate) struct Group {
    pub(crate) number: u32,
    /// The space of its keys. Held while a batch is applied, so there is one writer per group.
    pub(crate) space: Mutex<u32>,
    /// Write-locked while the index is changed, so a holder of the lock sees both in agreement.
    pub(crate) queue: RwLock<QueueIndex>,
    /// Whether [`Inner::live`] includes its bodies. Locked after `space`.
    pub(crate) live_count: Mutex<LiveCount>,
}

pub(crate) struct Inner {
    pub(crate) index: Arc<Index>,
    pub(crate) bodies: Arc<dyn Bodies>,
    pub(crate) digests: OnceLock<Arc<dyn Digests>>,
    pub(crate) repair: OnceLock<Arc<dyn Repair>>,
    pub(crate) directory: Directory,
    pub(crate) changes: broadcast::Sender<Change>,
    pub(crate) live: LiveBytes,
    pub(crate) readers: Readers,
    pub(crate) pins: Pins,
    pub(crate) presence: crate::body_store::presence::Presence,
    pub(crate) received: crate::body_store::received::ReceivedBodies,
    pub(crate) remote: crate::cold_storage::remote::RemoteState,
    pub(crate) search: crate::search::SearchState,
    pub(crate) emails: crate::emails::EmailLocks,
    pub(crate) marks: crate::verification::capture::Watches,
    /// See [`Store::take_dropped_early`].
    pub(crate) dropped_early: Mutex<BTreeMap<(u32, MailboxId), u64>>,
    /// See [`Store::take_deleted_drafts`].
    pub(crate) deleted_drafts: Mutex<BTreeMap<(u32, MailboxId), u64>>,
    groups: RwLock<HashMap<u32, Arc<Group>>>,
    last_space: Mutex<u32>,
    /// Held while a checkpoint is written.
    checkpoint: Mutex<()>,
    /// Whether something was applied since the last one.
    dirty: AtomicBool,
}

/// The replicated state of all groups of a node. Cheap to clone; all calls may block on disk.
#[derive(Clone)]
pub struct Store(pub(crate) Opaque<Inner>, pub(crate) Option<Opaque<crate::cold_storage::remote::OnMiss>>);

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Store {
    /// Opens or creates the index in a directory of its own.
    pub fn open(dir: &Path, bodies: Arc<dyn Bodies>) -> Result<Self, StoreError> {
        Self::open_with_cache(dir, bodies, crate::DEFAULT_INDEX_CACHE)
    }

    /// Like [`Store::open`], with this many bytes of memory for cached blocks of the index.
    pub fn open_with_cache(
        dir: &Path,
        bodies: Arc<dyn Bodies>,
        cache_bytes: u64,
    ) -> Result<Self, StoreError> {
        Self::start(Index::open(dir, cache_bytes)?, bodies)
    }

    /// Opens the store on an index in memory, as the last crash left it.
    #[cfg(feature = "simulation")]
    pub fn open_on(index: &crate::MemoryIndex, bodies: Arc<dyn Bodies>) -> Result<Self, StoreError> {
        Self::start(Index::in_memory(index), bodies)
    }

    fn start(index: Index, bodies: Arc<dyn Bodies>) -> Result<Self, StoreError> {
        let inner = Opaque::new(Inner {
            index: Arc::new(index),
            bodies,
            digests: OnceLock::new(),
            repair: OnceLock::new(),
            directory: Directory::default(),
            changes: broadcast::channel(CHANGES_KEPT).0,
            live: LiveBytes::default(),
            readers: Readers::default(),
            pins: Pins::default(),
            presence: Default::default(),
            received: Default::default(),
            remote: Default::default(),
            search: Default::default(),
            emails: Default::default(),
            marks: Default::default(),
            dropped_early: Mutex::default(),
            deleted_drafts: Mutex::default(),
            groups: RwLock::default(),
            last_space: Mutex::new(keys::ROOT),
            checkpoint: Mutex::new(()),
            dirty: AtomicBool::new(false),
        });
        let store = Self(inner, None);
        store.check_format()?;
        store.load_groups()?;
        store.load_last_kept()?;
        store.load_received()?;
        Ok(store)
    }

    /// Sets how digests are computed, once. Until then, requests for digests fail.
    pub fn digest_with(&self, digests: Arc<dyn Digests>) {
        // A second call keeps the first implementation.
        let _ = self.0.digests.set(digests);
    }

    /// The `position` that was stored with the group's last batch; `None` if the group is empty.
    pub fn position(&self, group: u32) -> Result<Option<Vec<u8>>, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(None) };
        Ok(view.get(&[keys::POSITION])?.map(|value| value.to_vec()))
    }

    /// As [`Store::apply_at_levels`] at the lowest format level, for commands whose level is not known, such as
    /// archived ones. Only the encoding of records depends on the level, and records that have tagged fields keep them.
    pub fn apply(
        &self,
        group: u32,
        batch: Vec<LogCommand>,
        position: &[u8],
    ) -> Result<Vec<Bytes>, StoreError> {
        let batch = batch.into_iter().map(|command| (*KNOWN_LEVELS.start(), command));
        self.apply_at_levels(group, batch.collect(), position)
    }

    /// Applies commands in order, each at the format level at which it was committed, and stores `position` in the same
    /// atomic step. Returns the encoded [`Outcome`](crate::Outcome) of each. A batch may be empty.
    pub fn apply_at_levels(
        &self,
        group: u32,
        batch: Vec<(u32, LogCommand)>,
        position: &[u8],
    ) -> Result<Vec<Bytes>, StoreError> {
        let group = self.group(group)?;
        let space = group.space.lock();
        let mut txn = Txn::new(&self.0.index, *space);
        let mut outcomes = Vec::with_capacity(batch.len());
        for (level, command) in batch {
            // Above the tagged level the command decides, so that its replay from an archive has the same result.
            txn.level = match crate::Command::level(&command.command) {
                encoded if encoded > crate::TAGGED_LEVEL => encoded,
                _ => level.min(crate::TAGGED_LEVEL),
            };
            outcomes.push(apply::one(&mut txn, group.number, command)?);
            if let Some(id) = txn.mark_id.take() {
                self.0.marks.capture(&txn, group.number, id);
            }
        }
        txn.mark();
        txn.put(vec![keys::POSITION], position.to_vec());
        let (writes, effects) = txn.into_batch();
        let has_queue_failed = if effects.queue.is_empty() {
            // Readers of the queue need not wait, however long the index lets writers wait for its disk.
            self.0.index.commit(writes)?;
            false
        } else {
            let mut queue = group.queue.write();
            self.0.index.commit(writes)?;
            queue.apply(&effects.queue);
            queue.has_failed()
        };
        self.committed();
        self.track_live(&group, effects.bodies);
        if !effects.directory.is_empty() {
            self.0.directory.apply(effects.directory);
        }
        if has_queue_failed {
            self.rebuild_queue_index(&group)?;
        }
        drop(space);
        for (mailbox, messages) in effects.dropped_early {
            *self.0.dropped_early.lock().entry((group.number, mailbox)).or_default() += messages;
        }
        for (mailbox, number) in effects.deleted_drafts {
            self.0.deleted_drafts.lock().entry((group.number, mailbox)).or_insert(number);
        }
        self.announce(effects.changes);
        Ok(outcomes)
    }

    /// Answers a query from the state as it is now.
    pub fn query(&self, group: u32, query: &Query) -> Reply {
        self.try_query(group, query).unwrap_or_else(|error| failed(group, &error))
    }

    /// The earliest next attempt in this replica of a group's queue; `None` if the queue is empty or all entries wait
    /// for an administrator. Reads only memory, however long the queue is.
    pub fn next_due(&self, group: u32) -> Option<Timestamp> {
        let group = self.0.groups.read().get(&group).cloned()?;
        group.queue.read().next_due()
    }

    /// Recipients in a group's queue whose mailbox here is full, and the arrival of the oldest entry with one, as the
    /// replica here has it. [`Query::QueueCounts`] leaves them out: they wait for the owner of their mailbox. From
    /// memory.
    pub fn over_quota(&self, group: u32) -> (u64, Option<Timestamp>) {
        let group = self.0.groups.read().get(&group).cloned();
        group.map_or((0, None), |group| group.queue.read().over_quota())
    }

    /// As [`Store::query`], but returns a failure as an error.
    pub fn try_query(&self, group: u32, query: &Query) -> Result<Reply, StoreError> {
        let Some(group) = self.0.groups.read().get(&group).cloned() else {
            return Ok(answers::nothing(query));
        };
        let _reading = self.0.readers.enter();
        let queue = group.queue.read();
        let index = FromIndex::new(&queue, query);
        let view = self.view(group.number)?;
        drop(queue);
        let Some(view) = view else { return Ok(answers::nothing(query)) };
        for mailbox in query.mailboxes() {
            if !crate::moves::serves(&view, mailbox)? {
                return Ok(Reply::Moved);
            }
        }
        let digests = self.0.digests.get().map_or(&NoDigests as &dyn Digests, AsRef::as_ref);
        let (reply, fresh) = answers::answer(&view, self.reads(group.number), digests, query, index)?;
        if let Query::Messages { mailbox, folder, .. } = query
            && !fresh.is_empty()
            && let Err(error) = self.keep_digests(&group, &view, (*mailbox, *folder), fresh)
        {
            // They are computed again the next time.
            tracing::warn!(group = group.number, %error, "failed to store digests");
        }
        Ok(reply)
    }

    /// Replaces the digests of a message that has been read anyway.
    pub(crate) fn renew_digests(
        &self,
        seen: &SnapshotView<'_>,
        address: crate::FolderAddress,
        uid: crate::Uid,
        octets: &[u8],
    ) -> Result<(), StoreError> {
        let Some((group, digests)) = self.known_group(address.group).zip(self.0.digests.get()) else {
            return Ok(());
        };
        let fresh = crate::derived::digests::compute_all(&**digests, uid, octets);
        self.keep_digests(&group, seen, (address.mailbox, address.folder), fresh)
    }

    /// Stores the digests of the messages that still exist. Commands wait meanwhile, so that no digest outlives its
    /// message.
    fn keep_digests(
        &self,
        group: &Group,
        seen: &SnapshotView<'_>,
        (mailbox, folder): (MailboxId, FolderId),
        fresh: Vec<Fresh>,
    ) -> Result<(), StoreError> {
        let space = group.space.lock();
        if *space != seen.space {
            // A snapshot has replaced the state that was read.
            return Ok(());
        }
        let mut batch = Batch::default();
        // An expunge changes the folder's record, so if that is unchanged, all messages still exist.
        let record = keys::folder(keys::FOLDER, mailbox, folder);
        let unchanged = self.0.index.get(&keys::in_space(*space, &record))? == seen.get(&record)?;
        let has_base = seen.get(&[keys::BASE])?.is_some();
        for Fresh { uid, family, value } in fresh {
            let key = keys::in_space(*space, &crate::derived::digests::key(mailbox, folder, family, uid));
            // All kinds may have been computed since `seen`, for a body that is about to become remote.
            if has_base
                && self
                    .0
                    .index
                    .get(&key)?
                    .is_some_and(|stored| !crate::derived::digests::supersedes(&value, &stored))
            {
                continue;
            }
            let message = || self.0.index.get(&keys::in_space(*space, &keys::message(mailbox, folder, uid)));
            if unchanged || message()?.is_some() {
                batch.put(key, value);
            }
        }
        self.0.index.commit(batch)
    }

    /// As [`Store::query`], with the query and the reply encoded. Also takes a [`BodyQuery`](crate::BodyQuery).
    pub fn query_bytes(&self, group: u32, query: Bytes) -> Bytes {
        self.try_query_bytes(group, query).unwrap_or_else(|error| failed(group, &error).encode())
    }

    /// The directory, answered from memory.
    pub fn directory(&self) -> Directory {
        self.0.directory.clone()
    }

    /// Subscribes to the changes that are committed from now on.
    pub fn subscribe(&self) -> broadcast::Receiver<Change> {
        self.0.changes.subscribe()
    }

    /// Makes everything applied so far durable.
    pub fn checkpoint(&self) -> Result<(), StoreError> {
        let inner = &self.0;
        let _one_at_a_time = inner.checkpoint.lock();
        if !inner.dirty.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        inner.index.checkpoint().inspect_err(|_| inner.dirty.store(true, Ordering::Release))
    }

    /// To be called after a commit that a checkpoint must make durable.
    pub(crate) fn committed(&self) {
        self.0.dirty.store(true, Ordering::Release);
    }

    /// Fingerprint of a group's logical state: equal on replicas that applied the same log. The lengths of bodies
    /// count, but their locations do not. Reads the whole group.
    pub fn fingerprint(&self, group: u32) -> Result<[u8; 32], StoreError> {
        let mut hasher = blake3::Hasher::new();
        if let Some(view) = self.view(group)? {
            view.scan(&[], &[], &mut |key, value| {
                if keys::is_local(key) {
                    return Ok(ControlFlow::Continue(()));
                }
                // A body's location is not part of the state.
                let value = match key.first() {
                    Some(&keys::BODY) => &value[..value.len() - BodyState::split(value)?.1.len()],
                    _ => value,
                };
                hasher.update(&(key.len() as u64).to_be_bytes()).update(key);
                hasher.update(&(value.len() as u64).to_be_bytes()).update(value);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(*hasher.finalize().as_bytes())
    }

    /// Notifies subscribers, once per batch for each change.
    pub(crate) fn announce(&self, changes: Vec<Change>) {
        let mut told = std::collections::HashSet::with_capacity(changes.len());
        for change in changes {
            if told.insert(change) {
                // Fails only while nobody listens.
                let _ = self.0.changes.send(change);
            }
        }
    }

    /// The group's state at this instant; `None` if it holds nothing.
    pub(crate) fn view(&self, group: u32) -> Result<Option<SnapshotView<'_>>, StoreError> {
        let snapshot = self.0.index.snapshot();
        let space = snapshot.get(&keys::in_space(keys::ROOT, &keys::root_group(group)))?;
        let Some(space) = space else { return Ok(None) };
        Ok(Some(SnapshotView { snapshot, space: space_number(&space)? }))
    }

    /// All groups, by number.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        let mut groups: Vec<_> = self.0.groups.read().values().cloned().collect();
        groups.sort_unstable_by_key(|group| group.number);
        groups
    }

    /// The group, if there is one.
    pub(crate) fn known_group(&self, number: u32) -> Option<Arc<Group>> {
        self.0.groups.read().get(&number).cloned()
    }

    /// The group, which is created if it is new.
    pub(crate) fn group(&self, number: u32) -> Result<Arc<Group>, StoreError> {
        if let Some(group) = self.0.groups.read().get(&number) {
            return Ok(Arc::clone(group));
        }
        let mut groups = self.0.groups.write();
        if let Some(group) = groups.get(&number) {
            return Ok(Arc::clone(group));
        }
        let space = self.new_space();
        let key = keys::in_space(keys::ROOT, &keys::root_group(number));
        self.put(key, &space.to_be_bytes())?;
        let live_count = Mutex::new(LiveCount::Complete);
        let queue = RwLock::new(self.empty_queue_index());
        let group = Arc::new(Group { number, space: Mutex::new(space), queue, live_count });
        groups.insert(number, Arc::clone(&group));
        Ok(group)
    }

    /// Deletes the group's state, durably. There may be none.
    pub fn remove(&self, number: u32) -> Result<(), StoreError> {
        self.forget_received(number)?;
        let Some(group) = self.0.groups.write().remove(&number) else { return Ok(()) };
        let space = group.space.lock();
        let mut batch = Batch::default();
        batch.remove(keys::in_space(keys::ROOT, &keys::root_group(number)));
        let old_queue = {
            let mut queue = group.queue.write();
            self.0.index.commit(batch)?;
            std::mem::replace(&mut *queue, self.empty_queue_index())
        };
        if number == 0 {
            self.0.directory.replace(Vec::new());
        }
        self.committed();
        self.checkpoint()?;
        // Also keeps a concurrent count from adding the removed group.
        let count = std::mem::replace(&mut *group.live_count.lock(), LiveCount::Complete);
        if count.is_complete() {
            self.subtract_live(*space)?;
        }
        let space = *space;
        self.announce(vec![Change::Group { group: number }]);
        self.discard_queue_index(old_queue)?;
        self.clear_space(space)
    }

    /// A space that was never used since this start.
    pub(crate) fn new_space(&self) -> u32 {
        let mut last = self.0.last_space.lock();
        *last = last.checked_add(1).expect("fewer than 2^32 snapshots are installed while the node runs");
        *last
    }

    /// Removes all keys of a space that no group uses.
    pub(crate) fn clear_space(&self, space: u32) -> Result<(), StoreError> {
        if let Some(stamps) = self.0.index.range_stamps() {
            stamps.remove(space);
        }
        self.clear_prefix(&space.to_be_bytes())
    }

    /// Removes all keys that start with `prefix`, in batches.
    pub(crate) fn clear_prefix(&self, prefix: &[u8]) -> Result<(), StoreError> {
        let end = keys::after(prefix);
        let mut from = prefix.to_vec();
        loop {
            let mut batch = Batch::default();
            let mut last = None;
            for pair in self.0.index.range(from.clone()..end.clone()).take(CLEAR_BATCH) {
                let key = pair?.0.to_vec();
                last = Some(key.clone());
                batch.remove(key);
            }
            self.0.index.commit(batch)?;
            match last {
                Some(key) => from = key,
                None => return Ok(()),
            }
            // The next key after the last one removed.
            from.push(0);
        }
    }

    pub(crate) fn put(&self, key: Vec<u8>, value: &[u8]) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.put(key, value);
        self.0.index.commit(batch)
    }

    fn check_format(&self) -> Result<(), StoreError> {
        let key = keys::in_space(keys::ROOT, &[keys::ROOT_FORMAT]);
        match self.0.index.get(&key)? {
            None => self.put(key, &STATE_FORMAT.to_be_bytes()),
            Some(value) => match space_number(&value)? {
                STATE_FORMAT => Ok(()),
                found => Err(StoreError::Format { found, known: STATE_FORMAT }),
            },
        }
    }

    /// Builds the in-memory state, and clears the spaces that interrupted installations left.
    fn load_groups(&self) -> Result<(), StoreError> {
        let mut spaces = HashMap::new();
        let prefix = keys::in_space(keys::ROOT, &[keys::ROOT_GROUP]);
        for pair in self.0.index.range(prefix.clone()..keys::after(&prefix)) {
            let (key, value) = pair?;
            let group =
                key.last_chunk::<4>().ok_or(StoreError::Damaged("the key of a group is too short"))?;
            spaces.insert(u32::from_be_bytes(*group), space_number(&value)?);
        }
        let used: BTreeSet<u32> = spaces.values().copied().collect();
        let found = self.spaces()?;
        *self.0.last_space.lock() = found.union(&used).max().copied().unwrap_or(keys::ROOT);
        for space in found.difference(&used) {
            self.clear_space(*space)?;
        }
        for (number, space) in spaces {
            let live_count = Mutex::new(LiveCount::Missing);
            let queue = RwLock::new(self.empty_queue_index());
            let group = Group { number, space: Mutex::new(space), queue, live_count };
            self.0.groups.write().insert(number, Arc::new(group));
            self.load_memory(number)?;
        }
        Ok(())
    }

    /// Spaces in which there is a key.
    pub(crate) fn spaces(&self) -> Result<BTreeSet<u32>, StoreError> {
        let mut found = BTreeSet::new();
        let mut next = keys::ROOT + 1;
        let end = keys::after(&[u8::MAX; 4]);
        while let Some(pair) = self.0.index.range(next.to_be_bytes().to_vec()..end.clone()).next() {
            let (key, _) = pair?;
            let space = key.first_chunk::<4>().ok_or(StoreError::Damaged("a key is too short"))?;
            let space = u32::from_be_bytes(*space);
            found.insert(space);
            let Some(after) = space.checked_add(1) else { break };
            next = after;
        }
        Ok(found)
    }

    /// Rebuilds a group's in-memory directory or queue index.
    pub(crate) fn load_memory(&self, group: u32) -> Result<(), StoreError> {
        let Some(view) = self.view(group)? else { return Ok(()) };
        if group == 0 {
            self.0.directory.replace(accounts::everything(&view)?);
        }
        self.rebuild_queue_index(&*self.group(group)?)
    }
}

fn failed(group: u32, error: &StoreError) -> Reply {
    if !error.is_remote_miss() {
        tracing::error!(group, %error, "a query could not be answered");
    }
    Reply::failed(error)
}

fn space_number(value: &[u8]) -> Result<u32, StoreError> {
    let bytes: [u8; 4] = value.try_into().map_err(|_| StoreError::Damaged("a number is not four bytes"))?;
    Ok(u32::from_be_bytes(bytes))
}

impl LogCommand {
    /// The location of the command's body, which has `len` bytes when it is decoded.
    pub(crate) fn body(&self, len: usize) -> Option<BodyRef> {
        let stored_len = crate::Command::stored_body_len(&self.command);
        let start = u32::try_from(self.command.len() - stored_len).ok()?;
        let offset = self.offset.checked_add(start).filter(|offset| *offset < COMPRESSED)?;
        let place = BodyRef { record: self.record, offset, len: u32::try_from(len).ok()? };
        Some(if stored_len < len { place.compressed(place.len) } else { place })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body_store::bodies::NoBodies;

    #[test]
    fn an_index_of_the_next_version_is_refused_with_both_and_nothing_in_it_changes() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), Arc::new(NoBodies)).unwrap();
        store.apply(1, Vec::new(), b"5").unwrap();
        let key = keys::in_space(keys::ROOT, &[keys::ROOT_FORMAT]);
        store.put(key, &(STATE_FORMAT + 1).to_be_bytes()).unwrap();
        // Left by a crash: a version that understood the index would clear it away.
        store.put(keys::in_space(store.new_space(), b"left"), b"behind").unwrap();
        store.committed();
        store.checkpoint().unwrap();
        drop(store);
        let everything = || {
            let index = Index::open(dir.path(), crate::DEFAULT_INDEX_CACHE).unwrap();
            let pairs = index.range(Vec::new()..vec![u8::MAX; 8]);
            pairs
                .map(|pair| pair.unwrap())
                .map(|(key, value)| (key.to_vec(), value.to_vec()))
                .collect::<Vec<_>>()
        };
        let before = everything();
        let error = Store::open(dir.path(), Arc::new(NoBodies)).unwrap_err().to_string();
        for format in [STATE_FORMAT + 1, STATE_FORMAT] {
            assert!(error.contains(&format.to_string()), "{error}");
        }
        assert_eq!(everything(), before);
    }
}
