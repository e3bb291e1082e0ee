//! One quorum round per client command and partition.
//!
//! The first read of a partition in a scope confirms with a majority that a replica is current. Later reads in the scope
//! go to that replica directly, so they see everything that was acknowledged before the scope began. A write to the
//! partition ends the confirmation, so the scope also sees its own writes.
//!
//! A scope belongs to a task. Reads outside of one, including those of tasks that it spawns, take a round each.

use std::{cell::RefCell, collections::BTreeMap};

use quorumail_consensus::{GroupId, ReadPoint};
use quorumail_store::MailboxId;

tokio::task_local! {
    static SCOPE: RefCell<Scope>;
}

#[derive(Default)]
struct Scope {
    groups: BTreeMap<GroupId, Confirmation>,
    /// Of mailboxes that have ever moved: the group in which the scope last read them.
    moved: BTreeMap<MailboxId, GroupId>,
}

/// What a scope knows of one group.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Confirmation {
    pub(crate) point: Option<ReadPoint>,
    /// How often the scope has ended the confirmation.
    expiries: u64,
}

/// Runs one client command in a scope. The command must not wait for changes that others make.
pub async fn run<T>(command: impl Future<Output = T>) -> T {
    SCOPE.scope(RefCell::default(), command).await
}

/// `None` outside of a scope.
pub(crate) fn confirmation(group: GroupId) -> Option<Confirmation> {
    SCOPE.try_with(|scope| scope.borrow().groups.get(&group).copied().unwrap_or_default()).ok()
}

/// Records the point of a read that began at `before`, unless the confirmation has expired since.
pub(crate) fn confirm(group: GroupId, before: Confirmation, point: Option<ReadPoint>) {
    update(group, |now| {
        if now.expiries == before.expiries {
            now.point = point;
        }
    });
}

/// Ends the confirmation of a group, as after a write with any outcome.
pub(crate) fn expire(group: GroupId) {
    update(group, |now| *now = Confirmation { point: None, expiries: now.expiries + 1 });
}

/// Precedes a read of a mailbox that has ever moved. A confirmation that the scope got for another mailbox may be older
/// than this one's arrival, and a replica from before that would report it as empty.
pub(crate) fn reads_moved(mailbox: MailboxId, group: GroupId) {
    let before = SCOPE.try_with(|scope| scope.borrow_mut().moved.insert(mailbox, group));
    if before.is_ok_and(|before| before != Some(group)) {
        expire(group);
    }
}

fn update(group: GroupId, change: impl FnOnce(&mut Confirmation)) {
    // Outside of a scope there is nothing to record.
    let _ = SCOPE.try_with(|scope| change(scope.borrow_mut().groups.entry(group).or_default()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_moved_mailbox_takes_one_round_of_its_own_in_each_partition() {
        let expiries = |group| confirmation(GroupId(group)).unwrap().expiries;
        run(async {
            for group in [1, 1, 2, 2] {
                reads_moved(MailboxId(7), GroupId(group));
            }
            assert_eq!((expiries(1), expiries(2)), (1, 1));
            reads_moved(MailboxId(7), GroupId(1));
            assert_eq!((expiries(1), expiries(2)), (2, 1));
        })
        .await;
    }
}
