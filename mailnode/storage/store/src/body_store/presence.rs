//! Compares the locations in the body tables with the segments that exist, without reading the bodies. ADR 12.

use std::{
    collections::HashMap,
    ops::{ControlFlow, RangeInclusive},
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use parking_lot::Mutex;
use quorumail_journal::{Class, Position};

use crate::{
    Bodies, BodyId, BodyRef, RECORD_OVERHEAD, Store, StoreError,
    body_store::body_table::BodyEntry,
    database::{records, txn::View},
    keys,
};

/// Entries of the body table that one page examines.
const PAGE_ENTRIES: usize = 1024;

/// What the store knows of the segments that its tables refer to.
#[derive(Default)]
pub(crate) struct Presence {
    /// Set if a count of the live bytes has met a body that no segment holds.
    lacks_bodies: AtomicBool,
    /// The value of [`keys::ROOT_LAST_KEPT`]; 0 if there is none.
    last_kept: Mutex<u64>,
}

/// One comparison of body tables with the disk. It opens each segment once.
#[derive(Debug, Default)]
pub struct PresenceCheck {
    doubted: Option<RangeInclusive<u64>>,
    /// By segment.
    readable_bytes: HashMap<u64, u64>,
}

impl PresenceCheck {
    /// A check that also suspects every body in these segments.
    pub fn doubting(doubted: Option<RangeInclusive<u64>>) -> Self {
        Self { doubted, ..Self::default() }
    }

    fn suspects(&mut self, bodies: &dyn Bodies, record: Position) -> bool {
        let segment = record.segment;
        let readable = *self.readable_bytes.entry(segment).or_insert_with(|| bodies.readable_bytes(segment));
        readable < end_of(record) || self.doubted.as_ref().is_some_and(|doubted| doubted.contains(&segment))
    }
}

/// The offset in its segment after a record.
pub(crate) fn end_of(record: Position) -> u64 {
    record.offset + RECORD_OVERHEAD + u64::from(record.len)
}

/// The location of a body that arrived without its bytes. Segments are numbered from 1, so it counts as missing.
pub(crate) fn nowhere(len: u32) -> BodyRef {
    BodyRef { record: Position { segment: 0, offset: 0, len }, offset: 0, len }
}

fn last_kept_key() -> Vec<u8> {
    keys::in_space(keys::ROOT, &[keys::ROOT_LAST_KEPT])
}

impl Store {
    /// A page of the bodies from an id on whose segment is missing, too short, cannot be opened or is doubted, and the
    /// id at which the next page starts. [`Store::check_body`] decides whether they are lost.
    pub fn suspect_bodies(
        &self,
        group: u32,
        from: BodyId,
        check: &mut PresenceCheck,
    ) -> Result<(Vec<BodyId>, Option<BodyId>), StoreError> {
        let _reading = self.0.readers.enter();
        let (mut suspects, mut next, mut examined) = (Vec::new(), None, 0);
        let Some(view) = self.view(group)? else { return Ok((suspects, next)) };
        view.scan(&[keys::BODY], &keys::body(from), &mut |key, value| {
            let id = keys::body_of(key).ok_or(StoreError::Damaged("a body key is invalid"))?;
            if examined == PAGE_ENTRIES {
                next = Some(id);
                return Ok(ControlFlow::Break(()));
            }
            examined += 1;
            if BodyEntry::decode(value)?
                .place
                .is_some_and(|place| check.suspects(&*self.0.bodies, place.record))
            {
                suspects.push(id);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((suspects, next))
    }

    /// Whether a segment that the tables refer to was missing or too short. That is a by-product of the count of the
    /// live bytes, which follows a start and a snapshot; `None` until it has ended.
    pub fn lacks_bodies(&self) -> Option<bool> {
        self.is_counted().then(|| self.0.presence.lacks_bodies.load(SeqCst))
    }

    /// Resets [`Store::lacks_bodies`], after a search has found every body.
    pub fn note_bodies_found(&self) {
        self.0.presence.lacks_bodies.store(false, SeqCst);
    }

    /// Takes the end of the last referenced record of each segment, from a count of the live bytes.
    pub(crate) fn compare_segments(&self, ends: &HashMap<u64, u64>) {
        let (bodies, last) = (&self.0.bodies, ends.keys().max());
        // A start takes the last kept segment for torn if it was cut short, and gives its file the full length again.
        let bytes = |segment: &u64| match Some(segment) == last && Class::of(*segment) == Class::Kept {
            true => bodies.readable_bytes(*segment),
            false => bodies.listed_bytes(*segment),
        };
        if ends.iter().any(|(segment, end)| bytes(segment) < *end) {
            self.0.presence.lacks_bodies.store(true, SeqCst);
        }
        // Older versions do not record it. A full disk needs the count more than this record.
        if let Some(Err(error)) = last.map(|last| self.note_segment(*last)) {
            tracing::warn!(%error, "failed to record the number of the last kept segment");
        }
    }

    /// Records the highest kept segment before a table refers to it. If its file is lost, its number must not be used
    /// again: the old locations would name other bodies.
    pub(crate) fn note_segment(&self, segment: u64) -> Result<(), StoreError> {
        let mut last = self.0.presence.last_kept.lock();
        if Class::of(segment) == Class::Kept && segment > *last {
            self.0.bodies.reserve_segment(segment);
            self.put(last_kept_key(), &records::encode(&segment))?;
            *last = segment;
        }
        Ok(())
    }

    /// Must precede the first body that is kept.
    pub(crate) fn load_last_kept(&self) -> Result<(), StoreError> {
        if let Some(value) = self.0.index.get(&last_kept_key())? {
            let segment = records::decode(&value)?;
            self.0.bodies.reserve_segment(segment);
            *self.0.presence.last_kept.lock() = segment;
        }
        Ok(())
    }
}
