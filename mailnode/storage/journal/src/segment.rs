//! Segment files: their names, and reading records from them.

use std::{
    collections::VecDeque,
    hash::{BuildHasher, Hasher, RandomState},
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    Class, Position, ReadError,
    block_checksums::{self, BlockChecksums, ChecksumCache},
    disk::{Disk, DiskFile},
    format::{Kind, RECORD_HEADER, RecordHeader, SEGMENT_HEADER, SegmentHeader},
};

/// Kept segments are numbered from here, so that the log's numbers stay without gaps.
pub(crate) const FIRST_KEPT: u64 = 1 << 62;
const LOG: &str = ".seg";
const KEPT: &str = ".kept";
const INDEX: &str = ".idx";
const FREE: &str = ".free";
/// The suffix of files that are being created; a crash may leave them behind.
pub(crate) const UNFINISHED: &str = ".tmp";

pub(crate) fn class(number: u64) -> Class {
    if number < FIRST_KEPT { Class::Log } else { Class::Kept }
}

/// The file name of a segment.
pub(crate) fn name(number: u64) -> String {
    match class(number) {
        Class::Log => format!("{number:016}{LOG}"),
        Class::Kept => format!("{:016}{KEPT}", number - FIRST_KEPT),
    }
}

/// The file name of a segment's side index.
pub(crate) fn index_name(number: u64) -> String {
    format!("{}{INDEX}", name(number))
}

/// The name of a segment's file while it is in the pool for reuse.
pub(crate) fn free_name(number: u64) -> String {
    format!("{}{FREE}", name(number))
}

/// Whether a file is in the pool for reuse.
pub(crate) fn is_free(file: &str) -> bool {
    file.ends_with(FREE)
}

/// The number of the segment whose file name this is. Only the exact spelling counts, so that `1.seg` beside
/// `0000000000000001.seg` cannot be taken for it.
pub(crate) fn number_of(file: &str) -> Option<u64> {
    let number = match (file.strip_suffix(LOG), file.strip_suffix(KEPT)) {
        (Some(stem), _) => stem.parse().ok()?,
        (_, Some(stem)) => FIRST_KEPT.checked_add(stem.parse().ok()?)?,
        (None, None) => return None,
    };
    (file == name(number)).then_some(number)
}

/// The number of the segment that a pooled file used to hold.
pub(crate) fn number_of_free(file: &str) -> Option<u64> {
    number_of(file.strip_suffix(FREE)?)
}

/// The number of the segment whose side index has this file name.
pub(crate) fn number_of_index(file: &str) -> Option<u64> {
    number_of(file.strip_suffix(INDEX)?)
}

/// Where the salts of segments come from: the system, or a seed.
#[derive(Debug, Clone)]
pub(crate) struct Salts(pub(crate) Option<u64>);

impl Salts {
    pub(crate) fn next(&mut self) -> u64 {
        match &mut self.0 {
            None => RandomState::new().build_hasher().finish(),
            Some(seed) => {
                // SplitMix64.
                *seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
                let z = (*seed ^ (*seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
                let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
                z ^ (z >> 31)
            }
        }
    }
}

pub(crate) struct OpenSegment {
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) header: SegmentHeader,
}

/// The sizes of the caches that serve reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadCaches {
    /// Segment files that are kept open; the least recently used is closed first.
    pub open_segments: usize,
    /// Payload bytes whose block checksums are cached for range reads. Each GiB takes at most 3 MiB of memory.
    pub checksummed_bytes: u64,
}

impl Default for ReadCaches {
    fn default() -> Self {
        Self { open_segments: 64, checksummed_bytes: 1 << 30 }
    }
}

/// Reads records from segments, with a bounded number of open files.
pub(crate) struct Reader {
    disk: Arc<dyn Disk>,
    /// Least recently used first.
    open: Mutex<VecDeque<Arc<OpenSegment>>>,
    max_open: AtomicUsize,
    checksums: ChecksumCache,
}

impl Reader {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Reader {
        let caches = ReadCaches::default();
        Reader {
            disk,
            open: Mutex::default(),
            max_open: AtomicUsize::new(caches.open_segments),
            checksums: ChecksumCache::new(caches.checksummed_bytes),
        }
    }

    pub(crate) fn set_caches(&self, caches: ReadCaches) {
        self.max_open.store(caches.open_segments.max(1), Relaxed);
        self.checksums.set_capacity(caches.checksummed_bytes);
    }

