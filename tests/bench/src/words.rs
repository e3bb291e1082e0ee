//! Generated text that is indexed and compressed like real text.

/// Distinct words of the texts.
const VOCABULARY: u64 = 20_000;

/// SplitMix64, so that every server gets the same mail.
pub(crate) fn mix(seed: u64) -> u64 {
    let z = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// A word of 3 to 10 letters; some are far more frequent than others, as in real text.
pub(crate) fn word(seed: u64) -> String {
    let letters = mix(mix(seed) % (1 + mix(!seed) % VOCABULARY));
    (0..3 + letters % 8).map(|at| char::from(b'a' + ((letters >> (8 + 5 * at)) % 26) as u8)).collect()
}

/// Adds lines of words until the text has about `size` bytes, and ends the last line.
pub(crate) fn fill(text: &mut String, seed: u64, size: usize) {
    let mut words = 0;
    while text.len() < size {
        words += 1;
        text.push_str(&word(seed + words));
        text.push_str(if words.is_multiple_of(9) { "\r\n" } else { " " });
    }
    text.push_str("\r\n");
}
