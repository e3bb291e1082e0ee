//! Identifiers and other small values that the mailnodes and the operator share.
//!
//! Most crates depend on this one, so it holds only what rarely changes. Records, commands and their encodings are in
//! `quorumail-model`. These values are stored: see `docs/reference/formats.md` before changing one.

mod causes;
mod dkim;
mod endpoint;
mod flags;
mod ids;
mod list_part;
mod revision;
mod rights;
pub mod size;
pub mod support;

pub use causes::{
    AccountHold, AdminRefusal, AttemptFailure, HoldCause, HoldReason, LastingLoss, NotReady, ProblemKind,
    Recall, RuleHold, WaitReason,
};
pub use dkim::{DkimAlgorithm, DkimKey};
pub use endpoint::{Endpoint, Provider};
pub use flags::{Flag, Flags};
pub use ids::{
    BodyId, CommandId, FolderId, Founding, ListId, MailboxId, ModSeq, MoveId, PartitionId, QueueId,
    Timestamp, Uid, UidValidity, UploadId,
};
pub use list_part::ListPart;
pub use revision::Revision;
pub use rights::{Rights, UnknownRight};

/// Most shares of one mailbox.
pub const MAX_SHARES: usize = 2000;
/// Longest JSON of the Kubernetes resources in a backup, in bytes.
pub const MAX_BACKUP_RESOURCES_BYTES: usize = 64 << 20;
/// The recipients per hour of a mailbox that is exempt from the cluster's sending limit.
pub const UNLIMITED_RECIPIENTS: u32 = u32::MAX;
