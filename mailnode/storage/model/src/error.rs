//! Failures to read or write stored state. A refused command is not an error: see [`Refusal`](crate::Refusal).

use crate::CommandError;

/// The index failed or its data is damaged. The group must stop: applying on would make replicas differ.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The index (fjall) failed, as a rule because the disk did.
    #[cfg(feature = "index")]
    #[error("the index failed: {0}")]
    Index(#[from] fjall::Error),
    /// A value of the index or a chunk of a snapshot cannot be read.
    #[error("damaged data: {0}")]
    Damaged(&'static str),
    /// Written by a later version.
    #[error("the state has format {found}, this version understands {known}; run the version that wrote it")]
    Format {
        /// What the data says.
        found: u32,
        /// What this version writes.
        known: u32,
    },
    /// A backup of a later version holds what this one would lose.
    #[error(
        "the state has records of kind {0}, which this version does not know; use the version that wrote them, or a later one"
    )]
    UnknownKind(u8),
    /// A command of a later version was committed: this node must be upgraded before it can go on.
    #[error("a committed command cannot be applied: {0}")]
    Command(#[from] CommandError),
    /// A message body could not be read or kept.
    #[error("a message body could not be read or kept: {0}")]
    Bodies(String),
    /// A store of before a simulated crash was used after it.
    #[cfg(feature = "simulation")]
    #[error("the index has crashed; open the store again")]
    Crashed,
}

impl StoreError {
    /// Whether what is on disk is not what was written there. A disk that fails, a directory in use and another
    /// version's data are not: trying again, or another program, may help then.
    pub fn is_damage(&self) -> bool {
        match self {
            #[cfg(feature = "index")]
            Self::Index(fjall::Error::Io(error)) => is_damaged_file(error),
            // A seek to the trailer of a truncated table is invalid input.
            #[cfg(feature = "index")]
            Self::Index(fjall::Error::Storage(fjall::LsmError::Io(error))) => {
                is_damaged_file(error) || error.kind() == std::io::ErrorKind::InvalidInput
            }
            #[cfg(feature = "index")]
            Self::Index(error) => !matches!(
                error,
                fjall::Error::Locked | fjall::Error::InvalidVersion(Some(_)) | fjall::Error::Poisoned
            ),
            other => matches!(other, Self::Damaged(_)),
        }
    }
}

/// Whether a file is missing, is shorter than it says, or exists although nothing refers to it.
#[cfg(feature = "index")]
fn is_damaged_file(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{AlreadyExists, InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), NotFound | UnexpectedEof | InvalidData | AlreadyExists)
}
