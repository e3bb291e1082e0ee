//! COMPRESS=DEFLATE: raw DEFLATE in both directions of a connection. RFC 4978.
//!
//! A compressor takes about 300 KiB, so connections have none of their own. Each piece of output is compressed without
//! reference to earlier ones and ends at a byte boundary; such pieces form a valid stream. Input needs the
//! connection's own window of 32 KiB.

use std::cell::RefCell;

use bytes::{Buf, BytesMut};
use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

/// Shorter output is sent as a stored block: compressing it would gain nothing.
const COMPRESS_FROM: u16 = 128;
/// Most of the gain of the default level, at half of its cost.
const LEVEL: u32 = 3;
/// What a command may expand to without regard to the ratio, beyond the largest message.
const FREE_OCTETS: usize = 1 << 20;
/// Beyond that, each compressed octet may expand to this many. Text reaches about 5; DEFLATE allows 1,032.
const MAX_RATIO: usize = 100;

thread_local! {
    static COMPRESSOR: RefCell<Compress> = RefCell::new(Compress::new(Compression::new(LEVEL), false));
}

/// Compresses the next piece of a connection's output. The peer can decompress all of it at once.
pub(crate) fn deflate(plain: &[u8]) -> Result<Vec<u8>, flate2::CompressError> {
    if let Ok(len @ ..COMPRESS_FROM) = u16::try_from(plain.len()) {
        // RFC 1951 3.2.4.
        return Ok([&[0][..], &len.to_le_bytes(), &(!len).to_le_bytes(), plain].concat());
    }
    COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        let mut compressed = Vec::new();
        loop {
            let rest = &plain[index(compressor.total_in())..];
            compressed.reserve(rest.len() + rest.len() / 8 + 256);
            compressor.compress_vec(rest, &mut compressed, FlushCompress::Sync)?;
            // Unused space shows that the flush is complete.
            if index(compressor.total_in()) == plain.len() && compressed.len() < compressed.capacity() {
                return Ok(compressed);
            }
        }
    })
}

fn index(count: u64) -> usize {
    usize::try_from(count).expect("a count of octets in memory fits usize")
}

/// Why compressed input cannot be read any further.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InflateError {
    #[error("[PARSE] the compressed data is invalid")]
    Invalid,
    #[error("[LIMIT] the compressed data expands too much")]
    Bomb,
    #[error("the compressed stream has ended")]
    Ended,
}

/// Decompresses the input of one connection, only as far as it is asked to.
pub(crate) struct Inflater {
    state: Decompress,
    /// Received and not yet decompressed.
    pub(crate) input: BytesMut,
    /// Octets that the current command may still expand to.
    allowance: usize,
    full_allowance: usize,
}

impl Inflater {
    /// `input`: what has already been received of the compressed stream.
    pub(crate) fn new(input: BytesMut, max_message: usize) -> Self {
        let allowance = max_message.saturating_add(FREE_OCTETS);
        Self { state: Decompress::new(false), input, allowance, full_allowance: allowance }
    }

    /// Gives the next command its own allowance.
    pub(crate) fn command_completed(&mut self) {
        self.allowance = self.full_allowance;
    }

    /// Appends up to `at_most` octets to `plain`, and returns how many. 0: more input is needed.
    pub(crate) fn inflate(&mut self, plain: &mut BytesMut, at_most: usize) -> Result<usize, InflateError> {
        let start = plain.len();
        plain.resize(start + at_most, 0);
        let produced = self.inflate_into(&mut plain[start..]);
        plain.truncate(start + produced.unwrap_or(0));
        produced
    }

    fn inflate_into(&mut self, plain: &mut [u8]) -> Result<usize, InflateError> {
        loop {
            let before = (self.state.total_in(), self.state.total_out());
            let status = self.state.decompress(&self.input, plain, FlushDecompress::None);
            let status = status.map_err(|_| InflateError::Invalid)?;
            let consumed = index(self.state.total_in() - before.0);
            let produced = index(self.state.total_out() - before.1);
            self.input.advance(consumed);
            let earned = self.allowance.saturating_add(consumed * MAX_RATIO);
            self.allowance = earned.checked_sub(produced).ok_or(InflateError::Bomb)?;
            if produced == 0 && status == Status::StreamEnd {
                return Err(InflateError::Ended);
            }
            if produced > 0 || consumed == 0 {
                return Ok(produced);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inflate_all(inflater: &mut Inflater) -> Result<BytesMut, InflateError> {
        let mut plain = BytesMut::new();
        while inflater.inflate(&mut plain, 2048)? > 0 {}
        Ok(plain)
    }

    #[test]
    fn independent_pieces_form_one_stream_however_it_is_cut() {
        let noise: Vec<u8> =
            (0..70_000u32).map(|n| n.wrapping_mul(n).wrapping_mul(2_654_435_761).to_be_bytes()[0]).collect();
        let text = b"* 1 FETCH (FLAGS (\\Seen))\r\n".repeat(2000);
        let pieces: [&[u8]; 5] = [b"a OK\r\n", &text, &noise, b"b OK\r\n", &text];
        let stream: Vec<u8> = pieces.iter().flat_map(|piece| deflate(piece).unwrap()).collect();
        assert!(deflate(&text).unwrap().len() < text.len() / 20);
        for cut in [1, 1000, stream.len()] {
            let (mut inflater, mut plain) = (Inflater::new(BytesMut::new(), 0), Vec::new());
            for part in stream.chunks(cut) {
                inflater.input.extend_from_slice(part);
                plain.extend(inflate_all(&mut inflater).unwrap());
            }
            assert!(plain == pieces.concat(), "cut every {cut} octets");
        }
    }

    #[test]
    fn only_the_largest_message_may_exceed_the_ratio() {
        let stream = deflate(&vec![b'A'; 4 << 20]).unwrap();
        let inflated = |max_message| inflate_all(&mut Inflater::new(stream[..].into(), max_message));
        assert_eq!(inflated(4 << 20).map(|plain| plain.len()), Ok(4 << 20));
        assert_eq!(inflated(1000).map(|plain| plain.len()), Err(InflateError::Bomb));
    }

    #[test]
    fn uncompressed_input_is_invalid() {
        let mut inflater = Inflater::new(b"g NOOP\r\n"[..].into(), 0);
        assert_eq!(inflate_all(&mut inflater), Err(InflateError::Invalid));
    }
}
