//! The commands with which one cluster takes over from another. ADR 45.

use crate::{MailboxId, MoveId, PartitionId, Refusal};

const SEALED: &str = "the cluster is demoted and accepts no changes";

/// A step of [`Operation::TakeOver`](crate::Operation::TakeOver), in the order in which they are applied. Each may be
/// repeated or arrive late.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TakeOverStep {
    /// Any group: ends a move on which the groups disagree. Ignored once the group has applied a later step.
    SettleMove {
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// Its latest move that any group has recorded.
        id: MoveId,
        /// The partition that has all of it.
        holder: PartitionId,
    },
    /// Skips identifiers and holds queued mail. [`Applied::More`](crate::Applied::More) if it must be proposed again.
    Partition {
        /// Whether every folder gets a new UIDVALIDITY.
        new_uid_validity: bool,
    },
    /// Skips mailbox ids, and gives the cluster its new identity.
    Directory {
        /// Whether the predecessor had sealed all partitions.
        is_lossless: bool,
    },
}

impl Refusal {
    /// The answer of a sealed group. It is not remembered, and clients must see it as a temporary error.
    pub fn sealed() -> Self {
        Self::Conflict(SEALED.to_owned())
    }

    /// Whether this is [`Refusal::sealed`].
    pub fn is_sealed(&self) -> bool {
        matches!(self, Self::Conflict(reason) if reason == SEALED)
    }
}
