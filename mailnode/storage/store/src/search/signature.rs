//! Signatures: Bloom filters of the four-octet sequences in a message's words. They stand in for the words of messages
//! whose vocabulary would take too much space, such as Chinese text or encoded data, and can only rule messages out.

use std::borrow::Cow;

use quorumail_text::search_form;

const GRAM: usize = 4;
/// A signature takes at most its message's size divided by this.
const SIZE_DIVISOR: usize = 5;

/// An empty signature for a message of `size` octets whose words have `word_octets`.
pub(super) fn empty(size: usize, word_octets: usize) -> Vec<u8> {
    vec![0; (size / SIZE_DIVISOR).min(word_octets).max(1)]
}

/// Adds the word with and without its accents.
pub(super) fn insert(signature: &mut [u8], word: &[u8]) {
    let plain = match str::from_utf8(word).map(search_form) {
        Ok(Cow::Owned(plain)) => plain,
        _ => String::new(),
    };
    for bit in bits(word, signature.len()).chain(bits(plain.as_bytes(), signature.len())) {
        signature[bit / 8] |= 1 << (bit % 8);
    }
}

/// `false` if no word of the message contains `piece`.
pub(super) fn may_contain(signature: &[u8], piece: &[u8]) -> bool {
    bits(piece, signature.len())
        .all(|bit| signature.get(bit / 8).is_none_or(|octet| octet & (1 << (bit % 8)) != 0))
}

fn bits(word: &[u8], octets: usize) -> impl Iterator<Item = usize> {
    word.windows(GRAM).map(move |gram| {
        let gram = u64::from(u32::from_le_bytes([gram[0], gram[1], gram[2], gram[3]]));
        let hash = gram.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        ((hash * (octets as u64 * 8)) >> 32) as usize
    })
}
