//! The interface to the replicated state machine. Commands and their responses are opaque bytes.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorumail_journal::Position;

/// Number of a Raft group. Group 0 is the directory, 1 to P are the partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct GroupId(pub u32);

/// Number of a mailnode, from 0 upwards.
pub type NodeId = u64;

/// A committed command on its way into the state machine.
#[derive(Debug, Clone)]
pub struct Committed {
    /// Raft log index.
    pub index: u64,
    /// The format level in force when it was appended: the same on all replicas, whenever they apply it.
    pub level: u32,
    /// The command, as proposed.
    pub command: Bytes,
    /// Where this replica's journal holds the record that carries the command.
    pub record: Position,
    /// Where in the record's payload the command starts.
    pub offset: u32,
}

/// Error of a state machine: the disk under its index failed or its data is damaged. The group stops on it.
#[derive(Debug, thiserror::Error)]
#[error("state machine of group {group}: {reason}")]
pub struct MachineError {
    /// The number of the group.
    pub group: u32,
    /// The cause, as text.
    pub reason: String,
}

/// The state machine of all groups of a node. All calls may block on disk and are made off the async threads.
pub trait StateMachine: Send + Sync + 'static {
    /// The `position` of the last batch or snapshot of the group that has survived a restart; `None` for an empty
    /// group. After a crash it may precede batches that were applied since the last checkpoint; those are applied again
    /// from the log.
    fn position(&self, group: GroupId) -> Result<Option<Vec<u8>>, MachineError>;

    /// Applies commands in order, together with `position`, atomically for readers; returns one reply per command. A
    /// batch may be empty (only the position moves).
    ///
    /// A panic stops the group at the command that causes it. It must leave the state as it was before the batch; if it
    /// has moved the position, the node stops instead.
    fn apply(
        &self,
        group: GroupId,
        batch: Vec<Committed>,
        position: &[u8],
    ) -> Result<Vec<Bytes>, MachineError>;

    /// What a command does, without any mail content, for an administrator who decides whether to skip it.
    fn describe(&self, command: &Bytes) -> String {
        format!("a command of {} bytes", command.len())
    }

    /// Answers a query from this replica's state.
    fn query(&self, group: GroupId, query: Bytes) -> Bytes;

    /// Takes a query that may wait for something other than the disk, instead of [`StateMachine::query`], so that it
    /// occupies none of the threads for queries. Called on an async thread, and must not block.
    fn slow_query(&self, _group: GroupId, _query: &Bytes) -> Option<BoxFuture<'static, Bytes>> {
        None
    }

    /// Reads of the local disk that have failed since the start. A query during which this grows is repeated on another
    /// replica. Must not block.
    fn failed_reads(&self) -> u64 {
        0
    }

    /// Whether the state on this node is known to be corrupt, so that peers must not rely on it. Must not block.
    fn is_damaged(&self) -> bool {
        false
    }

    /// A consistent view of the group's state, with message bodies, as a stream of chunks of about 1 MiB at most (one
    /// larger body may make a larger chunk).
    fn snapshot(&self, group: GroupId) -> Result<Box<dyn SnapshotReader>, MachineError>;

    /// Starts to replace the group's state by a snapshot; nothing changes until [`SnapshotWriter::finish`].
    fn install(&self, group: GroupId) -> Result<Box<dyn SnapshotWriter>, MachineError>;

    /// Deletes the group's state, durably; there may be none. Called before an empty replica is created, and after one
    /// was removed.
    fn remove(&self, group: GroupId) -> Result<(), MachineError>;

    /// Records that this node may hold data of a format level from now on, so that a program without support for it
    /// refuses to start on this disk. Durable on return; called before any data of the level is written.
    fn reach_level(&self, level: u32) -> Result<(), MachineError>;

    /// The body of the command at a log index, for another replica whose copy is corrupt; `None` if this one has no
    /// such body. It must not ask other replicas: two that have both lost the body would ask each other forever.
    fn body(&self, group: GroupId, index: u64) -> Result<Option<Bytes>, MachineError>;

    /// The same for a command that this replica has in its log and has not applied. It may never be committed, so
    /// return a body only at a format `level` at which the other replica checks its hash.
    fn unapplied_body(&self, _level: u32, _command: &Bytes) -> Option<Bytes> {
        None
    }

    /// Makes everything applied so far durable, so that the log before it is no longer needed for recovery.
    fn checkpoint(&self) -> Result<(), MachineError>;
}

/// A snapshot being read.
pub trait SnapshotReader: Send {
    /// The `position` that was stored with this state.
    fn position(&self) -> &[u8];
    /// The next chunk; `None` at the end.
    fn next_chunk(&mut self) -> Result<Option<Bytes>, MachineError>;

    /// Names bodies of the next chunks for the receiver's [`BodyClaimer`], if that is due. Called before each chunk.
    fn next_offer(&mut self) -> Result<Option<Bytes>, MachineError> {
        Ok(None)
    }

    /// Takes the answer to the last offer, if there is one, and returns the bytes that the chunks will skip.
    fn accept(&mut self, _answer: &[u8]) -> u64 {
        0
    }
}

/// A snapshot being installed. Dropped before `finish`, it leaves the state as it was.
pub trait SnapshotWriter: Send {
    /// Writes the next chunk, exactly as the reader returned it.
    fn write(&mut self, chunk: Bytes) -> Result<(), MachineError>;
    /// Replaces the group's state, durably, together with `position`.
    fn finish(self: Box<Self>, position: &[u8]) -> Result<(), MachineError>;

    /// What answers the offers of this snapshot while its chunks are written; `None` if it needs every body.
    fn claimer(&self) -> Option<Arc<dyn BodyClaimer>> {
        None
    }
}

/// Finds the bodies that the receiver of a snapshot has already. It may outlive its [`SnapshotWriter`].
pub trait BodyClaimer: Send + Sync {
    /// Answers an [offer](SnapshotReader::next_offer), and keeps the claimed bodies until the installation ends.
    fn claim(&self, offer: &[u8]) -> Result<Bytes, MachineError>;
}
