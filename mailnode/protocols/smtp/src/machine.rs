//! One server session without I/O: octets in, replies out, and calls that the driver makes for it.
//!
//! The driver repeats [`Machine::step`] and does what it says; what the machine wants to send gathers in its output.
//! However the octets of a client are cut up on their way, the same calls and replies come out, unless a BDAT
//! command understates its size (see `chunking.rs`).

use std::{net::IpAddr, sync::Arc};

use quorumail_memory::Incoming;
use quorumail_message::{Address, MailParameters, RecipientParameters};

use crate::{
    Client, Closed, Config, Envelope, Event, Identity, Limit, ProtocolError, Refusal, Reject, Service,
    command::{self, Command, Syntax},
    data::{End, Fault, Scanner},
    reply::Reply,
};

mod auth;
mod bearer;
mod chunking;
mod lines;
mod refusals;
mod step;

pub(crate) use step::{Answer, Call, Message, Step, Waiting};

/// Up to this multiple of the recipient limit, RCPT commands do not count as commands. A client with too many
/// recipients gets 452 for each one over the limit, and can still send its message (RFC 5321 4.5.3.1.10).
const RECIPIENT_OVERSHOOT: usize = 10;
/// Largest value of a limit in EHLO. RFC 9422 4.
const MAX_ADVERTISED_LIMIT: usize = 999_999;

/// What the machine is doing.
enum Phase {
    Command,
    /// Skips the rest of a line that is too long.
    LongLine {
        drained: usize,
    },
    Auth(auth::Exchange),
    Data(Box<Scanner>),
    Chunk(chunking::Chunk),
    /// Until the answer comes.
    Calling(Pending),
    StartTls,
    Closed(Closed),
}

/// What is needed to go on after an answer.
enum Pending {
    Authenticate,
    Token(quorumail_listener::bearer::Mechanism),
    Sender(Option<Address>, MailParameters),
    Recipient(RecipientParameters),
    Accept { octets: usize, recipients: usize },
}

struct Hello {
    name: String,
    esmtp: bool,
}

/// The envelope while it grows.
struct Draft {
    reverse_path: Option<Address>,
    recipients: Vec<Address>,
    parameters: MailParameters,
    transfer: chunking::Transfer,
}

#[derive(Default)]
struct Counters {
    errors: u32,
    refusals: u32,
    auth_failures: u32,
    commands: u32,
    /// RCPT commands since the last accepted message.
    recipients: usize,
    messages: u32,
    /// Octets declared by BDAT since the last accepted MAIL.
    chunked: usize,
    /// Whether a chunk was refused since then.
    dropped_chunk: bool,
}

/// One session.
pub(crate) struct Machine {
    config: Arc<Config>,
    remote: IpAddr,
    tls: bool,
    offers_parameters: bool,
    /// Set if bearer tokens are accepted.
    token_discovery_url: Option<String>,
    /// Whether the next line comes directly after a chunk.
    follows_chunk: bool,
    phase: Phase,
    input: Vec<u8>,
    output: Vec<u8>,
    events: Vec<Event>,
    hello: Option<Hello>,
    identity: Option<Identity>,
    draft: Option<Draft>,
    /// The MAIL, RCPT or DATA command that has no final reply yet.
    attempt: Option<refusals::Attempt>,
    refusals: Vec<Refusal>,
    counters: Counters,
    progress: u64,
}

impl Machine {
    /// A session that begins; its greeting waits in the output.
    pub(crate) fn new(config: Arc<Config>, remote: IpAddr, tls: bool) -> Self {
        let mut machine = Self {
            remote,
            tls,
            offers_parameters: false,
            token_discovery_url: None,
            follows_chunk: false,
            phase: Phase::Command,
            input: Vec::new(),
            output: Vec::new(),
            events: Vec::new(),
            hello: None,
            identity: None,
            draft: None,
            attempt: None,
            refusals: Vec::new(),
            counters: Counters::default(),
            progress: 0,
            config,
        };
        let greeting = format!("{} ESMTP Quorumail", machine.config.hostname);
        machine.say(220, "", greeting);
        machine
    }

    /// Sets whether DSN, SMTPUTF8 and REQUIRETLS are offered; see [`Backend::keeps_parameters`](crate::Backend::keeps_parameters).
    pub(crate) fn offer_parameters(&mut self, offered: bool) {
        self.offers_parameters = offered;
    }

