//! A segment's file of records: a marker, the length and the CRC-32C of the payload, and an `Event` in protobuf.

use std::{
    fs::File,
    io::{self, Read as _},
    os::unix::fs::FileExt as _,
    path::Path,
};

use prost::Message as _;
use quorumail_proto::trace::Event;

use crate::index::{Builder, u32_at};

/// A scan resumes at the next marker after a corrupt record. UTF-8 has neither byte, so no sender can forge one.
const MARKER: [u8; 2] = [0xff, 0xfe];
const FRAME: usize = 10;
/// Far above what `convert` produces.
const MAX_PAYLOAD: usize = 1 << 20;
/// Far above what the writer produces; bounds the memory for a file that something else has grown.
const MAX_FILE: u64 = 64 << 20;

/// Appends the record of an event.
pub(crate) fn encode(event: &Event, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend(MARKER);
    out.extend([0; FRAME - MARKER.len()]);
    event.encode(out).expect("a vector grows as needed");
    let (frame, payload) = out[start..].split_at_mut(FRAME);
    frame[2..6].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    frame[6..].copy_from_slice(&crc32c::crc32c(payload).to_le_bytes());
}

/// The length of the record that starts here.
fn length(bytes: &[u8]) -> Option<usize> {
    let payload = u32_at(bytes.get(..FRAME).filter(|frame| frame.starts_with(&MARKER))?, 2) as usize;
    (payload <= MAX_PAYLOAD).then_some(FRAME + payload)
}

/// The record that starts here and its length; `None` if it is torn or corrupt.
fn decode(bytes: &[u8]) -> Option<(Event, usize)> {
    let length = length(bytes)?;
    let payload = bytes.get(FRAME..length).filter(|payload| crc32c::crc32c(payload) == u32_at(bytes, 6))?;
    Some((Event::decode(payload).ok()?, length))
}

/// Reads the record at an offset; `None` if it is torn, corrupt or unreadable.
pub(crate) fn read(file: &File, offset: u32) -> Option<Event> {
    // One read is enough for most records.
    let mut bytes = vec![0; 512];
    let read = file.read_at(&mut bytes, offset.into()).ok()?;
    let length = length(&bytes[..read])?;
    if length > read {
        bytes.resize(length, 0);
        file.read_exact_at(&mut bytes, offset.into()).ok()?;
    }
    decode(&bytes).map(|(event, _)| event)
}

/// Indexes every intact record of a file.
pub(crate) fn scan(path: &Path) -> io::Result<Builder> {
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    let mut index = Builder::default();
    index.summary.length = file.metadata()?.len();
    file.take(MAX_FILE).read_to_end(&mut bytes)?;
    let (mut offset, mut is_intact) = (0, true);
    while offset < bytes.len() {
        let record = decode(&bytes[offset..]);
        index.summary.corrupt += u64::from(is_intact && record.is_none());
        is_intact = record.is_some();
        offset += record.map_or(1, |(event, length)| {
            index.add(&event, offset as u32);
            length
        });
    }
    Ok(index)
}
