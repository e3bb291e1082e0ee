//! The compressed form of a body: a table, then one zstd frame (RFC 8878) for each 64 KiB of the body. ADR 57.
//!
//! The table holds the offset at which each frame ends (u32, little endian, counted from the start of the table). The
//! frames are independent and have checksums. The body's length is recorded elsewhere, and determines the number of
//! frames and the length of their contents. The compressed form is always shorter than the body.

use std::{ops::Range, sync::Mutex};

use bytes::Bytes;
use zstd::bulk::{Compressor, Decompressor};

/// Bytes of the body in each frame except the last.
pub const FRAME_BYTES: usize = 64 << 10;
/// A shorter body would save less than its metadata takes.
const MIN_BYTES: usize = 2 << 10;
/// Bounds the memory that a recorded length can claim. Messages are stored in far shorter chunks.
const MAX_BYTES: usize = 64 << 20;
/// Compression must save one part in this many, because every read pays for it.
const MIN_SAVING_DIVISOR: usize = 10;
const ZSTD_LEVEL: i32 = 3;
/// Up to this length, a body repeats so little of itself that the faster level loses almost nothing.
const MAX_SHORT_BYTES: usize = 16 << 10;
const SHORT_ZSTD_LEVEL: i32 = 1;
const TABLE_ENTRY_BYTES: usize = 4;
/// Contexts of each kind that are kept. One for compression has about 1 MiB.
const MAX_IDLE_CONTEXTS: usize = 4;

static COMPRESSORS: Contexts<Compressor<'static>> = Contexts(Mutex::new(Vec::new()));
static DECOMPRESSORS: Contexts<Decompressor<'static>> = Contexts(Mutex::new(Vec::new()));

/// Idle contexts of zstd. Creating one asks the processor for its features, which in a virtual machine takes longer
/// than decompressing a small message. One for each thread would cost too much memory.
struct Contexts<T>(Mutex<Vec<T>>);

impl<T> Contexts<T> {
    fn take(&self) -> Option<T> {
        self.0.lock().ok()?.pop()
    }

    fn put(&self, context: T) {
        if let Ok(mut idle) = self.0.lock()
            && idle.len() < MAX_IDLE_CONTEXTS
        {
            idle.push(context);
        }
    }
}

fn new_compressor() -> Option<Compressor<'static>> {
    let mut compressor = Compressor::new(ZSTD_LEVEL).ok()?;
    compressor.include_checksum(true).ok()?;
    Some(compressor)
}

fn table_bytes(len: usize) -> usize {
    len.div_ceil(FRAME_BYTES) * TABLE_ENTRY_BYTES
}

/// The compressed form of a body; `None` if the body is better stored as it is. The bytes depend on the version of
/// zstd, so they must never be compared or hashed.
pub fn compress(body: &[u8]) -> Option<Bytes> {
    if !(MIN_BYTES..=MAX_BYTES).contains(&body.len()) {
        return None;
    }
    let mut compressor = COMPRESSORS.take().or_else(new_compressor)?;
    let level = if body.len() <= MAX_SHORT_BYTES { SHORT_ZSTD_LEVEL } else { ZSTD_LEVEL };
    compressor.set_compression_level(level).ok()?;
    let mut stored = vec![0; table_bytes(body.len())];
    for (number, content) in body.chunks(FRAME_BYTES).enumerate() {
        stored.extend_from_slice(&compressor.compress(content).ok()?);
        let end = u32::try_from(stored.len()).ok()?;
        stored[number * TABLE_ENTRY_BYTES..][..TABLE_ENTRY_BYTES].copy_from_slice(&end.to_le_bytes());
    }
    COMPRESSORS.put(compressor);
    (stored.len() <= body.len() - body.len() / MIN_SAVING_DIVISOR).then(|| stored.into())
}

/// The body of `len` bytes that has this compressed form.
///
/// # Errors
/// Describes the damage.
pub fn decompress(stored: &Bytes, len: u32) -> Result<Bytes, String> {
    decompress_range(len, stored.len(), 0..len, |range| Ok(stored.slice(range)))
}

