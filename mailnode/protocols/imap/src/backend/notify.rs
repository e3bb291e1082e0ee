//! The backend of NOTIFY (RFC 5465). The session derives the events by comparing snapshots.

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::{Failure, Folder};

/// A folder that the user may list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedFolder {
    /// The folder and its counters.
    pub folder: Folder,
    /// Whether it is in the user's own mailbox.
    pub personal: bool,
    /// Whether the user may read its messages. If not, the counters must not be reported.
    pub readable: bool,
}

/// Everything that NOTIFY reports changes of.
pub struct Snapshot {
    /// By folder id.
    pub folders: BTreeMap<u64, WatchedFolder>,
    /// The version of each metadata entry that the user may read, by folder id (`None`: the server) and entry name.
    pub metadata: BTreeMap<(Option<u64>, String), u64>,
    /// Signals when this snapshot may be out of date.
    pub watch: Box<dyn Watch>,
}

/// Takes snapshots.
#[async_trait]
pub trait Notifications: Send + Sync {
    /// The current state. `known` has the folder ids of the previous snapshot. Metadata is read only if asked for.
    async fn snapshot(&self, known: &[u64], with_metadata: bool) -> Result<Snapshot, Failure>;
}

/// Waits for changes.
#[async_trait]
pub trait Watch: Send + Sync {
    /// Returns when something may have changed since the snapshot was taken. Cancel safe.
    async fn changed(&mut self);
}
