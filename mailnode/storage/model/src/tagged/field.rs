//! How Rust types map to Protocol Buffers fields.
//!
//! | Rust | Protocol Buffers |
//! |---|---|
//! | `bool`, `u32`, `u64`, `i64` | `bool`, `uint32`, `uint64`, `sint64` |
//! | `u128` | `bytes`: 16, big endian |
//! | `String`, `Address`, `Domain` | `string` |
//! | `Option<T>` | `optional` |
//! | `Vec<T>`, `BTreeSet<T>` | `repeated`; numbers are packed |

use std::collections::BTreeSet;

use bytes::Bytes;
use quorumail_message::{Address, Domain};

use super::{
    Message,
    wire::{Fields, WireType, encode_varint, take_payload, take_varint, write_field},
};
use crate::{CommandError, Uid};

/// A type that is the payload of one occurrence of a field.
pub(super) trait Value: Sized {
    /// Either `Varint` or `LengthDelimited`.
    const WIRE_TYPE: WireType = WireType::LengthDelimited;

    fn write(&self, out: &mut Vec<u8>);

    fn read(payload: &[u8]) -> Result<Self, CommandError>;
}

/// A type that a field of a message can have: a [`Value`], an optional one, or a collection.
pub(super) trait Field: Sized {
    fn put(&self, tag: u32, out: &mut Vec<u8>);

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError>;
}

/// The payload of the zero value, which is never written.
fn zero(wire_type: WireType) -> &'static [u8] {
    if wire_type == WireType::Varint { &[0] } else { &[] }
}

impl<T: Value> Field for T {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        let start = out.len();
        let len = write_field(tag, T::WIRE_TYPE, out, |out| self.write(out));
        if out[out.len() - len..] == *zero(T::WIRE_TYPE) {
            out.truncate(start);
        }
    }

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError> {
        T::read(fields.payload(tag, T::WIRE_TYPE)?.unwrap_or(zero(T::WIRE_TYPE)))
    }
}

impl<T: Value> Field for Option<T> {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        if let Some(value) = self {
            write_field(tag, T::WIRE_TYPE, out, |out| value.write(out));
        }
    }

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError> {
        fields.payload(tag, T::WIRE_TYPE)?.map(T::read).transpose()
    }
}

fn put_repeated<'a, T: Value + 'a>(
    values: impl ExactSizeIterator<Item = &'a T>,
    tag: u32,
    out: &mut Vec<u8>,
) {
    if T::WIRE_TYPE == WireType::Varint && values.len() > 0 {
        write_field(tag, WireType::LengthDelimited, out, |out| values.for_each(|value| value.write(out)));
        return;
    }
    for value in values {
        write_field(tag, T::WIRE_TYPE, out, |out| value.write(out));
    }
}

impl<T: Value> Field for Vec<T> {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        put_repeated(self.iter(), tag, out);
    }

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError> {
        let mut values = Vec::new();
        for field in fields.all(tag) {
            if field.wire_type == T::WIRE_TYPE {
                values.push(T::read(field.payload)?);
            } else if field.wire_type == WireType::LengthDelimited {
                let mut packed = field.payload;
                while !packed.is_empty() {
                    values.push(T::read(take_payload(T::WIRE_TYPE, &mut packed)?)?);
                }
            } else {
                return Err(CommandError::Malformed);
            }
        }
        Ok(values)
    }
}

impl<T: Value + Ord> Field for BTreeSet<T> {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        put_repeated(self.iter(), tag, out);
    }

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError> {
        Vec::<T>::get(fields, tag).map(Self::from_iter)
    }
}

impl Field for crate::References {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        put_repeated(self.as_slice().iter(), tag, out);
    }

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError> {
        Vec::<u128>::get(fields, tag).map(Self::from_iter)
    }
}

/// Wrapped in a message, because an absent list (all messages) must differ from an empty one (no message).
impl Field for Option<Vec<Uid>> {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        if let Some(uids) = self {
            write_field(tag, WireType::LengthDelimited, out, |out| uids.put(1, out));
        }
    }

    fn get(fields: &Fields<'_>, tag: u32) -> Result<Self, CommandError> {
        let wrapper = fields.payload(tag, WireType::LengthDelimited)?;
        wrapper.map(|wrapper| Field::get(&Fields::parse(wrapper)?, 1)).transpose()
    }
}

impl<T: Message> Value for T {
    fn write(&self, out: &mut Vec<u8>) {
        self.write_fields(out);
    }

    fn read(payload: &[u8]) -> Result<Self, CommandError> {
        Self::from_tagged(payload)
    }
}

/// Implements [`Value`] for a type from its conversions to and from a varint.
macro_rules! varint {
    ($type:ty, $encode:expr, $decode:expr) => {
        impl Value for $type {
            const WIRE_TYPE: WireType = WireType::Varint;

            fn write(&self, out: &mut Vec<u8>) {
                let encode: fn(Self) -> u64 = $encode;
                encode_varint(encode(*self), out);
            }

            fn read(mut payload: &[u8]) -> Result<Self, CommandError> {
                let decode: fn(u64) -> Option<Self> = $decode;
                decode(take_varint(&mut payload)?).ok_or(CommandError::Malformed)
            }
        }
    };
}

varint!(u64, std::convert::identity, Some);
varint!(u32, u64::from, |number| number.try_into().ok());
varint!(bool, u64::from, |number| Some(number != 0));
varint!(i64, |value| ((value << 1) ^ (value >> 63)).cast_unsigned(), |zigzag| Some(
    (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
));

/// All zeros are the zero value, so that a missing field can be read.
impl<const N: usize> Value for [u8; N] {
    fn write(&self, out: &mut Vec<u8>) {
        if *self != [0; N] {
            out.extend_from_slice(self);
        }
    }

    fn read(payload: &[u8]) -> Result<Self, CommandError> {
        if payload.is_empty() { Ok([0; N]) } else { payload.try_into().map_err(|_| CommandError::Malformed) }
    }
}

impl Value for u128 {
    fn write(&self, out: &mut Vec<u8>) {
        self.to_be_bytes().write(out);
    }

    fn read(payload: &[u8]) -> Result<Self, CommandError> {
        Value::read(payload).map(Self::from_be_bytes)
    }
}

impl Value for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(payload: &[u8]) -> Result<Self, CommandError> {
        Ok(Self::copy_from_slice(payload))
    }
}

/// Implements [`Value`] for types that are written as their text.
macro_rules! text {
    ($($type:ty => $parse:expr),*) => {$(
        impl Value for $type {
            fn write(&self, out: &mut Vec<u8>) {
                std::io::Write::write_fmt(out, format_args!("{self}")).expect("writing to a Vec cannot fail");
            }

            fn read(payload: &[u8]) -> Result<Self, CommandError> {
                let text = std::str::from_utf8(payload).ok();
                text.and_then(|text| $parse(text).ok()).ok_or(CommandError::Malformed)
            }
        }
    )*};
}

text!(String => str::parse, Address => Address::parse_foreign, Domain => str::parse);
