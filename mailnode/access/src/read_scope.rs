//! One quorum round per client command and partition.
//!
//! The first read of a partition in a scope confirms with a majority that a replica is current. Later reads in the scope
//! go to that replica directly, so they see everything that was acknowledged before the scope began. A write to the
//! partition ends the confirmation, so the scope also sees its own writes.
//!
//! A scope belongs to a task. Reads outside of one, including those of tasks that it spawns, take a round each.

use std::{cell::RefCell, collections::BTreeMap};

use quorumail_consensus::{GroupId, ReadPoint};

tokio::task_local! {
    static SCOPE: RefCell<BTreeMap<GroupId, Confirmation>>;
}

/// What a scope knows of one group.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Confirmation {
    pub(crate) point: Option<ReadPoint>,
    /// Writes of the scope so far.
    writes: u64,
}

/// Runs one client command in a scope. The command must not wait for changes that others make.
pub async fn run<T>(command: impl Future<Output = T>) -> T {
    SCOPE.scope(RefCell::default(), command).await
}

/// `None` outside of a scope.
pub(crate) fn confirmation(group: GroupId) -> Option<Confirmation> {
    SCOPE.try_with(|scope| scope.borrow().get(&group).copied().unwrap_or_default()).ok()
}

/// Records the point of a read that began at `before`, unless a write has finished since.
pub(crate) fn confirm(group: GroupId, before: Confirmation, point: Option<ReadPoint>) {
    update(group, |now| {
        if now.writes == before.writes {
            now.point = point;
        }
    });
}

/// Records a write, whatever its outcome.
pub(crate) fn wrote(group: GroupId) {
    update(group, |now| *now = Confirmation { point: None, writes: now.writes + 1 });
}

fn update(group: GroupId, change: impl FnOnce(&mut Confirmation)) {
    // Outside of a scope there is nothing to record.
    let _ = SCOPE.try_with(|scope| change(scope.borrow_mut().entry(group).or_default()));
}
