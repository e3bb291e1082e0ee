//! Checksums of the blocks of large records, so that a range can be verified without reading its whole record.
//!
//! A record has one CRC-32C on disk. Verifying it yields the running value at every block boundary at no extra cost,
//! and the most recent of these lists stay in memory.

use std::{
    collections::{HashMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use parking_lot::Mutex;

use crate::Position;

/// Bytes that one checksum covers.
const BLOCK: usize = 16 * 1024;
/// Shorter payloads are always read as a whole.
pub(crate) const MIN_PAYLOAD: u32 = 64 * 1024;

/// The CRC-32C of the first 0, 1, 2 ... blocks of a payload.
#[derive(Clone)]
pub(crate) struct BlockChecksums(Arc<[u32]>);

impl BlockChecksums {
    pub(crate) fn of(payload: &[u8]) -> Self {
        let running = payload.chunks(BLOCK).scan(0, |crc, block| {
            *crc = crc32c::crc32c_append(*crc, block);
            Some(*crc)
        });
        Self(std::iter::once(0).chain(running).collect())
    }

    /// The checksum of the whole payload.
    pub(crate) fn total(&self) -> u32 {
        self.0[self.0.len() - 1]
    }

    /// Whether `blocks` is what the payload has at `start`. Both come from [`covering`].
    pub(crate) fn verify(&self, start: usize, blocks: &[u8]) -> bool {
        crc32c::crc32c_append(self.0[start / BLOCK], blocks) == self.0[(start + blocks.len()).div_ceil(BLOCK)]
    }
}

/// Widens a range of a payload of `len` bytes to whole blocks.
pub(crate) fn covering(range: &Range<usize>, len: usize) -> Range<usize> {
    range.start / BLOCK * BLOCK..range.end.next_multiple_of(BLOCK).min(len)
}

/// The checksums of the records that were verified last.
pub(crate) struct ChecksumCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    checksums: HashMap<Position, BlockChecksums>,
    /// Oldest first.
    order: VecDeque<Position>,
    payload: u64,
    /// The limit of `payload`.
    capacity: u64,
}

impl ChecksumCache {
    pub(crate) fn new(capacity: u64) -> Self {
        Self(Mutex::new(Cached { capacity, ..Cached::default() }))
    }

    pub(crate) fn set_capacity(&self, capacity: u64) {
        self.0.lock().capacity = capacity;
    }

    pub(crate) fn get(&self, position: Position) -> Option<BlockChecksums> {
        self.0.lock().checksums.get(&position).cloned()
    }

    pub(crate) fn insert(&self, position: Position, checksums: BlockChecksums) {
        let mut cached = self.0.lock();
        if cached.checksums.insert(position, checksums).is_none() {
            cached.order.push_back(position);
            cached.payload += u64::from(position.len);
        }
        while cached.payload > cached.capacity
            && let Some(oldest) = cached.order.pop_front()
        {
            cached.checksums.remove(&oldest);
            cached.payload -= u64::from(oldest.len);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_is_verified_by_the_blocks_that_cover_it() {
        let payload: Vec<u8> = (0..5 * BLOCK + 7).map(|at| (at % 251) as u8).collect();
        let checksums = BlockChecksums::of(&payload);
        assert_eq!(checksums.total(), crc32c::crc32c(&payload));
        for range in [0..1, BLOCK - 1..BLOCK + 1, BLOCK..3 * BLOCK, 5 * BLOCK + 2..payload.len()] {
            let blocks = covering(&range, payload.len());
            assert!(blocks.start <= range.start && range.end <= blocks.end);
            let mut read = payload[blocks.clone()].to_vec();
            assert!(checksums.verify(blocks.start, &read));
            read[range.start - blocks.start] ^= 1;
            assert!(!checksums.verify(blocks.start, &read));
        }
    }

    #[test]
    fn the_oldest_records_leave_a_full_cache() {
        let cache = ChecksumCache::new(1 << 30);
        let position = |segment| Position { segment, offset: 0, len: 1 << 29 };
        (1..=3).for_each(|segment| cache.insert(position(segment), BlockChecksums::of(b"")));
        assert_eq!([1, 2, 3].map(|segment| cache.get(position(segment)).is_some()), [false, true, true]);
    }
}
