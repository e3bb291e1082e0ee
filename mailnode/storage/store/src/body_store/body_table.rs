//! The bodies of a group: their reference counts, and their locations on this replica.
//!
//! Messages and queue entries refer to a body by its [`BodyId`], which is the same on all replicas. One entry of this
//! table holds its location, so compaction moves a body by changing one value. The reference count, the length, the
//! hash and the parts are replicated; the location is local to the replica.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::{
    BodyHash, BodyId, BodyRef, StoreError,
    body_store::{body_hashes, live::LiveChange, repair::Reads},
    database::{
        records,
        txn::{Txn, View},
    },
    error::Stop,
    keys,
};

/// The first byte of a value that starts with a hash. Without one, it starts with the references, which are never zero.
const HASHED: u8 = 0;

/// The replicated part of an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BodyState {
    /// The number of messages, queue entries and composite bodies that refer to it; never zero in the table.
    pub(crate) references: u64,
    /// Length in bytes.
    pub(crate) len: u32,
    /// The bodies that it consists of, in order; empty if it is stored as one piece.
    pub(crate) parts: Vec<BodyId>,
    /// `None` if it has parts, or was stored below [`HISTORY_LEVEL`](crate::HISTORY_LEVEL) and has not been hashed yet.
    #[serde(skip)]
    pub(crate) hash: Option<BodyHash>,
}

/// An entry of the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BodyEntry {
    pub(crate) state: BodyState,
    /// The record that holds it; `None` if it consists of parts or is remote.
    pub(crate) place: Option<BodyRef>,
}

/// A body that arrived with a command.
#[derive(Debug, Clone)]
pub(crate) struct Arrived {
    pub(crate) id: BodyId,
    /// In bytes.
    pub(crate) len: u32,
    pub(crate) content: Content,
}

/// Where the bytes of a body are.
#[derive(Debug, Clone)]
pub(crate) enum Content {
    Record(BodyRef),
    /// In other bodies, whose references it takes over.
    Parts(Vec<BodyId>),
    /// In the table already, with a reference that it takes over.
    Entered,
}

/// Which body a message or queue entry has, and its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Body {
    pub(crate) id: BodyId,
    /// In bytes; this is RFC822.SIZE of a message.
    pub(crate) len: u32,
}

impl Arrived {
    pub(crate) fn body(&self) -> Body {
        Body { id: self.id, len: self.len }
    }
}

impl BodyState {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut prefix = Vec::with_capacity(records::USUAL_BYTES);
        if let Some(hash) = self.hash {
            prefix.push(HASHED);
            prefix.extend_from_slice(&hash.0);
        }
        records::append(prefix, self)
    }

    /// The state in front of a value, and the rest.
    pub(crate) fn split(value: &[u8]) -> Result<(Self, &[u8]), StoreError> {
        let (hash, value) = match value.strip_prefix(&[HASHED]).and_then(<[u8]>::split_first_chunk) {
            Some((hash, rest)) => (Some(BodyHash(*hash)), rest),
            None => (None, value),
        };
        let (state, rest) = postcard::take_from_bytes(value)
            .map_err(|_| StoreError::Damaged("an entry of a body cannot be decoded"))?;
        Ok((Self { hash, ..state }, rest))
    }
}

