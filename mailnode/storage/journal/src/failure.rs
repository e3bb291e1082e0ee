//! Disk failures: how they are reported and recorded, and how the disk is verified afterwards.
//!
//! After a failed write or sync the contents of the disk are unknown, even to the kernel: pages that could not be
//! written may have been marked clean. So the journal writes a marker file, `FAILED`, before the process ends. While
//! the marker exists, the journal opens only after all of it has been read back.

use std::{
    io::{self, IoSlice},
    path::PathBuf,
};

use crate::{
    OpenError, Options,
    disk::Disk,
    recovery::{self, io_error},
    segment,
};

pub(crate) const MARKER: &str = "FAILED";
/// Name of the file that is written and read back to test the disk.
const PROBE: &str = "probe.tmp";
/// Its length in bytes.
const PROBE_BYTES: usize = 1 << 20;
/// The most damaged segments that an error lists individually.
const MAX_REPORTED_DAMAGES: usize = 8;
/// Segments between two progress lines in the log during verification.
const PROGRESS_INTERVAL: usize = 16;

/// The journal's disk failed. Nothing more is written and no pending append completes: the node must stop.
#[derive(Debug, Clone, thiserror::Error)]
#[error("failed to {action} {}: {reason}", path.display())]
pub struct Failure {
    /// The operation that failed.
    pub action: &'static str,
    /// The file of that operation.
    pub path: PathBuf,
    /// The error from the operating system.
    pub reason: String,
    /// Whether the disk was only full. Synced data is then intact, and no marker is written.
    pub full: bool,
}

impl Failure {
    pub(crate) fn new(action: &'static str, path: PathBuf, error: &io::Error) -> Failure {
        let full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        Failure { action, path, reason: error.to_string(), full }
    }
}

/// Writes the marker, if the disk still accepts writes. Unsealed segments are read from the device even without one.
pub(crate) fn write_marker(disk: &dyn Disk, reason: &str) {
    let write = || {
        let file = disk.create(MARKER, 0)?;
        file.write_at(&mut [IoSlice::new(reason.as_bytes())], 0)?;
        file.sync_data()?;
        disk.sync_dir()
    };
    if let Err(error) = write() {
        tracing::error!(%error, "the failure marker could not be written either");
    }
}

/// Rejects or verifies a journal whose disk failed, depending on the options.
pub(crate) fn check(disk: &dyn Disk, options: &Options) -> Result<(), OpenError> {
    let at = |action| io_error(action, disk.path(MARKER));
    let Some(reason) = read_marker(disk).map_err(at("read"))? else { return Ok(()) };
    if !options.verify_after_failure {
        return Err(OpenError::Failed { dir: disk.path(""), reason });
    }
    tracing::warn!(reason, "the disk failed when the journal was last used; verifying the whole journal");
    verify_disk(disk)?;
    disk.remove(MARKER).map_err(at("remove"))?;
    disk.sync_dir().map_err(at("sync directory of"))?;
    tracing::info!("the journal was verified without errors and the disk accepts writes again");
    Ok(())
}

fn read_marker(disk: &dyn Disk) -> io::Result<Option<String>> {
    let file = match disk.open(MARKER) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut text = vec![0; usize::try_from(file.len()?).unwrap_or(0).min(4096)];
    file.read_at(&mut text, 0)?;
    Ok(Some(String::from_utf8_lossy(&text).into_owned()))
}

/// Reads every segment from the device, and writes and reads a probe.
fn verify_disk(disk: &dyn Disk) -> Result<(), OpenError> {
    let files = disk.list().map_err(io_error("list journal directory", disk.path("")))?;
    let mut numbers: Vec<u64> = files.iter().filter_map(|file| segment::number_of(file)).collect();
    numbers.sort_unstable();
    let newest = numbers.iter().copied().rfind(|number| *number < segment::FIRST_KEPT);
    let mut damages = Vec::new();
    for (at, number) in numbers.iter().enumerate() {
        if at % PROGRESS_INTERVAL == 0 {
            tracing::info!(segment = at, of = numbers.len(), "reading the journal back");
        }
        // The newest log segment and kept segments may have a tail that was never acknowledged.
        let may_be_open = Some(*number) == newest || *number >= segment::FIRST_KEPT;
        match recovery::verify(disk, *number, may_be_open) {
            Ok(()) => {}
            Err(error @ (OpenError::Damaged { .. } | OpenError::Io { .. })) => {
                damages.push(error.to_string())
            }
            Err(other) => return Err(other),
        }
    }
    if let Err(error) = probe(disk) {
        damages.push(format!("a probe could not be written and read back: {error}"));
    }
    if damages.is_empty() {
        return Ok(());
    }
    let more = damages.len().saturating_sub(MAX_REPORTED_DAMAGES);
    damages.truncate(MAX_REPORTED_DAMAGES);
    if more > 0 {
        damages.push(format!("and {more} more"));
    }
    Err(OpenError::Unproven { dir: disk.path(""), damages: damages.join("; ") })
}

fn probe(disk: &dyn Disk) -> io::Result<()> {
    let pattern: Vec<u8> = (0..PROBE_BYTES).map(|at| (at % 251) as u8).collect();
    let file = disk.create(PROBE, 0)?;
    file.write_at(&mut [IoSlice::new(&pattern)], 0)?;
    file.sync_data()?;
    file.forget_cached()?;
    let mut found = vec![0; PROBE_BYTES];
    file.read_at(&mut found, 0)?;
    if found != pattern {
        return Err(io::Error::other("the data read back differs"));
    }
    disk.remove(PROBE)?;
    disk.sync_dir()
}
