//! Moving a mailbox between partitions: the directory's record of a move, and the commands of its steps. From
//! [`MAILBOX_DATA_LEVEL`](crate::MAILBOX_DATA_LEVEL) on. ADR 34 describes the protocol.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::{Applied, Refusal};
use crate::{BodyId, MailboxId, MoveId, Op, PartitionId, Timestamp, mailbox_data};

/// Moves that may be unfinished at a time, including queued ones.
pub const MAX_UNFINISHED_MOVES: u64 = 10_000;
/// Longest [`MoveRecord::reason`], in bytes. A longer one is truncated.
pub const MAX_MOVE_REASON_BYTES: usize = 500;

/// The latest move of a mailbox. It stays in the directory until the next move, or until the mailbox is purged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveRecord {
    /// The mailbox that moves.
    pub mailbox: MailboxId,
    /// Counts the moves of this mailbox from 1.
    pub id: MoveId,
    /// The source.
    pub from: PartitionId,
    /// The target.
    pub to: PartitionId,
    /// How far the move is.
    pub phase: MovePhase,
    /// The number of freezes that were given up. Only the freeze with this number can lead to the switch.
    pub attempt: u32,
    /// When the move was requested.
    pub requested: Timestamp,
    /// When it entered its phase.
    pub changed: Timestamp,
    /// Why it is being undone or was undone; empty otherwise.
    pub reason: String,
    /// The partition that the mailbox was created in. Its queue entries and uploads stay there.
    pub home: PartitionId,
}

/// The phases of a move: `Queued`, `Copying`, then either `Switched` and `Done`, or `Undoing` and `Undone`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MovePhase {
    /// Waits for other moves.
    Queued,
    /// The source serves the mailbox while it is copied.
    Copying,
    /// The directory names the target. The source's copy is being removed.
    Switched,
    /// The mailbox stays in the source. The target's copy is being removed.
    Undoing,
    /// The mailbox has moved.
    Done,
    /// The move was cancelled or has failed.
    Undone,
}

impl MovePhase {
    /// Whether nothing is left to do.
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Done | Self::Undone)
    }
}

/// A change of a [`MoveRecord`]. One that has been made already succeeds; one that does not fit the record is refused
/// with [`Refusal::Conflict`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveChange {
    /// Queues a move: [`Applied::MoveRequested`]. Refused with [`Refusal::NotFound`] if the mailbox or the target does
    /// not exist, and with [`Refusal::Conflict`] if the mailbox is in the target or has an unfinished move.
    Request {
        /// The target.
        to: PartitionId,
        /// Number of partitions of the cluster.
        partitions: u32,
    },
    /// From `Queued` to `Copying`.
    Start(MoveId),
    /// Gives up a freeze, so that the source may thaw.
    Retry {
        /// Which move.
        id: MoveId,
        /// The freeze that is given up.
        attempt: u32,
    },
    /// The commit point: assigns the mailbox to the target.
    Switch {
        /// Which move.
        id: MoveId,
        /// The freeze during which the copy was completed.
        attempt: u32,
    },
    /// Undoes a move that has not been switched.
    Cancel {
        /// Which move.
        id: MoveId,
        /// Shown to the administrator.
        reason: String,
    },
    /// From `Switched` to `Done`, or from `Undoing` to `Undone`.
    Finish(MoveId),
}

