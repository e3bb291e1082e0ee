//! One quorum round per group for a client's command, or for the commands that it has pipelined.
//!
//! The first read of a partition in a scope confirms with a majority that a replica is current. Later reads in the scope
//! go to that replica directly, so they see everything that was acknowledged before the scope began. A write to the
//! partition ends the confirmation, so the scope also sees its own writes. If this node leads the partition, the write
//! is the next confirmation.
//!
//! A scope belongs to a task. Reads outside of one, including those of tasks that it spawns, take a round each.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorumail_consensus::{GroupId, ReadPoint};
use quorumail_store::MailboxId;

tokio::task_local! {
    static SCOPE: SharedScope;
}

/// A scope for several commands, which run one after the other. All must have arrived before the first one starts.
#[derive(Clone, Default)]
pub struct SharedScope(Arc<Mutex<Scope>>);

impl SharedScope {
    /// Like [`run`], but with the confirmations of the earlier commands.
    pub fn run<F: Future>(self, command: F) -> impl Future<Output = F::Output> {
        SCOPE.scope(self, command)
    }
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
    /// Of the directory, which is read without a point: whether the local replica has caught up.
    pub(crate) is_caught_up: bool,
    /// How often the scope has ended the confirmation.
    expiries: u64,
}

/// Runs one client command in a scope. The command must not wait for changes that others make.
pub async fn run<T>(command: impl Future<Output = T>) -> T {
    SharedScope::default().run(command).await
}

/// `None` outside of a scope.
pub(crate) fn confirmation(group: GroupId) -> Option<Confirmation> {
    SCOPE.try_with(|scope| scope.0.lock().groups.get(&group).copied().unwrap_or_default()).ok()
}

/// Records the point of a read that began at `before`, unless the confirmation has expired since.
pub(crate) fn confirm(group: GroupId, before: Confirmation, point: Option<ReadPoint>) {
    update(group, |now| {
        if now.expiries == before.expiries {
            now.point = point;
        }
    });
}

/// Like [`confirm`], for a wait until the local replica is current.
pub(crate) fn caught_up(group: GroupId, before: Confirmation) {
    update(group, |now| now.is_caught_up |= now.expiries == before.expiries);
}

/// Follows a write that began at `before`, with any outcome. Its point counts unless the confirmation has expired
/// meanwhile, because that may have been for a later write.
pub(crate) fn wrote(group: GroupId, before: Confirmation, point: Option<ReadPoint>) {
    expire(group);
    confirm(group, Confirmation { expiries: before.expiries + 1, ..before }, point);
    // The mailbox may have left the group in which it was read, and may return there with this write.
    let _ = SCOPE.try_with(|scope| scope.0.lock().moved.clear());
}

/// Ends the confirmation of a group.
pub(crate) fn expire(group: GroupId) {
    update(group, |now| *now = Confirmation { expiries: now.expiries + 1, ..Confirmation::default() });
}

/// Precedes a read of a mailbox that has ever moved. A confirmation that the scope got for another mailbox may be older
/// than this one's arrival, and a replica from before that would report it as empty.
pub(crate) fn reads_moved(mailbox: MailboxId, group: GroupId) {
    let before = SCOPE.try_with(|scope| scope.0.lock().moved.insert(mailbox, group));
    if before.is_ok_and(|before| before != Some(group)) {
        expire(group);
    }
}

fn update(group: GroupId, change: impl FnOnce(&mut Confirmation)) {
    // Outside of a scope there is nothing to record.
    let _ = SCOPE.try_with(|scope| change(scope.0.lock().groups.entry(group).or_default()));
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(0);

    fn now() -> Confirmation {
        confirmation(GROUP).unwrap()
    }

    #[tokio::test]
    async fn commands_of_one_scope_share_a_confirmation_until_one_writes() {
        let scope = SharedScope::default();
        scope.clone().run(async { caught_up(GROUP, now()) }).await;

        assert!(scope.clone().run(async { now().is_caught_up }).await);
        assert!(!run(async { now().is_caught_up }).await, "another scope");

        scope.clone().run(async { wrote(GROUP, now(), None) }).await;
        assert!(!scope.run(async { now().is_caught_up }).await);
    }

    #[tokio::test]
    async fn a_confirmation_that_began_before_a_write_ended_does_not_count() {
        run(async {
            let before = now();
            wrote(GROUP, before, None);
            caught_up(GROUP, before);
            assert!(!now().is_caught_up);
        })
        .await;
    }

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
