//! Commands: the entries of a replicated log, and the frame that both of their encodings share.

use bytes::Bytes;

use crate::{
    COMMAND_FORMAT, COMPRESSION_LEVEL, CommandId, KNOWN_LEVELS, Op, TAGGED_LEVEL, Timestamp, compression,
    legacy, tagged,
};

/// The first byte of a command with tagged fields at [`TAGGED_LEVEL`]. Each later level has the next byte.
pub const TAGGED_COMMAND_FORMAT: u8 = 16;
const NEWEST_FORMAT: u8 = TAGGED_COMMAND_FORMAT + (*KNOWN_LEVELS.end() - TAGGED_LEVEL) as u8;
/// Bytes before the head: the format and the length of the head.
pub(crate) const PREFIX_BYTES: usize = 5;

/// A command as it is proposed. Encoded as: format byte, length of the head (u32, little endian), head, body. The head
/// is [`tagged`] or [`legacy`]. The body comes last, so that a replica can leave it in the log record.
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

/// Why a command, or a record that a command carried, cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Written by a later version.
    #[error(
        "command format {0} is not supported by this version, which reads up to format {COMMAND_FORMAT} and formats \
         {TAGGED_COMMAND_FORMAT} to {NEWEST_FORMAT}"
    )]
    Format(u8),
    /// Truncated or corrupt.
    #[error("a command cannot be decoded")]
    Malformed,
    /// An operation or an enum value that a later version introduced. Unlike an unknown field, it cannot be ignored.
    #[error("variant {number} of {of} is not supported by this version; upgrade Quorumail")]
    UnknownVariant {
        /// Name of the enum.
        of: &'static str,
        /// Number of the variant.
        number: u64,
    },
}

impl Command {
    /// The bytes to propose in the positional encoding, which every level accepts. Prefer [`Command::encode_at`].
    pub fn encode(&self) -> Bytes {
        frame(legacy::command_format(&self.op), &legacy::encode_head(self), &self.body)
    }

    /// The bytes to propose to a cluster that is at this format level.
    pub fn encode_at(&self, level: u32) -> Bytes {
        if level < TAGGED_LEVEL {
            return self.encode();
        }
        frame(tagged_format(level), &tagged::encode_head(self), &self.body)
    }

    /// Like [`Command::encode_at`], with an [extension](tagged::Lossless::extension) of the mailbox, domain or list
    /// that it puts. It is omitted from other commands and below [`TAGGED_LEVEL`].
    pub fn encode_extended(&self, level: u32, extension: &[u8]) -> Bytes {
        let has_record = matches!(
            self.op,
            Op::PutSigningDomain { .. }
                | Op::PutMailbox { .. }
                | Op::PutForwardingMailbox { .. }
                | Op::PutArchivedList { .. }
        );
        if extension.is_empty() || !has_record || level < TAGGED_LEVEL {
            return self.encode_at(level);
        }
        let head = tagged::extend_head(&tagged::encode_head(self), extension);
        frame(tagged_format(level), &head.expect("the head was just encoded"), &self.body)
    }

    /// The format level for which a tagged command was encoded; the first level for any other bytes.
    pub fn level(bytes: &[u8]) -> u32 {
        match bytes.first().copied() {
            Some(format @ TAGGED_COMMAND_FORMAT..=NEWEST_FORMAT) => {
                TAGGED_LEVEL + u32::from(format - TAGGED_COMMAND_FORMAT)
            }
            _ => *KNOWN_LEVELS.start(),
        }
    }

    /// Whether the encoded command keeps the mail that it deletes for a grace period.
    pub fn keeps_deleted(bytes: &Bytes) -> bool {
        bytes.first().is_some_and(|format| *format >= legacy::KEEPS_DELETED)
    }

    /// The length of the body at the end of an encoded command. It is below that of the decoded body if, and only if,
    /// the body is [compressed](compression).
    pub fn stored_body_len(bytes: &[u8]) -> usize {
        head(bytes).map_or(0, |head| bytes.len() - PREFIX_BYTES - head.len())
    }

    /// Reads a command in either encoding. A compressed body is decompressed; any other is a slice of `bytes`.
    ///
    /// Unknown fields are skipped. [`tagged::RecordSource`] gives the directory records with those fields.
    /// Fails for an operation that is no [`Op`]; [`Proposal::decode`](crate::Proposal::decode) reads those too.
    pub fn decode(bytes: &Bytes) -> Result<Self, CommandError> {
        let decode_head = match *bytes.first().ok_or(CommandError::Malformed)? {
            TAGGED_COMMAND_FORMAT..=NEWEST_FORMAT => tagged::decode_head,
            format if legacy::COMMAND_FORMATS.contains(&format) => legacy::decode_head,
            format => return Err(CommandError::Format(format)),
        };
        let head = head(bytes)?;
        decode_head(head, body(bytes, head)?)
    }
}

/// The first byte of a command for `level`, which is at least [`TAGGED_LEVEL`].
pub(crate) fn tagged_format(level: u32) -> u8 {
    TAGGED_COMMAND_FORMAT + (level.min(*KNOWN_LEVELS.end()) - TAGGED_LEVEL) as u8
}

pub(crate) fn frame(format: u8, head: &[u8], body: &[u8]) -> Bytes {
    let head_len = u32::try_from(head.len()).expect("a command head is far below 4 GiB");
    [&[format][..], &head_len.to_le_bytes(), head, body].concat().into()
}

/// The body of an encoded command with this head, decompressed if necessary.
pub(crate) fn body(command: &Bytes, head: &[u8]) -> Result<Bytes, CommandError> {
    let stored = command.slice(PREFIX_BYTES + head.len()..);
    if Command::level(command) < COMPRESSION_LEVEL {
        return Ok(stored);
    }
    match tagged::plain_len(head)? {
        0 => Ok(stored),
        len => compression::decompress(&stored, len).map_err(|_| CommandError::Malformed),
    }
}

/// The head of an encoded command.
pub(crate) fn head(command: &[u8]) -> Result<&[u8], CommandError> {
    let ([_format, len @ ..], rest) =
        command.split_first_chunk::<PREFIX_BYTES>().ok_or(CommandError::Malformed)?;
    rest.get(..u32::from_le_bytes(*len) as usize).ok_or(CommandError::Malformed)
}
