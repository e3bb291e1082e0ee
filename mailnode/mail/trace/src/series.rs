//! A directory of segments, of which the newest is being written.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use quorumail_proto::trace::Event;

use crate::{
    index::{Builder, Reader, Summary},
    segment,
};

const RECORDS: &str = "events";
pub(crate) const INDEX: &str = "index";
/// The file with [`Series::since`], in decimal.
const SINCE: &str = "since";

/// A segment that is no longer written.
#[derive(Clone)]
pub(crate) struct Sealed {
    /// Its file of records.
    pub(crate) path: PathBuf,
    pub(crate) summary: Summary,
    /// Of both files.
    bytes: u64,
}

/// The segment that is being written; its index is in memory.
pub(crate) struct Active {
    pub(crate) path: PathBuf,
    pub(crate) index: Builder,
    file: File,
    /// Records that are not in the file yet.
    buffer: Vec<u8>,
}

pub(crate) struct Series {
    dir: PathBuf,
    /// No event after this time was evicted or predates the directory.
    pub(crate) since: i64,
    /// Oldest first.
    pub(crate) sealed: VecDeque<Sealed>,
    pub(crate) active: Option<Active>,
    sealed_bytes: u64,
    next_number: u64,
}

impl Series {
    /// Opens or creates the directory. Indexes what the last process left unsealed, and never appends to it.
    pub(crate) fn open(dir: PathBuf, now: i64) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let mut found = Vec::new();
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            let Some(number) = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u32>().ok()) else {
                continue;
            };
            match path.extension().and_then(|extension| extension.to_str()) {
                Some(RECORDS) => found.push((u64::from(number), path)),
                Some(INDEX) if !path.with_extension(RECORDS).exists() => remove(&path)?,
                _ => {}
            }
        }
        found.sort_unstable();
        let next_number = found.last().map_or(0, |(number, _)| number + 1);
        let mut sealed = VecDeque::new();
        for (_, path) in found {
            sealed.extend(recover(path, now)?);
        }
        let sealed_bytes = sealed.iter().map(|segment: &Sealed| segment.bytes).sum();
        let since = fs::read_to_string(dir.join(SINCE)).ok().and_then(|text| text.trim().parse().ok());
        let mut series =
            Self { dir, since: since.unwrap_or(0), sealed, active: None, sealed_bytes, next_number };
        if since.is_none() {
            series.set_since(series.sealed.front().map_or(now, |oldest| oldest.summary.first))?;
        }
        Ok(series)
    }

    /// Disk space, with the index that the active segment will have.
    pub(crate) fn bytes(&self) -> u64 {
        self.sealed_bytes + self.active.as_ref().map_or(0, Active::bytes)
    }

    /// Buffers an event, and seals the segment once it has `segment_bytes`.
    pub(crate) fn append(&mut self, event: &Event, segment_bytes: u64) -> io::Result<()> {
        let active = match &mut self.active {
            Some(active) => active,
            none => {
                let path = self.dir.join(format!("{:010}.{RECORDS}", self.next_number));
                let file = File::create_new(&path)?;
                self.next_number += 1;
                none.insert(Active { path, index: Builder::default(), file, buffer: Vec::new() })
            }
        };
        active.index.add(event, active.index.summary.length as u32);
        let buffered = active.buffer.len();
        segment::encode(event, &mut active.buffer);
        active.index.summary.length += (active.buffer.len() - buffered) as u64;
        if active.bytes() >= segment_bytes { self.seal() } else { Ok(()) }
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let Some(active) = &mut self.active else { return Ok(()) };
        active.file.write_all(&std::mem::take(&mut active.buffer))
    }

    fn seal(&mut self) -> io::Result<()> {
        self.flush()?;
        let Some(mut active) = self.active.take() else { return Ok(()) };
        active.index.write(&active.path.with_extension(INDEX))?;
        let bytes = active.bytes();
        self.sealed_bytes += bytes;
        self.sealed.push_back(Sealed { path: active.path, summary: active.index.summary, bytes });
        Ok(())
    }

    /// Seals a segment that began before `seal_before`, and deletes those that ended before `delete_before`.
    pub(crate) fn expire(&mut self, seal_before: i64, delete_before: i64) -> io::Result<()> {
        if self.active.as_ref().is_some_and(|active| active.index.summary.first < seal_before) {
            self.seal()?;
        }
        while self.sealed.front().is_some_and(|oldest| oldest.summary.last < delete_before) {
            self.delete_oldest()?;
        }
        Ok(())
    }

    pub(crate) fn delete_oldest(&mut self) -> io::Result<()> {
        let Some(oldest) = self.sealed.pop_front() else { return Ok(()) };
        self.sealed_bytes -= oldest.bytes;
        remove(&oldest.path)?;
        remove(&oldest.path.with_extension(INDEX))?;
        // Last, because on a full disk it needs the space.
        self.set_since(self.since.max(oldest.summary.last.saturating_add(1)))
    }

    fn set_since(&mut self, since: i64) -> io::Result<()> {
        self.since = since;
        fs::write(self.dir.join(SINCE), format!("{since}\n"))
    }
}

impl Active {
    fn bytes(&self) -> u64 {
        self.index.summary.length + self.index.bytes()
    }
}

/// Reads a segment's summary, and rebuilds its index if that is missing or does not fit. Deletes an empty segment.
fn recover(path: PathBuf, now: i64) -> io::Result<Option<Sealed>> {
    let (length, index_path) = (fs::metadata(&path)?.len(), path.with_extension(INDEX));
    let old = Reader::open(&index_path).ok().map(|index| (index.summary(), index.bytes()));
    match old {
        Some((summary, bytes)) if summary.length == length => {
            return Ok(Some(Sealed { path, summary, bytes: length + bytes }));
        }
        None if length == 0 => return remove(&path).and(remove(&index_path)).map(|()| None),
        _ => {}
    }
    let mut index = segment::scan(&path)?;
    if let Some((summary, _)) = old {
        // The records were cut short, perhaps exactly between two of them.
        index.summary = Summary { length, corrupt: index.summary.corrupt.max(1), ..summary };
    } else if index.summary.first > index.summary.last {
        (index.summary.first, index.summary.last) = (now, now);
    }
    index.write(&index_path)?;
    Ok(Some(Sealed { path, summary: index.summary, bytes: length + index.bytes() }))
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