/// A step of a move in its source or target. Each may be repeated. One that does not fit the partition's
/// [`Residence`], such as a late step of an earlier move, is refused with [`Refusal::Conflict`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveStep {
    /// Source: starts to log which of the mailbox's keys change.
    Track,
    /// Source: refuses the mailbox's commands from now on. Queries are still answered.
    Freeze {
        /// [`MoveRecord::attempt`].
        attempt: u32,
        /// Refused with [`Refusal::OverQuota`] if more changes than this have been logged in all.
        max_changes: u64,
    },
    /// Source: ends the freezes of all earlier attempts.
    Thaw {
        /// [`MoveRecord::attempt`].
        attempt: u32,
    },
    /// Source, after the switch: refuses all commands and queries from now on.
    Release {
        /// The target.
        to: PartitionId,
    },
    /// Source, to undo the move: serves the mailbox as before.
    Resume,
    /// Target: gets ready for the copy.
    Prepare,
    /// Target: the command's body is the source's body with this id. May be wrapped in [`Op::WithUpload`].
    Body(BodyId),
    /// Target: writes a page of the source's keys. Refused with [`Refusal::Incomplete`] if a body is missing.
    Records {
        /// The cursor at which the page was read. Refused unless it is the target's.
        from: Bytes,
        /// The cursor after the page.
        next: Bytes,
        /// Keys and their values.
        records: Vec<MovedRecord>,
        /// Whether the source was frozen and had no further changes. Refused with [`Refusal::Invalid`] if the copy then
        /// does not have as many messages as the mailbox.
        is_last: bool,
    },
    /// Target, after the source's release: serves the mailbox.
    Open,
    /// Target, to undo the move: gives up the copy.
    Discard {
        /// The source.
        to: PartitionId,
    },
    /// Both, at the end: removes what the move has left. [`Applied::More`] if it must be proposed again.
    Clean,
}

/// A key of the source's index, as it is copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedRecord {
    /// Without its space.
    pub key: Bytes,
    /// With the source's body ids. `None`: the key was removed.
    pub value: Option<Bytes>,
}

/// What a partition knows about the latest move of a mailbox in which it took part. It is never removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Residence {
    /// That move.
    pub id: MoveId,
    /// The partition's part in it.
    pub state: ResidenceState,
}

/// Whether a partition serves a mailbox. Without a [`Residence`] it does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResidenceState {
    /// It serves the mailbox.
    Resident,
    /// It is the source, and has all of the mailbox.
    Leaving {
        /// Changes logged so far.
        changes: u64,
        /// Freezes with a lower number are over.
        attempt: u32,
        /// Whether commands are refused.
        is_frozen: bool,
    },
    /// It is the target. Its copy is inconsistent unless it is complete.
    Arriving {
        /// Where the next page starts.
        cursor: Bytes,
        /// Messages copied so far.
        messages: u64,
        /// Bytes of bodies copied so far, including deleted and quarantined mail.
        bytes: u64,
        /// Whether the copy equals the source as it was during a freeze.
        is_complete: bool,
    },
    /// The tombstone. Whatever the partition still has of the mailbox is being removed.
    Away {
        /// Where the mailbox was when this move ended.
        to: PartitionId,
    },
}

impl ResidenceState {
    /// Whether the partition has all of the mailbox and answers queries about it.
    pub fn is_readable(&self) -> bool {
        matches!(self, Self::Resident | Self::Leaving { .. })
    }
}

