//! The commands that identify a history and its message bodies. They need [`HISTORY_LEVEL`](crate::HISTORY_LEVEL).
//! ADR 53.

use quorumail_message::Address;
use serde::{Deserialize, Serialize};

use crate::{BodyId, Founding, MailboxId};

/// Most bodies in one [`HistoryStep::HashBodies`].
pub const MAX_HASHED_BODIES: usize = 1024;
/// Most accounts in one [`HistoryStep::ReserveIds`].
pub const MAX_RESERVED_IDS: usize = 1024;

/// The first 16 bytes of the BLAKE3 hash of a body that has no parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BodyHash(pub [u8; 16]);

/// A body and its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HashedBody {
    /// The body.
    pub id: BodyId,
    /// The hash of its bytes.
    pub hash: BodyHash,
}

/// The id that a mailbox had in a lost cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReservedId {
    /// The mailbox's address.
    pub address: Address,
    /// Its id.
    pub id: MailboxId,
}

/// What [`Operation::History`](crate::Operation::History) does. Each step may be repeated or arrive late.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryStep {
    /// Any group: marks the log position at which copies are compared. It changes no mail.
    Mark {
        /// Chosen by the verification that waits for it.
        id: u128,
    },
    /// Records the hashes of bodies that were stored without one. An existing hash is never replaced.
    HashBodies {
        /// At most [`MAX_HASHED_BODIES`].
        bodies: Vec<HashedBody>,
    },
    /// Any group: enters the generation of a new history, before its takeover or after its fork.
    Begin {
        /// The identity of the new history.
        successor: Founding,
        /// Unique among the histories in the repository. It decides how many identifiers are skipped.
        generation: u32,
        /// Whether another history has continued the same predecessor, so that a seal proves nothing.
        has_sibling: bool,
        /// Whether the predecessor may still run, and send the mail that is not due yet.
        holds_queue: bool,
    },
    /// The directory: gives a running cluster a new identity, because its log does not continue what it has shipped.
    Fork {
        /// Nothing changes unless this is the current identity.
        predecessor: Founding,
        /// The new identity.
        successor: Founding,
        /// As in [`HistoryStep::Begin`].
        generation: u32,
        /// The last log index of the directory that both histories have.
        cut: u64,
    },
    /// After a fork: invalidates the identifiers that clients know of a mailbox.
    /// [`Applied::More`](crate::Applied::More) if it must be proposed again.
    Renew {
        /// The mailbox, which may be deleted.
        mailbox: MailboxId,
        /// The identity of the new history.
        successor: Founding,
        /// The number of generations to skip.
        generations: u32,
    },
    /// The directory: all mailboxes have been renewed.
    Renewed {
        /// The identity of the new history.
        successor: Founding,
    },
    /// The directory: the next mailbox that is created at each address gets this id. An id that the cluster has already
    /// given out or skipped is ignored.
    ReserveIds {
        /// At most [`MAX_RESERVED_IDS`], in ascending order of ids.
        accounts: Vec<ReservedId>,
    },
}
