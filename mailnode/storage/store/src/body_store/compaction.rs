//! Reclaims the disk space of unreferenced bodies.
//!
//! Live and dead bodies share the journal's segments. Compaction handles one segment at a time: it copies the live
//! bodies into kept segments, points the body table at the copies, and checkpoints the index. Once no reader uses an
//! older state of the index, the segment is recycled. After a crash at any point, the durable index refers to bodies
//! that exist; copies that it does not know yet are dead bytes in their segment.
//!
//! # Cost
//! A segment with a dead share of `d` costs `(1 - d) / d` bytes of copying for each reclaimed byte: one for one at the
//! default threshold of a half. If all mail is eventually deleted, as many bytes are reclaimed as were accepted, and
//! copying would double the writes. So the threshold alone is no bound, and a second rule applies: copies may take
//! [`WRITE_BUDGET`] bytes for each byte appended to the journal. That keeps write amplification below 1.2 (the rest is
//! for record headers and the index).
//!
//! The segments with the largest dead share go first, so that a small budget reclaims the most: with uniform deletion
//! of everything, a segment waits until about 87 % of it is dead. Segments without live bytes cost nothing and are
//! recycled at once. When the disk is nearly full, space matters more than writes, and neither rule applies.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use quorumail_journal::{
    Position,
    mutation::{self, Mutation},
};

use crate::{
    BodyId, BodyRef, Store, StoreError,
    body_store::{body_table, compressed::Stored, live::LiveChange},
    database::{index::Batch, txn::SnapshotView},
    keys,
};

/// Bytes that may be copied for each byte appended to the journal.
pub const WRITE_BUDGET: f64 = 0.15;
/// The most unused budget that accumulates, in bytes: for a node that is busy by day and has its mail deleted by night.
const MAX_SAVED_BUDGET: u64 = 4 << 30;
/// The budget at start, in bytes; the accumulated budget does not survive a restart.
const INITIAL_BUDGET: u64 = 256 << 20;
/// Bodies copied in one step, in bytes; a longer one goes alone.
const COPY_BYTES: u64 = 4 << 20;
/// Dead share from which a segment is compacted when the disk is nearly full.
const URGENT_DEAD_SHARE: f64 = 0.05;
/// The most segments that may wait for readers of an older state. Compaction pauses at this number.
const MAX_RETIRED: usize = 64;

/// A journal segment that no log needs, so that only its bodies matter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Segment {
    /// Its number.
    pub number: u64,
    /// Its length in bytes, as it counts on disk.
    pub bytes: u64,
}

/// A record that may hold a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BodyRecord {
    /// The record's position in the journal.
    pub record: Position,
    /// The number of its group.
    pub group: u32,
    /// The body, if the command brought one.
    pub body: BodyId,
}

/// The journal operations that compaction needs. Calls block on disk; errors are messages.
pub trait Segments: Send + Sync {
    /// Sealed segments that no log needs.
    fn sealed(&self) -> Vec<Segment>;

    /// A number that changes whenever the result of [`Segments::sealed`] does. Without one, every step of compaction
    /// examines all segments.
    fn revision(&self) -> Option<u64> {
        None
    }

    /// The records of a segment that may hold bodies.
    fn records(&self, segment: u64) -> Result<Vec<BodyRecord>, String>;

    /// Frees a segment. The caller guarantees that nothing refers to it.
    fn recycle(&self, segment: u64) -> Result<(), String>;
}

/// Decides which segments are worth compacting.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionPolicy {
    /// Share of a segment that must be dead, above 0 and at most 1.
    pub dead_share: f64,
}

impl Default for CompactionPolicy {
    fn default() -> Self {
        Self { dead_share: 0.5 }
    }
}

/// The result of one step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Segments recycled.
    pub reclaimed_segments: u64,
    /// Their bytes.
    pub reclaimed_bytes: u64,
    /// Segments whose bodies were moved away.
    pub compacted_segments: u64,
    /// Bodies moved.
    pub moved_bodies: u64,
    /// Bytes copied to move them.
    pub moved_bytes: u64,
}

/// The live bytes in the journal, and those that compaction could reclaim.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// Bytes of records with referenced bodies, in all segments. Too low until all groups have been counted.
    pub live_bytes: u64,
    /// Dead bytes in segments that no log needs.
    pub dead_bytes: u64,
}

