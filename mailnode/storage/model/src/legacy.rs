//! The positional encoding (postcard) of commands and directory records, used below [`TAGGED_LEVEL`].
//!
//! Journals, snapshots, backups and archives hold these bytes for years, so the layout is frozen. It is the order of
//! the fields and variants that the `serde` derives of the model's types see. A field added later is `#[serde(skip)]`:
//! it is not written here, and it has its default value in everything read here.
//!
//! [`TAGGED_LEVEL`]: crate::TAGGED_LEVEL

use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use crate::{Command, CommandError, CommandId, Op, Timestamp};

/// The last version of the positional encoding of commands.
///
/// Only the operations that this version introduced are written with it. They are proposed from format level 2 on, or
/// to a new cluster, so a node that knows only level 1 never receives one.
pub const COMMAND_FORMAT: u8 = 8;
/// The version written for all other operations.
const COMMON_FORMAT: u8 = 7;
/// The versions that are read. Each one appended variants to [`Op`].
pub(crate) const COMMAND_FORMATS: RangeInclusive<u8> = 2..=COMMAND_FORMAT;
/// From this version on, commands that delete mail keep it for a grace period. Older ones replay as they first applied.
pub(crate) const KEEPS_DELETED: u8 = 4;

/// The version that a command with this operation is written with.
pub(crate) fn command_format(op: &Op) -> u8 {
    match op {
        Op::WithUpload { op, .. } => command_format(op),
        Op::Found(_)
        | Op::PutForwardingMailbox { .. }
        | Op::RestoreMessages { .. }
        | Op::ReclaimFolder { .. }
        | Op::BringBack(_)
        | Op::ExpectAccounts(_)
        | Op::RetireList { .. }
        | Op::ForgetRetiredList { .. } => COMMAND_FORMAT,
        _ => COMMON_FORMAT,
    }
}

/// Encodes everything of a command except its body.
pub(crate) fn encode_head(command: &Command) -> Vec<u8> {
    encode(&(command.id, command.at, &command.op))
}

/// Reads what [`encode_head`] wrote.
pub(crate) fn decode_head(head: &[u8], body: Bytes) -> Result<Command, CommandError> {
    let (id, at, op): (CommandId, Timestamp, Op) = decode(head)?;
    Ok(Command { id, at, op, body })
}

/// Encodes a directory record.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("the model holds no type that postcard refuses")
}

/// Reads what [`encode`] wrote.
///
/// # Errors
/// [`CommandError::Malformed`] for other bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CommandError> {
    postcard::from_bytes(bytes).map_err(|_| CommandError::Malformed)
}