impl Op {
    /// The mailbox whose partition must apply this operation; `None` if it does not follow a move.
    pub fn mailbox(&self) -> Option<MailboxId> {
        match self {
            Self::WithUpload { op, .. } | Self::WithSharedBody { op, .. } | Self::BringBack(op) => {
                op.mailbox()
            }
            Self::CancelQueued { commit, .. } if commit.writes.is_empty() => None,
            Self::CommitRecords(commit) | Self::CancelQueued { commit, .. } => {
                mailbox_data::owner(&commit.space)
            }
            Self::OpenMailbox(mailbox)
            | Self::PurgeMailbox(mailbox)
            | Self::Unfiltered { mailbox, .. }
            | Self::Append { mailbox, .. }
            | Self::AppendMessages { mailbox, .. }
            | Self::CreateFolder { mailbox, .. }
            | Self::DeleteFolder { mailbox, .. }
            | Self::RenameFolder { mailbox, .. }
            | Self::Subscribe { mailbox, .. }
            | Self::StoreFlags { mailbox, .. }
            | Self::StoreFlagRanges { mailbox, .. }
            | Self::Copy { mailbox, .. }
            | Self::Expunge { mailbox, .. }
            | Self::RestoreFolder { mailbox, .. }
            | Self::RestoreMessage { mailbox, .. }
            | Self::RestoreMessages { mailbox, .. }
            | Self::ReclaimFolder { mailbox, .. }
            | Self::Undelete { mailbox, .. }
            | Self::DropDeleted { mailbox, .. }
            | Self::Quarantine { mailbox, .. }
            | Self::CountRecipients { mailbox, .. }
            | Self::TrackEmails { mailbox, .. } => Some(*mailbox),
            // No wildcard: a new operation that changes a mailbox must be listed above, or a move would miss its writes.
            Self::PutDomain(_)
            | Self::PutSigningDomain { .. }
            | Self::DeleteDomain(_)
            | Self::PutMailbox { .. }
            | Self::PutForwardingMailbox { .. }
            | Self::DeleteMailbox { .. }
            | Self::ForgetMailbox(_)
            | Self::PutList { .. }
            | Self::PutArchivedList { .. }
            | Self::DeleteList(_)
            | Self::RetireList { .. }
            | Self::ForgetRetiredList { .. }
            | Self::Found(_)
            | Self::ExpectAccounts(_)
            | Self::SetPassword { .. }
            | Self::RecordLogins(_)
            | Self::ChangeAcl { .. }
            | Self::ChangeSecurity { .. }
            | Self::SetMailSettings { .. }
            | Self::ChangeMove { .. }
            | Self::StepMove { .. }
            | Self::Enqueue(_)
            | Self::UpdateQueue { .. }
            | Self::WarnOfDelay { .. }
            | Self::PostponeQueued { .. }
            | Self::Chunk { .. }
            | Self::KeepUpload { .. }
            | Self::DropChunks(_)
            | Self::DropUploads(_)
            | Self::PostToList(_)
            | Self::ExpandPost { .. }
            | Self::DecidePost { .. }
            | Self::ChangeSubscriber { .. }
            | Self::ForgetList(_)
            | Self::OpenArchive(_)
            | Self::ArchivePost { .. }
            | Self::Greylist { .. }
            | Self::AddReport(_)
            | Self::DropReports => None,
        }
    }
}

impl crate::Query {
    /// The mailboxes whose partition must answer this query. A single quarantine state is that of one mailbox.
    pub fn mailboxes(&self) -> Vec<MailboxId> {
        use crate::QuarantineQuery;
        match self {
            Self::Folders(mailbox)
            | Self::Folder { mailbox, .. }
            | Self::FolderNumber { mailbox, .. }
            | Self::Select { mailbox, .. }
            | Self::SelectMarked { mailbox, .. }
            | Self::Changes { mailbox, .. }
            | Self::Messages { mailbox, .. }
            | Self::Deleted { mailbox, .. }
            | Self::Imported { mailbox, .. }
            | Self::SaveDates { mailbox, .. }
            | Self::MarkedDeleted { mailbox, .. }
            | Self::FolderCounts { mailbox, .. }
            | Self::Flags { mailbox, .. }
            | Self::Quarantine(
                QuarantineQuery::Message { mailbox, .. }
                | QuarantineQuery::States { from: mailbox, limit: 1 }
                | QuarantineQuery::Messages { mailbox: Some(mailbox), .. },
            ) => vec![*mailbox],
            Self::Usage(mailboxes) => mailboxes.clone(),
            Self::Records { space, .. } => mailbox_data::owner(space).into_iter().collect(),
            Self::Quarantine(
                QuarantineQuery::States { .. } | QuarantineQuery::Messages { mailbox: None, .. },
            )
            | Self::QueueDue { .. }
            | Self::QueueList { .. }
            | Self::QueueEntry(_)
            | Self::QueueCounts
            | Self::QueueFrom { .. }
            | Self::ListPosts(_)
            | Self::ListPost { .. }
            | Self::Subscribers(_)
            | Self::Subscriber { .. }
            | Self::Greylist { .. }
            | Self::Reports { .. } => Vec::new(),
        }
    }
}