/// Compacts the bodies of a store. Each store has one compactor.
pub struct Compactor {
    store: Store,
    segments: Arc<dyn Segments>,
    policy: CompactionPolicy,
    /// Compacted segments, which wait until all readers are past their horizon.
    retired: BTreeMap<u64, Retired>,
    /// Segments with a live body that cannot be read. They stay as they are until it has been repaired.
    damaged: BTreeSet<u64>,
    budget: Budget,
    /// The inputs with which the last step found no segment to compact, and the space at that time.
    idle: Option<(Inputs, Space)>,
}

/// What the choice of a segment depends on, besides pins and the compactor's own lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Inputs {
    /// Of the segments and of the live bytes.
    revisions: (u64, u64),
    budget: u64,
    is_urgent: bool,
}

/// Bytes that may be copied.
#[derive(Debug)]
struct Budget {
    saved: u64,
    /// The journal's appended bytes at the last update.
    appended: Option<u64>,
}

impl Budget {
    fn new() -> Self {
        Self { saved: INITIAL_BUDGET, appended: None }
    }

    /// Adds the budget for the bytes that were appended since the last call.
    fn grow(&mut self, appended: u64) {
        let since = self.appended.replace(appended).map_or(0, |before| appended.saturating_sub(before));
        self.saved = self.saved.saturating_add((since as f64 * WRITE_BUDGET) as u64).min(MAX_SAVED_BUDGET);
    }

    fn spend(&mut self, bytes: u64) {
        self.saved = self.saved.saturating_sub(bytes);
    }
}

#[derive(Debug, Clone, Copy)]
struct Retired {
    bytes: u64,
    horizon: u64,
}

/// A body that is to be moved.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Live {
    pub(crate) group: u32,
    pub(crate) body: BodyId,
    pub(crate) place: BodyRef,
}

impl Compactor {
    /// Nothing is done before the first [`Compactor::step`].
    pub fn new(store: Store, segments: Arc<dyn Segments>, policy: CompactionPolicy) -> Self {
        Self {
            store,
            segments,
            policy,
            retired: BTreeMap::new(),
            damaged: BTreeSet::new(),
            budget: Budget::new(),
            idle: None,
        }
    }

