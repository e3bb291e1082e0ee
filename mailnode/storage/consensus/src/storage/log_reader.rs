//! Reads single commands from the logs without Raft, for a salvage or a repair.

use std::{io, ops::Range};

use bytes::Bytes;
use quorumail_journal::{Journal, Position};

use crate::machine::GroupId;
use crate::storage::open::RecoveredLog;
use crate::storage::record;
use crate::types::{Command, Payload};

impl RecoveredLog {
    /// The groups that have a log, each with the indexes of its entries. The last ones may not be committed.
    pub fn entry_ranges(&self) -> impl Iterator<Item = (GroupId, Range<u64>)> {
        let logs = self.groups.iter().filter(|(_, contents)| contents.last().is_some());
        logs.map(|(group, contents)| (*group, contents.first..contents.next()))
    }

    /// The command of an entry with its record. `None` for an entry of Raft itself, and for one that an administrator
    /// has skipped. Blocking.
    ///
    /// # Errors
    /// If the record cannot be read.
    pub fn read_command(
        &self,
        journal: &Journal,
        group: GroupId,
        index: u64,
    ) -> io::Result<Option<(Bytes, Position)>> {
        let contents = self.groups.get(&group).filter(|contents| !contents.skips.contains_key(&index));
        let Some((_, position)) = contents.and_then(|contents| contents.entry(index)) else {
            return Ok(None);
        };
        Ok(command_at(journal, position)?.map(|command| (command, position)))
    }
}

/// The command of the entry in a record; `None` for an entry of Raft itself. Blocking.
pub(crate) fn command_at(journal: &Journal, record: Position) -> io::Result<Option<Bytes>> {
    let payload = journal.read(record).map_err(io::Error::other)?;
    Ok(match record::decode_entry(&payload).map_err(io::Error::other)?.payload {
        Payload::Normal(Command::Normal(command)) => Some(command),
        _ => None,
    })
}
