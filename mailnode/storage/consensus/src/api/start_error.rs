//! The reasons for which a node refuses to start.

use crate::cluster::level::LevelError;
use crate::machine::MachineError;

/// Why consensus could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// This disk holds data of a format level that this program does not support.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// The settings contradict each other.
    #[error("invalid consensus settings: {0}")]
    Config(String),
    /// The state machine cannot report its position.
    #[error(transparent)]
    Machine(#[from] MachineError),
    /// The state machine has lost checkpointed state, and the log that could rebuild it has been purged.
    #[error(
        "group {group} lost state that was safe on this disk (it has applied {applied} entries, but the log starts after \
         {purged}); if other replicas have this node's mail, remove this node's whole data directory and start it \
         again to rebuild it from them; otherwise restore a backup"
    )]
    Lost {
        /// The number of the group.
        group: u32,
        /// Index of the last entry that the state machine has.
        applied: u64,
        /// Index of the last entry that the log has purged.
        purged: u64,
    },
    /// The log and the state machine of a group are inconsistent, or cannot be read.
    #[error("failed to start group {group}: {reason}")]
    Group {
        /// The number of the group.
        group: u32,
        /// The cause, as text.
        reason: String,
    },
}
