//! Classifies corrupt records: dead, a referenced body, or part of a log that could then not be replayed.

use std::ops::ControlFlow;

use quorumail_journal::{Class, Position};

use crate::{
    BodyRecord, LostBody, Store, StoreError,
    body_store::{bodies::JournalBodies, body_table::BodyEntry, compaction::Live},
    database::txn::View,
    keys,
};

/// The damage in a segment, as the journal reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// Bytes read.
    pub bytes: u64,
    /// The corrupt records, each with the body that it may hold according to its head.
    pub rotten: Vec<(Position, Option<BodyRecord>)>,
    /// The offset of damage in a segment that also has no side index. Only the body tables show what follows it.
    pub lost_from: Option<u64>,
}

/// The damage in a segment, by what depends on it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// Referenced bodies.
    pub bodies: Vec<LostBody>,
    /// Corrupt records that a log needs: the segment is replayed when the node starts.
    pub log: Vec<Position>,
    /// Corrupt records that nothing needs.
    pub dead: Vec<Position>,
}

impl Store {
    /// Classifies the corrupt records that a scan of a segment found. `is_log` is whether the logs need the segment.
    ///
    /// # Errors
    /// When the index fails.
    pub fn judge(&self, segment: u64, found: &Scrubbed, is_log: bool) -> Result<Findings, StoreError> {
        let owned: Vec<BodyRecord> = found.rotten.iter().filter_map(|(_, owner)| *owner).collect();
        let mut lost = self.live_among(&owned)?;
        if let Some(from) = found.lost_from {
            let behind = self.live_in(segment)?;
            let unread = |live: &Live| {
                live.place.record.offset >= from && self.0.bodies.read(live.place.stored(), None).is_err()
            };
            lost.extend(behind.into_iter().filter(unread));
        }
        let bodies: Vec<LostBody> =
            lost.into_iter().map(|Live { group, body, place }| LostBody { group, body, place }).collect();
        let needed = |position: &Position| bodies.iter().any(|lost| lost.place.record == *position);
        let rest = found.rotten.iter().map(|(position, _)| *position).filter(|position| !needed(position));
        let rest: Vec<Position> = rest.collect();
        let (log, dead) = if is_log { (rest, Vec::new()) } else { (Vec::new(), rest) };
        Ok(Findings { bodies, log, dead })
    }

    /// All bodies in a segment, from the tables of all groups; for a segment whose records cannot be listed.
    pub(crate) fn live_in(&self, segment: u64) -> Result<Vec<Live>, StoreError> {
        let mut found = Vec::new();
        for group in self.groups() {
            let Some(view) = self.view(group.number)? else { continue };
            view.scan(&[keys::BODY], &[keys::BODY], &mut |key, value| {
                let place = BodyEntry::decode(value)?.place;
                if let Some(place) = place.filter(|place| place.record.segment == segment) {
                    let body = keys::body_of(key).ok_or(StoreError::Damaged("a body key is invalid"))?;
                    found.push(Live { group: group.number, body, place });
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(found)
    }
}

impl JournalBodies {
    /// The first sealed segment from a number on, and whether the logs need it.
    pub fn next_sealed(&self, from: u64) -> Result<Option<(u64, bool)>, String> {
        let floor = self.journal.stats().floor;
        let next = self.journal.next_sealed(from);
        Ok(next.map(|number| (number, Class::of(number) == Class::Log && number >= floor)))
    }

    /// Seals a kept segment that has corrupt records; otherwise the next start would read it to its end and fail.
    /// Returns whether the logs need the segment, in which case they must retire it.
    pub fn leave(&self, segment: u64) -> bool {
        let is_log = Class::of(segment) == Class::Log;
        if !is_log && let Err(error) = self.journal.end_segment(segment) {
            tracing::warn!(segment, %error, "failed to close a segment that contains corrupt records");
        }
        is_log && segment >= self.journal.stats().floor
    }

    /// Reads a sealed segment from the disk and looks for corrupt records. `pace` is called with the number of bytes
    /// after each record, and may sleep or stop the scan.
    ///
    /// # Errors
    /// When the segment no longer exists or cannot be opened.
    pub fn scrub(
        &self,
        segment: u64,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Scrubbed, String> {
        let report = self.journal.scan(segment, &mut |bytes| pace(bytes).is_continue());
        let report = report.map_err(|error| error.to_string())?;
        // A head that cannot be decoded has no owner. It is not corrupt: it has passed the side index's own checksum.
        let owned = |info| self.owner(info).ok().flatten();
        let rotten = report.damaged.iter().map(|info| (info.position, owned(info))).collect();
        Ok(Scrubbed { bytes: report.bytes, rotten, lost_from: report.lost_from })
    }

    /// Whether these bytes match the checksum of the record that held a lost body; `None` if that cannot be determined.
    pub fn would_mend(&self, lost: &LostBody, bytes: &[u8]) -> Option<bool> {
        if lost.place.is_compressed() {
            return None;
        }
        self.journal.would_mend(lost.place.record, lost.place.offset, bytes)
    }
}