    /// Takes octets of the client.
    pub(crate) fn receive(&mut self, octets: &[u8]) {
        if !matches!(self.phase, Phase::Closed(_)) {
            self.input.extend_from_slice(octets);
        }
    }

    /// Octets to send.
    pub(crate) fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// What happened since the last call.
    pub(crate) fn events(&mut self) -> std::vec::Drain<'_, Event> {
        self.events.drain(..)
    }

    /// What the next read is for.
    pub(crate) fn waiting(&self) -> Waiting {
        let in_message = matches!(self.phase, Phase::Data(_) | Phase::Chunk(_)) || self.is_between_chunks();
        if in_message { Waiting::Data } else { Waiting::Command }
    }

    /// Grows with every whole command, so that a driver can tell a slow client from a busy one.
    pub(crate) fn progress(&self) -> u64 {
        self.progress
    }

    /// The client, as the backend sees it.
    pub(crate) fn client(&self) -> Client<'_> {
        Client {
            remote: self.remote,
            helo: self.hello.as_ref().map_or("", |hello| hello.name.as_str()),
            service: self.config.service,
            identity: self.identity.as_ref(),
            reverse_path: self.draft.as_ref().and_then(|draft| draft.reverse_path.as_ref()),
        }
    }

    /// Ends the session with a 421.
    pub(crate) fn stop(&mut self, enhanced: &'static str, text: &'static str, why: Closed) {
        self.say(421, enhanced, text);
        self.close(why);
    }

    /// Goes on after the TLS handshake. RFC 3207 4.2: what was said before it counts for nothing.
    pub(crate) fn secured(&mut self) {
        assert!(matches!(self.phase, Phase::StartTls), "a handshake follows STARTTLS only");
        self.tls = true;
        self.hello = None;
        self.identity = None;
        self.draft = None;
        self.phase = Phase::Command;
    }

    /// Does one thing and says what comes next.
    pub(crate) fn step(&mut self) -> Step {
        match &mut self.phase {
            Phase::Closed(why) => Step::Close(*why),
            Phase::StartTls => Step::StartTls,
            Phase::Calling(_) => unreachable!("the driver answers a call before it goes on"),
            Phase::Data(_) => self.step_data(),
            Phase::Chunk(_) => self.step_chunk(),
            Phase::LongLine { .. } => self.step_long_line(),
            Phase::Command | Phase::Auth(_) => match self.take_line() {
                Some(line) => self.line(&line),
                None if matches!(self.phase, Phase::Command | Phase::Auth(_)) => Step::Read,
                None => Step::Again,
            },
        }
    }

    fn line(&mut self, line: &[u8]) -> Step {
        if matches!(self.phase, Phase::Auth(_)) {
            return self.auth_line(line);
        }
        let verb = command::transaction_verb(line);
        let smtputf8 = self.draft.as_ref().is_some_and(|draft| draft.parameters.smtputf8);
        let allowed = Syntax { parameters: self.offers_parameters, tls: self.tls, smtputf8 };
        let command = command::parse(line, &self.config.hostname, allowed);
        self.attempt = verb.map(|verb| refusals::Attempt::new(verb, line, command.as_ref().ok()));
        let allowance = self.config.limits.recipients.saturating_mul(RECIPIENT_OVERSHOOT);
        if verb == Some("RCPT") && self.counters.recipients < allowance {
            self.counters.recipients += 1;
        } else {
            self.counters.commands += 1;
        }
        if self.counters.commands > self.config.limits.commands {
            self.too_many(Limit::Commands, "Too many non-mail commands");
            return Step::Again;
        }
        let follows_chunk = std::mem::take(&mut self.follows_chunk);
        match command {
            Err(_) if verb == Some("BDAT") => self.lose_framing(command::bad_chunk().1),
            Err(_) if follows_chunk && verb.is_none() => self.lose_framing(chunking::no_command()),
            // RFC 3030 2.
            _ if verb.is_some_and(|verb| verb != "BDAT") && self.interrupts_transfer() => {
                self.out_of_sequence("Only BDAT can continue this transaction; send RSET")
            }
            Ok(command) => self.command(command),
            Err(fault) => self.refuse(fault),
        }
    }

    fn command(&mut self, command: Command) -> Step {
        match command {
            Command::Hello { esmtp, name } => self.greet(name, esmtp),
            Command::Mail { reverse_path, size, parameters } => {
                return self.mail(reverse_path, size, parameters);
            }
            Command::Rcpt(recipient) => return self.rcpt(recipient),
            Command::Data => return self.data(),
            Command::Bdat { size, is_last } => return self.bdat(size, is_last),
            Command::Auth { mechanism, initial } => return self.auth(&mechanism, initial),
            Command::StartTls => return self.start_tls(),
            Command::Rset => {
                self.draft = None;
                self.say(250, "2.0.0", "Reset");
            }
            Command::Noop => self.say(250, "2.0.0", "OK"),
            // RFC 5321 3.5.3: whether an address exists is told at RCPT only.
            Command::Vrfy => self.say(252, "2.5.0", "Cannot VRFY user; try RCPT"),
            Command::Expn => {
                return self.refuse((
                    ProtocolError::UnknownCommand,
                    Reply::new(502, "5.5.1", "EXPN is not supported"),
                ));
            }
            Command::Help => self.say(214, "2.0.0", "See RFC 5321"),
            Command::OtherProtocol => {
                self.events.push(Event::Protocol(ProtocolError::UnknownCommand));
                self.say(521, "5.7.0", "This is an SMTP server; closing connection");
                self.close(Closed::Ended);
            }
            Command::Quit => {
                self.say(221, "2.0.0", "Bye");
                self.close(Closed::Quit);
            }
        }
        Step::Again
    }

    fn greet(&mut self, name: String, esmtp: bool) {
        // RFC 5321 4.1.4: EHLO also resets.
        self.draft = None;
        let mut lines = vec![self.config.hostname.clone()];
        if esmtp {
            lines.push("PIPELINING".into());
            lines.push(format!("SIZE {}", self.config.max_message_size));
            lines.push("8BITMIME".into());
            lines.push("ENHANCEDSTATUSCODES".into());
            lines.push("CHUNKING".into());
            let limits = &self.config.limits;
            let [recipients, messages] = [limits.recipients, limits.messages as usize]
                .map(|limit| limit.clamp(1, MAX_ADVERTISED_LIMIT));
            lines.push(format!("LIMITS RCPTMAX={recipients} MAILMAX={messages}"));
            if self.offers_parameters {
                lines.extend(["DSN".into(), "SMTPUTF8".into()]);
                // RFC 8689 2.
                lines.extend(self.tls.then(|| "REQUIRETLS".into()));
            }
            if self.may_start_tls() {
                lines.push("STARTTLS".into());
            }
            if self.offers_tokens() {
                lines.push("AUTH PLAIN LOGIN OAUTHBEARER XOAUTH2".into());
            } else if self.may_authenticate() && self.identity.is_none() {
                lines.push("AUTH PLAIN LOGIN".into());
            }
        }
        let last = lines.len() - 1;
        for (number, line) in lines.iter().enumerate() {
            let mark = if number == last { ' ' } else { '-' };
            self.output.extend_from_slice(format!("250{mark}{line}\r\n").as_bytes());
        }
        self.events.push(Event::Reply(2));
        self.hello = Some(Hello { name, esmtp });
    }

    fn may_start_tls(&self) -> bool {
        self.config.tls.is_some() && !self.tls
    }

    fn may_authenticate(&self) -> bool {
        let plain_is_safe = self.config.allow_plaintext_auth_from_loopback && self.remote.is_loopback();
        self.config.service == Service::Submission && (self.tls || plain_is_safe)
    }

    fn start_tls(&mut self) -> Step {
        if !self.may_start_tls() {
            return self.out_of_sequence("STARTTLS not available");
        }
        self.say(220, "2.0.0", "Ready to start TLS");
        // RFC 3207 4: whatever came in plain text after the command was put there by somebody in between, or by a
        // client that cannot have meant it.
        self.input.clear();
        self.phase = Phase::StartTls;
        Step::StartTls
    }

    fn mail(&mut self, reverse_path: Option<Address>, size: u64, parameters: MailParameters) -> Step {
        if self.draft.is_some() {
            return self.out_of_sequence("Nested MAIL command");
        }
        if self.config.service == Service::Submission && self.identity.is_none() {
            // RFC 6409 4.3.
            return self
                .refuse((ProtocolError::Sequence, Reply::new(530, "5.7.0", "Authentication required")));
        }
        if self.counters.messages >= self.config.limits.messages {
            self.too_many(Limit::Messages, "Too many messages in one session");
            return Step::Again;
        }
        if size > self.config.max_message_size as u64 {
            self.limited(Limit::MessageSize);
            // RFC 1870 6.1.
            self.say(552, "5.3.4", "Message size exceeds fixed limit");
            return Step::Again;
        }
        self.phase = Phase::Calling(Pending::Sender(reverse_path.clone(), parameters));
        Step::Call(Call::Sender(reverse_path))
    }

    fn rcpt(&mut self, recipient: RecipientParameters) -> Step {
        let Some(draft) = &self.draft else {
            return self.out_of_sequence("Need MAIL before RCPT");
        };
        if draft.recipients.contains(&recipient.address) {
            self.say(250, "2.1.5", "Duplicate recipient OK");
            return Step::Again;
        }
        if draft.recipients.len() >= self.config.limits.recipients {
            self.limited(Limit::Recipients);
            // RFC 5321 4.5.3.1.10.
            self.say(452, "4.5.3", "Too many recipients; send the rest in another transaction");
            return Step::Again;
        }
        let call = Call::Recipient(recipient.address.clone());
        self.phase = Phase::Calling(Pending::Recipient(recipient));
        Step::Call(call)
    }

    fn data(&mut self) -> Step {
        match &self.draft {
            None => self.out_of_sequence("Need MAIL before DATA"),
            Some(draft) if draft.recipients.is_empty() => {
                // RFC 5321 3.3.
                self.refuse((ProtocolError::Sequence, Reply::new(554, "5.5.1", "No valid recipients")))
            }
            Some(_) => {
                self.say(354, "", "End data with <CR><LF>.<CR><LF>");
                self.phase = Phase::Data(Box::new(Scanner::new(
                    self.config.max_message_size,
                    self.config.limits.text_line,
                    Arc::clone(&self.config.memory),
                )));
                Step::Again
            }
        }
    }

    fn step_data(&mut self) -> Step {
        let Phase::Data(scanner) = &mut self.phase else {
            unreachable!("only called in this phase");
        };
        let (used, end) = scanner.feed(&self.input);
        self.input.drain(..used);
        let Some(end) = end else {
            return Step::Read;
        };
        let Phase::Data(scanner) = std::mem::replace(&mut self.phase, Phase::Command) else {
            unreachable!("it was this phase a line ago");
        };
        self.end_message(*scanner, matches!(end, End::Complete))
    }

    /// Accepts or refuses a message. The session ends if it was not read completely.
    fn end_message(&mut self, scanner: Scanner, is_complete: bool) -> Step {
        self.progress += 1;
        self.counters.messages += 1;
        if scanner.repaired() {
            self.events.push(Event::Protocol(ProtocolError::BareLineEnd));
        }
        match scanner.finish() {
            Ok((body, eight_bit)) if is_complete => {
                return self.accept(body, eight_bit);
            }
            // An endless run of CRs, which never reached the body.
            Ok(_) => self.refuse_data(Fault::TooLarge),
            Err(fault) => self.refuse_data(fault),
        }
        self.draft = None;
        if !is_complete {
            self.close(Closed::Ended);
        }
        Step::Again
    }

    /// Accounts for the part of a message that has been received, or spools it. To be called before each read.
    pub(crate) async fn spill(&mut self) {
        if let Phase::Data(scanner) = &mut self.phase {
            scanner.spill().await;
        } else if let Some(scanner) = self.open_transfer() {
            scanner.spill().await;
        }
    }

    fn accept(&mut self, body: Incoming, eight_bit: bool) -> Step {
        // The draft stays until the reply: a refusal is reported with it.
        let draft = self.draft.as_ref().expect("DATA is entered with an envelope only");
        let parameters = draft.parameters.clone();
        let envelope = Envelope {
            remote: self.remote,
            helo: self.helo(),
            esmtp: self.hello.as_ref().is_some_and(|hello| hello.esmtp),
            tls: self.tls,
            service: self.config.service,
            identity: self.identity.clone(),
            reverse_path: draft.reverse_path.clone(),
            recipients: draft.recipients.clone(),
            eight_bit,
        };
        assert!(!envelope.recipients.is_empty(), "DATA is taken with recipients only");
        self.phase =
            Phase::Calling(Pending::Accept { octets: body.len(), recipients: envelope.recipients.len() });
        Step::Call(Call::Accept(Box::new(Message { envelope, parameters, body })))
    }

    /// The client's name; empty if it skipped EHLO, as some appliances do.
    fn helo(&self) -> String {
        self.hello.as_ref().map(|hello| hello.name.clone()).unwrap_or_default()
    }

    fn refuse_data(&mut self, fault: Fault) {
        match fault {
            Fault::Nul => {
                self.refuse((ProtocolError::Nul, Reply::new(550, "5.6.0", "Message contains a NUL octet")));
            }
            Fault::LineTooLong => {
                self.limited(Limit::TextLine);
                self.say(552, "5.3.4", "Message contains a line that is too long");
            }
            Fault::TooLarge => {
                self.limited(Limit::MessageSize);
                self.say(552, "5.3.4", "Message size exceeds fixed limit");
            }
            Fault::Memory => {
                self.limited(Limit::Memory);
                self.say(452, "4.3.1", "Server busy; try again later");
            }
        }
    }

    /// Goes on with the backend's answer.
    pub(crate) fn answer(&mut self, answer: Answer) {
        let Phase::Calling(pending) = std::mem::replace(&mut self.phase, Phase::Command) else {
            unreachable!("an answer follows a call only");
        };
        match (pending, answer) {
            (Pending::Authenticate, Answer::Authenticate(result)) => self.authenticated(result),
            (Pending::Token(mechanism), Answer::Authenticate(result)) => {
                self.token_checked(mechanism, result)
            }
            (Pending::Sender(reverse_path, parameters), Answer::Sender(result)) => match result {
                Ok(()) => {
                    self.draft = Some(Draft {
                        reverse_path,
                        recipients: Vec::new(),
                        parameters,
                        transfer: Default::default(),
                    });
                    (self.counters.chunked, self.counters.dropped_chunk) = (0, false);
                    self.say(250, "2.1.0", "Sender OK");
                }
                Err(reject) => self.rejected(reject),
            },
            (Pending::Recipient(recipient), Answer::Recipient(result)) => match result {
                Ok(()) => {
                    let draft = self.draft.as_mut().expect("RCPT is taken in a transaction only");
                    draft.recipients.push(recipient.address.clone());
                    if recipient.notify.is_some() || !recipient.original.is_empty() {
                        draft.parameters.recipients.push(recipient);
                    }
                    self.say(250, "2.1.5", "Recipient OK");
                }
                Err(reject) => self.rejected(reject),
            },
            (Pending::Accept { octets, recipients, .. }, Answer::Accept(result)) => {
                match result {
                    Ok(text) => {
                        (self.counters.commands, self.counters.recipients) = (0, 0);
                        self.events.push(Event::Accepted { octets, recipients });
                        self.say(250, "2.0.0", text);
                    }
                    Err(reject) => {
                        self.events.push(Event::Rejected);
                        self.reply(&Reply::from(reject));
                    }
                }
                self.draft = None;
            }
            (Pending::Accept { .. }, Answer::Exhausted) => {
                self.refuse_data(Fault::Memory);
                self.draft = None;
            }
            _ => unreachable!("the driver answers the call that was made"),
        }
    }

    fn rejected(&mut self, reject: Reject) {
        self.events.push(Event::Rejected);
        self.reply(&Reply::from(reject));
        self.counters.refusals += 1;
        if self.counters.refusals >= self.config.limits.refusals {
            self.too_many(Limit::Refusals, "Too many rejected addresses");
        }
    }

    fn out_of_sequence(&mut self, text: &'static str) -> Step {
        self.refuse((ProtocolError::Sequence, Reply::new(503, "5.5.1", text)))
    }

    /// Counts and answers an error of the client.
    fn refuse(&mut self, (kind, reply): command::Fault) -> Step {
        self.events.push(Event::Protocol(kind));
        self.reply(&reply);
        self.counters.errors += 1;
        if self.counters.errors >= self.config.limits.errors {
            self.too_many(Limit::Errors, "Too many errors");
        }
        Step::Again
    }

    fn too_many(&mut self, limit: Limit, text: &'static str) {
        self.limited(limit);
        self.stop("4.7.0", text, Closed::Ended);
    }

    fn limited(&mut self, limit: Limit) {
        self.events.push(Event::Limited(limit));
    }

    fn say(&mut self, code: u16, enhanced: &'static str, text: impl Into<std::borrow::Cow<'static, str>>) {
        self.reply(&Reply::new(code, enhanced, text));
    }

    fn reply(&mut self, reply: &Reply) {
        self.events
            .push(Event::Reply(u8::try_from(reply.code / 100).expect("a reply code has three digits")));
        reply.write(&mut self.output);
        self.conclude_attempt(reply);
    }

    fn close(&mut self, why: Closed) {
        self.input = Vec::new();
        self.phase = Phase::Closed(why);
    }
}

#[cfg(test)]
mod extension_tests;
#[cfg(test)]
mod tests;
