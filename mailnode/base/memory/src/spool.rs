//! Unlinked files for messages that are being received. They vanish with the process, so a crash leaves none behind.
//!
//! The spool is bounded by the free disk space. When it is full, the files of clients that have stalled are dropped.

use std::{
    collections::HashMap,
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::Semaphore, time::Instant};

use crate::{
    Exhausted, SMALL_MESSAGE, Usage,
    pool::{Demand, WAIT_TIMEOUT},
};

/// A file that has not grown for this long is dropped when another message needs its space.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Between attempts to find space for a message of known size.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The spool takes half of the free space, but this much if it is there: the largest message that can be configured.
const MIN_CAPACITY: u64 = 64 * 1024 * 1024;
/// Small messages may exceed the capacity by one part in this many, so that large ones cannot crowd them out.
const SMALL_MESSAGE_SHARE: u64 = 4;

/// Bounds the blocking threads of the spool. They are shared with consensus, and each one costs memory.
static IO_THREADS: Semaphore = Semaphore::const_new(4);

async fn blocking<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let _thread = IO_THREADS.acquire().await;
    tokio::task::spawn_blocking(call).await.map_err(io::Error::other)
}

#[derive(Debug)]
pub(crate) struct Spool {
    dir: PathBuf,
    pub(crate) stall_timeout: Duration,
    state: Mutex<State>,
    demand: Demand,
}

#[derive(Debug, Default)]
struct State {
    capacity: u64,
    /// Sum of [`Entry::reserved`].
    used: u64,
    next_id: u64,
    entries: HashMap<u64, Entry>,
}

#[derive(Debug)]
struct Entry {
    /// Created by the first write.
    file: Option<Arc<File>>,
    reserved: u64,
    written: u64,
    /// The time of the last write; `None` once the message is complete.
    progress: Option<Instant>,
}

impl State {
    fn remove(&mut self, id: u64) {
        let Some(entry) = self.entries.remove(&id) else { return };
        self.used -= entry.reserved;
        // Closing the file frees its blocks, which can wait for the disk.
        if let (Some(file), Ok(runtime)) = (entry.file, tokio::runtime::Handle::try_current()) {
            runtime.spawn(blocking(move || drop(file)));
        }
    }

    /// The bytes that may be in use when a message of `size` is among them.
    fn ceiling(&self, size: u64) -> u64 {
        self.capacity + if size <= SMALL_MESSAGE as u64 { self.capacity / SMALL_MESSAGE_SHARE } else { 0 }
    }
}

