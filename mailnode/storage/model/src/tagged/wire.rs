//! The Protocol Buffers wire format: a message as a sequence of fields whose payloads are not yet interpreted.
//!
//! Keys and varints are prost's. Its derived messages are not used, because they drop unknown fields.

pub(super) use prost::encoding::{WireType, encode_varint};
use prost::encoding::{decode_key, decode_varint, encode_key};

use crate::CommandError;

/// One occurrence of a field.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct RawField<'a> {
    pub(super) tag: u32,
    pub(super) wire_type: WireType,
    /// The bytes after the key and, if there is one, the length.
    pub(super) payload: &'a [u8],
}

impl RawField<'_> {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        write_field(self.tag, self.wire_type, out, |out| out.extend_from_slice(self.payload));
    }
}

/// The fields of a message, in the order in which they were written.
#[derive(Debug)]
pub(super) struct Fields<'a>(pub(super) Vec<RawField<'a>>);

impl<'a> Fields<'a> {
    pub(super) fn parse(mut bytes: &'a [u8]) -> Result<Self, CommandError> {
        let mut fields = Vec::new();
        while !bytes.is_empty() {
            let (tag, wire_type) = decode_key(&mut bytes).map_err(|_| CommandError::Malformed)?;
            fields.push(RawField { tag, wire_type, payload: take_payload(wire_type, &mut bytes)? });
        }
        Ok(Self(fields))
    }

    /// The occurrences of one field.
    pub(super) fn all(&self, tag: u32) -> impl DoubleEndedIterator<Item = RawField<'a>> {
        self.0.iter().copied().filter(move |field| field.tag == tag)
    }

    /// The payload of a singular field. As in Protocol Buffers, the last occurrence counts.
    pub(super) fn payload(&self, tag: u32, wire_type: WireType) -> Result<Option<&'a [u8]>, CommandError> {
        match self.all(tag).next_back() {
            Some(field) if field.wire_type != wire_type => Err(CommandError::Malformed),
            found => Ok(found.map(|field| field.payload)),
        }
    }

    /// The fields of a nested message; none if it is absent.
    pub(super) fn nested(&self, tag: u32) -> Result<Self, CommandError> {
        Self::parse(self.payload(tag, WireType::LengthDelimited)?.unwrap_or_default())
    }

    /// Reads a `oneof` of messages: the tag of the variant, and its fields.
    pub(super) fn variant(&self) -> Result<(u32, Self), CommandError> {
        let [only] = self.0[..] else { return Err(CommandError::Malformed) };
        Ok((only.tag, self.nested(only.tag)?))
    }
}

/// Splits one payload off the front of `bytes`.
pub(super) fn take_payload<'a>(wire_type: WireType, bytes: &mut &'a [u8]) -> Result<&'a [u8], CommandError> {
    let len = match wire_type {
        WireType::Varint => {
            let mut rest = *bytes;
            take_varint(&mut rest)?;
            bytes.len() - rest.len()
        }
        WireType::LengthDelimited => {
            usize::try_from(take_varint(bytes)?).map_err(|_| CommandError::Malformed)?
        }
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::StartGroup | WireType::EndGroup => return Err(CommandError::Malformed),
    };
    bytes.split_off(..len).ok_or(CommandError::Malformed)
}

pub(super) fn take_varint(bytes: &mut &[u8]) -> Result<u64, CommandError> {
    decode_varint(bytes).map_err(|_| CommandError::Malformed)
}

/// Appends a field whose payload `write` appends. Returns the length of the payload.
pub(super) fn write_field(
    tag: u32,
    wire_type: WireType,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>),
) -> usize {
    encode_key(tag, wire_type, out);
    let start = out.len();
    write(out);
    let len = out.len() - start;
    if wire_type == WireType::LengthDelimited {
        // The length is known only now. Moving it in front of the payload saves a buffer for each nested message.
        encode_varint(len as u64, out);
        out[start..].rotate_left(len);
    }
    len
}