/// A range of a body of `len` bytes, as far as the body reaches. `read` returns a range of the `stored_len` bytes of
/// its compressed form, and is asked only for the table and for the frames that overlap the range.
///
/// # Errors
/// Those of `read`, or a description of the damage.
pub fn decompress_range(
    len: u32,
    stored_len: usize,
    range: Range<u32>,
    mut read: impl FnMut(Range<usize>) -> Result<Bytes, String>,
) -> Result<Bytes, String> {
    let (start, end, len) = (range.start as usize, range.end.min(len) as usize, len as usize);
    let table_end = table_bytes(len);
    if len > MAX_BYTES || !(table_end..len).contains(&stored_len) {
        return Err(format!("{stored_len} bytes cannot be a compressed body of {len}"));
    }
    if start >= end {
        return Ok(Bytes::new());
    }
    let damaged_table = || "the frame table of a compressed body is damaged".to_owned();
    let table = read(0..table_end)?;
    let ends = table.as_chunks::<TABLE_ENTRY_BYTES>().0.iter().map(|end| u32::from_le_bytes(*end) as usize);
    let bounds: Vec<usize> = std::iter::once(table_end).chain(ends).collect();
    if !bounds.is_sorted() || bounds.last() != Some(&stored_len) {
        return Err(damaged_table());
    }
    let frames = start / FRAME_BYTES..end.div_ceil(FRAME_BYTES);
    let bounds = bounds.get(frames.start..=frames.end).ok_or_else(damaged_table)?;
    let stored = read(bounds[0]..bounds[frames.len()])?;
    let first = frames.start * FRAME_BYTES;
    let mut plain = vec![0_u8; len.min(frames.end * FRAME_BYTES) - first];
    let mut decompressor = DECOMPRESSORS.take().unwrap_or_default();
    for (number, content) in plain.chunks_mut(FRAME_BYTES).enumerate() {
        let frame = stored.get(bounds[number] - bounds[0]..bounds[number + 1] - bounds[0]);
        // zstd writes no more than fits, whatever the frame claims.
        let written = decompressor.decompress_to_buffer(frame.ok_or_else(damaged_table)?, &mut *content);
        if written.ok() != Some(content.len()) {
            return Err(format!("frame {} of a compressed body is damaged", frames.start + number));
        }
    }
    DECOMPRESSORS.put(decompressor);
    let wanted = start - first..end - first;
    // A slice would keep whole frames in memory, for example one for each header of a page of messages.
    Ok(match wanted.len() < plain.len() / 2 {
        true => Bytes::copy_from_slice(&plain[wanted]),
        false => Bytes::from(plain).slice(wanted),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pseudo-random bytes below `values`.
    fn noise(len: usize, values: u64) -> Vec<u8> {
        let mut state = 1_u64;
        let next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((state >> 33) % values) as u8
        };
        std::iter::repeat_with(next).take(len).collect()
    }

    #[test]
    fn a_body_comes_back_whatever_its_last_frame_holds() {
        for len in [
            MIN_BYTES,
            MAX_SHORT_BYTES,
            MAX_SHORT_BYTES + 1,
            FRAME_BYTES - 1,
            FRAME_BYTES,
            FRAME_BYTES + 1,
            3 * FRAME_BYTES,
        ] {
            let body = noise(len, 16);
            assert_eq!(decompress(&compress(&body).unwrap(), len as u32).unwrap(), body, "{len}");
        }
    }

    #[test]
    fn short_and_incompressible_bodies_stay_as_they_are() {
        assert_eq!(compress(&[0; MIN_BYTES - 1]), None);
        assert_eq!(compress(&noise(100_000, 256)), None);
        assert!(compress(&noise(100_000, 64)).is_some(), "base64 shrinks by a quarter");
    }

    #[test]
    fn a_range_reads_only_the_table_and_its_frames() {
        let (body, frame) = (noise(8 * FRAME_BYTES, 16), FRAME_BYTES as u32);
        let stored = compress(&body).unwrap();
        for (range, frames) in [
            (0..10, 1),
            (frame..2 * frame, 1),
            (3 * frame - 1..3 * frame + 1, 2),
            (8 * frame - 5..u32::MAX, 1),
            (8 * frame..9 * frame, 0),
        ] {
            let mut bytes_read = 0;
            let found = decompress_range(8 * frame, stored.len(), range.clone(), |range| {
                bytes_read += range.len();
                Ok(stored.slice(range))
            });
            assert_eq!(found.unwrap(), body[range.start as usize..body.len().min(range.end as usize)]);
            assert!(bytes_read <= frames * stored.len() / 7, "{range:?}: {bytes_read}");
        }
    }

    #[test]
    fn damage_never_yields_other_bytes() {
        let body = b"All work and no play.\r\n".repeat(3000);
        let (stored, len) = (compress(&body).unwrap(), body.len() as u32);
        for at in 0..stored.len() {
            let mut damaged = stored.to_vec();
            damaged[at] ^= 0x21;
            assert!(decompress(&damaged.into(), len).ok().is_none_or(|found| found == body), "{at}");
            assert!(decompress(&stored.slice(..at), len).is_err(), "{at}");
        }
    }

    #[test]
    fn nothing_is_decompressed_beyond_the_recorded_length() {
        let stored = compress(&[7; 50_000]).unwrap();
        for len in [0, 1, 49_999, 50_001, 500_000, u32::MAX] {
            assert!(decompress(&stored, len).is_err(), "{len}");
        }
    }
}
