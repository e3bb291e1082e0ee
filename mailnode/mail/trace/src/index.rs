//! The index of a segment: from the hash of a key to the offsets of its records.
//!
//! The file has a header with the [`Summary`] and a table of buckets, and then the sorted entries. The header and each
//! bucket have a checksum, so a lookup reads and verifies only the buckets that it needs.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::Path,
};

use quorumail_proto::trace::Event;

use crate::keys;

const MAGIC: &[u8; 8] = b"QMTRIDX1";
/// Chosen by the first byte of the hash.
const BUCKETS: usize = 256;
const ENTRY: usize = 8;
const TABLE: usize = MAGIC.len() + 6 * 8;
const HEADER: usize = TABLE + BUCKETS * 8 + 4;

/// What a segment holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The earliest and the latest time of its records.
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// The length of its file of records.
    pub(crate) length: u64,
    /// Events that were not stored, and when that last happened.
    pub(crate) dropped: u64,
    pub(crate) dropped_at: i64,
    /// Unreadable places that were found when it was indexed.
    pub(crate) corrupt: u64,
}

impl Default for Summary {
    fn default() -> Self {
        Self { first: i64::MAX, last: 0, length: 0, dropped: 0, dropped_at: 0, corrupt: 0 }
    }
}

/// The hashes of a lookup's keys.
pub(crate) struct Hashes {
    all: Vec<u32>,
    /// Sorted, so that each bucket is read once.
    any: Vec<u32>,
}

impl Hashes {
    pub(crate) fn new(all: &[String], any: &[String]) -> Self {
        let hashes = |keys: &[String]| keys.iter().map(|key| keys::hash(key)).collect::<Vec<_>>();
        let mut any = hashes(any);
        any.sort_unstable();
        Self { all: hashes(all), any }
    }

    /// The ascending offsets of the records that may match. `postings` appends those of one hash, ascending.
    fn select(&self, mut postings: impl FnMut(u32, &mut Vec<u32>) -> io::Result<()>) -> io::Result<Vec<u32>> {
        let mut selected = Vec::new();
        let mut all = self.all.iter();
        if !self.any.is_empty() {
            self.any.iter().try_for_each(|hash| postings(*hash, &mut selected))?;
            selected.sort_unstable();
        } else if let Some(hash) = all.next() {
            postings(*hash, &mut selected)?;
        }
        selected.dedup();
        for hash in all {
            if selected.is_empty() {
                break;
            }
            let mut offsets = Vec::new();
            postings(*hash, &mut offsets)?;
            selected.retain(|offset| offsets.binary_search(offset).is_ok());
        }
        Ok(selected)
    }
}

/// An index in memory.
#[derive(Default)]
pub(crate) struct Builder {
    pub(crate) summary: Summary,
    /// The hash in the high half, the offset in the low half.
    entries: Vec<u64>,
}

impl Builder {
    pub(crate) fn add(&mut self, event: &Event, offset: u32) {
        let summary = &mut self.summary;
        (summary.first, summary.last) = (summary.first.min(event.at), summary.last.max(event.at));
        if event.dropped > 0 {
            (summary.dropped, summary.dropped_at) = (summary.dropped.saturating_add(event.dropped), event.at);
        }
        keys::for_each(event, |key| self.entries.push(u64::from(keys::hash(key)) << 32 | u64::from(offset)));
    }

    /// The length of the file that it would become.
    pub(crate) fn bytes(&self) -> u64 {
        (HEADER + self.entries.len() * ENTRY) as u64
    }

    pub(crate) fn select(&mut self, hashes: &Hashes) -> io::Result<Vec<u32>> {
        // The stable sort is fast when only the end is new.
        self.entries.sort();
        hashes.select(|hash, offsets| {
            offsets.extend(offsets_of(&self.entries, |entry| *entry, hash));
            Ok(())
        })
    }

    /// Writes the file. One that is cut short fails its checksums, and is rebuilt.
    pub(crate) fn write(&mut self, path: &Path) -> io::Result<()> {
        self.entries.sort_unstable();
        let body: Vec<u8> = self.entries.iter().flat_map(|entry| entry.to_le_bytes()).collect();
        let Summary { first, last, length, dropped, dropped_at, corrupt } = self.summary;
        let mut file = MAGIC.to_vec();
        for number in [first as u64, last as u64, length, dropped, dropped_at as u64, corrupt] {
            file.extend(number.to_le_bytes());
        }
        let mut start = 0;
        for bucket in 0..BUCKETS as u64 {
            let end = self.entries.partition_point(|entry| entry >> 56 <= bucket) * ENTRY;
            file.extend((end as u32).to_le_bytes());
            file.extend(crc32c::crc32c(&body[start..end]).to_le_bytes());
            start = end;
        }
        file.extend(crc32c::crc32c(&file).to_le_bytes());
        file.extend(body);
        fs::write(path, file)
    }
}

/// An index on disk.
pub(crate) struct Reader {
    file: File,
    header: Vec<u8>,
}

impl Reader {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let (file, mut header) = (File::open(path)?, vec![0; HEADER]);
        file.read_exact_at(&mut header, 0)?;
        if !header.starts_with(MAGIC) || crc32c::crc32c(&header[..HEADER - 4]) != u32_at(&header, HEADER - 4)
        {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Self { file, header })
    }

    pub(crate) fn summary(&self) -> Summary {
        let numbers = self.header[MAGIC.len()..TABLE].as_chunks::<8>().0;
        let [first, last, length, dropped, dropped_at, corrupt] =
            std::array::from_fn(|n| u64::from_le_bytes(numbers[n]));
        Summary {
            first: first as i64,
            last: last as i64,
            length,
            dropped,
            dropped_at: dropped_at as i64,
            corrupt,
        }
    }

    /// The length of the file.
    pub(crate) fn bytes(&self) -> u64 {
        (HEADER + self.end_of(BUCKETS - 1)) as u64
    }

    pub(crate) fn select(&self, hashes: &Hashes) -> io::Result<Vec<u32>> {
        let (mut loaded, mut bytes) = (None, Vec::new());
        hashes.select(|hash, offsets| {
            let bucket = (hash >> 24) as usize;
            if loaded.replace(bucket) != Some(bucket) {
                bytes = self.read_bucket(bucket)?;
            }
            offsets.extend(offsets_of(
                bytes.as_chunks::<ENTRY>().0,
                |entry| u64::from_le_bytes(*entry),
                hash,
            ));
            Ok(())
        })
    }

    fn read_bucket(&self, bucket: usize) -> io::Result<Vec<u8>> {
        let start = bucket.checked_sub(1).map_or(0, |before| self.end_of(before));
        let mut bytes = vec![0; self.end_of(bucket).saturating_sub(start)];
        self.file.read_exact_at(&mut bytes, (HEADER + start) as u64)?;
        if crc32c::crc32c(&bytes) != u32_at(&self.header, TABLE + bucket * 8 + 4) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(bytes)
    }

    fn end_of(&self, bucket: usize) -> usize {
        u32_at(&self.header, TABLE + bucket * 8) as usize
    }
}

fn offsets_of<T>(sorted: &[T], value: fn(&T) -> u64, hash: u32) -> impl Iterator<Item = u32> {
    let start = sorted.partition_point(|entry| value(entry) >> 32 < u64::from(hash));
    let entries = sorted[start..].iter().map(value);
    entries.take_while(move |entry| entry >> 32 == u64::from(hash)).map(|entry| entry as u32)
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}
