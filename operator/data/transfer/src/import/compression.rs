//! Compressed message files, as Dovecot's zlib (`mail_compress`) plugin writes them. The content identifies the format;
//! the file name does not.

use std::io::{self, Read};

/// Dovecot's own framing of LZ4 blocks begins with this and the largest uncompressed block size.
const LZ4_MAGIC: &[u8] = b"Dovecot-LZ4\x0d\x2a\x9b\xc5";
/// Largest uncompressed LZ4 block that Dovecot reads, in bytes.
const MAX_LZ4_BLOCK: usize = 1 << 20;
/// Memory for an xz dictionary in KiB; `xz -9` needs 65 MiB.
const MAX_XZ_MEMORY: u32 = 128 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Compression {
    Gzip,
    Bzip2,
    Zstd,
    Lz4,
    Xz,
}

impl Compression {
    pub(super) fn detect(start: &[u8]) -> Option<Self> {
        match start {
            [0x1f, 0x8b, ..] => Some(Self::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Self::Zstd),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some(Self::Xz),
            _ if begins_bzip2_stream(start) => Some(Self::Bzip2),
            _ if start.starts_with(LZ4_MAGIC) => Some(Self::Lz4),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Bzip2 => "bzip2",
            Self::Zstd => "zstd",
            Self::Lz4 => "lz4",
            Self::Xz => "xz",
        }
    }

    /// Returns at most the first `limit` bytes of the content.
    pub(super) fn decompress(self, data: &[u8], limit: u64) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        let mut append = |reader: &mut dyn Read| {
            let room = limit - out.len() as u64;
            reader.take(room).read_to_end(&mut out).map(drop)
        };
        match self {
            Self::Gzip => append(&mut flate2::bufread::MultiGzDecoder::new(data))?,
            Self::Zstd => append(&mut zstd::Decoder::with_buffer(data)?)?,
            Self::Xz => append(&mut lzma_rust2::XzReader::new_mem_limit(data, true, MAX_XZ_MEMORY))?,
            Self::Bzip2 => {
                // The decoder stops after one stream, and parallel compressors write several.
                for start in (0..data.len()).filter(|start| begins_bzip2_stream(&data[*start..])) {
                    append(&mut bzip2_rs::DecoderReader::new(&data[start..]))?;
                }
            }
            Self::Lz4 => return decompress_lz4(data, usize::try_from(limit).unwrap_or(usize::MAX)),
        }
        Ok(out)
    }
}

/// The stream header and the magic number of the first block.
fn begins_bzip2_stream(data: &[u8]) -> bool {
    matches!(data, [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..] if rest.starts_with(b"1AY&SY"))
}

fn decompress_lz4(data: &[u8], limit: usize) -> io::Result<Vec<u8>> {
    let truncated = || io::Error::from(io::ErrorKind::UnexpectedEof);
    let mut rest = data.get(LZ4_MAGIC.len()..).ok_or_else(truncated)?;
    let mut block = vec![0; take_length(&mut rest).ok_or_else(truncated)?.min(MAX_LZ4_BLOCK)];
    let mut out = Vec::new();
    while !rest.is_empty() && out.len() < limit {
        let length = take_length(&mut rest).ok_or_else(truncated)?;
        let compressed = rest.split_off(..length).ok_or_else(truncated)?;
        let length = lz4_flex::block::decompress_into(compressed, &mut block).map_err(io::Error::other)?;
        out.extend_from_slice(&block[..length.min(limit - out.len())]);
    }
    Ok(out)
}

fn take_length(data: &mut &[u8]) -> Option<usize> {
    let (length, rest) = data.split_first_chunk()?;
    *data = rest;
    usize::try_from(u32::from_be_bytes(*length)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::testing::{COMPRESSED, uncompressed};

    #[test]
    fn output_stops_at_the_limit() {
        for data in COMPRESSED {
            let format = Compression::detect(data).unwrap();
            assert_eq!(format.decompress(data, 100).unwrap(), uncompressed().as_bytes()[..100], "{format:?}");
        }
    }

    #[test]
    fn concatenated_streams_are_read_to_the_end() {
        for data in COMPRESSED.into_iter().filter(|data| !data.starts_with(LZ4_MAGIC)) {
            let format = Compression::detect(data).unwrap();
            let content = format.decompress(&data.repeat(2), 1 << 20).unwrap();
            assert!(content == uncompressed().repeat(2).as_bytes(), "{format:?}");
        }
    }

    #[test]
    fn a_truncated_file_is_an_error() {
        for data in COMPRESSED {
            let format = Compression::detect(data).unwrap();
            for length in [21, data.len() / 2, data.len() - 12] {
                assert!(format.decompress(&data[..length], 1 << 20).is_err(), "{format:?}, {length} bytes");
            }
        }
    }

    #[test]
    fn corruption_is_an_error_in_formats_with_a_checksum_and_never_a_panic() {
        for data in COMPRESSED {
            let format = Compression::detect(data).unwrap();
            let has_checksum = !matches!(format, Compression::Zstd | Compression::Lz4);
            for bit in 80..data.len() * 8 {
                let mut damaged = data.to_vec();
                damaged[bit / 8] ^= 1 << (bit % 8);
                // Output that reaches the limit ends before the checksum, and is refused for its size.
                let content =
                    format.decompress(&damaged, 100_000).ok().filter(|content| content.len() < 100_000);
                if let Some(content) = content {
                    assert!(!has_checksum || content == uncompressed().as_bytes(), "{format:?}, bit {bit}");
                }
            }
        }
    }
}
