//! Tracks from the directory's log which partition each client's mailbox is in, and checks that no other partition
//! changes it. It relies on nothing that the partitions record about a move.

use std::collections::BTreeMap;

use quorumail_consensus::GroupId;
use quorumail_store::{Applied, MailboxId, MoveChange, MoveId, Op, Outcome, PartitionId};

/// The mailboxes that may move.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    mailboxes: BTreeMap<MailboxId, Placed>,
}

#[derive(Debug)]
struct Placed {
    partition: PartitionId,
    /// The latest move and its target.
    requested: Option<(MoveId, PartitionId)>,
}

impl Placement {
    /// To be called before the mailbox's first command.
    pub(crate) fn add(&mut self, mailbox: MailboxId, partition: PartitionId) {
        self.mailboxes.insert(mailbox, Placed { partition, requested: None });
    }

    /// Every mailbox with its current partition.
    pub(crate) fn all(&self) -> Vec<(MailboxId, PartitionId)> {
        self.mailboxes.iter().map(|(mailbox, placed)| (*mailbox, placed.partition)).collect()
    }

    /// To be called when the first replica has applied a command. The source is frozen before a switch is proposed, and
    /// the target is opened after it was applied, so these calls are in the order of cause and effect across groups.
    ///
    /// # Errors
    /// When the command has changed a mailbox outside its partition.
    pub(crate) fn applied(&mut self, group: GroupId, op: &Op, outcome: &Outcome) -> Result<(), String> {
        let Ok(applied) = outcome else { return Ok(()) };
        if let Op::ChangeMove { mailbox, change } = op
            && let Some(placed) = self.mailboxes.get_mut(mailbox)
        {
            match (change, applied, placed.requested) {
                // A repeated command has the outcome of its first application.
                (MoveChange::Request { to, .. }, Applied::MoveRequested(id), latest)
                    if latest.is_none_or(|(latest, _)| latest < *id) =>
                {
                    placed.requested = Some((*id, *to));
                }
                (MoveChange::Switch { id, .. }, _, Some((latest, to))) if latest == *id => {
                    placed.partition = to
                }
                _ => {}
            }
        }
        match op.mailbox().and_then(|mailbox| self.mailboxes.get_key_value(&mailbox)) {
            Some((mailbox, placed)) if placed.partition.0 != group.0 => Err(format!(
                "partition {} has accepted a command for mailbox {mailbox}, which is in partition {}",
                group.0, placed.partition
            )),
            _ => Ok(()),
        }
    }
}
