//! The public handle, cheap to clone, on the queue, the reader and the writer thread.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    process,
    sync::{Arc, mpsc},
    thread::{self, JoinHandle},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Class, KeepError, Loss, NoteWrite, OnDamage, OpenError, Position, ReadCaches, ReadError, Record,
    RecordInfo, RecycleError, SegmentInfo, StreamId,
    catalog::Catalog,
    disk::{DirLock, Disk},
    failure::{self, Failure},
    fs_disk::FsDisk,
    index,
    kept::{self, Keeper},
    loss, notes,
    pump::{Counters, Pump},
    queue::{Done, Queue},
    recovery::{self, io_error},
    segment::{self, Reader},
    verify::{self, ScanReport},
};

/// The location and limits of a journal.
#[derive(Debug, Clone)]
pub struct Options {
    /// Directory of the segments; created if missing. Ignored when the caller supplies the disk.
    pub dir: PathBuf,
    /// Bytes after which the next record begins a new segment. A longer record has a segment for itself.
    pub segment_bytes: u64,
    /// Longest payload of a record in bytes. Appending a longer one is a bug of the caller and panics.
    pub max_record_bytes: u32,
    /// Bytes that may be queued and not yet on disk. An append beyond it blocks until there is room, except that one
    /// append is always accepted when nothing else is queued. Callers that must not block check
    /// [`Journal::pending_bytes`] first.
    pub max_pending_bytes: u64,
    /// The seed of the segments' salts, so that a simulation is repeatable; `None` uses the system's randomness. Each
    /// opening of a journal needs a different seed.
    pub salt_seed: Option<u64>,
    /// Whether a journal whose disk failed is read back, and opened if no damage is found. If false, it is rejected.
    /// Reading it back can take long; progress is logged.
    pub verify_after_failure: bool,
}

impl Options {
    /// A journal in `dir` with the usual limits: segments of 64 MiB, records of at most 96 MiB, 256 MiB pending.
    pub fn new(dir: impl Into<PathBuf>) -> Options {
        Options {
            dir: dir.into(),
            segment_bytes: 64 << 20,
            max_record_bytes: 96 << 20,
            max_pending_bytes: 256 << 20,
            salt_seed: None,
            verify_after_failure: false,
        }
    }
}

/// A journal's counters since it was opened, and its current size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Records written since the journal was opened.
    pub appended_records: u64,
    /// Bytes of their payloads.
    pub appended_bytes: u64,
    /// Calls of `fdatasync`.
    pub syncs: u64,
    /// Total time spent in them.
    pub sync_time: Duration,
    /// How long the last one took.
    pub last_sync: Duration,
    /// Bytes queued and not yet known to be on disk.
    pub pending_bytes: u64,
    /// Segments, of the log and kept ones.
    pub segments: u64,
    /// Bytes of all segment files, including those in the pool for reuse.
    pub disk_bytes: u64,
    /// Bytes of the files of kept segments.
    pub kept_bytes: u64,
    /// The segment of the log below which nothing is read when the journal is opened.
    pub floor: u64,
    /// Files in the pool for reuse.
    pub free_segments: u64,
    /// Segments created from new files since the journal was opened.
    pub made_segments: u64,
    /// Segments created from the files of retired segments.
    pub reused_segments: u64,
    /// Segments removed because nothing in them was needed any more.
    pub recycled_segments: u64,
}

/// The node's log. Clones share it; when the last one is dropped, the queued records are written and the thread ends.
#[derive(Clone)]
pub struct Journal {
    shared: Arc<Shared>,
}

struct Shared {
    queue: Arc<Queue>,
    reader: Reader,
    catalog: Arc<Catalog>,
    keeper: Keeper,
    counters: Arc<Mutex<Counters>>,
    max_record_bytes: u32,
    losses: Vec<Loss>,
    thread: Option<Thread>,
}

/// The thread that drives the pump.
struct Thread {
    handle: Mutex<Option<JoinHandle<()>>>,
    id: thread::ThreadId,
}

