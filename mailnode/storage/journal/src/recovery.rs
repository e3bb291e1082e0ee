//! Recovery: checks and replays the segments when a journal is opened.
//!
//! Log segments from the floor on are visited in order: sealed ones through their side index, and the newest by reading
//! it. Its first invalid record is either a torn tail, and the journal continues there, or a [loss](crate::loss) of
//! synced data. Segments below the floor and kept segments only hold data that callers refer to, so their corruption is
//! left to readers and the scrubber, and few of them are read at all. Nothing is changed on disk until all checks have
//! passed.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::ControlFlow,
    sync::Arc,
};

pub(crate) use crate::scan::io_error;
use crate::{
    OpenError, Options,
    catalog::{Catalog, FLOOR_FILE, POOL_SEGMENTS, SegmentMeta},
    disk::Disk,
    format::{SegmentHeader, decode_floor},
    index::{self, Index},
    loss::{Evidence, Loss, LossKind, OnDamage, Reservation},
    scan::{Remainder, Scan, Scanned, Visit, damaged, open, refuse},
    segment::{self, Salts, UNFINISHED},
    tail::Tail,
};

/// Files whose headers are requested from the disk together.
const PREFETCHED_FILES: usize = 128;

/// The result of recovery: all segments, and the tail to append to.
pub(crate) struct Recovered {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) tail: Tail,
    pub(crate) losses: Vec<Loss>,
}

struct SegmentFile {
    /// `None` if the header is corrupt, or startup does not need it.
    header: Option<SegmentHeader>,
    bytes: u64,
}

/// Where the replay of the log has ended.
enum LogEnd {
    /// In the newest segment.
    Tail(Scanned),
    /// Before this segment, which has not been created yet.
    Before(u64),
    /// At this offset of this segment, before synced records.
    Lost(LossKind, u64, u64),
}

/// Opens the existing segments, or creates the first one on an empty disk.
pub(crate) fn recover(
    disk: Arc<dyn Disk>,
    options: &Options,
    on_damage: OnDamage,
    visit: Visit<'_>,
) -> Result<Recovered, OpenError> {
    let at = |action| io_error(action, disk.path(""));
    let files = disk.list().map_err(at("list journal directory"))?;
    let recorded_floor = read_floor(&*disk)?;
    let floor = recorded_floor.unwrap_or(1);
    let mut evidence = Evidence::read(&*disk, floor).map_err(at("read the notes of journal"))?;
    let found = find(&*disk, &files, floor)?;
    let (log, kept): (Vec<u64>, Vec<u64>) = found.keys().partition(|number| **number < segment::FIRST_KEPT);
    // The newest segment that the files themselves prove to have existed.
    let newest = log.last().copied().max(recorded_floor).or(kept.first().map(|_| floor));
    let newest = newest.max(evidence.losses.last().map(|loss| loss.resumes_at - 1)).unwrap_or(0);

    let mut known: BTreeMap<u64, SegmentMeta> = BTreeMap::new();
    for (&number, file) in &found {
        known.insert(number, SegmentMeta { bytes: file.bytes, records: None, sealed: true });
    }
    let replay = Replay { disk: &*disk, found: &found, evidence: &evidence, newest, on_damage };
    let end = replay.run(floor, &mut known, visit)?;
    let unsealed = find_unsealed(&*disk, &kept, &found, &mut known)?;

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
    let tail = match end {
        LogEnd::Tail(scanned) => resume(&catalog, scanned, evidence.reservation)?,
        LogEnd::Before(number) => Tail::create(&catalog, number, 0).map_err(at("create segment in"))?,
        LogEnd::Lost(kind, segment, offset) => {
            let reserved = evidence.reservation.map_or(0, |reserved| reserved.segment);
            let resumed = evidence.losses.last().map_or(0, |loss| loss.resumes_at);
            let loss = Loss { kind, segment, offset, resumes_at: newest.max(reserved).max(resumed) + 1 };
            tracing::error!(%loss, "the journal has lost synced records; the log continues in a new segment");
            evidence.record(&*disk, loss).map_err(at("record a loss in"))?;
            Tail::create(&catalog, loss.resumes_at, 0).map_err(at("create segment in"))?
        }
    };
    Ok(Recovered { catalog: Arc::new(catalog), tail, losses: evidence.losses })
}

/// Continues the log in its newest segment, or after it if it is sealed.
fn resume(catalog: &Catalog, scanned: Scanned, reserved: Option<Reservation>) -> Result<Tail, OpenError> {
    let disk = &*catalog.disk;
    let at = |action| io_error(action, disk.path(""));
    let (number, is_sealed) = (scanned.header.number, scanned.sealed);
    let is_torn = matches!(scanned.behind, Remainder::Unsynced);
    if is_torn {
        Reservation::withdraw(disk).map_err(at("withdraw the reservation in"))?;
    }
    let tail = settle(disk, scanned, catalog.segment_bytes)?;
    let bytes = tail.file.len().map_err(at("inspect segment in"))?;
    if is_sealed {
        index::write(disk, &tail.header, tail.end, &tail.entries);
        catalog.sealed(number, bytes, tail.entries.records);
        return Tail::create(catalog, number + 1, tail.end).map_err(at("create segment in"));
    }
    let reservation = Reservation { segment: number, bytes };
    if is_torn || reserved != Some(reservation) {
        reservation.record(disk).map_err(at("record the reservation in"))?;
    }
    if let Some(known) = catalog.state.lock().segments.get_mut(&number) {
        known.sealed = false;
    }
    Ok(tail)
}

