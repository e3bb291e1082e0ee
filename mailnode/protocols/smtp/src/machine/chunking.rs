//! BDAT (RFC 3030 2): a message in chunks of declared sizes, without dot-stuffing.
//!
//! The octets of a chunk are never read as commands. A refused chunk is read and dropped before the reply. If its size is
//! unknown or too large for that, or turns out to be wrong, the connection is closed.

use std::sync::Arc;

use super::{Machine, Phase, Step};
use crate::{
    Closed, Event, ProtocolError,
    data::{self, Fault, Scanner},
    reply::Reply,
};

/// The commands that a client may pipeline after its last chunk, besides those of [`ENDING_VERBS`]. RFC 2920 3.1.
const FOLLOWING_VERBS: [&str; 5] = ["MAIL", "NOOP", "BDAT", "EHLO", "HELO"];
/// Commands that are also believed after a last chunk that ends in the middle of a line.
const ENDING_VERBS: [&str; 2] = ["QUIT", "RSET"];

/// The use of BDAT in a transaction.
#[derive(Default)]
pub(super) enum Transfer {
    #[default]
    None,
    /// The chunks so far.
    Open(Box<Scanner>),
    /// Another command came between chunks. Only RSET or EHLO helps.
    Broken,
}

/// A chunk that is being read.
pub(super) struct Chunk {
    size: usize,
    left: usize,
    is_last: bool,
    /// The reply if the chunk is dropped.
    refusal: Option<Reply>,
}

impl Machine {
    /// The message, from its first chunk to its last.
    pub(super) fn open_transfer(&mut self) -> Option<&mut Scanner> {
        match &mut self.draft.as_mut()?.transfer {
            Transfer::Open(scanner) => Some(scanner),
            Transfer::None | Transfer::Broken => None,
        }
    }

    pub(super) fn is_between_chunks(&self) -> bool {
        self.draft.as_ref().is_some_and(|draft| matches!(draft.transfer, Transfer::Open(_)))
    }

    /// Whether the transaction has used BDAT, which ends it if another transaction command follows.
    pub(super) fn interrupts_transfer(&mut self) -> bool {
        let used = self.draft.as_mut().filter(|draft| !matches!(draft.transfer, Transfer::None));
        used.map(|draft| draft.transfer = Transfer::Broken).is_some()
    }

    pub(super) fn bdat(&mut self, size: u64, is_last: bool) -> Step {
        let size = usize::try_from(size).unwrap_or(usize::MAX);
        self.counters.chunked = self.counters.chunked.saturating_add(size);
        if self.counters.chunked > data::drain_limit(self.config.max_message_size) {
            self.refuse_data(Fault::TooLarge);
            self.close(Closed::Ended);
            return Step::Again;
        }
        let refusal = match &mut self.draft {
            None => Some(Reply::new(503, "5.5.1", "Need MAIL before BDAT")),
            Some(draft) if draft.recipients.is_empty() => {
                Some(Reply::new(554, "5.5.1", "No valid recipients"))
            }
            Some(draft) => match draft.transfer {
                Transfer::Broken => Some(Reply::new(503, "5.5.1", "The transfer was interrupted; send RSET")),
                Transfer::Open(_) => None,
                Transfer::None => {
                    let config = &self.config;
                    let scanner = Scanner::new(
                        config.max_message_size,
                        config.limits.text_line,
                        Arc::clone(&config.memory),
                    );
                    draft.transfer = Transfer::Open(Box::new(scanner.without_dot_stuffing()));
                    None
                }
            },
        };
        if refusal.is_none() && size > 0 {
            // The message size bounds the number of such chunks.
            self.counters.commands -= 1;
        }
        self.phase = Phase::Chunk(Chunk { size, left: size, is_last, refusal });
        Step::Again
    }

    pub(super) fn step_chunk(&mut self) -> Step {
        let Phase::Chunk(chunk) = &mut self.phase else {
            unreachable!("only called in this phase");
        };
        let used = chunk.left.min(self.input.len());
        chunk.left -= used;
        if let (None, Some(Transfer::Open(scanner))) =
            (&chunk.refusal, self.draft.as_mut().map(|draft| &mut draft.transfer))
        {
            scanner.feed(&self.input[..used]);
        }
        self.input.drain(..used);
        if chunk.left > 0 {
            return Step::Read;
        }
        let Phase::Chunk(chunk) = std::mem::replace(&mut self.phase, Phase::Command) else {
            unreachable!("checked above");
        };
        self.follows_chunk = true;
        match chunk.refusal {
            Some(reply) => self.drop_chunk(reply),
            None if chunk.is_last || self.open_transfer().is_some_and(|scanner| scanner.is_refused()) => {
                self.end_transfer()
            }
            None => {
                self.say(250, "2.0.0", format!("{} octets received", chunk.size));
                Step::Again
            }
        }
    }

    fn drop_chunk(&mut self, reply: Reply) -> Step {
        // A client that pipelines its chunks has made one error, not one for each chunk.
        if std::mem::replace(&mut self.counters.dropped_chunk, true) {
            self.reply(&reply);
        } else {
            self.refuse((ProtocolError::Sequence, reply));
        }
        // Otherwise a later RCPT and BDAT would deliver the message without this chunk.
        self.draft.take_if(|draft| draft.recipients.is_empty());
        Step::Again
    }

    fn end_transfer(&mut self) -> Step {
        let transfer = self.draft.as_mut().map(|draft| std::mem::take(&mut draft.transfer));
        let Some(Transfer::Open(mut scanner)) = transfer else {
            unreachable!("a chunk is accepted only in an open transfer");
        };
        let ends_line = scanner.end_last_line();
        if !scanner.is_refused() && !may_follow_message(&self.input, ends_line) {
            return self.lose_framing(Reply::new(
                554,
                "5.5.0",
                "More data than the BDAT size; closing connection",
            ));
        }
        self.end_message(*scanner, true)
    }

    /// Ends a session in which content can no longer be distinguished from commands.
    pub(super) fn lose_framing(&mut self, reply: Reply) -> Step {
        self.events.push(Event::Protocol(ProtocolError::Syntax));
        self.reply(&reply);
        self.close(Closed::Ended);
        Step::Again
    }
}

/// The refusal of a line after a chunk that is no command, and so probably the rest of the chunk.
pub(super) fn no_command() -> Reply {
    Reply::new(500, "5.5.1", "Expected a command after the chunk; is the BDAT size wrong? Closing connection")
}

/// Whether the octets that have already arrived after the last chunk can be the start of a command. If not, they are the
/// rest of the message, and it must not be accepted without them. Only here does the result depend on how the input was
/// split: a rest that arrives later still closes the connection, but after the reply.
fn may_follow_message(input: &[u8], ends_line: bool) -> bool {
    let starts_with = |verb: &&str| {
        input.iter().zip(verb.bytes()).all(|(octet, expected)| octet.eq_ignore_ascii_case(&expected))
            && input.get(verb.len()).is_none_or(u8::is_ascii_whitespace)
    };
    ENDING_VERBS.iter().any(starts_with) || (ends_line && FOLLOWING_VERBS.iter().any(starts_with))
}