    /// Recycles the segments that are ready, and compacts at most one. `appended_bytes` is the total appended to the
    /// journal, from which the budget grows; `is_urgent` means that the disk is nearly full. `pace` is called with the
    /// number of bytes after each copy, and may sleep or stop the step.
    ///
    /// # Errors
    /// When the index or the journal fails. A body that cannot be read is no error: it is logged, and its segment
    /// stays.
    pub fn step(
        &mut self,
        appended_bytes: u64,
        is_urgent: bool,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Compacted, StoreError> {
        for group in self.store.groups() {
            self.store.count_group(&group)?;
        }
        self.store.forget_abandoned_received(is_urgent)?;
        self.budget.grow(appended_bytes);
        let mut done = Compacted::default();
        self.reclaim(&mut done)?;
        if self.retired.len() >= MAX_RETIRED || !self.store.is_counted() {
            return Ok(done);
        }
        if let Some(segment) = self.choose(is_urgent)
            && self.store.0.pins.try_condemn(segment.number)
        {
            let before = done.moved_bytes;
            let compacted = self.compact(segment, pace, &mut done);
            self.budget.spend(done.moved_bytes - before);
            compacted?;
            self.reclaim(&mut done)?;
        }
        Ok(done)
    }

    /// The live and the reclaimable bytes.
    pub fn space(&self) -> Space {
        if let Some((inputs, space)) = self.idle
            && self.revisions() == Some(inputs.revisions)
        {
            return space;
        }
        let live = &self.store.0.live;
        let dead = |segment: &Segment| match self.retired.contains_key(&segment.number) {
            true => segment.bytes,
            false => segment.bytes.saturating_sub(live.of(segment.number)),
        };
        Space { live_bytes: live.total(), dead_bytes: self.segments.sealed().iter().map(dead).sum() }
    }

    /// Retries the segments in which a body could not be read.
    pub fn forget_damage(&mut self) {
        if !self.damaged.is_empty() {
            self.damaged.clear();
            self.idle = None;
        }
    }

    /// To be read before the segments and the live bytes, so that no change in between is missed.
    fn revisions(&self) -> Option<(u64, u64)> {
        Some((self.segments.revision()?, self.store.0.live.revision()))
    }

    /// The best candidate that is not pinned. Once there is no candidate, the segments are not examined again until the
    /// inputs change.
    fn choose(&mut self, is_urgent: bool) -> Option<Segment> {
        let inputs =
            self.revisions().map(|revisions| Inputs { revisions, budget: self.budget.saved, is_urgent });
        if self.idle.is_some_and(|(before, _)| Some(before) == inputs) {
            return None;
        }
        self.idle = None;
        let candidates = self.candidates(is_urgent);
        if candidates.is_empty() {
            self.idle = inputs.map(|inputs| (inputs, self.space()));
        }
        candidates
            .into_iter()
            .filter(|(segment, _)| !self.store.0.pins.has(segment.number))
            .max_by(|(a, a_share), (b, b_share)| a_share.total_cmp(b_share).then(b.number.cmp(&a.number)))
            .map(|(segment, _)| segment)
    }

    /// The segments that the policy and the budget allow, with their dead shares.
    fn candidates(&self, is_urgent: bool) -> Vec<(Segment, f64)> {
        let wanted = if is_urgent { URGENT_DEAD_SHARE } else { self.policy.dead_share };
        let live_of = |segment: &Segment| self.store.0.live.of(segment.number);
        let share = |segment: &Segment| 1.0 - live_of(segment) as f64 / segment.bytes.max(1) as f64;
        let affordable = |segment: &Segment| is_urgent || live_of(segment) <= self.budget.saved;
        self.segments
            .sealed()
            .into_iter()
            .filter(|segment| {
                !self.retired.contains_key(&segment.number) && !self.damaged.contains(&segment.number)
            })
            .filter(|segment| share(segment) >= wanted && affordable(segment))
            .map(|segment| (segment, share(&segment)))
            .collect()
    }

    /// Moves the live bodies of a segment away.
    fn compact(
        &mut self,
        segment: Segment,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
        done: &mut Compacted,
    ) -> Result<(), StoreError> {
        let live = match self.segments.records(segment.number) {
            Ok(records) => self.store.live_among(&records)?,
            Err(reason) => {
                tracing::warn!(
                    segment = segment.number,
                    reason,
                    "failed to list the contents of a segment; scanning the body tables instead"
                );
                self.store.live_in(segment.number)?
            }
        };
        let mut rest = &live[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |live: &&Live| {
                bytes += u64::from(live.place.stored().len);
                bytes <= COPY_BYTES
            };
            let count = rest.iter().take_while(fits).count().max(1);
            let (now, later) = rest.split_at(count);
            let Some(copied) = self.copy(segment.number, now)? else { return Ok(()) };
            done.moved_bodies += count as u64;
            done.moved_bytes += copied;
            rest = later;
            if pace(copied).is_break() {
                return Ok(());
            }
        }
        // A snapshot has replaced a group's state meanwhile. One that does so later has no body in a condemned segment.
        if !self.store.is_counted() {
            return Ok(());
        }
        // Cross-check with the live byte count: a body that the segment's records do not list would be lost.
        let left = self.store.0.live.of(segment.number);
        if left != 0 {
            let segment = segment.number;
            tracing::error!(
                segment,
                left,
                "the records of a segment do not account for all of its bodies; keeping it"
            );
            self.damaged.insert(segment);
            return Ok(());
        }
        // A crash must undo neither the deletion of the dead bodies nor the new locations of the live ones.
        if !mutation::is(Mutation::RecycleBeforeCheckpoint) {
            self.store.checkpoint()?;
        }
        let horizon = self.store.0.readers.horizon();
        self.retired.insert(segment.number, Retired { bytes: segment.bytes, horizon });
        done.compacted_segments += 1;
        Ok(())
    }

    /// Copies bodies as they are stored, and points the table to the copies; `None` if one cannot be read.
    fn copy(&mut self, segment: u64, live: &[Live]) -> Result<Option<u64>, StoreError> {
        let (mut by_group, mut bytes) = (BTreeMap::<u32, Vec<(Live, Stored)>>::new(), 0);
        for one in live {
            match self.store.reads(one.group).read_stored(one.body, one.place) {
                Ok(stored) => {
                    bytes += stored.bytes().len() as u64;
                    by_group.entry(one.group).or_default().push((*one, stored));
                }
                Err(reason) => {
                    let Live { group, body, .. } = *one;
                    // It may have been deleted or moved since it was found live.
                    if self.store.place_of(group, body)? != Some(one.place) {
                        continue;
                    }
                    tracing::error!(
                        segment,
                        group,
                        body = body.0,
                        reason,
                        "a body cannot be read; keeping its segment"
                    );
                    self.damaged.insert(segment);
                    return Ok(None);
                }
            }
        }
        for (group, bodies) in by_group {
            self.store.move_bodies(group, bodies)?;
        }
        Ok(Some(bytes))
    }

    /// Recycles the segments that no reader can still be using.
    fn reclaim(&mut self, done: &mut Compacted) -> Result<(), StoreError> {
        let readers = &self.store.0.readers;
        let free: Vec<(u64, Retired)> = self
            .retired
            .iter()
            .filter(|(_, retired)| readers.are_past(retired.horizon))
            .map(|(number, retired)| (*number, *retired))
            .collect();
        for (number, retired) in free {
            self.segments.recycle(number).map_err(StoreError::Bodies)?;
            self.store.0.pins.note_recycled(number);
            self.retired.remove(&number);
            done.reclaimed_segments += 1;
            done.reclaimed_bytes += retired.bytes;
        }
        Ok(())
    }
}

impl Store {
    /// The records that hold a referenced body.
    pub(crate) fn live_among(&self, records: &[BodyRecord]) -> Result<Vec<Live>, StoreError> {
        let mut by_group: BTreeMap<u32, Vec<&BodyRecord>> = BTreeMap::new();
        for record in records {
            by_group.entry(record.group).or_default().push(record);
        }
        let mut live = Vec::new();
        for (group, records) in by_group {
            let Some(view) = self.view(group)? else { continue };
            for BodyRecord { record, body, .. } in records {
                if let Some(entry) = body_table::find(&view, *body)?
                    && let Some(place) = entry.place
                    && place.record == *record
                {
                    live.push(Live { group, body: *body, place });
                }
            }
        }
        Ok(live)
    }

