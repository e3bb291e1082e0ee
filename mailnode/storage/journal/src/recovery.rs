//! Recovery: checks and replays the segments when a journal is opened.
//!
//! Log segments from the floor on are visited in order: sealed ones through their side index, and the newest by reading
//! it. Its first invalid record is either a torn tail, and the journal continues there, or corruption of synced data,
//! and the journal is rejected. Segments below the floor and kept segments only hold data that callers refer to, so
//! their corruption is left to readers and the scrubber, and few of them are read at all. Nothing is changed on disk
//! until all checks have passed.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::Arc,
};

use crate::{
    HEAD_BYTES, OpenError, Options, Position, StreamId,
    catalog::{Catalog, FLOOR_FILE, POOL_SEGMENTS, SegmentMeta},
    disk::{Disk, DiskFile},
    format::{
        BadSegmentHeader, Kind, RECORD_HEADER, RECORD_MAGIC, RecordHeader, SEGMENT_HEADER, SegmentHeader,
        VERSION, decode_floor,
    },
    index::{self, Entries, Index},
    segment::{self, Salts, UNFINISHED},
    tail::Tail,
};

/// Read buffer of the scan, and step of the search for headers after an invalid record.
const SCAN_BUFFER: usize = 1 << 20;
/// Files whose headers are requested from the disk together.
const PREFETCHED_FILES: usize = 128;

/// The result of recovery: all segments, and the tail to append to.
pub(crate) struct Recovered {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) tail: Tail,
}

/// Called for every record with the start of its payload.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(Position, StreamId, &[u8]);

struct SegmentFile {
    /// `None` if startup does not need the segment, and its header is corrupt or was not read.
    header: Option<SegmentHeader>,
    bytes: u64,
}

impl SegmentFile {
    fn header(&self) -> &SegmentHeader {
        self.header.as_ref().expect("a segment that a start needs was refused without its header")
    }
}

/// Opens the existing segments, or creates the first one on an empty disk.
pub(crate) fn recover(
    disk: Arc<dyn Disk>,
    options: &Options,
    visit: Visit<'_>,
) -> Result<Recovered, OpenError> {
    let at = |action| io_error(action, disk.path(""));
    let files = disk.list().map_err(at("list journal directory"))?;
    let floor = read_floor(&*disk)?;
    let found = find(&*disk, &files, floor)?;
    let (log, kept): (Vec<u64>, Vec<u64>) = found.keys().partition(|number| **number < segment::FIRST_KEPT);
    let floor = floor.unwrap_or(1);

    let mut known: BTreeMap<u64, SegmentMeta> = BTreeMap::new();
    for (&number, file) in &found {
        known.insert(number, SegmentMeta { bytes: file.bytes, records: None, sealed: true });
    }
    let mut newest = None;
    for number in log.iter().copied().filter(|number| *number >= floor) {
        match found.get(&(number + 1)) {
            Some(next) => {
                let records =
                    visit_sealed(&*disk, found[&number].header(), next.header().previous_len, visit)?;
                known.insert(
                    number,
                    SegmentMeta { bytes: found[&number].bytes, records: Some(records), sealed: true },
                );
            }
            None => newest = Some(Scan::uncached(&*disk, number)?.run(visit)?),
        }
    }
    let unsealed = find_unsealed(&*disk, &kept, &found, &mut known)?;
    if let Some(scanned) = &newest {
        check_end(scanned)?;
    }

    // All checks have passed, so the disk may be changed from here on.
    let pool =
        clean_up(&*disk, &files, &found, options.segment_bytes).map_err(at("clean up journal directory"))?;
    let salts = Salts(options.salt_seed);
    let catalog = Catalog::new(Arc::clone(&disk), options.segment_bytes, salts, floor, known, pool);
    for scanned in unsealed {
        let path = disk.path(&segment::name(scanned.header.number));
        let mut tail = settle(&*disk, scanned, options.segment_bytes)?;
        tail.seal(&catalog).map_err(io_error("seal", path))?;
    }
    let tail = match newest {
        Some(scanned) if scanned.sealed => {
            let (number, end) = (scanned.header.number, scanned.end);
            let records = scanned.entries.records;
            let tail = settle(&*disk, scanned, options.segment_bytes)?;
            index::write(&*disk, &tail.header, end, &tail.entries);
            catalog.sealed(number, tail.file.len().map_err(at("inspect segment in"))?, records);
            Tail::create(&catalog, number + 1, end).map_err(at("create segment in"))?
        }
        Some(scanned) => {
            let tail = settle(&*disk, scanned, options.segment_bytes)?;
            let mut state = catalog.state.lock();
            if let Some(known) = state.segments.get_mut(&tail.header.number) {
                known.sealed = false;
            }
            drop(state);
            tail
        }
        None => Tail::create(&catalog, 1, 0).map_err(at("create first segment in"))?,
    };
    Ok(Recovered { catalog: Arc::new(catalog), tail })
}

