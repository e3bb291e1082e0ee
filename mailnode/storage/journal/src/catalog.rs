//! The list of segments, the floor, and the pool of files that can be reused.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    sync::Arc,
};

use parking_lot::Mutex;

use crate::{
    Class,
    disk::{Disk, DiskFile},
    failure::{self, Failure},
    format::{SegmentHeader, encode_floor},
    loss::Reservation,
    segment::{self, Salts, UNFINISHED},
};

/// The most files of retired segments that are kept for reuse. Overwriting changes no file system metadata, so its
/// syncs are cheaper. The pool need not reserve more space than a few minutes of writes take.
pub(crate) const POOL_SEGMENTS: usize = 8;
/// Name of the file that stores the floor.
pub(crate) const FLOOR_FILE: &str = "floor";

#[derive(Debug, Clone, Copy)]
pub(crate) struct SegmentMeta {
    /// Length of the file.
    pub(crate) bytes: u64,
    /// `None` until the records have been counted.
    pub(crate) records: Option<u64>,
    pub(crate) sealed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Entries are added, replaced and removed only by [`State::insert`] and [`State::remove`], which keep the totals.
    pub(crate) segments: BTreeMap<u64, SegmentMeta>,
    /// Length of all segments of the log.
    pub(crate) log_bytes: u64,
    /// Length of all kept segments.
    pub(crate) kept_bytes: u64,
    /// Names of the files that can be reused.
    pub(crate) pool: Vec<String>,
    /// The limit of `pool`.
    max_pool: usize,
    pub(crate) floor: u64,
    /// Rises when a segment is added, sealed or removed, and when the floor moves.
    pub(crate) revision: u64,
    /// Never repeats within a process, so that a stale position finds nothing rather than another body.
    next_kept: u64,
    salts: Option<Salts>,
    pub(crate) reused: u64,
    pub(crate) made: u64,
    pub(crate) recycled: u64,
}

impl State {
    fn insert(&mut self, number: u64, known: SegmentMeta) {
        self.remove(number);
        *self.total(number) += known.bytes;
        self.segments.insert(number, known);
    }

    /// Returns the length of the segment; 0 if there is none.
    fn remove(&mut self, number: u64) -> u64 {
        self.revision += 1;
        let bytes = self.segments.remove(&number).map_or(0, |known| known.bytes);
        *self.total(number) -= bytes;
        bytes
    }

    fn total(&mut self, number: u64) -> &mut u64 {
        match segment::class(number) {
            Class::Log => &mut self.log_bytes,
            Class::Kept => &mut self.kept_bytes,
        }
    }
}

/// All segments of a journal.
#[derive(Debug)]
pub(crate) struct Catalog {
    pub(crate) disk: Arc<dyn Disk>,
    /// The initial length of a new file.
    pub(crate) segment_bytes: u64,
    pub(crate) state: Mutex<State>,
    /// Serialises changes of the floor.
    floor: Mutex<()>,
    failed: Mutex<Option<Failure>>,
}

