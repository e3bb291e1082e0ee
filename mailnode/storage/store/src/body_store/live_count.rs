//! Counts the live bytes of a group from its table of bodies, while the group goes on applying commands.
//!
//! A count reads one snapshot, and the changes after that snapshot are collected beside it. Both enter the store's live
//! bytes together, and only if the scan has succeeded and the group still has that state. So the live bytes hold either
//! all of a group or nothing of it, and a count that has failed can be repeated.

use std::{collections::HashMap, ops::ControlFlow};

use quorumail_journal::Position;

use crate::{
    Store, StoreError,
    body_store::{
        body_table::BodyEntry,
        live::{LiveBytes, LiveChange},
        presence,
    },
    database::txn::{SnapshotView, View},
    keys,
    store::Group,
};

/// Whether the store's live bytes include a group.
pub(crate) enum LiveCount {
    /// They hold nothing of it.
    Missing,
    /// The state in this space is being counted, and has had these changes since.
    Running { space: u32, changes: LiveBytes },
    /// They follow its changes.
    Complete,
}

impl LiveCount {
    pub(crate) fn is_complete(&self) -> bool {
        matches!(self, Self::Complete)
    }
}

impl Store {
    /// Records the changes of a batch that was just committed. The caller holds the group's `space`.
    pub(crate) fn track_live(&self, group: &Group, committed: Vec<LiveChange>) {
        match &*group.live_count.lock() {
            LiveCount::Missing => {}
            LiveCount::Running { changes, .. } => changes.apply(committed),
            LiveCount::Complete => self.0.live.apply(committed),
        }
    }

    /// Whether the live bytes include every group.
    pub(crate) fn is_counted(&self) -> bool {
        self.groups().iter().all(|group| group.live_count.lock().is_complete())
    }

    /// Counts a group, unless it has been counted or another thread is counting it.
    pub(crate) fn count_group(&self, group: &Group) -> Result<(), StoreError> {
        let Some(view) = self.begin_count(group) else { return Ok(()) };
        let mut ends = HashMap::<u64, u64>::new();
        let scanned = scan_records(&view, true, |record| {
            let end = ends.entry(record.segment).or_default();
            *end = presence::end_of(record).max(*end);
        });
        self.compare_segments(&ends);
        self.finish_count(group, view.space, scanned)
    }

    /// Subtracts a state that was counted, and that its group no longer has.
    pub(crate) fn subtract_live(&self, space: u32) -> Result<(), StoreError> {
        self.0.live.merge(scan(&SnapshotView { snapshot: self.0.index.snapshot(), space }, false)?);
        Ok(())
    }

    fn begin_count(&self, group: &Group) -> Option<SnapshotView<'_>> {
        let space = group.space.lock();
        let mut count = group.live_count.lock();
        if !matches!(*count, LiveCount::Missing) {
            return None;
        }
        *count = LiveCount::Running { space: *space, changes: LiveBytes::default() };
        Some(SnapshotView { snapshot: self.0.index.snapshot(), space: *space })
    }

    fn finish_count(
        &self,
        group: &Group,
        scanned_space: u32,
        scanned: Result<LiveBytes, StoreError>,
    ) -> Result<(), StoreError> {
        let mut count = group.live_count.lock();
        match std::mem::replace(&mut *count, LiveCount::Missing) {
            LiveCount::Running { space, changes } if space == scanned_space => {
                changes.merge(scanned?);
                self.0.live.merge(changes);
                *count = LiveCount::Complete;
            }
            // The state was replaced or removed meanwhile.
            other => *count = other,
        }
        Ok(())
    }
}

/// The bytes of a state's bodies, as a gain or as a loss.
fn scan(view: &SnapshotView<'_>, is_added: bool) -> Result<LiveBytes, StoreError> {
    scan_records(view, is_added, drop)
}

