//! What the server must do after a disk has lost acknowledged entries. ADR 74.

use futures::future::BoxFuture;
use quorumail_journal::NoteWrite;

use crate::api::node::Consensus;
use crate::machine::GroupId;
use crate::witness::fork;

impl Consensus {
    /// Whether this process has found that its disk has lost synced data, or has continued an unfinished refill.
    pub fn has_lost_writes(&self) -> bool {
        self.0.core.memory.state.lock().doubted.is_some()
    }

    /// Whether some replica has not rejoined its group since this node's disk lost data. The peer that has what it
    /// lacks may be down meanwhile.
    pub fn is_in_doubt(&self) -> bool {
        self.0.core.groups().iter().any(|group| group.log.is_in_doubt())
    }

    /// The groups whose majority has gone on without entries that this node has committed. Its replicas of them keep
    /// what they have, and take no further part.
    pub fn abandoned_groups(&self) -> Vec<GroupId> {
        fork::abandoned(&self.0.core)
    }

    /// Whether a group has continued with the most recent log of all, although a majority of its disks had lost data.
    /// It may lack acknowledged entries, so identifiers that clients know must be renewed. This outlasts restarts.
    pub fn needs_renewal(&self) -> bool {
        self.0.core.memory.state.lock().doubt.needs_renewal
    }

    /// Durably ends [`Consensus::needs_renewal`].
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub fn confirm_renewal(&self) -> BoxFuture<'_, std::io::Result<()>> {
        let core = &self.0.core;
        core.memory.state.lock().doubt.needs_renewal = false;
        Box::pin(core.memory.save(&core.journal, NoteWrite::Unsynced))
    }
}