impl BodyEntry {
    /// Whether this replica leaves its bytes to the group's base.
    pub(crate) fn is_remote(&self) -> bool {
        self.place.is_none() && self.state.parts.is_empty()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let Some(BodyRef { record, offset, .. }) = self.place else { return self.state.encode() };
        let place = (record.segment, record.offset, record.len, offset);
        records::append(self.state.encode(), &place)
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, StoreError> {
        let (state, rest) = BodyState::split(value)?;
        if !state.parts.is_empty() || rest.is_empty() {
            return Ok(Self { state, place: None });
        }
        let (segment, record_offset, record_len, offset) = postcard::from_bytes(rest)
            .map_err(|_| StoreError::Damaged("the location of a body cannot be decoded"))?;
        let record = quorumail_journal::Position { segment, offset: record_offset, len: record_len };
        let place = Some(BodyRef { record, offset, len: state.len });
        Ok(Self { state, place })
    }
}

/// The entry of a body; `None` if nothing refers to it.
pub(crate) fn find<V: View>(view: &V, id: BodyId) -> Result<Option<BodyEntry>, StoreError> {
    view.get(&keys::body(id))?.map(|value| BodyEntry::decode(&value)).transpose()
}

/// The entry of a body that something refers to.
pub(crate) fn named<V: View>(view: &V, id: BodyId) -> Result<BodyEntry, StoreError> {
    find(view, id)?.ok_or(StoreError::Damaged("a referenced body is not in the table"))
}

/// Inserts a body with its first reference, unless it is already in the table.
pub(crate) fn add(txn: &mut Txn<'_>, arrived: &Arrived) {
    let (parts, place) = match &arrived.content {
        Content::Record(place) => (Vec::new(), Some(*place)),
        Content::Parts(parts) => (parts.clone(), None),
        Content::Entered => return,
    };
    if let Some(place) = place {
        txn.effects.bodies.push(LiveChange { record: place.record, is_added: true });
    }
    let hash = place.and(txn.body.as_deref()).map(body_hashes::hash_body);
    let state = BodyState { references: 1, len: arrived.len, parts, hash };
    txn.put(keys::body(arrived.id), BodyEntry { state, place }.encode());
}

/// Discards a body that arrived with a command and is not needed.
pub(crate) fn forget(txn: &mut Txn<'_>, arrived: Arrived) -> Result<(), Stop> {
    match arrived.content {
        // It was never inserted.
        Content::Record(_) => Ok(()),
        Content::Parts(parts) => parts.into_iter().try_for_each(|part| release(txn, part)),
        Content::Entered => release(txn, arrived.id),
    }
}

/// A range of a body that has no parts.
pub(crate) struct Piece {
    pub(crate) id: BodyId,
    /// Of the whole body, in bytes.
    pub(crate) len: u32,
    /// `None` if it is remote.
    pub(crate) place: Option<BodyRef>,
    pub(crate) range: Range<u32>,
    pub(crate) hash: Option<BodyHash>,
}

/// The pieces that make up a range of a body, as far as it reaches. None of them is empty.
pub(crate) fn pieces<V: View>(
    view: &V,
    id: BodyId,
    entry: BodyEntry,
    range: Range<u32>,
) -> Result<Vec<Piece>, StoreError> {
    let parts = if entry.state.parts.is_empty() { vec![id] } else { entry.state.parts };
    let (mut found, mut offset) = (Vec::new(), 0);
    for id in parts {
        if offset >= range.end {
            break;
        }
        let BodyEntry { state, place } = named(view, id)?;
        if !state.parts.is_empty() {
            return Err(StoreError::Damaged("a part of a body has parts itself"));
        }
        let range = range.start.saturating_sub(offset)..(range.end - offset).min(state.len);
        if !range.is_empty() {
            found.push(Piece { id, len: state.len, place, range, hash: state.hash });
        }
        offset += state.len;
    }
    Ok(found)
}

/// Whether this replica lacks any byte of a referenced body.
pub(crate) fn has_remote_part<V: View>(view: &V, id: BodyId) -> Result<bool, StoreError> {
    let entry = named(view, id)?;
    Ok(entry.place.is_none()
        && pieces(view, id, entry, 0..u32::MAX)?.iter().any(|piece| piece.place.is_none()))
}

/// The bytes of a body, or its first `prefix` bytes. The inner error means corruption; a
/// [remote miss](StoreError::remote_miss) is an outer one.
pub(crate) fn read<V: View>(
    view: &V,
    bodies: &Reads<'_>,
    id: BodyId,
    prefix: Option<u32>,
) -> Result<Result<Bytes, String>, StoreError> {
    let entry = named(view, id)?;
    if let Some(place) = entry.place {
        return Ok(bodies.read_hashed(id, place, entry.state.hash, prefix));
    }
    let wanted = prefix.unwrap_or(u32::MAX).min(entry.state.len);
    let pieces = pieces(view, id, entry, 0..wanted)?;
    let mut whole = BytesMut::with_capacity(wanted as usize);
    for piece in &pieces {
        let read = match piece.place {
            Some(place) => bodies.read_hashed(piece.id, place, piece.hash, Some(piece.range.end)),
            None => bodies.read_remote(view, piece, &pieces)?,
        };
        match read {
            Ok(bytes) => whole.extend_from_slice(&bytes),
            Err(reason) => return Ok(Err(reason)),
        }
    }
    Ok(Ok(whole.freeze()))
}

/// Adds a reference.
pub(crate) fn retain(txn: &mut Txn<'_>, id: BodyId) -> Result<(), Stop> {
    let mut entry = named(txn, id)?;
    entry.state.references += 1;
    txn.put(keys::body(id), entry.encode());
    Ok(())
}

/// Drops a reference, and removes the body with the last one.
pub(crate) fn release(txn: &mut Txn<'_>, id: BodyId) -> Result<(), Stop> {
    let mut entry = named(txn, id)?;
    entry.state.references =
        entry.state.references.checked_sub(1).expect("a body in the table has a reference");
    if entry.state.references == 0 {
        if let Some(place) = entry.place {
            txn.effects.bodies.push(LiveChange { record: place.record, is_added: false });
        }
        txn.remove(keys::body(id));
        for part in entry.state.parts {
            release(txn, part)?;
        }
    } else {
        txn.put(keys::body(id), entry.encode());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorumail_journal::Position;

    #[test]
    fn an_entry_comes_back_as_written_and_its_state_stands_in_front() {
        let record = Position { segment: 7, offset: 1 << 33, len: 9000 };
        for hash in [None, Some(BodyHash([0; 16])), Some(BodyHash([7; 16]))] {
            let entry = BodyEntry {
                state: BodyState { references: 300, len: 8192, parts: Vec::new(), hash },
                place: Some(BodyRef { record, offset: 100, len: 8192 }),
            };
            let value = entry.encode();
            assert_eq!(BodyEntry::decode(&value).unwrap(), entry);
            assert_eq!(value[..entry.state.encode().len()], entry.state.encode());
            assert!(BodyEntry::decode(&value[..value.len() - 1]).is_err() && BodyEntry::decode(b"").is_err());
        }
    }
}