impl Catalog {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        segment_bytes: u64,
        salts: Salts,
        floor: u64,
        segments: BTreeMap<u64, SegmentMeta>,
        pool: Vec<String>,
    ) -> Catalog {
        // A retired file must not get the name of one that is already in the pool.
        let waiting = pool.iter().filter_map(|file| segment::number_of_free(file));
        let newest = segments.keys().copied().chain(waiting).max().unwrap_or(0);
        let next_kept = segment::FIRST_KEPT.max(newest + 1);
        let mut state =
            State { pool, max_pool: POOL_SEGMENTS, floor, next_kept, salts: Some(salts), ..State::default() };
        for (number, known) in segments {
            state.insert(number, known);
        }
        Catalog {
            disk,
            segment_bytes,
            state: Mutex::new(state),
            floor: Mutex::new(()),
            failed: Mutex::new(None),
        }
    }

    /// Creates a segment, from a pooled file if there is one. On return its header and its name are durable. An earlier
    /// crash leaves no segment of that name, so an invalid header always means corruption.
    pub(crate) fn create(
        &self,
        number: u64,
        previous_len: u64,
    ) -> io::Result<(Box<dyn DiskFile>, SegmentHeader)> {
        let (free, salt) = {
            let mut state = self.state.lock();
            (state.pool.pop(), state.salts.as_mut().map_or(0, Salts::next))
        };
        let header = SegmentHeader { class: segment::class(number), number, previous_len, salt };
        let reused = free.is_some();
        let (file, initial_name) = match free {
            Some(name) => (self.disk.open(&name)?, name),
            None => {
                let name = format!("{}{UNFINISHED}", segment::name(number));
                let file = match self.disk.create(&name, self.segment_bytes) {
                    // The disk may still have space for votes and the last messages, though not for a whole segment.
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => self.disk.create(&name, 0)?,
                    other => other?,
                };
                (file, name)
            }
        };
        file.write_at(&mut [IoSlice::new(&header.encode())], 0)?;
        file.sync_data()?;
        self.disk.rename(&initial_name, &segment::name(number))?;
        self.disk.sync_dir()?;
        let known = SegmentMeta { bytes: file.len()?, records: None, sealed: false };
        if header.class == Class::Log {
            Reservation { segment: number, bytes: known.bytes }.record(&*self.disk)?;
        }
        let mut state = self.state.lock();
        state.insert(number, known);
        if reused {
            state.reused += 1;
        } else {
            state.made += 1;
        }
        Ok((file, header))
    }

    pub(crate) fn has(&self, number: u64) -> bool {
        self.state.lock().segments.contains_key(&number)
    }

    /// Notes that a segment is complete.
    pub(crate) fn sealed(&self, number: u64, bytes: u64, records: u64) {
        let known = SegmentMeta { bytes, records: Some(records), sealed: true };
        self.state.lock().insert(number, known);
    }

    /// Removes a segment, and pools or deletes its file. The caller has checked that it is no longer needed.
    pub(crate) fn retire(&self, number: u64) -> io::Result<()> {
        let (pooled, bytes) = {
            let mut state = self.state.lock();
            let bytes = state.remove(number);
            (bytes == self.segment_bytes && state.pool.len() < state.max_pool, bytes)
        };
        match self.disk.remove(&segment::index_name(number)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let (name, free) = (segment::name(number), segment::free_name(number));
        if pooled {
            self.disk.rename(&name, &free)?;
        } else {
            self.disk.remove(&name)?;
        }
        // The file may be overwritten only after this sync: otherwise a crash could bring back its old name.
        self.disk.sync_dir()?;
        let mut state = self.state.lock();
        state.recycled += 1;
        if pooled {
            state.pool.push(free);
        }
        tracing::debug!(segment = name, bytes, pooled, "a segment was retired");
        Ok(())
    }

    /// Changes the limit of the pool, and deletes the files beyond it.
    pub(crate) fn limit_pool(&self, segments: usize) -> io::Result<()> {
        let excess = {
            let mut state = self.state.lock();
            state.max_pool = segments.min(POOL_SEGMENTS);
            let kept = state.pool.len().min(segments);
            state.pool.split_off(kept)
        };
        excess.iter().try_for_each(|name| self.disk.remove(name))
    }

    /// Raises the floor durably. A value at or below the current floor changes nothing.
    pub(crate) fn set_floor(&self, number: u64) -> io::Result<()> {
        let _one = self.floor.lock();
        {
            let state = self.state.lock();
            let newest = state.segments.range(..segment::FIRST_KEPT).next_back().map_or(0, |(n, _)| *n);
            assert!(number <= newest, "the floor {number} lies above the newest segment {newest}");
            if number <= state.floor {
                return Ok(());
            }
        }
        let unfinished = format!("{FLOOR_FILE}{UNFINISHED}");
        let file = self.disk.create(&unfinished, 0)?;
        file.write_at(&mut [IoSlice::new(&encode_floor(number))], 0)?;
        file.sync_data()?;
        self.disk.rename(&unfinished, FLOOR_FILE)?;
        self.disk.sync_dir()?;
        let mut state = self.state.lock();
        state.floor = number;
        state.revision += 1;
        Ok(())
    }

    /// Allocates the number of the next kept segment.
    pub(crate) fn next_kept(&self) -> u64 {
        let mut state = self.state.lock();
        state.next_kept += 1;
        state.next_kept - 1
    }

    /// Ensures that later kept segments get higher numbers than this one.
    pub(crate) fn reserve_kept(&self, number: u64) {
        let mut state = self.state.lock();
        state.next_kept = state.next_kept.max(number.saturating_add(1));
    }

    /// The oldest segment within the last `bytes` of the log, or the newest segment if even that one is longer.
    pub(crate) fn last_of_log(&self, bytes: u64) -> u64 {
        let state = self.state.lock();
        let mut oldest = None;
        let mut sum = 0u64;
        for (number, known) in state.segments.range(..segment::FIRST_KEPT).rev() {
            sum += known.bytes;
            if oldest.is_some() && sum > bytes {
                break;
            }
            oldest = Some(*number);
        }
        oldest.unwrap_or(state.floor)
    }

    /// Records a disk failure in memory and, if still possible, on the disk. All later writes fail.
    pub(crate) fn fail(&self, failure: &Failure) {
        let mut failed = self.failed.lock();
        if failed.is_none() {
            *failed = Some(failure.clone());
            if !failure.full {
                failure::write_marker(&*self.disk, &failure.to_string());
            }
        }
    }

    /// The first failure, if there was one.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.failed.lock().clone()
    }
}
