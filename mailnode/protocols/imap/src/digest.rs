//! Digests: what clients ask often of a message, such as ENVELOPE and BODYSTRUCTURE as they stand in a response. A message
//! never changes, so they are computed once, by whoever stores the message, and kept with it.

use crate::{envelope, fetch::SHORT_MESSAGE, layout::Layout, mime, ordering, response::Out, structure};

/// Goes up when the octets of a digest change for the same message.
pub const DIGEST_VERSION: u8 = 3;
/// Octets of a message that mostly hold its header.
const HEADER_PREFIX: u32 = 16 * 1024;
/// [`Digest::Header`] is cut after this many octets.
pub(crate) const MAX_HEADER: usize = 60 * 1024;
/// A preview comes from this many first octets of a message, unless they have no text.
const PREVIEW_PREFIX: u32 = 128 * 1024;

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
    /// The header as it is in the message, with the empty line that ends it, but at most 60 KiB.
    Header = 4,
    /// The offsets and transfer encodings of the parts.
    Parts = 5,
    /// RFC 8970, in UTF-8.
    Preview = 6,
    /// The 16 octets from which EMAILID is derived (RFC 8474).
    ContentHash = 7,
    /// THREADID (RFC 8474).
    ThreadId = 8,
    /// BODY for IMAP4rev2.
    BodyRev2 = 9,
    /// BODYSTRUCTURE for IMAP4rev2.
    BodyStructureRev2 = 16,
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
            5 => Self::Parts,
            6 => Self::Preview,
            7 => Self::ContentHash,
            8 => Self::ThreadId,
            9 => Self::BodyRev2,
            16 => Self::BodyStructureRev2,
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
            Self::ThreadId => Some(HEADER_PREFIX),
            Self::Preview => Some(PREVIEW_PREFIX),
            Self::Body | Self::BodyStructure | Self::BodyRev2 | Self::BodyStructureRev2 => None,
            Self::Parts | Self::ContentHash => None,
        }
    }

    /// Kinds that commands read together have the same family. Those that may need the whole message are in family 0.
    pub fn family(self) -> u8 {
        match self.number() {
            4 => 1,
            10 => 2,
            11 => 3,
            _ => 0,
        }
    }

    /// A kind to compute along with this one, while a message of `size` octets is in memory: clients fetch the parts of
    /// a message after its structure.
    pub fn companion(self, size: u32) -> Option<Self> {
        (self.prefix().is_none() && size > SHORT_MESSAGE).then_some(Self::Parts)
    }

    /// Computes it. `whole`: whether these are all octets of the message; None: they are not enough.
    pub fn compute(self, octets: &[u8], whole: bool) -> Option<Vec<u8>> {
        let mut out = Out::default();
        let decoded = || header(octets, whole).map(quorumail_text::header_in_utf8);
        match self {
            Self::Envelope => envelope::write(&mut out, header(octets, whole)?),
            Self::SortKeys => return decoded().map(|header| ordering::sort_digest(&header)),
            Self::ThreadKeys => return decoded().map(|header| ordering::thread_digest(&header)),
            Self::Header => {
                return header(octets, whole).map(|header| header[..header.len().min(MAX_HEADER)].to_vec());
            }
            Self::ThreadId => out.text(&quorumail_text::thread_id(header(octets, whole)?)),
            Self::Preview => out.text(&preview(octets, whole)?),
            _ if !whole && self.prefix().is_none() => return None,
            Self::ContentHash => out.put(&quorumail_text::content_hash(octets)),
            Self::Parts => {
                let mut encoded = Vec::new();
                Layout::of(octets).encode(&mut encoded);
                return Some(encoded);
            }
            Self::BodyRev2 => structure::write_rev2(&mut out, octets, &mime::walk(octets), false),
            Self::BodyStructureRev2 => structure::write_rev2(&mut out, octets, &mime::walk(octets), true),
            Self::Body => structure::write(&mut out, octets, &mime::walk(octets), false),
            Self::BodyStructure => structure::write(&mut out, octets, &mime::walk(octets), true),
        }
        Some(out.into_bytes())
    }
}

/// The same for any first octets that are enough; `None` if these are not.
fn preview(octets: &[u8], whole: bool) -> Option<String> {
    let start = octets.get(..PREVIEW_PREFIX as usize).or(whole.then_some(octets))?;
    match quorumail_text::preview(start) {
        text if !text.is_empty() => Some(text),
        _ => whole.then(|| quorumail_text::preview(octets)),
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
