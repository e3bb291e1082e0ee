//! Captures a group's state at a mark in its log, so that replicas can be compared while commands continue. ADR 54.
//!
//! A mark may be in the middle of a batch, which reaches the index only as a whole. A capture is therefore the index
//! before the batch, together with the writes of the batch so far.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    Store, StoreError,
    database::{
        index::Value,
        txn::{SnapshotView, Txn},
    },
};

/// The replicated state of a group at one log position.
pub struct Capture {
    pub(crate) view: SnapshotView<'static>,
    /// Replaces the values of `view`; `None` removes a key.
    pub(crate) writes: BTreeMap<Vec<u8>, Option<Value>>,
}

/// Receives the states at marks, until it is dropped.
pub struct MarkWatch(Arc<Watch>);

struct Watch {
    /// `None` for any mark.
    id: Option<u128>,
    /// The latest, by group.
    captures: Mutex<BTreeMap<u32, Capture>>,
    captured: Notify,
}

#[derive(Default)]
pub(crate) struct Watches(Mutex<Vec<Weak<Watch>>>);

impl Watches {
    /// To be called right after the mark has been applied.
    pub(crate) fn capture(&self, txn: &Txn<'_>, group: u32, id: u128) {
        let watches = self.0.lock();
        for watch in
            watches.iter().filter_map(Weak::upgrade).filter(|watch| watch.id.is_none_or(|own| own == id))
        {
            let mut captures = watch.captures.lock();
            // A mark that was proposed again is in the log twice, and all replicas must use the first.
            if watch.id.is_none() || !captures.contains_key(&group) {
                let (view, writes) = txn.freeze();
                captures.insert(group, Capture { view, writes });
                watch.captured.notify_one();
            }
        }
    }
}

impl MarkWatch {
    /// Takes the states that have been captured so far, by group.
    pub fn take(&self) -> BTreeMap<u32, Capture> {
        std::mem::take(&mut self.0.captures.lock())
    }

    /// Waits for the state of a group, and discards those of other groups.
    pub async fn wait(&self, group: u32) -> Capture {
        loop {
            if let Some(capture) = self.take().remove(&group) {
                return capture;
            }
            self.0.captured.notified().await;
        }
    }
}

impl Store {
    /// Captures the state at the [mark](crate::HistoryStep::Mark) with this id, or else at the latest mark of each
    /// group.
    pub fn watch_marks(&self, id: Option<u128>) -> MarkWatch {
        let watch = Arc::new(Watch { id, captures: Mutex::default(), captured: Notify::new() });
        let mut watches = self.0.marks.0.lock();
        watches.retain(|watch| watch.strong_count() > 0);
        watches.push(Arc::downgrade(&watch));
        MarkWatch(watch)
    }

    /// The group's state as it is now; `None` if it holds nothing.
    pub fn capture(&self, group: u32) -> Result<Option<Capture>, StoreError> {
        Ok(self.view(group)?.map(|SnapshotView { snapshot, space }| Capture {
            view: SnapshotView { snapshot: snapshot.into_owned(), space },
            writes: BTreeMap::new(),
        }))
    }
}
