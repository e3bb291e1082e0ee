//! Copies of a whole group: Raft snapshots, the pairs and bodies of a backup, and the logical export.

pub(crate) mod backup;
pub(crate) mod backup_moves;
pub(crate) mod backup_selection;
pub(crate) mod claims;
pub(crate) mod export;
pub(crate) mod offers;
pub(crate) mod snapshot;
