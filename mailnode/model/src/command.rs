//! Commands: the entries of a replicated log, and their encoding.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{CommandId, Op, Timestamp};

/// The newest version of the encoding; the first byte of every command is the one that brought its kind. Whatever changes what
/// the bytes of a command mean, a new kind in [`Op`] as well, needs another one, of a higher format level: a replica that
/// knows the format but not the kind would refuse what others apply.
pub const COMMAND_FORMAT: u8 = 8;
/// That of all kinds but those that [`Op::is_newest`] names, so that a cluster which has its directory never sees the newest before
/// all its nodes know it: a cluster is founded, and told to expect accounts, before it has anything else, and the others are proposed
/// only at the format levels of `FORWARDING_LEVEL`, `RESTORING_LEVEL` and `RETIRING_LEVEL`.
const COMMON_FORMAT: u8 = 7;
/// The oldest version that is still read: backups and their archives hold commands for years. Versions 3 to 8 have more
/// kinds.
const OLDEST_COMMAND: u8 = 2;
/// From this version on, commands that delete mail keep it for a time. What an older archive holds is applied as it was
/// when it was written.
const KEEPS_DELETED: u8 = 4;

/// A command as it is proposed. Encoded as: format byte, length of the head (u32, little endian), head (postcard),
/// body bytes. The body comes last, so that a replica can keep it where the log record lies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// Applied once, however often it is proposed within the window that the store remembers.
    pub id: CommandId,
    /// The proposer's clock.
    pub at: Timestamp,
    /// What to do.
    pub op: Op,
    /// The message, for the operations that carry one; empty otherwise.
    pub body: Bytes,
}

/// Why bytes are no command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Written by a later version.
    #[error("command format {0} is not known to this version, which knows format {COMMAND_FORMAT}")]
    Format(u8),
    /// Cut off or damaged.
    #[error("a command cannot be decoded")]
    Malformed,
}

#[derive(Serialize)]
struct HeadRef<'a>(CommandId, Timestamp, &'a Op);
#[derive(Deserialize)]
struct Head(CommandId, Timestamp, Op);

impl Command {
    /// The bytes to propose.
    pub fn encode(&self) -> Bytes {
        let head = postcard::to_stdvec(&HeadRef(self.id, self.at, &self.op))
            .expect("a command head always encodes: it holds no type that postcard refuses");
        let mut out = Vec::with_capacity(5 + head.len() + self.body.len());
        out.push(if self.op.is_newest() { COMMAND_FORMAT } else { COMMON_FORMAT });
        out.extend_from_slice(
            &(u32::try_from(head.len()).expect("a command head is far below 4 GiB")).to_le_bytes(),
        );
        out.extend_from_slice(&head);
        out.extend_from_slice(&self.body);
        out.into()
    }

    /// Whether the encoded command keeps the mail that it deletes.
    pub fn keeps_deleted(bytes: &Bytes) -> bool {
        bytes.first().is_some_and(|format| *format >= KEEPS_DELETED)
    }

    /// Reads what [`Command::encode`] wrote. The body is a slice of `bytes`: it starts at `bytes.len() - body.len()`.
    pub fn decode(bytes: &Bytes) -> Result<Self, CommandError> {
        let format = *bytes.first().ok_or(CommandError::Malformed)?;
        if !(OLDEST_COMMAND..=COMMAND_FORMAT).contains(&format) {
            return Err(CommandError::Format(format));
        }
        let len = bytes.get(1..5).ok_or(CommandError::Malformed)?;
        let len = u32::from_le_bytes(len.try_into().map_err(|_| CommandError::Malformed)?) as usize;
        let end = 5usize.checked_add(len).ok_or(CommandError::Malformed)?;
        let head = bytes.get(5..end).ok_or(CommandError::Malformed)?;
        let Head(id, at, op) = postcard::from_bytes(head).map_err(|_| CommandError::Malformed)?;
        Ok(Self { id, at, op, body: bytes.slice(end..) })
    }
}