/// The replay of the log.
struct Replay<'a> {
    disk: &'a dyn Disk,
    found: &'a BTreeMap<u64, SegmentFile>,
    evidence: &'a Evidence,
    newest: u64,
    on_damage: OnDamage,
}

impl Replay<'_> {
    /// Visits the records from the floor on, and counts those of the sealed segments in `known`.
    fn run(
        &self,
        floor: u64,
        known: &mut BTreeMap<u64, SegmentMeta>,
        visit: Visit<'_>,
    ) -> Result<LogEnd, OpenError> {
        let mut number = floor;
        loop {
            let next = match self.visit_segment(number, known, visit) {
                Ok(next) => next,
                Err(error) if self.on_damage == OnDamage::Refuse => return Err(error),
                Err(OpenError::Missing { .. }) => return Ok(LogEnd::Lost(LossKind::Missing, number, 0)),
                Err(OpenError::Damaged { offset, .. }) => {
                    return Ok(LogEnd::Lost(LossKind::Damaged, number, offset));
                }
                // The reservation shows that the directory is a journal's.
                Err(OpenError::Foreign { .. }) if self.evidence.reservation.is_some() => {
                    return Ok(LogEnd::Lost(LossKind::Damaged, number, 0));
                }
                Err(error) => return Err(error),
            };
            match next {
                ControlFlow::Continue(next) => number = next,
                ControlFlow::Break(end) => return Ok(end),
            }
        }
    }

    /// Continues with the number of the next segment.
    fn visit_segment(
        &self,
        number: u64,
        known: &mut BTreeMap<u64, SegmentMeta>,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<LogEnd, u64>, OpenError> {
        let Evidence { reservation, losses, damage } = self.evidence;
        let loss = losses.iter().find(|loss| (loss.segment..loss.resumes_at).contains(&number));
        if let Some(loss) = loss.filter(|loss| loss.segment < number || loss.offset == 0) {
            return Ok(ControlFlow::Continue(loss.resumes_at));
        }
        let reserved = reservation.filter(|reserved| reserved.segment >= number);
        let Some(file) = self.found.get(&number) else {
            if number <= self.newest {
                return Err(OpenError::Missing { segment: segment::name(number), dir: self.disk.path("") });
            }
            let lost = reserved.map(|_| LogEnd::Lost(LossKind::Missing, number, 0));
            return Ok(ControlFlow::Break(lost.unwrap_or(LogEnd::Before(number))));
        };
        let damage = damage.filter(|(segment, _)| *segment == number && self.on_damage == OnDamage::Truncate);
        let limit = damage.map(|(_, offset)| offset).into_iter().chain(loss.map(|loss| loss.offset)).min();
        if let Some(limit) = limit {
            let end = Scan::uncached(self.disk, number)?.before(limit).run(visit)?.end;
            return match loss.filter(|loss| end >= loss.offset) {
                Some(loss) => Ok(ControlFlow::Continue(loss.resumes_at)),
                None => Err(damaged(number, end, "a record is corrupt")),
            };
        }
        if number < self.newest {
            // Opening it again yields the error.
            let header = file.header.map_or_else(|| open(self.disk, number).map(|(_, header)| header), Ok)?;
            let end =
                self.found.get(&(number + 1)).and_then(|next| next.header).map(|next| next.previous_len);
            let records = visit_sealed(self.disk, &header, end, file.bytes, visit)?;
            known.insert(number, SegmentMeta { bytes: file.bytes, records: Some(records), sealed: true });
            return Ok(ControlFlow::Continue(number + 1));
        }
        let scanned = Scan::uncached(self.disk, number)?.run(visit)?;
        check_end(&scanned)?;
        Ok(match reserved {
            Some(reserved) if scanned.sealed && reserved.segment > number => {
                ControlFlow::Continue(number + 1)
            }
            Some(reserved)
                if !scanned.sealed && (reserved.segment > number || file.bytes < reserved.bytes) =>
            {
                ControlFlow::Break(LogEnd::Lost(LossKind::Short, number, scanned.end))
            }
            _ => ControlFlow::Break(LogEnd::Tail(scanned)),
        })
    }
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

/// Lists the segments, and reads the headers that startup needs.
fn find(disk: &dyn Disk, files: &[String], floor: u64) -> Result<BTreeMap<u64, SegmentFile>, OpenError> {
    let mut found = BTreeMap::new();
    let mut numbers: Vec<u64> = files.iter().filter_map(|file| segment::number_of(file)).collect();
    numbers.sort_unstable();
    let mut headers = BTreeMap::new();
    for number in prefetched(disk, &segments_to_read(files, &numbers, floor)) {
        match open(disk, number) {
            Ok((_, header)) => {
                headers.insert(number, header);
            }
            Err(error @ (OpenError::Damaged { .. } | OpenError::Foreign { .. })) => {
                tracing::error!(%error, "the header of a segment cannot be read");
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
    Ok(found)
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

/// Visits a segment that has had a successor, and returns its number of records. `end` is where they end according to
/// the successor, and `bytes` is the length of the file.
fn visit_sealed(
    disk: &dyn Disk,
    header: &SegmentHeader,
    end: Option<u64>,
    bytes: u64,
    visit: Visit<'_>,
) -> Result<u64, OpenError> {
    let number = header.number;
    let name = segment::index_name(number);
    let index = index::read(disk, header).map_err(io_error("read", disk.path(&name)))?;
    if let Some(index) = index.filter(|index| end.is_none_or(|end| end == index.end) && index.end <= bytes) {
        for record in index.iter() {
            visit(record.position, record.stream, &record.head);
        }
        return Ok(index.records);
    }
    let scanned = Scan::open(disk, number)?.run(visit)?;
    let index = rebuild_index(disk, scanned, end)?;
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
