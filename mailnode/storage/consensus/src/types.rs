//! The types that openraft is parameterised with. They stay inside this crate.

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std;

use crate::cluster::layout::GrowthMark;

/// What a log entry carries besides memberships.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Command {
    /// A command as proposed. Its content is opaque, so only its size is ever printed.
    Normal(Bytes),
    /// Raises the group to a format level from this entry on.
    Level(u32),
    /// A step in adding partitions; only in the directory's log.
    Growth(GrowthMark),
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Normal(bytes) => write!(f, "Command({} bytes)", bytes.len()),
            Command::Level(level) => write!(f, "Level({level})"),
            Command::Growth(mark) => write!(f, "Growth({mark:?})"),
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Normal(bytes) => write!(f, "{} bytes", bytes.len()),
            Command::Level(level) => write!(f, "format level {level}"),
            Command::Growth(mark) => write!(f, "growth mark {mark:?}"),
        }
    }
}

openraft::declare_raft_types!(
    /// One leader per term; nodes are only ids (addresses come from the configuration); responses are bytes, or
    /// `None` from a replica that has stopped applying.
    pub(crate) TypeConfig:
        D = Command,
        R = Option<Bytes>,
        NodeId = u64,
        Node = openraft::EmptyNode,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Runtime,
);

pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type Payload = openraft::EntryPayload<Command, Membership>;
pub(crate) type Membership = openraft::Membership<u64, openraft::EmptyNode>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub(crate) type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;
pub(crate) type RpcError = openraft::errors::RPCError<TypeConfig>;
pub(crate) type Unreachable = openraft::errors::Unreachable<TypeConfig>;

/// An id that no node has.
pub(crate) const NO_NODE: u64 = u64::MAX;

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// Term of the leader that proposed the entry.
pub(crate) fn term_of(id: &LogId) -> u64 {
    id.leader_id.term
}

/// Size of the command in an entry, in bytes.
pub(crate) fn command_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(Command::Normal(command)) => command.len(),
        Payload::Normal(Command::Level(_) | Command::Growth(_)) | Payload::Blank | Payload::Membership(_) => {
            0
        }
    }
}
