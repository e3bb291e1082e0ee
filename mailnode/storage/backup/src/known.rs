//! A deduplication cache: the most recently seen bodies that are in the repository, by content hash.

use std::{collections::HashMap, mem};

use crate::{
    format::{BlobRef, Hash},
    pack_table::PackNumbers,
};

/// The cache's capacity. An entry takes 52 to 103 bytes, and a full cache 24 MB.
pub(crate) const KNOWN_BODIES: usize = 2 * HALF;
/// The capacity of a map of 2^18 buckets. One more entry would double its memory.
const HALF: usize = (1 << 18) / 8 * 7;

/// Bodies by content hash. When the cache is full, the older half is evicted.
#[derive(Debug, Default)]
pub(crate) struct KnownBodies {
    young: HashMap<Hash, Spot>,
    old: HashMap<Hash, Spot>,
    packs: PackNumbers,
}

/// A body's location.
#[derive(Debug, Clone, Copy)]
struct Spot {
    /// Number of its pack.
    pack: u32,
    offset: u32,
    len: u32,
}

impl KnownBodies {
    pub(crate) fn get(&self, hash: &Hash) -> Option<BlobRef> {
        let Spot { pack, offset, len } = *self.young.get(hash).or_else(|| self.old.get(hash))?;
        Some(BlobRef { hash: *hash, pack: self.packs.pack(pack)?, offset, len })
    }

    pub(crate) fn remember(&mut self, blob: BlobRef) {
        if self.young.len() == HALF {
            mem::swap(&mut self.young, &mut self.old);
            // Keeps the allocation for reuse.
            self.young.clear();
        }
        let spot = Spot { pack: self.packs.number(blob.pack), offset: blob.offset, len: blob.len };
        self.young.insert(blob.hash, spot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PackId;

    fn blob(number: usize) -> BlobRef {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&(number as u64).to_le_bytes());
        let pack = PackId(((number / 1000) as u128).to_be_bytes());
        BlobRef { hash, pack, offset: (number % 1000) as u32, len: number as u32 }
    }

    #[test]
    fn the_bodies_that_were_met_last_are_known_in_bounded_memory() {
        let mut known = KnownBodies::default();
        let met = 2 * KNOWN_BODIES + 5;
        for number in 0..met {
            known.remember(blob(number));
        }
        for number in met - HALF..met {
            assert_eq!(known.get(&blob(number).hash), Some(blob(number)));
        }
        assert_eq!(known.get(&blob(met - KNOWN_BODIES).hash), None);
        assert_eq!(known.get(&blob(met).hash), None);
        assert!([&known.young, &known.old].iter().all(|half| half.capacity() == HALF));
        assert_eq!(size_of::<(Hash, Spot)>(), 44);
    }
}
