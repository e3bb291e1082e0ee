//! Reports the mailboxes that have changed, so that periodic work does not scan the whole directory.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use super::Directory;
use crate::{MailboxId, MailboxRecord, PartitionId};

/// Changes that are remembered. A feed that has missed more reports all its mailboxes again.
const MAX_CHANGES: usize = 16_384;

/// The mailboxes of the latest changes, oldest first.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    ids: VecDeque<MailboxId>,
    /// The number of all changes so far.
    end: u64,
}

impl ChangeLog {
    pub(super) fn push(&mut self, id: MailboxId) {
        if self.ids.len() == MAX_CHANGES {
            self.ids.pop_front();
        }
        self.ids.push_back(id);
        self.end += 1;
    }

    /// The log that follows this one when any mailbox may have changed.
    pub(super) fn after_gap(&self) -> Self {
        Self { ids: VecDeque::new(), end: self.end + 1 }
    }

    /// `None` if some of the changes after `position` are not remembered.
    fn since(&self, position: u64) -> Option<impl Iterator<Item = MailboxId>> {
        let count = usize::try_from(self.end.checked_sub(position)?).ok()?;
        Some(self.ids.range(self.ids.len().checked_sub(count)?..).copied())
    }
}

/// Follows the mailboxes of some partitions, such as those that a node leads.
#[derive(Debug)]
pub struct MailboxFeed {
    directory: Directory,
    partitions: HashSet<PartitionId>,
    position: u64,
}

impl MailboxFeed {
    /// A feed that follows no partition yet.
    pub fn new(directory: Directory) -> Self {
        Self { directory, partitions: HashSet::new(), position: 0 }
    }

    /// Follows `partitions` from now on. Returns the mailboxes of those that it did not follow before, and the
    /// mailboxes of any partition whose record, move or login history has changed since the last call. A deleted
    /// mailbox may be left out.
    pub fn advance(&mut self, partitions: HashSet<PartitionId>) -> HashSet<MailboxId> {
        let maps = self.directory.0.read();
        let mut changed = HashSet::new();
        match maps.changes.since(self.position) {
            Some(ids) => changed.extend(ids),
            None => self.partitions.clear(),
        }
        let added = &partitions - &self.partitions;
        if !added.is_empty() {
            let records = maps.mailboxes.values().filter(|record| added.contains(&record.partition));
            changed.extend(records.map(|record| record.id));
        }
        (self.partitions, self.position) = (partitions, maps.changes.end);
        changed
    }

    /// A live mailbox of the followed partitions. If it is `None` now, [`Self::advance`] reports when that changes.
    pub fn mailbox(&self, id: MailboxId) -> Option<Arc<MailboxRecord>> {
        self.directory.mailbox(id).filter(|record| self.partitions.contains(&record.partition))
    }
}
