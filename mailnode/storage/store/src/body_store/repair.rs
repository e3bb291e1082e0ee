//! Repairs bodies that are corrupt on this replica's disk.
//!
//! A body from another replica is stored as a new record, which is durable before the body table points to it. After a
//! crash at any point, the table points to either the corrupt record or the good one. The corrupt record is then dead,
//! and its segment is compacted like any other.

use std::{fmt, ops::Range};

use bytes::Bytes;

use crate::{
    Bodies, BodyHash, BodyId, BodyRef, Store, StoreError,
    body_store::{
        body_hashes,
        body_table::{self, BodyEntry},
        compaction::Live,
        compressed::Stored,
    },
};

/// A referenced body that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LostBody {
    /// The number of its group.
    pub group: u32,
    /// The body's id.
    pub body: BodyId,
    /// Its recorded location.
    pub place: BodyRef,
}

/// Recovers lost bodies for readers that need them. Calls block until the body arrives, for a bounded time.
pub trait Repair: Send + Sync {
    /// Returns the whole body, or why it is unavailable.
    fn body(&self, lost: LostBody) -> Result<Bytes, String>;

    /// Like [`Repair::body`], and tells whether a copy may still exist.
    fn recover(&self, lost: LostBody) -> Result<Bytes, RepairFailure> {
        self.body(lost).map_err(RepairFailure::Unavailable)
    }
}

/// Why a body was not repaired.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepairFailure {
    /// A later attempt may succeed.
    Unavailable(String),
    /// Every other replica has responded without it. Only a backup or an old volume may have it.
    LostEverywhere(String),
}

impl fmt::Display for RepairFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unavailable(reason) | Self::LostEverywhere(reason)) = self;
        f.write_str(reason)
    }
}

/// Reads the bodies of a group, and repairs those that cannot be read.
#[derive(Clone, Copy)]
pub(crate) struct Reads<'a> {
    pub(crate) group: u32,
    pub(crate) bodies: &'a dyn Bodies,
    pub(crate) repair: Option<&'a dyn Repair>,
    pub(crate) store: &'a Store,
    /// Whether a body that the base has lost counts as corrupt, so that an index is built without it.
    pub(crate) skips_lost: bool,
    /// Whether local bodies are compared with their hashes. Remote ones always are.
    pub(crate) checks_hashes: bool,
}

impl Reads<'_> {
    /// Like [`Reads::read`]. With [`Reads::checks_hashes`], a body that does not match its hash is repaired as well.
    pub(crate) fn read_hashed(
        &self,
        body: BodyId,
        place: BodyRef,
        hash: Option<BodyHash>,
        prefix: Option<u32>,
    ) -> Result<Bytes, String> {
        if !self.checks_hashes || hash.is_none() {
            return self.read(body, place, prefix);
        }
        let mut whole = self.read(body, place, None)?;
        if let Err(reason) = body_hashes::check(body, hash, &whole) {
            let Some(repair) = self.repair else { return Err(reason) };
            let lost = LostBody { group: self.group, body, place };
            whole = repair.body(lost).map_err(|error| format!("{reason}; {error}"))?;
            body_hashes::check(body, hash, &whole)?;
        }
        whole.truncate(prefix.unwrap_or(u32::MAX) as usize);
        Ok(whole)
    }

    /// The body, or its first `prefix` bytes. The error describes what could not be read.
    pub(crate) fn read(&self, body: BodyId, place: BodyRef, prefix: Option<u32>) -> Result<Bytes, String> {
        let reason = match place.read_from(self.bodies, prefix) {
            Ok(bytes) => return Ok(bytes),
            Err(reason) => reason,
        };
        let Some(repair) = self.repair else { return Err(reason) };
        let lost = LostBody { group: self.group, body, place };
        let whole = repair.body(lost).map_err(|error| format!("{reason}; {error}"))?;
        if whole.len() != place.len as usize {
            return Err(format!("{reason}; the replacement has {} bytes", whole.len()));
        }
        Ok(prefix.map_or_else(|| whole.clone(), |prefix| whole.slice(..whole.len().min(prefix as usize))))
    }

    /// Whether no replica has a body that could not be read here.
    pub(crate) fn is_lost_everywhere(&self, body: BodyId, place: BodyRef) -> bool {
        let lost = LostBody { group: self.group, body, place };
        matches!(self.repair.map(|repair| repair.recover(lost)), Some(Err(RepairFailure::LostEverywhere(_))))
    }

    /// The body as it is stored. If that fails, it is repaired and returned uncompressed.
    pub(crate) fn read_stored(&self, body: BodyId, place: BodyRef) -> Result<Stored, String> {
        Stored::read(self.bodies, place).or_else(|_| self.read(body, place, None).map(Stored::Plain))
    }

    /// A range within the body. If that fails, the whole body is read, and so repaired.
    pub(crate) fn read_range(
        &self,
        body: BodyId,
        place: BodyRef,
        range: Range<u32>,
    ) -> Result<Bytes, String> {
        place.read_range_from(self.bodies, range.clone()).or_else(|reason| {
            let whole = self.read(body, place, None)?;
            whole
                .get(range.start as usize..range.end as usize)
                .map(|part| whole.slice_ref(part))
                .ok_or(reason)
        })
    }
}