/// The floor, if one was ever set.
fn read_floor(disk: &dyn Disk) -> Result<Option<u64>, OpenError> {
    let at = |action| io_error(action, disk.path(FLOOR_FILE));
    let file = match disk.open(FLOOR_FILE) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(at("open")(error)),
    };
    let len = file.len().map_err(at("inspect"))?;
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0).min(1024)];
    file.read_at(&mut bytes, 0).map_err(at("read"))?;
    decode_floor(&bytes).map(Some).map_err(|bad| refuse(FLOOR_FILE.to_owned(), bad))
}

/// Lists the segments, reads the headers that startup needs, and checks that the log has no gap from the floor on.
fn find(
    disk: &dyn Disk,
    files: &[String],
    floor: Option<u64>,
) -> Result<BTreeMap<u64, SegmentFile>, OpenError> {
    let mut found = BTreeMap::new();
    let (was_set, floor) = (floor.is_some(), floor.unwrap_or(1));
    let mut numbers: Vec<u64> = files.iter().filter_map(|file| segment::number_of(file)).collect();
    numbers.sort_unstable();
    let mut headers = BTreeMap::new();
    for number in prefetched(disk, &segments_to_read(files, &numbers, floor)) {
        let is_needed = (floor..segment::FIRST_KEPT).contains(&number);
        match open(disk, number) {
            Ok((_, header)) => {
                headers.insert(number, header);
            }
            Err(error @ (OpenError::Damaged { .. } | OpenError::Foreign { .. })) if !is_needed => {
                tracing::error!(%error, "skipping a segment that is not needed for startup");
            }
            Err(error) => return Err(error),
        }
    }
    for number in numbers {
        let name = segment::name(number);
        let len = disk.open(&name).and_then(|file| file.len());
        let bytes = len.map_err(io_error("inspect", disk.path(&name)))?;
        found.insert(number, SegmentFile { header: headers.remove(&number), bytes });
    }
    if found.is_empty() && !was_set {
        return Ok(found);
    }
    let newest = found.range(..segment::FIRST_KEPT).next_back().map_or(floor, |(number, _)| *number);
    match (floor..=newest.max(floor)).find(|number| !found.contains_key(number)) {
        Some(missing) => Err(OpenError::Missing { segment: segment::name(missing), dir: disk.path("") }),
        None => Ok(found),
    }
}

/// Those of the ascending `numbers` whose headers startup reads: the log from the floor on, and the kept segments that
/// may lack a seal. A side index is written only after the seal has been synced, so its name is proof of one.
///
/// Of the other segments only the newest of each class is read, to refuse a later format. A version never appends to a
/// journal that has a later format, so no older segment can have one.
fn segments_to_read(files: &[String], numbers: &[u64], floor: u64) -> Vec<u64> {
    let indexed: BTreeSet<u64> = files.iter().filter_map(|file| segment::number_of_index(file)).collect();
    let (log, kept) = numbers.split_at(numbers.partition_point(|number| *number < segment::FIRST_KEPT));
    let log = &log[log.partition_point(|number| *number < floor).saturating_sub(1)..];
    let newest = kept.last();
    let kept = kept.iter().filter(|number| !indexed.contains(*number) || Some(*number) == newest);
    log.iter().chain(kept).copied().collect()
}

/// Yields `numbers`, and has the disk fetch the headers of their files ahead, many at a time, so that startup does not
/// wait for one round trip to the volume after the other.
fn prefetched(disk: &dyn Disk, numbers: &[u64]) -> impl Iterator<Item = u64> {
    numbers.chunks(PREFETCHED_FILES).flat_map(move |batch| {
        batch.iter().for_each(|number| disk.prefetch(&segment::name(*number)));
        batch.iter().copied()
    })
}

