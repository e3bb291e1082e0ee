//! Deliberate faults that the simulation must detect. They test the simulation, not the journal.
//!
//! Without the feature `simulation` there is no switch: [`is`] is a constant, and the compiler removes the faults. With
//! it, no fault is active until `switch` is called. Higher crates inject faults too; the switch is here because all of
//! them depend on this crate.

#[cfg(feature = "simulation")]
use std::cell::Cell;

/// A fault that can be injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutation {
    /// Appends are acknowledged before the sync.
    AcknowledgeBeforeSync,
    /// The last entry of every log is forgotten when the node starts.
    ForgetLastEntryAtStart,
    /// A vote is given before it is on disk.
    VoteBeforeSync,
    /// A repeated command takes effect again.
    ForgetCommandIds,
    /// A leader serves reads without confirming that it is still the leader.
    ReadWithoutMajority,
    /// A replica that has lost its disk votes at once.
    VoteOnEmptyDisk,
    /// A replica that has lost its disk accepts entries from any leader, deposed ones as well.
    FollowOnEmptyDisk,
    /// A command is applied before this node's own disk has it.
    ApplyBeforeDurable,
    /// Has no effect: the Raft library cannot resume leadership in an old term.
    LeadAgainAfterCrash,
    /// A truncation of the log is not recorded.
    ForgetTruncation,
    /// The log is purged before the state machine is durable.
    PurgeBeforeCheckpoint,
    /// A segment is recycled before the new locations of its bodies are durable.
    RecycleBeforeCheckpoint,
    /// The scrubber reports a corrupt record as intact.
    CallRotGood,
    /// A partition accepts commands for a mailbox that has moved away.
    AcceptAfterMove,
    /// The source of a move does not log the keys that change while they are copied.
    ForgetChangesDuringMove,
}

#[cfg(feature = "simulation")]
impl Mutation {
    /// All of them.
    pub const ALL: [Mutation; 15] = [
        Mutation::AcknowledgeBeforeSync,
        Mutation::ForgetLastEntryAtStart,
        Mutation::VoteBeforeSync,
        Mutation::ForgetCommandIds,
        Mutation::ReadWithoutMajority,
        Mutation::VoteOnEmptyDisk,
        Mutation::FollowOnEmptyDisk,
        Mutation::ApplyBeforeDurable,
        Mutation::LeadAgainAfterCrash,
        Mutation::ForgetTruncation,
        Mutation::PurgeBeforeCheckpoint,
        Mutation::RecycleBeforeCheckpoint,
        Mutation::CallRotGood,
        Mutation::AcceptAfterMove,
        Mutation::ForgetChangesDuringMove,
    ];
}

#[cfg(feature = "simulation")]
thread_local! {
    static ACTIVE: Cell<Option<Mutation>> = const { Cell::new(None) };
    static ACTIVE_MEMORY: Cell<&'static [MemoryMutation]> = const { Cell::new(&[]) };
    static ACTIVE_READ: Cell<Option<ReadMutation>> = const { Cell::new(None) };
}

/// Activates a fault on this thread in place of any other; `None` turns faults off.
#[cfg(feature = "simulation")]
pub fn switch(mutation: Option<Mutation>) {
    ACTIVE.set(mutation);
}

/// Whether the fault is active on this thread.
#[cfg(feature = "simulation")]
pub fn is(mutation: Mutation) -> bool {
    ACTIVE.get() == Some(mutation)
}

/// Always false: a build without the feature injects no faults.
#[cfg(not(feature = "simulation"))]
pub const fn is(_: Mutation) -> bool {
    false
}

/// A condition that is left out when two replicas confirm a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadMutation {
    /// The reader has not applied its own log.
    IgnoreOwnLog,
    /// The reader has not applied as far as the other log reaches.
    IgnorePeerLog,
    /// The two replicas are not a majority of the voters.
    AcceptMinority,
    /// One of them has lost its disk.
    AcceptEmptyDisk,
}

#[cfg(feature = "simulation")]
impl ReadMutation {
    /// All of them.
    pub const ALL: &[ReadMutation] = &[
        ReadMutation::IgnoreOwnLog,
        ReadMutation::IgnorePeerLog,
        ReadMutation::AcceptMinority,
        ReadMutation::AcceptEmptyDisk,
    ];
}

/// Like [`switch`].
#[cfg(feature = "simulation")]
pub fn switch_read(mutation: Option<ReadMutation>) {
    ACTIVE_READ.set(mutation);
}

/// Whether the condition is left out on this thread.
#[cfg(feature = "simulation")]
pub fn is_read(mutation: ReadMutation) -> bool {
    ACTIVE_READ.get() == Some(mutation)
}

/// Always false, like [`is`].
#[cfg(not(feature = "simulation"))]
pub const fn is_read(_: ReadMutation) -> bool {
    false
}

/// A defence against disks that lose synced data that is left out. Version 0.5.0 has none of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemoryMutation {
    /// A replica votes although it has evidence of a loss.
    TrustOwnDisk,
    /// Replicas with different histories replicate to each other.
    IgnoreForks,
}

/// Like [`switch`], for any number of them.
#[cfg(feature = "simulation")]
pub fn switch_memory(mutations: &'static [MemoryMutation]) {
    ACTIVE_MEMORY.set(mutations);
}

/// Whether the defence is left out on this thread.
#[cfg(feature = "simulation")]
pub fn is_memory(mutation: MemoryMutation) -> bool {
    ACTIVE_MEMORY.get().contains(&mutation)
}

/// Always false, like [`is`].
#[cfg(not(feature = "simulation"))]
pub const fn is_memory(_: MemoryMutation) -> bool {
    false
}