impl Thread {
    fn is_current(&self) -> bool {
        thread::current().id() == self.id
    }
}

impl Journal {
    /// Opens or creates a journal and calls `visit` for every record of the log from the floor on, in the order of
    /// writing, with the first [`HEAD_BYTES`](crate::HEAD_BYTES) bytes of its payload. A torn tail is truncated;
    /// everything that was visited is on disk when this returns. Blocking I/O.
    ///
    /// # Errors
    /// When the directory is in use, when synced data is corrupt, or when I/O fails.
    pub fn open(
        options: Options,
        visit: impl FnMut(Position, StreamId, &[u8]),
    ) -> Result<Journal, OpenError> {
        Self::open_with(options, OnDamage::Refuse, visit)
    }

    /// Like [`Journal::open`], with a choice for a damaged log.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_with(
        options: Options,
        on_damage: OnDamage,
        visit: impl FnMut(Position, StreamId, &[u8]),
    ) -> Result<Journal, OpenError> {
        let at = |action| io_error(action, options.dir.clone());
        let disk = FsDisk::open(&options.dir).map_err(at("create journal directory"))?;
        Self::open_with_thread(Arc::new(disk), &options, on_damage, visit)
    }

    fn open_with_thread(
        disk: Arc<dyn Disk>,
        options: &Options,
        on_damage: OnDamage,
        visit: impl FnMut(Position, StreamId, &[u8]),
    ) -> Result<Journal, OpenError> {
        let dir = disk.path("");
        let (mut shared, lock, mut pump) = Self::prepare(disk, options, on_damage, visit)?;
        let thread = thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || {
                // The lock is released only after the last byte has been written.
                let _lock = lock;
                match catch_unwind(AssertUnwindSafe(|| pump.run_until_closed())) {
                    Ok(Ok(())) => {}
                    Ok(Err(failure)) => die(&failure.to_string()),
                    Err(_) => die("the writer thread panicked"),
                }
            })
            .map_err(io_error("start the writer thread of journal", dir))?;
        let id = thread.thread().id();
        shared.thread = Some(Thread { handle: Mutex::new(Some(thread)), id });
        Ok(Journal { shared: Arc::new(shared) })
    }

    /// Like [`Journal::open`], on any disk and without a thread: appended records are written when the caller drives
    /// the pump, and an append never blocks. The directory stays locked until the pump is dropped.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_on(
        disk: Arc<dyn Disk>,
        options: &Options,
        visit: impl FnMut(Position, StreamId, &[u8]),
    ) -> Result<(Journal, Pump), OpenError> {
        Self::open_on_with(disk, options, OnDamage::Refuse, visit)
    }

    /// Like [`Journal::open_on`], with a choice for a damaged log.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_on_with(
        disk: Arc<dyn Disk>,
        options: &Options,
        on_damage: OnDamage,
        visit: impl FnMut(Position, StreamId, &[u8]),
    ) -> Result<(Journal, Pump), OpenError> {
        let (shared, lock, mut pump) = Self::prepare(disk, options, on_damage, visit)?;
        pump.hold(lock);
        Ok((Journal { shared: Arc::new(shared) }, pump))
    }

    fn prepare(
        disk: Arc<dyn Disk>,
        options: &Options,
        on_damage: OnDamage,
        mut visit: impl FnMut(Position, StreamId, &[u8]),
    ) -> Result<(Shared, DirLock, Pump), OpenError> {
        let dir = || disk.path("");
        let lock =
            disk.lock().map_err(io_error("lock", dir()))?.ok_or_else(|| OpenError::Locked { dir: dir() })?;
        failure::check(&*disk, options)?;
        let recovered = recovery::recover(Arc::clone(&disk), options, on_damage, &mut visit)?;
        let queue = Arc::new(Queue::new(
            recovered.tail.header.number,
            recovered.tail.end,
            options.segment_bytes,
            options.max_pending_bytes,
        ));
        let counters = Arc::new(Mutex::new(Counters::default()));
        let (catalog, losses) = (Arc::clone(&recovered.catalog), recovered.losses.clone());
        let pump = Pump::new(Arc::clone(&queue), Arc::clone(&counters), recovered);
        let shared = Shared {
            queue,
            reader: Reader::new(disk),
            keeper: Keeper::new(Arc::clone(&catalog), options.segment_bytes),
            catalog,
            counters,
            max_record_bytes: options.max_record_bytes,
            losses,
            thread: None,
        };
        Ok((shared, lock, pump))
    }

    /// The parts of the log from the floor on that this opening has not replayed, in order.
    pub fn losses(&self) -> &[Loss] {
        &self.shared.losses
    }

    /// The first segment of the [`Journal::losses`]. Positions from there on may name records that are gone.
    pub fn lost_from(&self) -> Option<u64> {
        self.losses().first().map(|loss| loss.segment)
    }

    /// Records durably that a log needs a record that is corrupt. The next opening with [`OnDamage::Truncate`] then
    /// stops before it, if it is not below the floor by then. Blocking I/O.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn record_damage(&self, record: Position) -> std::io::Result<()> {
        loss::record_damage(&*self.shared.catalog.disk, record)
    }

    /// Reads a small file that the caller keeps beside the log; `None` if there is none. Blocking I/O.
    ///
    /// # Errors
    /// `InvalidData` if it is corrupt, and any I/O error.
    pub fn read_note(&self, name: &str) -> std::io::Result<Option<Vec<u8>>> {
        notes::read(&*self.shared.catalog.disk, name)
    }

    /// Replaces such a file. Writes of one name must not overlap. Blocking I/O.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn write_note(&self, name: &str, content: &[u8], how: NoteWrite) -> std::io::Result<()> {
        notes::write(&*self.shared.catalog.disk, name, content, how)
    }

    /// Queues records consecutively and returns their positions without waiting; they are readable immediately. The
    /// writer thread calls `done` when they and all earlier records are durable. `done` should be short, because it
    /// delays all other appends. A panic in it ends the process.
    ///
    /// Blocks while more than `max_pending_bytes` are queued (not when called from within a `done`).
    ///
    /// # Panics
    /// When a payload is longer than `max_record_bytes`.
    pub fn append(&self, records: Vec<Record>, done: impl FnOnce() + Send + 'static) -> Vec<Position> {
        self.push(records, Some(Box::new(done)))
    }

    /// Like [`Journal::append`] for records whose sync is not awaited: they are written and synced, in order, with the
    /// next batch, or after a second when none comes.
    ///
    /// # Panics
    /// When a payload is longer than `max_record_bytes`.
    pub fn append_unsynced(&self, records: Vec<Record>) -> Vec<Position> {
        self.push(records, None)
    }

    /// The payload of a record, its checksum verified. A record that is not yet on disk comes from memory. Blocking
    /// I/O.
    ///
    /// # Errors
    /// When there is no such record, when it is damaged, or when it cannot be read.
    pub fn read(&self, position: Position) -> Result<Bytes, ReadError> {
        let not_found = || segment::not_found(position);
        if position.len > self.shared.max_record_bytes {
            return Err(not_found());
        }
        match self.shared.queue.pending(position) {
            Some(payload) if payload.len() == position.len as usize => Ok(payload),
            Some(_) => Err(not_found()),
            None => self.shared.reader.read(position).map_err(|error| match error {
                // It was recycled, perhaps while it was being read.
                ReadError::Damaged { .. } if !self.shared.catalog.has(position.segment) => not_found(),
                other => other,
            }),
        }
    }

    /// A part of a payload. The first read verifies the whole record; while the checksums of its blocks stay cached, a
    /// short range reads and verifies only the blocks that cover it. Blocking I/O.
    ///
    /// # Errors
    /// As [`Journal::read`], and when the range does not lie within the payload.
    pub fn read_range(&self, position: Position, offset: u32, len: u32) -> Result<Bytes, ReadError> {
        let Some(end) = offset.checked_add(len).filter(|end| *end <= position.len) else {
            return Err(ReadError::OutOfRange { offset, len, payload: position.len });
        };
        let range = offset as usize..end as usize;
        if (1..position.len / 2).contains(&len)
            && let Some(bytes) = self.shared.reader.read_blocks(position, range.clone())
        {
            return Ok(bytes);
        }
        Ok(self.read(position)?.slice(range))
    }

    /// Writes records to kept segments, in order, and returns their positions once they are durable. They are not
    /// visited when the journal is opened, so the caller must store the positions. Concurrent calls wait for each
    /// other, but never for the log's writer. Blocking I/O.
    ///
    /// # Errors
    /// When the disk is full or fails.
    ///
    /// # Panics
    /// When a payload is longer than `max_record_bytes`.
    pub fn keep(&self, records: &[Record]) -> Result<Vec<Position>, KeepError> {
        self.check_lengths(records);
        if let Some(failure) = self.shared.catalog.failure() {
            return Err(KeepError::Io(std::io::Error::other(failure.to_string())));
        }
        self.shared.keeper.keep(records).map_err(|error| self.handle_keep_error(error))
    }

    /// Stops writing to a segment as if it were full, so that a damaged segment can be retired. A kept segment is
    /// sealed on return, and a log segment with the next record. Blocking I/O.
    ///
    /// # Errors
    /// As [`Journal::keep`].
    pub fn end_segment(&self, segment: u64) -> Result<(), KeepError> {
        match segment::class(segment) {
            Class::Log => self.shared.queue.end_segment(segment),
            Class::Kept => {
                self.shared.keeper.end_segment(segment).map_err(|error| self.handle_keep_error(error))?
            }
        }
        Ok(())
    }

    /// Classifies a failure to write kept records. Unless the disk was only full, the journal fails.
    fn handle_keep_error(&self, error: std::io::Error) -> KeepError {
        let error = kept::keep_error(error);
        if let KeepError::Io(source) = &error {
            let path = self.shared.catalog.disk.path("");
            let failure = Failure::new("write kept records in", path, source);
            self.shared.catalog.fail(&failure);
            if self.shared.thread.is_some() {
                die(&failure.to_string());
            }
        }
        error
    }

    /// All segments, those of the log first, each class in the order of writing. Blocking I/O the first time, because
    /// opening does not count the records of the segments that it does not need.
    ///
    /// # Errors
    /// When reading a segment fails with an I/O error.
    pub fn segments(&self) -> Result<Vec<SegmentInfo>, ReadError> {
        let known: Vec<_> = {
            let state = self.shared.catalog.state.lock();
            state.segments.iter().map(|(number, known)| (*number, *known)).collect()
        };
        let mut infos = Vec::with_capacity(known.len());
        for (number, known) in known {
            let records = match known.records {
                Some(records) => records,
                None if !known.sealed => 0,
                None => match self.count(number) {
                    Ok(records) => records,
                    Err(ReadError::NotFound { .. }) if !self.shared.catalog.has(number) => continue,
                    // Its records cannot be counted, but it exists, and must not fail the whole list.
                    Err(ReadError::Damaged { .. } | ReadError::NotFound { .. }) => {
                        self.note_records(number, 0);
                        0
                    }
                    Err(error) => return Err(error),
                },
            };
            infos.push(SegmentInfo {
                number,
                class: segment::class(number),
                bytes: known.bytes,
                records,
                sealed: known.sealed,
            });
        }
        Ok(infos)
    }

    /// Resizes the caches of reads. A cache that is too large shrinks with its next entry.
    pub fn set_read_caches(&self, caches: ReadCaches) {
        self.shared.reader.set_caches(caches);
    }

    /// Keeps at most this many files of retired segments for reuse, and deletes the others. The default and the maximum
    /// is 8. Blocking I/O.
    ///
    /// # Errors
    /// When a file cannot be deleted.
    pub fn limit_spare_segments(&self, segments: usize) -> std::io::Result<()> {
        self.shared.catalog.limit_pool(segments)
    }

    /// The number and length in bytes of each sealed segment, in the order of [`Journal::segments`]. No I/O.
    pub fn sealed_segments(&self) -> Vec<(u64, u64)> {
        let state = self.shared.catalog.state.lock();
        let sealed = state.segments.iter().filter(|(_, known)| known.sealed);
        sealed.map(|(number, known)| (*number, known.bytes)).collect()
    }

    /// A number that rises whenever the sealed segments or the floor change. No I/O.
    pub fn revision(&self) -> u64 {
        self.shared.catalog.state.lock().revision
    }

    /// The first sealed segment whose number is at least `from`. No I/O.
    pub fn next_sealed(&self, from: u64) -> Option<u64> {
        let state = self.shared.catalog.state.lock();
        state.segments.range(from..).find(|(_, known)| known.sealed).map(|(number, _)| *number)
    }

    /// The records of a sealed segment, in order, from its side index. Blocking I/O.
    ///
    /// # Errors
    /// `NotFound` when there is no such sealed segment; otherwise when it has no side index and cannot be read.
    pub fn records(&self, segment: u64) -> Result<Vec<RecordInfo>, ReadError> {
        if !self.is_sealed(segment) {
            return Err(segment::not_found(Position { segment, offset: 0, len: 0 }));
        }
        Ok(verify::index_of(&*self.shared.catalog.disk, segment)?.iter().collect())
    }

    /// Frees a segment's space, or pools its file for reuse. The caller guarantees that nothing refers to any record in
    /// it, even after a crash. Blocking I/O.
    ///
    /// # Errors
    /// When it is still written to, when it is a log segment that is not below the floor, or when I/O fails.
    pub fn recycle(&self, segment: u64) -> Result<(), RecycleError> {
        let name = || segment::name(segment);
        let state = self.shared.catalog.state.lock();
        let known = state.segments.get(&segment).copied().ok_or_else(|| RecycleError::NotFound(name()))?;
        let below = segment::class(segment) == Class::Kept || segment < state.floor;
        drop(state);
        if !known.sealed || !below {
            return Err(RecycleError::Needed(name()));
        }
        // A file that is gone or damaged must not be pooled, and only one of the full length is.
        let readable = verify::extent(&*self.shared.catalog.disk, segment).map_or(0, |(len, _)| len);
        if readable != known.bytes {
            self.shared.catalog.sealed(segment, readable, 0);
        }
        self.shared.reader.forget(segment);
        let retired = self.shared.catalog.retire(segment);
        // A reader may have opened it again in between.
        self.shared.reader.forget(segment);
        match retired {
            Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
                Err(RecycleError::Io { segment: name(), source })
            }
            _ => Ok(()),
        }
    }

    /// The length of a segment's file when it was created, sealed or found; `None` if there is no such segment. No I/O.
    pub fn listed_bytes(&self, segment: u64) -> Option<u64> {
        self.shared.catalog.state.lock().segments.get(&segment).map(|known| known.bytes)
    }

    /// Opens a segment anew, and returns the offset up to which it may have records. Blocking I/O.
    ///
    /// # Errors
    /// When the file is gone or cannot be read, or its header is damaged. Reads of its records then fail as well.
    pub fn readable_bytes(&self, segment: u64) -> Result<u64, ReadError> {
        // A file that is still open would hide its removal until the next start.
        let extent = verify::extent(&*self.shared.catalog.disk, segment);
        extent.map(|(_, end)| end).inspect_err(|_| self.shared.reader.forget(segment))
    }

    /// Ensures that new kept segments get higher numbers than this one, whose file may have been lost.
    pub fn reserve_kept(&self, segment: u64) {
        self.shared.catalog.reserve_kept(segment);
    }

    /// Declares that no log needs a record below this segment. Such records are no longer visited when the journal is
    /// opened, and only log segments below the floor may be recycled. Durable on return; a value at or below the
    /// current floor changes nothing. Blocking I/O.
    ///
    /// # Errors
    /// When I/O fails; the floor is then unchanged.
    ///
    /// # Panics
    /// When the segment is newer than the newest one.
    pub fn set_floor(&self, segment: u64) -> std::io::Result<()> {
        self.shared.catalog.set_floor(segment)
    }

    /// The oldest segment within the last `bytes` of the log, by file length, or the newest segment if even that one is
    /// longer.
    pub fn last_of_log(&self, bytes: u64) -> u64 {
        self.shared.catalog.last_of_log(bytes)
    }

    /// Verifies the checksum of a record. Blocking I/O.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub fn check(&self, position: Position) -> Result<(), ReadError> {
        self.read(position).map(drop)
    }

    /// Reads a sealed segment and compares every record with its entry in the side index. `pace` is called with the
    /// number of bytes after each read: it may sleep to bound the rate, and returns false to end the scan. Blocking
    /// I/O.
    ///
    /// # Errors
    /// `NotFound` when there is no such sealed segment (any more); otherwise when it cannot be opened at all.
    pub fn scan(&self, segment: u64, pace: &mut dyn FnMut(u64) -> bool) -> Result<ScanReport, ReadError> {
        let not_found = || segment::not_found(Position { segment, offset: 0, len: 0 });
        if !self.is_sealed(segment) {
            return Err(not_found());
        }
        let scanned = verify::scan(&*self.shared.catalog.disk, segment, pace);
        if !scanned.as_ref().is_ok_and(|report| report.lost_from.is_none()) {
            // As in `readable_bytes`.
            self.shared.reader.forget(segment);
        }
        if self.is_sealed(segment) { scanned } else { Err(not_found()) }
    }

    /// Whether replacing a damaged record's payload from `offset` to its end with `bytes` would repair it. `None` if
    /// that cannot be determined. Blocking I/O.
    pub fn would_mend(&self, position: Position, offset: u32, bytes: &[u8]) -> Option<bool> {
        let is_sealed = self.is_sealed(position.segment);
        verify::would_mend(&*self.shared.catalog.disk, is_sealed, position, offset, bytes)
    }

    fn is_sealed(&self, segment: u64) -> bool {
        let known = self.shared.catalog.state.lock().segments.get(&segment).copied();
        known.is_some_and(|known| known.sealed)
    }

    fn count(&self, segment: u64) -> Result<u64, ReadError> {
        let disk = &*self.shared.catalog.disk;
        let header = self.shared.reader.header(segment)?;
        let io = |source| ReadError::Io { segment: segment::name(segment), source };
        let records = match index::count(disk, &header).map_err(io)? {
            Some(records) => records,
            None => verify::index_of(disk, segment)?.records,
        };
        self.note_records(segment, records);
        Ok(records)
    }

    fn note_records(&self, segment: u64, records: u64) {
        if let Some(known) = self.shared.catalog.state.lock().segments.get_mut(&segment) {
            known.records = Some(records);
        }
    }

    /// The journal's counters and current size.
    pub fn stats(&self) -> Stats {
        let counters = *self.shared.counters.lock();
        let state = self.shared.catalog.state.lock();
        Stats {
            appended_records: counters.appended_records,
            appended_bytes: counters.appended_bytes,
            syncs: counters.syncs,
            sync_time: counters.sync_time,
            last_sync: counters.last_sync,
            pending_bytes: self.pending_bytes(),
            segments: state.segments.len() as u64,
            disk_bytes: state.log_bytes
                + state.kept_bytes
                + state.pool.len() as u64 * self.shared.catalog.segment_bytes,
            kept_bytes: state.kept_bytes,
            floor: state.floor,
            free_segments: state.pool.len() as u64,
            made_segments: state.made,
            reused_segments: state.reused,
            recycled_segments: state.recycled,
        }
    }

    /// Waits until all earlier appends are durable.
    ///
    /// # Panics
    /// When called from within a `done`, or for a journal whose pump is driven by hand: it would wait forever.
    pub fn flush(&self) {
        let thread = self.shared.thread.as_ref().expect("flush needs a journal with a thread of its own");
        assert!(!thread.is_current(), "flush from within a done would wait forever");
        let (sender, receiver) = mpsc::sync_channel(1);
        self.append(Vec::new(), move || {
            // The receiver waits below; it cannot be gone.
            let _ = sender.send(());
        });
        receiver.recv().expect("the writer calls every done before it ends");
    }

    /// Bytes queued and not yet known to be on disk, headers included.
    pub fn pending_bytes(&self) -> u64 {
        self.shared.queue.pending_bytes()
    }

    fn check_lengths(&self, records: &[Record]) {
        for record in records {
            let len: usize = record.payload.iter().map(Bytes::len).sum();
            assert!(
                len <= self.shared.max_record_bytes as usize,
                "a record of {len} bytes is longer than max_record_bytes"
            );
        }
    }

    fn push(&self, records: Vec<Record>, done: Option<Done>) -> Vec<Position> {
        self.check_lengths(&records);
        let may_wait = self.shared.thread.as_ref().is_some_and(|thread| !thread.is_current());
        self.shared.queue.push(records, done, may_wait)
    }
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal").field("stats", &self.stats()).finish()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.queue.close();
        // A `done` may hold the last handle; its thread cannot wait for itself and ends soon after.
        if let Some(thread) = &self.thread
            && !thread.is_current()
            && let Some(handle) = thread.handle.lock().take()
        {
            // A panic of that thread has ended the process already.
            let _ = handle.join();
        }
    }
}