/// Like [`scan`], and calls `visit` with the record of each body.
fn scan_records(
    view: &SnapshotView<'_>,
    is_added: bool,
    mut visit: impl FnMut(Position),
) -> Result<LiveBytes, StoreError> {
    let live = LiveBytes::default();
    view.scan(&[keys::BODY], &[keys::BODY], &mut |_, value| {
        if let Some(place) = BodyEntry::decode(value)?.place {
            live.apply([LiveChange { record: place.record, is_added }]);
            visit(place.record);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(live)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tempfile::TempDir;

    use super::*;
    use crate::{
        BodyId, BodyRecord, BodyRef, Compacted, CompactionPolicy, Compactor, RECORD_OVERHEAD, Segment,
        Segments,
        body_store::{bodies::NoBodies, body_table::BodyState},
    };

    const GROUP: u32 = 1;
    const BODY_BYTES: u64 = 100 + RECORD_OVERHEAD;

    /// Segment 1, whose side index wrongly lists no bodies, so that only the count protects it.
    #[derive(Default)]
    struct OneSegment {
        recycled: Mutex<bool>,
    }

    impl Segments for OneSegment {
        fn sealed(&self) -> Vec<Segment> {
            if *self.recycled.lock() { Vec::new() } else { vec![Segment { number: 1, bytes: 1000 }] }
        }

        fn records(&self, _: u64) -> Result<Vec<BodyRecord>, String> {
            Ok(Vec::new())
        }

        fn recycle(&self, _: u64) -> Result<(), String> {
            *self.recycled.lock() = true;
            Ok(())
        }
    }

    /// Stores the only body of a segment.
    fn put_body(store: &Store, space: u32, segment: u64) -> LiveChange {
        let record = Position { segment, offset: 64, len: 100 };
        let state = BodyState { references: 1, len: 100, parts: Vec::new(), hash: None };
        let entry = BodyEntry { state, place: Some(BodyRef { record, offset: 0, len: 100 }) };
        store.put(keys::in_space(space, &keys::body(BodyId(segment))), &entry.encode()).unwrap();
        LiveChange { record, is_added: true }
    }

    /// A store that was just started, its group with a body in segment 1, and the group's space.
    fn restarted() -> (TempDir, Store, Arc<Group>, u32) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), Arc::new(NoBodies)).unwrap();
        let space = *store.group(GROUP).unwrap().space.lock();
        put_body(&store, space, 1);
        store.committed();
        store.checkpoint().unwrap();
        drop(store);
        let store = Store::open(dir.path(), Arc::new(NoBodies)).unwrap();
        let group = store.group(GROUP).unwrap();
        (dir, store, group, space)
    }

    fn live(store: &Store) -> [u64; 2] {
        [1, 2].map(|segment| store.0.live.of(segment))
    }

    #[test]
    fn a_body_that_arrives_during_a_count_is_counted_once() {
        let (_dir, store, group, space) = restarted();
        let view = store.begin_count(&group).unwrap();

        store.track_live(&group, vec![put_body(&store, space, 2)]);
        assert!(!store.is_counted());
        store.finish_count(&group, space, scan(&view, true)).unwrap();

        assert!(store.is_counted());
        assert_eq!(live(&store), [BODY_BYTES; 2]);
    }

    #[test]
    fn a_failed_count_leaves_nothing_behind_and_is_repeated() {
        let (_dir, store, group, space) = restarted();
        assert!(store.begin_count(&group).is_some());
        store.track_live(&group, vec![put_body(&store, space, 2)]);

        assert!(store.finish_count(&group, space, Err(StoreError::Damaged("unreadable"))).is_err());
        assert_eq!((store.is_counted(), live(&store)), (false, [0, 0]));
        store.count_group(&group).unwrap();

        assert_eq!((store.is_counted(), live(&store)), (true, [BODY_BYTES; 2]));
    }

    #[test]
    fn the_count_of_a_state_that_is_replaced_meanwhile_is_discarded() {
        let (_dir, store, group, space) = restarted();
        let view = store.begin_count(&group).unwrap();
        let fresh = store.new_space();
        put_body(&store, fresh, 2);

        store.take_over(GROUP, fresh, b"position", || {}).unwrap();
        store.count_group(&group).unwrap();
        store.finish_count(&group, space, scan(&view, true)).unwrap();

        assert_eq!((store.is_counted(), live(&store)), (true, [0, BODY_BYTES]));
    }

    #[test]
    fn the_count_of_a_group_that_is_removed_meanwhile_is_discarded() {
        let (_dir, store, group, space) = restarted();
        let view = store.begin_count(&group).unwrap();

        store.remove(GROUP).unwrap();
        store.finish_count(&group, space, scan(&view, true)).unwrap();
        store.count_group(&group).unwrap();

        assert_eq!((store.is_counted(), live(&store)), (true, [0, 0]));
    }

    #[test]
    fn no_segment_is_freed_while_another_thread_counts() {
        let (_dir, store, group, space) = restarted();
        let segments = Arc::new(OneSegment::default());
        let mut compactor = Compactor::new(
            store.clone(),
            Arc::clone(&segments) as Arc<dyn Segments>,
            CompactionPolicy::default(),
        );
        let mut step = || compactor.step(0, true, &mut |_| ControlFlow::Continue(())).unwrap();
        let view = store.begin_count(&group).unwrap();

        assert_eq!(step(), Compacted::default());
        store.finish_count(&group, space, scan(&view, true)).unwrap();
        assert_eq!(step(), Compacted::default());

        assert!(!*segments.recycled.lock());
    }
}
