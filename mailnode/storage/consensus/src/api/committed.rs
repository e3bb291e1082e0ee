//! Read access to a group's committed log, for the continuous archive of backups.

use std::ops::Range;

use bytes::Bytes;

use crate::api::node::Consensus;
use crate::machine::GroupId;
use crate::types::{Command, Payload};

/// The most entries in one read.
const READ_ENTRIES: u64 = 4096;

/// A contiguous range of a group's log, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedLog {
    /// The log indexes that it covers; empty if nothing more is committed and applied here. The range includes the
    /// engine's own entries, which carry no command.
    pub covers: Range<u64>,
    /// Log index and command, as proposed.
    pub commands: Vec<(u64, Bytes)>,
}

/// Why a range of the log cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommittedError {
    /// There is no replica here.
    #[error("this node holds no replica of group {0}")]
    NotHeld(u32),
    /// The entry has been purged: only a new backup closes the gap.
    #[error("entry {asked} was requested, but the log of group {group} starts at {begins} on this node")]
    Purged {
        /// The number of the group.
        group: u32,
        /// The requested log index.
        asked: u64,
        /// The first log index that is still available.
        begins: u64,
    },
    /// Reading the journal failed.
    #[error("the log of group {group} cannot be read: {reason}")]
    Unreadable {
        /// The number of the group.
        group: u32,
        /// The cause, as text.
        reason: String,
    },
}

impl Consensus {
    /// The log of a group from an entry on, as far as it is committed and applied here: at least one entry when there
    /// is one, at most about `max_bytes` of commands.
    ///
    /// # Errors
    /// When the entries have been purged or cannot be read.
    pub async fn committed(
        &self,
        group: GroupId,
        from: u64,
        max_bytes: u64,
    ) -> Result<CommittedLog, CommittedError> {
        let held = self.0.core.group(group).ok_or(CommittedError::NotHeld(group.0))?;
        let applied = held.applied.borrow().last.map_or(0, |id| id.index + 1);
        let begins = held.log.first();
        if from < begins {
            return Err(CommittedError::Purged { group: group.0, asked: from, begins });
        }
        let unreadable =
            |error: std::io::Error| CommittedError::Unreadable { group: group.0, reason: error.to_string() };
        let entries = held.log.read(from, applied, READ_ENTRIES, max_bytes).await.map_err(unreadable)?;
        let next = entries.last().map_or(from, |entry| entry.log_id.index + 1);
        let command = |entry: crate::types::Entry| match entry.payload {
            Payload::Normal(Command::Normal(command)) => Some((entry.log_id.index, command)),
            Payload::Normal(Command::Level(_) | Command::Growth(_))
            | Payload::Blank
            | Payload::Membership(_) => None,
        };
        Ok(CommittedLog { covers: from..next, commands: entries.into_iter().filter_map(command).collect() })
    }

    /// Retains the log of a group from this entry on, beyond the usual retention but within
    /// [`Config::wanted_log`](crate::Config::wanted_log). `None` restores the usual retention. The request does not
    /// survive a restart, and is ignored while the disk is too full for commands.
    pub fn want_log(&self, group: GroupId, from: Option<u64>) {
        self.0.checkpointer.wanted.set(group, from);
    }
}