impl Store {
    /// Sets the source of repairs, once. Until then, reads of lost bodies fail.
    pub fn repair_with(&self, repair: std::sync::Arc<dyn Repair>) {
        // A second call keeps the first source.
        let _ = self.0.repair.set(repair);
    }

    /// A reader of a group's bodies that repairs corrupt ones.
    pub(crate) fn reads(&self, group: u32) -> Reads<'_> {
        let repair = self.0.repair.get().map(AsRef::as_ref);
        Reads {
            group,
            bodies: self.0.bodies.as_ref(),
            repair,
            store: self,
            skips_lost: false,
            checks_hashes: false,
        }
    }

    /// Like [`Store::reads`], for bodies that are about to be copied.
    pub(crate) fn checked_reads(&self, group: u32) -> Reads<'_> {
        Reads { checks_hashes: true, ..self.reads(group) }
    }

    /// Reads a body that has its own record, for another replica; `None` if nothing here refers to it. It attempts no
    /// repair.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn body(&self, group: u32, body: BodyId) -> Result<Option<Bytes>, StoreError> {
        let _reading = self.0.readers.enter();
        let Some(place) = self.place_of(group, body)? else { return Ok(None) };
        place.read_from(self.0.bodies.as_ref(), None).map(Some).map_err(StoreError::Bodies)
    }

    /// The current location of a body; `None` if it is unreferenced, is remote or consists of parts.
    ///
    /// # Errors
    /// When the index fails.
    pub fn place_of(&self, group: u32, body: BodyId) -> Result<Option<BodyRef>, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(None) };
        Ok(body_table::find(&view, body)?.and_then(|entry: BodyEntry| entry.place))
    }

    /// Stores a lost body again, durably, and points the table to the copy if it still points to the lost location.
    ///
    /// # Errors
    /// When the bytes do not have the length and the hash of the body, or cannot be stored. Nothing is changed then.
    pub fn restore(&self, lost: &LostBody, bytes: Bytes) -> Result<(), StoreError> {
        let (wanted, found) = (lost.place.len, bytes.len());
        if found != wanted as usize {
            return Err(StoreError::Bodies(format!("a body of {wanted} bytes was returned with {found}")));
        }
        let matches = self.matches_hash(lost.group, lost.body, &bytes)?;
        if matches == Some(false) {
            return Err(StoreError::Bodies(format!("the replacement of body {} has other bytes", lost.body)));
        }
        let live = Live { group: lost.group, body: lost.body, place: lost.place };
        self.move_bodies(lost.group, vec![(live, Stored::of(bytes, matches.is_some()))])
    }
}
