//! The content of CMS SignedData (RFC 5652 5), as in `smime.p7m`. The signature is not verified.
//!
//! Mail programs write BER with indefinite lengths, which the DER libraries refuse.

const SEQUENCE: u8 = 0x30;
const EXPLICIT: u8 = 0xa0;
const OID: u8 = 6;
const OCTETS: u8 = 4;
const CONSTRUCTED_OCTETS: u8 = 0x24;
const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";

pub(super) fn content(mut input: &[u8]) -> Option<Vec<u8>> {
    let input = &mut input;
    enter(input, SEQUENCE)?;
    value(input, OID).filter(|oid| *oid == SIGNED_DATA)?;
    enter(input, EXPLICIT)?;
    enter(input, SEQUENCE)?;
    // The version and the digest algorithms.
    value(input, 2)?;
    value(input, 0x31)?;
    enter(input, SEQUENCE)?;
    value(input, OID)?;
    enter(input, EXPLICIT)?;
    if input.first() == Some(&CONSTRUCTED_OCTETS) {
        enter(input, CONSTRUCTED_OCTETS)?;
    }
    let mut content = Vec::new();
    while input.first() == Some(&OCTETS) {
        content.extend_from_slice(value(input, OCTETS)?);
    }
    Some(content)
}

/// Reads a tag and its length, which is 0 if it is indefinite.
fn enter(input: &mut &[u8], tag: u8) -> Option<usize> {
    input.split_off_first().filter(|found| **found == tag)?;
    match usize::from(*input.split_off_first()?) {
        short @ ..0x80 => Some(short),
        long @ 0x80..=0x84 => {
            Some(input.split_off(..long - 0x80)?.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
        }
        _ => None,
    }
}

fn value<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let length = enter(input, tag)?;
    input.split_off(..length)
}
