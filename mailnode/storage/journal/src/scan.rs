//! Reads one segment from its start, and checks every record.

use std::{io, path::PathBuf};

use crate::{
    HEAD_BYTES, OpenError, Position, StreamId,
    disk::{Disk, DiskFile},
    format::{
        BadSegmentHeader, Kind, RECORD_HEADER, RECORD_MAGIC, RecordHeader, SEGMENT_HEADER, SegmentHeader,
        VERSION,
    },
    index::Entries,
    segment,
};

/// Read buffer of the scan, and step of the search for headers after an invalid record.
const SCAN_BUFFER: usize = 1 << 20;

/// Called for every record with the start of its payload.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(Position, StreamId, &[u8]);

/// Opens a segment and checks its header.
pub(crate) fn open(disk: &dyn Disk, number: u64) -> Result<(Box<dyn DiskFile>, SegmentHeader), OpenError> {
    let name = segment::name(number);
    let at = |action| io_error(action, disk.path(&name));
    let file = disk.open(&name).map_err(at("open segment"))?;
    let mut bytes = [0; SEGMENT_HEADER];
    if let Err(error) = file.read_at(&mut bytes, 0) {
        return Err(match error.kind() {
            io::ErrorKind::UnexpectedEof => damaged(number, 0, "its header is truncated"),
            _ => at("read header of segment")(error),
        });
    }
    let header = SegmentHeader::decode(&bytes).map_err(|bad| refuse(name.clone(), bad))?;
    if header.number != number || header.class != segment::class(number) {
        return Err(damaged(number, 0, "its header belongs to another segment"));
    }
    Ok((file, header))
}

pub(crate) fn refuse(file: String, bad: BadSegmentHeader) -> OpenError {
    match bad {
        BadSegmentHeader::Foreign => OpenError::Foreign { file },
        BadSegmentHeader::Damaged => {
            OpenError::Damaged { segment: file, offset: 0, reason: "its header checksum does not match" }
        }
        BadSegmentHeader::Version(found) => OpenError::Version { segment: file, found, expected: VERSION },
    }
}

/// The data after the last valid record of an unsealed segment.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Remainder {
    /// No record of this segment.
    Nothing,
    /// Records of this segment, none of which proves that the invalid record had been synced.
    Unsynced,
    /// A record whose header proves that the invalid record had been synced.
    Synced,
}

pub(crate) struct Scanned {
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) header: SegmentHeader,
    /// End of the last valid record.
    pub(crate) end: u64,
    pub(crate) sealed: bool,
    /// Why the bytes after `end` are not a valid record.
    pub(crate) invalid: Option<&'static str>,
    pub(crate) behind: Remainder,
    pub(crate) marked: bool,
    pub(crate) entries: Entries,
}

/// A sequential read of one segment.
pub(crate) struct Scan {
    path: PathBuf,
    file: Box<dyn DiskFile>,
    header: SegmentHeader,
    len: u64,
    /// The read-ahead buffer, and its offset in the file.
    buffer: Vec<u8>,
    buffered: u64,
}

impl Scan {
    pub(crate) fn open(disk: &dyn Disk, number: u64) -> Result<Scan, OpenError> {
        let path = disk.path(&segment::name(number));
        let (file, header) = open(disk, number)?;
        let len = file.len().map_err(io_error("inspect segment", path.clone()))?;
        Ok(Scan { path, file, header, len, buffer: Vec::new(), buffered: 0 })
    }

    /// Reads from the device. After a failed sync, Linux keeps the unwritten pages in its cache and marks them as
    /// clean, so a later sync succeeds without them. That may have happened although there is no failure marker.
    pub(crate) fn uncached(disk: &dyn Disk, number: u64) -> Result<Scan, OpenError> {
        let scan = Scan::open(disk, number)?;
        // Only clean pages can be dropped.
        scan.file.sync_data().map_err(io_error("sync segment", scan.path.clone()))?;
        scan.file.forget_cached().map_err(io_error("re-read", scan.path.clone()))?;
        Ok(scan)
    }

    /// Treats the file as ending at this offset.
    pub(crate) fn before(self, offset: u64) -> Scan {
        Scan { len: self.len.min(offset), ..self }
    }

