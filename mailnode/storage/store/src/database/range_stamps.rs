//! Tracks which key ranges of a group have been written, so that a backup need not read the others again. ADR 72.
//!
//! The ranges of a space cover all its keys. Before a batch is written, its number becomes the *stamp* of each range
//! that it changes. A stamp may be too high, but never too low. Nothing is stored, so a restart forgets it all.

use std::{any::Any, collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use crate::keys;

/// The memory for the ranges and notes of all groups. A group that does not fit is not tracked.
const MAX_BYTES: usize = 8 << 20;

/// What a reader has noted about a space.
#[derive(Clone)]
pub(crate) struct Notes {
    /// The last batch that the reader saw.
    pub(crate) seen: u64,
    pub(crate) content: Arc<dyn Any + Send + Sync>,
}

struct KeyRange {
    /// Without the space. The range ends where the next one starts.
    start: Vec<u8>,
    stamp: u64,
}

struct Space {
    /// Ascending; the first one starts with the empty key.
    ranges: Vec<KeyRange>,
    notes: Option<Notes>,
    bytes: usize,
}

impl Space {
    fn number_of(&self, key: &[u8]) -> usize {
        self.ranges.partition_point(|range| range.start.as_slice() <= key) - 1
    }

    /// The highest stamp of the keys from `start` on, up to `end`, which is excluded.
    fn stamp(&self, start: &[u8], end: Option<&[u8]>) -> u64 {
        let first = self.number_of(start);
        let later = self.ranges[first + 1..].iter();
        let later = later.take_while(|range| end.is_none_or(|end| range.start.as_slice() < end));
        later.map(|range| range.stamp).fold(self.ranges[first].stamp, u64::max)
    }
}

#[derive(Default)]
struct State {
    /// The number of the last batch that has been stamped.
    last: u64,
    spaces: BTreeMap<u32, Space>,
}

#[derive(Default)]
pub(crate) struct RangeStamps(Mutex<State>);

impl RangeStamps {
    /// To be called with the keys of every batch, in the order of their numbers, before a reader can see the batch.
    pub(crate) fn stamp<'k>(&self, number: u64, written: impl Iterator<Item = &'k [u8]>) {
        let mut state = self.0.lock();
        state.last = number;
        for (space, key) in written.filter_map(|key| key.split_first_chunk::<4>()) {
            if !keys::is_local(key)
                && let Some(space) = state.spaces.get_mut(&u32::from_be_bytes(*space))
            {
                let range = space.number_of(key);
                space.ranges[range].stamp = number;
            }
        }
    }

    /// Starts to track a space if necessary, and returns its notes.
    pub(crate) fn track(&self, space: u32) -> Option<Notes> {
        let mut state = self.0.lock();
        let all = KeyRange { start: Vec::new(), stamp: state.last };
        let new = Space { ranges: vec![all], notes: None, bytes: 0 };
        state.spaces.entry(space).or_insert(new).notes.clone()
    }

    /// Whether it is certain that no batch after `seen` has written a replicated key from `start` on and before `end`.
    pub(crate) fn is_unchanged(&self, space: u32, seen: u64, start: &[u8], end: Option<&[u8]>) -> bool {
        self.0.lock().spaces.get(&space).is_some_and(|space| space.stamp(start, end) <= seen)
    }

    /// Replaces the notes of a space, which take `notes_bytes`, and divides it at `starts`. Each new range inherits the
    /// highest stamp of the ranges that it overlaps.
    pub(crate) fn keep(&self, space: u32, mut starts: Vec<Vec<u8>>, notes: Notes, notes_bytes: usize) {
        starts.push(Vec::new());
        starts.sort();
        starts.dedup();
        let bytes =
            notes_bytes + starts.iter().map(|start| size_of::<KeyRange>() + start.len()).sum::<usize>();
        let mut state = self.0.lock();
        let Some(old) = state.spaces.remove(&space) else { return };
        if bytes + state.spaces.values().map(|other| other.bytes).sum::<usize>() > MAX_BYTES {
            return;
        }
        let (mut ranges, mut starts) = (Vec::with_capacity(starts.len()), starts.into_iter().peekable());
        while let Some(start) = starts.next() {
            let stamp = old.stamp(&start, starts.peek().map(Vec::as_slice));
            ranges.push(KeyRange { start, stamp });
        }
        state.spaces.insert(space, Space { ranges, notes: Some(notes), bytes });
    }

    /// Drops the notes of a space, but keeps its ranges.
    pub(crate) fn forget_notes(&self, space: u32) {
        if let Some(space) = self.0.lock().spaces.get_mut(&space) {
            space.notes = None;
        }
    }

    /// Stops tracking a space.
    pub(crate) fn remove(&self, space: u32) {
        self.0.lock().spaces.remove(&space);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: u32 = 1;

    fn key(byte: u8) -> Vec<u8> {
        vec![keys::MESSAGE, byte]
    }

    fn write(stamps: &RangeStamps, number: u64, key: &[u8]) {
        stamps.stamp(number, std::iter::once(keys::in_space(SPACE, key).as_slice()));
    }

    fn divide(stamps: &RangeStamps, starts: &[u8], notes_bytes: usize) {
        let notes = Notes { seen: 0, content: Arc::new(()) };
        stamps.keep(SPACE, starts.iter().copied().map(key).collect(), notes, notes_bytes);
    }

    fn is_unchanged(stamps: &RangeStamps, seen: u64, start: u8, end: u8) -> bool {
        stamps.is_unchanged(SPACE, seen, &key(start), Some(key(end).as_slice()))
    }

    #[test]
    fn no_write_is_missed_however_the_ranges_are_divided_before_and_after_it() {
        let starts = |bits: u8| (0..4u8).filter(|start| bits & (1u8 << *start) != 0).collect::<Vec<_>>();
        for (before, after) in (0..16u8).flat_map(|before| (0..16u8).map(move |after| (before, after))) {
            for written in 0..5u8 {
                let stamps = RangeStamps::default();
                stamps.track(SPACE);
                divide(&stamps, &starts(before), 0);
                write(&stamps, 1, &key(written));
                divide(&stamps, &starts(after), 0);
                for start in 0..=written {
                    assert!(!stamps.is_unchanged(SPACE, 0, &key(start), None));
                    assert!(!is_unchanged(&stamps, 0, start, written + 1));
                }
                assert!(stamps.is_unchanged(SPACE, 1, &[], None));
            }
        }
    }

    #[test]
    fn a_write_changes_only_its_own_range_and_a_local_one_changes_none() {
        let stamps = RangeStamps::default();
        stamps.track(SPACE);
        divide(&stamps, &[2, 4, 6], 0);
        write(&stamps, 1, &key(4));
        write(&stamps, 2, &[keys::DIGESTS, 1]);

        assert_eq!([2, 4].map(|start| is_unchanged(&stamps, 0, start, start + 2)), [true, false]);
        assert!(stamps.is_unchanged(SPACE, 0, &key(6), None));
    }

    #[test]
    fn a_space_counts_as_changed_for_the_time_in_which_it_was_not_tracked() {
        let stamps = RangeStamps::default();
        stamps.track(SPACE);
        divide(&stamps, &[2], MAX_BYTES);
        assert!(!is_unchanged(&stamps, 0, 0, 2));
        write(&stamps, 1, &key(1));

        assert!(stamps.track(SPACE).is_none());

        assert_eq!([0, 1].map(|seen| is_unchanged(&stamps, seen, 0, 2)), [false, true]);
    }
}
