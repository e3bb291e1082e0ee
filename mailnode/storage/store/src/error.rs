//! The two ways in which applying a command can end early: a refusal or a local failure.

use crate::{CommandError, Refusal, StoreError};

/// Why applying one command ended early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// Deterministic; answered and remembered.
    Refused(Refusal),
    /// Local to this node.
    Failed(StoreError),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Self::Failed(error)
    }
}

impl From<CommandError> for Stop {
    fn from(error: CommandError) -> Self {
        Self::Failed(error.into())
    }
}