/// Prints the reason and aborts the process, so that no code runs that could acknowledge more.
fn die(reason: &str) -> ! {
    eprintln!("quorumail journal: {reason}; stopping immediately so that nothing unsafe is acknowledged");
    process::abort()
}

#[cfg(all(test, feature = "simulation"))]
#[allow(clippy::print_stdout, clippy::unwrap_used)]
mod tests {
    use std::{env, process::Command};

    use super::*;
    use crate::{Faults, SimDisk};

    const CHILD: &str = "QUORUMAIL_JOURNAL_TEST_FAILING_SYNC";

    fn acknowledge_on_a_disk_that_cannot_sync() {
        let disk = SimDisk::new(1);
        let options = Options::new("");
        let journal =
            Journal::open_with_thread(Arc::new(disk.clone()), &options, OnDamage::Refuse, |_, _, _| {})
                .unwrap();
        disk.set_faults(Faults { sync_errors: 1_000_000, ..Faults::default() });
        let record = Record { stream: StreamId(1), payload: vec!["mail".into()] };
        journal.append(vec![record], || println!("acknowledged"));
        journal.flush();
        println!("survived");
    }

    #[test]
    fn a_failed_sync_ends_the_process_and_acknowledges_nothing() {
        use std::os::unix::process::ExitStatusExt;
        if env::var_os(CHILD).is_some() {
            return acknowledge_on_a_disk_that_cannot_sync();
        }
        let output = Command::new(env::current_exe().unwrap())
            .args([
                "--exact",
                "journal::tests::a_failed_sync_ends_the_process_and_acknowledges_nothing",
                "--nocapture",
            ])
            .env(CHILD, "1")
            .output()
            .unwrap();
        let (out, err) =
            (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        assert_eq!(output.status.signal(), Some(6), "not aborted: {out}{err}");
        assert!(err.contains("failed to sync journal segment /simulated/0000000000000001.seg"), "{err}");
        assert!(!out.contains("acknowledged") && !out.contains("survived"), "{out}");
    }
}
