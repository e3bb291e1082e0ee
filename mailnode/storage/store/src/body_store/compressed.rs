//! Reads and stores compressed bodies, above [`Bodies`], which handles only stored bytes. ADR 57.
//!
//! Whether a body is compressed is part of its location, and so local to a replica.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;

use crate::{Bodies, BodyId, BodyRef, Store, StoreError, compression};

/// Set in the offset of a compressed body, which reaches to the end of its record. No record is that long.
pub(crate) const COMPRESSED: u32 = 1 << 31;
/// A shorter compressed body is read at once: the journal reads such a record whole for any range of it.
const MIN_RANGED_BYTES: u32 = 64 << 10;

impl BodyRef {
    /// Whether the record holds the body in its [compressed form](compression).
    pub fn is_compressed(self) -> bool {
        self.offset & COMPRESSED != 0
    }

    /// The location of a body of `len` bytes whose compressed form is here.
    pub(crate) fn compressed(self, len: u32) -> Self {
        Self { record: self.record, offset: self.offset | COMPRESSED, len }
    }

    /// The location of the bytes as they are stored.
    pub(crate) fn stored(self) -> Self {
        if !self.is_compressed() {
            return self;
        }
        let offset = self.offset & !COMPRESSED;
        Self { record: self.record, offset, len: self.record.len.saturating_sub(offset) }
    }

    /// The body, or its first `prefix` bytes, decompressed if necessary. The error describes what could not be read.
    pub fn read_from(self, bodies: &dyn Bodies, prefix: Option<u32>) -> Result<Bytes, String> {
        match self.is_compressed() {
            true => self.read_range_from(bodies, 0..prefix.unwrap_or(self.len)),
            false => bodies.read(self, prefix),
        }
    }

    /// A range within the body. Only the frames that overlap it are decompressed.
    pub(crate) fn read_range_from(self, bodies: &dyn Bodies, range: Range<u32>) -> Result<Bytes, String> {
        let stored = self.stored();
        let read = |range: Range<usize>| {
            let offset = stored.offset + range.start as u32;
            bodies.read(BodyRef { offset, len: range.len() as u32, ..stored }, None)
        };
        if !self.is_compressed() {
            return read(range.start as usize..range.end as usize);
        }
        if stored.len >= MIN_RANGED_BYTES && range.len() < self.len as usize {
            return compression::decompress_range(self.len, stored.len as usize, range, read);
        }
        let whole = bodies.read(stored, None)?;
        compression::decompress_range(self.len, whole.len(), range, |range| Ok(whole.slice(range)))
    }
}

/// The bytes of a body in the form in which they are stored.
pub(crate) enum Stored {
    Plain(Bytes),
    /// With the length of the body.
    Compressed(Bytes, u32),
}

impl Stored {
    /// The form for a body that comes back from a backup or another replica. A hash shows that this disk has reached
    /// the format level of compression.
    pub(crate) fn of(body: Bytes, has_hash: bool) -> Self {
        const _: () = assert!(crate::HISTORY_LEVEL >= crate::COMPRESSION_LEVEL);
        match has_hash.then(|| compression::compress(&body)).flatten() {
            Some(compressed) => Self::Compressed(compressed, body.len() as u32),
            None => Self::Plain(body),
        }
    }

    /// Reads a body without decompressing it.
    pub(crate) fn read(bodies: &dyn Bodies, place: BodyRef) -> Result<Self, String> {
        let bytes = bodies.read(place.stored(), None)?;
        Ok(if place.is_compressed() { Self::Compressed(bytes, place.len) } else { Self::Plain(bytes) })
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        let (Self::Plain(bytes) | Self::Compressed(bytes, _)) = self;
        bytes
    }

    /// The length of the body.
    pub(crate) fn plain_len(&self) -> usize {
        match self {
            Self::Plain(bytes) => bytes.len(),
            Self::Compressed(_, len) => *len as usize,
        }
    }

    /// The body.
    pub(crate) fn plain(&self) -> Result<Bytes, String> {
        match self {
            Self::Plain(bytes) => Ok(bytes.clone()),
            Self::Compressed(bytes, len) => compression::decompress(bytes, *len),
        }
    }
}

impl Store {
    /// Writes bodies to kept records, durably, and adds their segments to `pinned`. Returns their locations, in order.
    pub(crate) fn keep_bodies(
        &self,
        group: u32,
        pinned: &mut BTreeSet<u64>,
        bodies: &[(BodyId, Stored)],
    ) -> Result<Vec<BodyRef>, StoreError> {
        let records = bodies.iter().map(|(id, body)| (*id, body.bytes().clone())).collect();
        let kept = self.0.pins.keep(pinned, || self.0.bodies.keep(group, records));
        let kept = kept.map_err(StoreError::Bodies)?;
        let lengths = kept.iter().map(|place| place.len as usize);
        if !lengths.eq(bodies.iter().map(|(_, body)| body.bytes().len())) {
            return Err(StoreError::Bodies("bodies were not stored unchanged".to_owned()));
        }
        kept.last().map_or(Ok(()), |last| self.note_segment(last.record.segment))?;
        let places = kept.into_iter().zip(bodies).map(|(place, (_, body))| match body {
            Stored::Plain(_) => place,
            Stored::Compressed(_, len) => place.compressed(*len),
        });
        Ok(places.collect())
    }
}
