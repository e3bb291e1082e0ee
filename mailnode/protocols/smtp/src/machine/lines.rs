//! Splits the input into command lines. A bare LF ends one too, as scripts send it; message data is stricter.

use quorumail_listener::bearer;

use super::{Machine, Phase, Step, chunking, refusals::Attempt};
use crate::{Closed, Limit, ProtocolError, command, reply::Reply};

/// Longest line of an authentication exchange. RFC 4954 4.
const MAX_AUTH_LINE: usize = 12_288;
/// A command line that is too long is read to its end, but not further than this.
const MAX_DRAINED_LINE: usize = 64 * 1024;

impl Machine {
    /// The next line without its line end. `None` if it is incomplete, or too long, which changes the phase.
    pub(super) fn take_line(&mut self) -> Option<Vec<u8>> {
        let is_auth = matches!(self.phase, Phase::Auth(_));
        // Clients send long tokens in the AUTH command itself, although RFC 4954 4 tells them not to.
        let starts_auth = self.input.get(..5).is_some_and(|verb| verb.eq_ignore_ascii_case(b"AUTH "));
        let max = match is_auth {
            _ if (is_auth || starts_auth) && self.offers_tokens() => bearer::MAX_LINE,
            true => MAX_AUTH_LINE,
            false => self.config.limits.command_line,
        };
        match self.input.iter().position(|b| *b == b'\n') {
            Some(end) if end < max => {
                let mut line: Vec<u8> = self.input.drain(..=end).collect();
                line.pop();
                line.pop_if(|b| *b == b'\r');
                // All chunks of a message share one deadline.
                self.progress += u64::from(!self.is_between_chunks());
                Some(line)
            }
            None if self.input.len() < max => None,
            _ => {
                let start = &self.input[..max];
                let verb = command::transaction_verb(start).filter(|_| !is_auth);
                self.attempt = verb.map(|verb| Attempt::new(verb, start, None));
                self.limited(Limit::CommandLine);
                self.phase = Phase::LongLine { drained: 0 };
                if verb == Some("BDAT") {
                    self.lose_framing(command::bad_chunk().1);
                } else if self.follows_chunk {
                    self.lose_framing(chunking::no_command());
                }
                None
            }
        }
    }

    pub(super) fn step_long_line(&mut self) -> Step {
        let Phase::LongLine { drained } = &mut self.phase else {
            unreachable!("only called in this phase");
        };
        let end = self.input.iter().position(|b| *b == b'\n');
        let used = end.map_or(self.input.len(), |end| end + 1);
        *drained += used;
        let endless = *drained > MAX_DRAINED_LINE;
        self.input.drain(..used);
        if endless {
            self.say(500, "5.5.2", "Line too long; closing connection");
            self.close(Closed::Ended);
        } else if end.is_none() {
            return Step::Read;
        } else {
            self.progress += u64::from(!self.is_between_chunks());
            self.phase = Phase::Command;
            // RFC 5321 4.5.3.1.9.
            self.refuse((ProtocolError::Syntax, Reply::new(500, "5.5.2", "Line too long")));
        }
        Step::Again
    }
}
