//! Collects every refused MAIL, RCPT, DATA and BDAT command for [`Backend::refused`](crate::Backend::refused).

use quorumail_message::Address;

use super::Machine;
use crate::{
    Refusal,
    command::{self, Command},
    reply::Reply,
};

/// A command of a mail transaction, with the address that it names.
pub(super) struct Attempt {
    verb: &'static str,
    sender: Option<Address>,
    recipient: Option<String>,
}

impl Attempt {
    /// `parsed` is `None` if the line is malformed.
    pub(super) fn new(verb: &'static str, line: &[u8], parsed: Option<&Command>) -> Self {
        let sender = match parsed {
            Some(Command::Mail { reverse_path, .. }) => reverse_path.clone(),
            _ => None,
        };
        Self { verb, sender, recipient: (verb == "RCPT").then(|| command::written_recipient(line)) }
    }
}

impl Machine {
    /// The refusals since the last call.
    pub(crate) fn refusals(&mut self) -> std::vec::Drain<'_, Refusal> {
        self.refusals.drain(..)
    }

    /// Ends the current attempt if this is its final reply.
    pub(super) fn conclude_attempt(&mut self, reply: &Reply) {
        let attempt = self.attempt.take_if(|_| reply.code != 354);
        let Some(attempt) = attempt.filter(|_| reply.code >= 400) else { return };
        let draft = self.draft.as_ref().filter(|_| attempt.verb != "MAIL");
        let recipients = match attempt.recipient {
            Some(recipient) => vec![recipient],
            None => draft.iter().flat_map(|draft| &draft.recipients).map(Address::to_string).collect(),
        };
        self.refusals.push(Refusal {
            remote: self.remote,
            helo: self.helo(),
            tls: self.tls,
            identity: self.identity.clone(),
            command: attempt.verb,
            reverse_path: draft.map_or(attempt.sender, |draft| draft.reverse_path.clone()),
            recipients,
            reply: format!("{} {} {}", reply.code, reply.enhanced, reply.text),
        });
    }
}