/// Opens a segment and checks its header.
fn open(disk: &dyn Disk, number: u64) -> Result<(Box<dyn DiskFile>, SegmentHeader), OpenError> {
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

fn refuse(file: String, bad: BadSegmentHeader) -> OpenError {
    match bad {
        BadSegmentHeader::Foreign => OpenError::Foreign { file },
        BadSegmentHeader::Damaged => {
            OpenError::Damaged { segment: file, offset: 0, reason: "its header checksum does not match" }
        }
        BadSegmentHeader::Version(found) => OpenError::Version { segment: file, found, expected: VERSION },
    }
}

/// Visits a segment that has a successor, and returns its number of records.
fn visit_sealed(
    disk: &dyn Disk,
    header: &SegmentHeader,
    end: u64,
    visit: Visit<'_>,
) -> Result<u64, OpenError> {
    let number = header.number;
    let name = segment::index_name(number);
    let index = index::read(disk, header).map_err(io_error("read", disk.path(&name)))?;
    if let Some(index) = index.filter(|index| index.end == end) {
        for record in index.iter() {
            visit(record.position, record.stream, &record.head);
        }
        return Ok(index.records);
    }
    let scanned = Scan::open(disk, number)?.run(visit)?;
    let index = rebuild_index(disk, scanned, Some(end))?;
    Ok(index.records)
}

/// Rebuilds the side index of a sealed segment from a scan.
fn rebuild_index(disk: &dyn Disk, scanned: Scanned, end: Option<u64>) -> Result<Index, OpenError> {
    let number = scanned.header.number;
    if !scanned.sealed {
        return Err(damaged(number, scanned.end, scanned.invalid.unwrap_or("it is not sealed")));
    }
    if end.is_some_and(|end| end != scanned.end) {
        return Err(damaged(
            number,
            scanned.end,
            "its length differs from the length recorded in its successor",
        ));
    }
    tracing::info!(segment = segment::name(number), "rebuilt the side index of a segment");
    index::write(disk, &scanned.header, scanned.end, &scanned.entries);
    Ok(Index::of(number, scanned.end, scanned.entries))
}

/// The side index of a sealed segment, rebuilt if necessary.
pub(crate) fn index_of(disk: &dyn Disk, number: u64) -> Result<Index, OpenError> {
    let (_, header) = open(disk, number)?;
    let name = segment::index_name(number);
    match index::read(disk, &header).map_err(io_error("read", disk.path(&name)))? {
        Some(index) => Ok(index),
        None => rebuild_index(disk, Scan::open(disk, number)?.run(&mut |_, _, _| {})?, None),
    }
}

/// Returns the kept segments that a crash left without a seal. One whose synced data is corrupt is treated as sealed,
/// and is never written again.
fn find_unsealed(
    disk: &dyn Disk,
    kept: &[u64],
    found: &BTreeMap<u64, SegmentFile>,
    known: &mut BTreeMap<u64, SegmentMeta>,
) -> Result<Vec<Scanned>, OpenError> {
    let mut unsealed = Vec::new();
    for &number in kept {
        let Some(header) = &found[&number].header else { continue };
        let name = segment::index_name(number);
        let count = index::count(disk, header);
        let count = count.map_err(io_error("read", disk.path(&name)))?;
        let records = match count {
            Some(records) => records,
            None => {
                let scanned = Scan::uncached(disk, number)?.run(&mut |_, _, _| {})?;
                let records = scanned.entries.records;
                if scanned.sealed {
                    rebuild_index(disk, scanned, None)?;
                } else if let Err(error) = check_end(&scanned) {
                    tracing::error!(%error, "skipping a segment that is not needed for startup");
                } else {
                    unsealed.push(scanned);
                }
                records
            }
        };
        if let Some(known) = known.get_mut(&number) {
            known.records = Some(records);
        }
    }
    Ok(unsealed)
}

/// Reads a whole segment from the device and checks every record.
pub(crate) fn verify(disk: &dyn Disk, number: u64, may_be_open: bool) -> Result<(), OpenError> {
    let scanned = Scan::uncached(disk, number)?.run(&mut |_, _, _| {})?;
    if scanned.sealed {
        return Ok(());
    }
    if !may_be_open {
        return Err(damaged(number, scanned.end, scanned.invalid.unwrap_or("it is not sealed")));
    }
    check_end(&scanned)
}

/// Rejects a segment whose valid records end at corruption of synced data rather than at a torn tail.
fn check_end(scanned: &Scanned) -> Result<(), OpenError> {
    match scanned.behind {
        Remainder::Synced => {
            let reason = scanned.invalid.unwrap_or("a record is corrupt");
            Err(damaged(scanned.header.number, scanned.end, reason))
        }
        Remainder::Nothing | Remainder::Unsynced => Ok(()),
    }
}

/// Prepares a segment for appending, and makes all of its contents durable.
fn settle(disk: &dyn Disk, scanned: Scanned, segment_bytes: u64) -> Result<Tail, OpenError> {
    let Scanned { file, header, end, marked, behind, entries, .. } = scanned;
    let name = segment::name(header.number);
    let at = |action| io_error(action, disk.path(&name));
    if matches!(behind, Remainder::Unsynced) {
        // Records after a lost one could reappear if a later write happened to end where one of them begins.
        tracing::warn!(segment = name, offset = end, "truncating the torn tail of the journal");
        file.set_len(end).map_err(at("truncate the torn tail of"))?;
        match file.set_len(segment_bytes.max(end)) {
            // Space is then allocated on write.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            other => other.map_err(at("reserve space for"))?,
        }
    }
    // Records that a killed process wrote but did not sync were reported to the visitor as durable, so sync them.
    file.sync_data().map_err(at("sync segment"))?;
    disk.sync_dir().map_err(at("sync directory of"))?;
    Ok(Tail { file, header, end, synced: end, entries, marked })
}

/// Removes files left by crashes, and returns the pool of reusable files.
fn clean_up(
    disk: &dyn Disk,
    files: &[String],
    found: &BTreeMap<u64, SegmentFile>,
    segment_bytes: u64,
) -> io::Result<Vec<String>> {
    let mut pool = Vec::new();
    for file in files {
        let orphan = segment::number_of_index(file).is_some_and(|number| !found.contains_key(&number));
        let free = segment::is_free(file);
        if free && pool.len() < POOL_SEGMENTS && disk.open(file)?.len()? == segment_bytes {
            pool.push(file.clone());
        } else if free || orphan || file.ends_with(UNFINISHED) {
            disk.remove(file)?;
        }
    }
    pool.sort();
    disk.sync_dir()?;
    Ok(pool)
}

/// The data after the last valid record of an unsealed segment.
#[derive(Debug, Clone, Copy)]
enum Remainder {
    /// No record of this segment.
    Nothing,
    /// Records of this segment, none of which proves that the invalid record had been synced.
    Unsynced,
    /// A record whose header proves that the invalid record had been synced.
    Synced,
}

pub(crate) struct Scanned {
    file: Box<dyn DiskFile>,
    header: SegmentHeader,
    /// End of the last valid record.
    end: u64,
    sealed: bool,
    /// Why the bytes after `end` are not a valid record.
    invalid: Option<&'static str>,
    behind: Remainder,
    marked: bool,
    entries: Entries,
}

/// A sequential read of one segment.
struct Scan {
    path: PathBuf,
    file: Box<dyn DiskFile>,
    header: SegmentHeader,
    len: u64,
    /// The read-ahead buffer, and its offset in the file.
    buffer: Vec<u8>,
    buffered: u64,
}

impl Scan {
    fn open(disk: &dyn Disk, number: u64) -> Result<Scan, OpenError> {
        let path = disk.path(&segment::name(number));
        let (file, header) = open(disk, number)?;
        let len = file.len().map_err(io_error("inspect segment", path.clone()))?;
        Ok(Scan { path, file, header, len, buffer: Vec::new(), buffered: 0 })
    }

    /// Reads from the device. After a failed sync, Linux keeps the unwritten pages in its cache and marks them as
    /// clean, so a later sync succeeds without them. That may have happened although there is no failure marker.
    fn uncached(disk: &dyn Disk, number: u64) -> Result<Scan, OpenError> {
        let scan = Scan::open(disk, number)?;
        // Only clean pages can be dropped.
        scan.file.sync_data().map_err(io_error("sync segment", scan.path.clone()))?;
        scan.file.forget_cached().map_err(io_error("re-read", scan.path.clone()))?;
        Ok(scan)
    }

    /// Visits records until the seal, the end, or the first that is not valid.
    fn run(mut self, visit: Visit<'_>) -> Result<Scanned, OpenError> {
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
