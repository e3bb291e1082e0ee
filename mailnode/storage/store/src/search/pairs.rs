//! Pair filters: Bloom filters of how each word of a message ends and the next one begins. They rule out most messages
//! that have the words of a phrase, but not next to each other.

/// Octets of either word that a pair consists of.
pub(super) const EDGE: usize = 3;
/// A filter takes at most its message's size divided by this.
const SIZE_DIVISOR: usize = 12;

/// The hash of two adjacent words.
pub(super) fn hash(first: &[u8], second: &[u8]) -> u64 {
    let pack = |edge: &[u8]| edge.iter().fold(0u64, |packed, octet| (packed << 8) | u64::from(*octet));
    let (end, start) = (&first[first.len().saturating_sub(EDGE)..], &second[..second.len().min(EDGE)]);
    let product = ((pack(end) << 32) | pack(start)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ (product >> 32)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

/// The filter of a message of `size` octets with these pairs.
pub(super) fn filter(size: usize, pairs: &[u64]) -> Vec<u8> {
    let mut filter = vec![0; (size / SIZE_DIVISOR).min(pairs.len()).max(1)];
    for pair in pairs {
        for bit in bits(*pair, filter.len()) {
            filter[bit / 8] |= 1 << (bit % 8);
        }
    }
    filter
}

pub(super) fn may_contain(filter: &[u8], pair: u64) -> bool {
    let is_set = |bit: usize| filter.get(bit / 8).is_none_or(|octet| octet & (1 << (bit % 8)) != 0);
    bits(pair, filter.len()).into_iter().all(is_set)
}

fn bits(pair: u64, octets: usize) -> [usize; 2] {
    [pair >> 32, pair & 0xffff_ffff].map(|half| ((half * (octets as u64 * 8)) >> 32) as usize)
}