impl Spool {
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            stall_timeout: STALL_TIMEOUT,
            state: Mutex::default(),
            demand: Demand::default(),
        }
    }

    pub(crate) fn set_free_disk(&self, bytes: u64) {
        let mut state = self.state.lock();
        let available = bytes.saturating_add(state.entries.values().map(|entry| entry.written).sum());
        state.capacity = (available / 2).max(available.min(MIN_CAPACITY));
    }

    pub(crate) fn usage(&self) -> Usage {
        let state = self.state.lock();
        self.demand.usage("spool", state.capacity, state.used)
    }

    /// Waits until there is space for a message of `size` bytes. Fails at once if even an empty spool is too small.
    pub(crate) async fn reserve(self: &Arc<Self>, size: u64) -> Result<SpoolFile, Exhausted> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let _waiting = self.demand.wait();
        loop {
            if let Some(file) = self.try_reserve(size) {
                return Ok(file);
            }
            if size > self.state.lock().ceiling(size) || Instant::now() >= deadline {
                return Err(self.demand.exhausted());
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn try_reserve(self: &Arc<Self>, size: u64) -> Option<SpoolFile> {
        let mut state = self.state.lock();
        self.make_space(&mut state, size, size).then(|| self.insert(&mut state, size))
    }

    /// A file for a message of unknown size; it takes its space as it grows.
    pub(crate) fn create(self: &Arc<Self>) -> SpoolFile {
        self.insert(&mut self.state.lock(), 0)
    }

    fn insert(self: &Arc<Self>, state: &mut State, reserved: u64) -> SpoolFile {
        let id = state.next_id;
        state.next_id += 1;
        state.used += reserved;
        state.entries.insert(id, Entry { file: None, reserved, written: 0, progress: Some(Instant::now()) });
        SpoolFile { spool: Arc::clone(self), id, len: 0, checksum: 0 }
    }

    /// Whether `more` bytes fit for a message of `size`, after dropping as many stalled files as it takes.
    fn make_space(&self, state: &mut State, more: u64, size: u64) -> bool {
        while state.used + more > state.ceiling(size) {
            let receiving = state.entries.iter().filter_map(|(id, entry)| Some((entry.progress?, *id)));
            match receiving.min() {
                Some((progress, id)) if progress.elapsed() > self.stall_timeout => state.remove(id),
                _ => return false,
            }
        }
        true
    }

    /// Runs file I/O on a blocking thread.
    async fn io<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Exhausted> {
        blocking(call).await.and_then(|result| result).map_err(|error| {
            tracing::warn!(%error, dir = %self.dir.display(), "failed to spool a message");
            self.demand.exhausted()
        })
    }
}

/// One message in the spool. Its space is released when it is dropped.
#[derive(Debug)]
pub(crate) struct SpoolFile {
    spool: Arc<Spool>,
    id: u64,
    len: u64,
    /// CRC-32C of the content.
    checksum: u32,
}

impl SpoolFile {
    /// Fails when the spool is full, or when the file was dropped because its client had stalled.
    pub(crate) async fn append(&mut self, block: Vec<u8>) -> Result<(), Exhausted> {
        let (offset, checksum) = (self.len, self.checksum);
        self.len += block.len() as u64;
        let file = self.grow().ok_or_else(|| self.spool.demand.exhausted())?;
        let spool = Arc::clone(&self.spool);
        let write = move || {
            let file = match file {
                Some(file) => file,
                None => Arc::new(tempfile::tempfile_in(&spool.dir)?),
            };
            file.write_all_at(&block, offset)?;
            Ok((file, crc32c::crc32c_append(checksum, &block)))
        };
        let (file, checksum) = self.spool.io(write).await?;
        self.checksum = checksum;
        self.update(|entry| (entry.file, entry.written) = (Some(file), self.len))
    }

    /// Reserves space for the current length, and returns the file if it exists yet.
    fn grow(&self) -> Option<Option<Arc<File>>> {
        let mut state = self.spool.state.lock();
        let entry = state.entries.get_mut(&self.id)?;
        entry.progress = Some(Instant::now());
        let more = self.len.saturating_sub(entry.reserved);
        if more > 0 && !self.spool.make_space(&mut state, more, self.len) {
            return None;
        }
        let entry = state.entries.get_mut(&self.id)?;
        entry.reserved += more;
        let file = entry.file.clone();
        state.used += more;
        Some(file)
    }

    /// Marks the message as complete: it waits for the node from now on, and no longer counts as stalled.
    pub(crate) fn complete(&self) -> Result<(), Exhausted> {
        self.update(|entry| entry.progress = None)
    }

    /// Reads the content into a buffer that has room for `extra` more bytes.
    pub(crate) async fn read(self, extra: usize) -> Result<Vec<u8>, Exhausted> {
        let file = self.update(|entry| entry.file.clone())?;
        let (len, checksum) = (self.len as usize, self.checksum);
        let read = move || {
            let mut content = vec![0; len + extra];
            content.truncate(len);
            if let Some(file) = file {
                file.read_exact_at(&mut content, 0)?;
            }
            if crc32c::crc32c(&content) != checksum {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the spool file is corrupt"));
            }
            Ok(content)
        };
        self.spool.io(read).await
    }

    fn update<T>(&self, change: impl FnOnce(&mut Entry) -> T) -> Result<T, Exhausted> {
        self.spool
            .state
            .lock()
            .entries
            .get_mut(&self.id)
            .map(change)
            .ok_or_else(|| self.spool.demand.exhausted())
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        self.spool.state.lock().remove(self.id);
    }
}