    /// Keeps copies of bodies of a group, and points the table to them where it still points to the old places.
    pub(crate) fn move_bodies(&self, group: u32, bodies: Vec<(Live, Stored)>) -> Result<(), StoreError> {
        let (mut old, mut copies) = (Vec::with_capacity(bodies.len()), Vec::with_capacity(bodies.len()));
        for (live, stored) in bodies {
            if stored.plain_len() == live.place.len as usize {
                old.push(live);
                copies.push((live.body, stored));
            }
        }
        if copies.is_empty() {
            return Ok(());
        }
        let mut pinned = BTreeSet::new();
        let kept = self.keep_bodies(group, &mut pinned, &copies);
        let moved = kept.and_then(|kept| self.point_to(group, &old, &kept));
        self.0.pins.release(&pinned);
        moved
    }

    fn point_to(&self, group: u32, old: &[Live], kept: &[BodyRef]) -> Result<(), StoreError> {
        // It may have been removed meanwhile.
        let Some(group) = self.known_group(group) else { return Ok(()) };
        let space = group.space.lock();
        let view = SnapshotView { snapshot: self.0.index.snapshot(), space: *space };
        let (mut batch, mut changes) = (Batch::default(), Vec::with_capacity(2 * old.len()));
        for (live, copy) in old.iter().zip(kept) {
            let Some(mut entry) = body_table::find(&view, live.body)? else { continue };
            if entry.place != Some(live.place) {
                continue;
            }
            if copy.len != entry.state.len {
                return Err(StoreError::Bodies("a body was not stored unchanged".to_owned()));
            }
            entry.place = Some(*copy);
            batch.put(keys::in_space(*space, &keys::body(live.body)), entry.encode());
            changes.push(LiveChange { record: live.place.record, is_added: false });
            changes.push(LiveChange { record: copy.record, is_added: true });
        }
        drop(view);
        self.0.index.commit(batch)?;
        self.committed();
        self.track_live(&group, changes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_grows_with_what_is_appended_and_never_beyond_its_bound() {
        let mut budget = Budget::new();
        // Bytes appended before the first call do not count.
        budget.grow(1 << 50);
        assert_eq!(budget.saved, INITIAL_BUDGET);
        budget.grow((1 << 50) + 1000);
        assert_eq!(budget.saved, INITIAL_BUDGET + 150);
        budget.spend(INITIAL_BUDGET);
        assert_eq!(budget.saved, 150);
        budget.spend(1000);
        assert_eq!(budget.saved, 0);
        budget.grow(u64::MAX);
        assert_eq!(budget.saved, MAX_SAVED_BUDGET);
    }
}
