//! Digests: ENVELOPE, BODY and BODYSTRUCTURE as they stand in an answer. Mail lists are made of them, and a message never
//! changes: so they are computed once, by whoever keeps the message, and kept with it.

use crate::{envelope, mime, ordering, response::Out, structure};

/// Goes up when the octets of a digest change for the same message.
pub const DIGEST_VERSION: u8 = 2;
/// Octets of a message that mostly hold its header.
const HEADER_PREFIX: u32 = 16 * 1024;

/// What can be asked of a message without its octets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Digest {
    /// RFC 9051 7.5.2, ENVELOPE.
    Envelope = 1,
    /// BODY: the structure without extension data.
    Body = 2,
    /// BODYSTRUCTURE.
    BodyStructure = 3,
    /// The header as it is in the message, with the empty line that ends it.
    Header = 4,
    /// What SORT compares.
    SortKeys = 10,
    /// What THREAD needs.
    ThreadKeys = 11,
}

impl Digest {
    /// The kinds that nodes of every release compute.
    pub const ALL: [Self; 3] = [Self::Envelope, Self::Body, Self::BodyStructure];

    /// The kind that is kept under a number.
    pub fn of_number(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::Envelope,
            2 => Self::Body,
            3 => Self::BodyStructure,
            4 => Self::Header,
            10 => Self::SortKeys,
            11 => Self::ThreadKeys,
            _ => return None,
        })
    }

    /// The number under which it is kept.
    pub fn number(self) -> u8 {
        self as u8
    }

    /// How many octets from the start of a message are enough for most; None: it takes all.
    pub fn prefix(self) -> Option<u32> {
        match self {
            Self::Envelope | Self::Header | Self::SortKeys | Self::ThreadKeys => Some(HEADER_PREFIX),
            Self::Body | Self::BodyStructure => None,
        }
    }

    /// Computes it. `whole`: whether these are all octets of the message; None: they are not enough.
    pub fn compute(self, octets: &[u8], whole: bool) -> Option<Vec<u8>> {
        let mut out = Out::default();
        match self {
            Self::Envelope => envelope::write(&mut out, header(octets, whole)?),
            Self::SortKeys => return header(octets, whole).map(ordering::sort_digest),
            Self::ThreadKeys => return header(octets, whole).map(ordering::thread_digest),
            Self::Header => return header(octets, whole).map(<[u8]>::to_vec),
            Self::Body | Self::BodyStructure if !whole => return None,
            Self::Body => structure::write(&mut out, octets, &mime::walk(octets), false),
            Self::BodyStructure => structure::write(&mut out, octets, &mime::walk(octets), true),
        }
        Some(out.into_bytes())
    }
}

/// The header of a message; `None` if it does not end within these first octets.
fn header(octets: &[u8], whole: bool) -> Option<&[u8]> {
    mime::header_end(octets).map(|end| &octets[..end]).or(whole.then_some(octets))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_takes_the_whole_header_and_a_structure_the_whole_message() {
        let message = b"Subject: x\r\nTo: a@b\r\n\r\nbody";
        let envelope = Digest::Envelope.compute(message, true).unwrap();
        assert_eq!(Digest::Envelope.compute(&message[..24], false), Some(envelope));
        assert_eq!(Digest::Envelope.compute(&message[..20], false), None);
        assert!(Digest::Envelope.compute(&message[..20], true).is_some());
        assert_eq!(Digest::BodyStructure.compute(message, false), None);
        let extended = Digest::BodyStructure.compute(message, true).unwrap();
        assert!(extended.len() > Digest::Body.compute(message, true).unwrap().len());
    }
}