    /// Visits records until the seal, the end, or the first that is not valid.
    pub(crate) fn run(mut self, visit: Visit<'_>) -> Result<Scanned, OpenError> {
        let path = self.path.clone();
        let at = || io_error("read segment", path.clone());
        let (mut end, mut marked, mut sealed) = (SEGMENT_HEADER as u64, true, false);
        let (mut invalid, mut behind) = (None, Remainder::Nothing);
        let mut entries = Entries::default();
        let mut payload = Vec::new();
        while end < self.len && !sealed {
            match self.next(end, &mut payload).map_err(at())? {
                Ok(record) => {
                    let position = Position { segment: self.header.number, offset: end, len: record.len };
                    end = position.end();
                    marked = record.kind == Kind::Mark;
                    sealed = record.kind == Kind::Seal;
                    if record.kind == Kind::Record {
                        let head = &payload[..payload.len().min(HEAD_BYTES)];
                        entries.push(position, record.stream, record.payload_crc, [head]);
                        visit(position, record.stream, head);
                    }
                }
                Err(reason) => {
                    invalid = Some(reason);
                    behind = self.search(end).map_err(at())?;
                    break;
                }
            }
        }
        Ok(Scanned { file: self.file, header: self.header, end, sealed, invalid, behind, marked, entries })
    }

    /// Looks for records of this segment from `end` on.
    fn search(&self, end: u64) -> io::Result<Remainder> {
        let mut behind = Remainder::Nothing;
        let mut window = vec![0; SCAN_BUFFER + RECORD_HEADER];
        let mut start = end;
        while start + RECORD_HEADER as u64 <= self.len {
            let size = window.len().min(usize::try_from(self.len - start).unwrap_or(usize::MAX));
            let window = &mut window[..size];
            self.file.read_at(window, start)?;
            let mut at = 0;
            // The rest of the file is usually zeros.
            while at + RECORD_HEADER <= size && at < SCAN_BUFFER {
                if window[at..].first_chunk::<16>().is_some_and(|some| u128::from_ne_bytes(*some) == 0) {
                    at += 16;
                    continue;
                }
                if window[at..].starts_with(&RECORD_MAGIC)
                    && let Some(bytes) = window[at..].first_chunk::<RECORD_HEADER>()
                    && let Some(header) = RecordHeader::decode(bytes, &self.header, start + at as u64)
                {
                    if header.synced > end {
                        return Ok(Remainder::Synced);
                    }
                    behind = Remainder::Unsynced;
                }
                at += 1;
            }
            start += SCAN_BUFFER as u64;
        }
        Ok(behind)
    }

    /// Fills `into` from `offset`. The range must lie within the file.
    fn read(&mut self, into: &mut [u8], offset: u64) -> io::Result<()> {
        if into.len() >= SCAN_BUFFER {
            return self.file.read_at(into, offset);
        }
        let buffered = self.buffered..self.buffered + self.buffer.len() as u64;
        if !buffered.contains(&offset) || offset + into.len() as u64 > buffered.end {
            let ahead = (self.len - offset).min(SCAN_BUFFER as u64);
            self.buffer.resize(ahead as usize, 0);
            self.file.read_at(&mut self.buffer, offset)?;
            self.buffered = offset;
        }
        let from = (offset - self.buffered) as usize;
        into.copy_from_slice(&self.buffer[from..from + into.len()]);
        Ok(())
    }

    /// The record at `offset`, or the reason why it is invalid.
    fn next(&mut self, offset: u64, payload: &mut Vec<u8>) -> io::Result<Result<RecordHeader, &'static str>> {
        let left = self.len - offset;
        let mut bytes = [0; RECORD_HEADER];
        if left < RECORD_HEADER as u64 {
            return Ok(Err("a record header is truncated"));
        }
        self.read(&mut bytes, offset)?;
        let Some(header) = RecordHeader::decode(&bytes, &self.header, offset) else {
            return Ok(Err("a record header does not match its checksum"));
        };
        if left - (RECORD_HEADER as u64) < u64::from(header.len) {
            return Ok(Err("a record is truncated"));
        }
        // The length is protected by the header's checksum and fits in the file.
        payload.resize(header.len as usize, 0);
        self.read(payload, offset + RECORD_HEADER as u64)?;
        if crc32c::crc32c(payload) != header.payload_crc {
            return Ok(Err("a record payload does not match its checksum"));
        }
        Ok(Ok(header))
    }
}

pub(crate) fn damaged(segment: u64, offset: u64, reason: &'static str) -> OpenError {
    OpenError::Damaged { segment: segment::name(segment), offset, reason }
}

pub(crate) fn io_error(action: &'static str, path: PathBuf) -> impl FnOnce(io::Error) -> OpenError {
    move |source| OpenError::Io { action, path, source }
}
