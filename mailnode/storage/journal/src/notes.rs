//! Small files with a checksum beside the segments. Versions before 0.6.0 ignore them.
//!
//! A note is `QMNOTE01`, the length of its content (4), the CRC-32C of its content (4), and the content.

use std::io::{self, IoSlice};

use crate::{
    disk::{Disk, DiskFile},
    format::u32_at,
    segment::UNFINISHED,
};

const MAGIC: [u8; 8] = *b"QMNOTE01";
const HEADER: usize = 16;
/// The most bytes of a note that are read.
const MAX_BYTES: u64 = 16 << 20;

/// How a note is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoteWrite {
    /// Durably. A crash leaves the old content or the new one.
    Atomic,
    /// In place, without a sync. A power failure may leave the old content, or a note that is corrupt.
    Unsynced,
}

fn file_name(name: &str) -> String {
    format!("{name}.note")
}

/// Returns `None` if there is no such note, and the error `InvalidData` if it is corrupt.
pub(crate) fn read(disk: &dyn Disk, name: &str) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(&file_name(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = vec![0; file.len()?.min(MAX_BYTES) as usize];
    file.read_at(&mut bytes, 0)?;
    let content = bytes.split_at_checked(HEADER).and_then(|(header, rest)| {
        let content = rest.get(..u32_at(header, 8) as usize)?;
        (header.starts_with(&MAGIC) && crc32c::crc32c(content) == u32_at(header, 12)).then_some(content)
    });
    let corrupt = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is corrupt", file_name(name)));
    content.map(|content| Some(content.to_vec())).ok_or_else(corrupt)
}

pub(crate) fn write(disk: &dyn Disk, name: &str, content: &[u8], how: NoteWrite) -> io::Result<()> {
    let name = file_name(name);
    let fill = |file: &dyn DiskFile| {
        let len = u32::try_from(content.len()).map_err(io::Error::other)?;
        let bytes =
            [&MAGIC[..], &len.to_le_bytes(), &crc32c::crc32c(content).to_le_bytes(), content].concat();
        file.write_at(&mut [IoSlice::new(&bytes)], 0)
    };
    if how == NoteWrite::Unsynced {
        return match disk.open(&name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => fill(&*disk.create(&name, 0)?),
            opened => fill(&*opened?),
        };
    }
    let unfinished = format!("{name}{UNFINISHED}");
    let file = disk.create(&unfinished, 0)?;
    fill(&*file)?;
    file.sync_data()?;
    disk.rename(&unfinished, &name)?;
    disk.sync_dir()
}

/// Durably removes a note, if there is one.
pub(crate) fn remove(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.remove(&file_name(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk.sync_dir()),
    }
}

/// Reads a note that consists of rows of `N` numbers. A missing note has no rows.
pub(crate) fn read_rows<const N: usize>(disk: &dyn Disk, name: &str) -> io::Result<Vec<[u64; N]>> {
    let content = read(disk, name)?.unwrap_or_default();
    let numbers: Vec<u64> = content.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes)).collect();
    Ok(numbers.as_chunks().0.to_vec())
}

/// The [atomic](NoteWrite::Atomic) counterpart of [`read_rows`].
pub(crate) fn write_rows<const N: usize>(disk: &dyn Disk, name: &str, rows: &[[u64; N]]) -> io::Result<()> {
    let content: Vec<u8> = rows.iter().flatten().flat_map(|number| number.to_le_bytes()).collect();
    write(disk, name, &content, NoteWrite::Atomic)
}