    /// The payload of a record that has been written.
    pub(crate) fn read(&self, position: Position) -> Result<Bytes, ReadError> {
        let segment = self.segment(position)?;
        // One system call for the header and the payload. If the file ends earlier, the header decides on the error.
        let mut record = vec![0; RECORD_HEADER + position.len as usize];
        let is_complete = match read_exact(&*segment.file, &mut record, position) {
            Ok(()) => true,
            Err(ReadError::NotFound { .. }) => {
                read_exact(&*segment.file, &mut record[..RECORD_HEADER], position)?;
                false
            }
            Err(error) => return Err(error),
        };
        let (header, payload) =
            record.split_first_chunk::<RECORD_HEADER>().expect("it has room for a header");
        let header = RecordHeader::decode(header, &segment.header, position.offset)
            .ok_or_else(|| damaged(position))?;
        if header.kind != Kind::Record || header.len != position.len {
            return Err(not_found(position));
        }
        if !is_complete {
            return Err(damaged(position));
        }
        let blocks = (position.len >= block_checksums::MIN_PAYLOAD).then(|| BlockChecksums::of(payload));
        if blocks.as_ref().map_or_else(|| crc32c::crc32c(payload), BlockChecksums::total)
            != header.payload_crc
        {
            return Err(damaged(position));
        }
        if let Some(blocks) = blocks {
            self.checksums.insert(position, blocks);
        }
        Ok(Bytes::from(record).slice(RECORD_HEADER..))
    }

    /// A range of a payload, read and verified by its blocks. `None` if their checksums are not cached or anything
    /// fails: [`Reader::read`] then finds the cause.
    pub(crate) fn read_blocks(&self, position: Position, range: Range<usize>) -> Option<Bytes> {
        let checksums = self.checksums.get(position)?;
        let blocks = block_checksums::covering(&range, position.len as usize);
        let mut bytes = vec![0; blocks.len()];
        let offset = position.offset + (RECORD_HEADER + blocks.start) as u64;
        self.segment(position).ok()?.file.read_at(&mut bytes, offset).ok()?;
        let wanted = range.start - blocks.start..range.end - blocks.start;
        checksums.verify(blocks.start, &bytes).then(|| Bytes::from(bytes).slice(wanted))
    }

    pub(crate) fn header(&self, number: u64) -> Result<SegmentHeader, ReadError> {
        let position = Position { segment: number, offset: 0, len: 0 };
        Ok(self.segment(position)?.header)
    }

    /// Closes a segment whose file is about to be reused.
    pub(crate) fn forget(&self, number: u64) {
        self.open.lock().retain(|segment| segment.header.number != number);
    }

    fn segment(&self, position: Position) -> Result<Arc<OpenSegment>, ReadError> {
        let mut open = self.open.lock();
        if let Some(at) = open.iter().rposition(|segment| segment.header.number == position.segment) {
            let segment = open.remove(at).expect("the index was found in this very list");
            open.push_back(Arc::clone(&segment));
            return Ok(segment);
        }
        drop(open);
        let segment = Arc::new(open_segment(&*self.disk, position)?);
        let mut open = self.open.lock();
        while open.len() >= self.max_open.load(Relaxed) {
            open.pop_front();
        }
        open.push_back(Arc::clone(&segment));
        Ok(segment)
    }
}

/// Opens the segment of a position, and checks its header.
pub(crate) fn open_segment(disk: &dyn Disk, position: Position) -> Result<OpenSegment, ReadError> {
    let name = name(position.segment);
    let file = disk.open(&name).map_err(|source| match source.kind() {
        io::ErrorKind::NotFound => not_found(position),
        _ => ReadError::Io { segment: name.clone(), source },
    })?;
    let mut header = [0; SEGMENT_HEADER];
    read_exact(&*file, &mut header, Position { offset: 0, ..position })?;
    match SegmentHeader::decode(&header) {
        Ok(header) if header.number == position.segment => Ok(OpenSegment { file, header }),
        _ => Err(ReadError::Damaged { segment: name, offset: 0 }),
    }
}

fn read_exact(file: &dyn DiskFile, into: &mut [u8], at: Position) -> Result<(), ReadError> {
    file.read_at(into, at.offset).map_err(|source| match source.kind() {
        io::ErrorKind::UnexpectedEof => not_found(at),
        _ => ReadError::Io { segment: name(at.segment), source },
    })
}

pub(crate) fn not_found(position: Position) -> ReadError {
    ReadError::NotFound { segment: name(position.segment), offset: position.offset }
}

pub(crate) fn damaged(position: Position) -> ReadError {
    ReadError::Damaged { segment: name(position.segment), offset: position.offset }
}
