//! Receives the messages of an APPEND or REPLACE.
//!
//! They do not pass through the framer: they are received into [`Incoming`] buffers, which spool them, and are in memory
//! only while they are replicated. Nothing is stored before the command is complete.

use std::sync::Arc;

use bytes::Bytes;
use quorumail_listener::pipelining;
use quorumail_memory::{ALLOWANCE, Exhausted, Incoming, Reservation};

use super::{CONTINUE, Reply, Session, Stop};
use crate::{
    Closed, Event, Flags, Limit, Mailbox, Millis, NewMessage,
    codec::{self, Input, Literal, MAX_COMMAND, MAX_LITERAL},
    parse::append::{self, Follows, Item, Position, Replaced},
};

/// Most messages of one command.
const MAX_MESSAGES: usize = 1000;
/// Most literals and URLs of one command.
const MAX_PARTS: usize = 2000;
/// Most octets that one command uploads, and reads from the store for its URLs.
const MAX_OCTETS: usize = 512 << 20;
/// Most octets of all lines of one command: bounds the flags that are held.
const MAX_TEXT: usize = 4 * MAX_COMMAND;
/// Messages share a buffer until it has this size.
const BATCH_OCTETS: usize = 4 << 20;
/// Copies of a message that transcoding holds: the original, and the larger result.
const TRANSCODE_COPIES: usize = 3;

impl From<Exhausted> for Stop {
    /// RFC 5530 3: UNAVAILABLE is temporary.
    fn from(exhausted: Exhausted) -> Self {
        Reply::no("[UNAVAILABLE]", &exhausted.to_string()).into()
    }
}

/// What has been received of a command.
#[derive(Default)]
pub(super) struct Upload {
    pub(super) folder: String,
    pub(super) replaced: Option<Replaced>,
    pub(super) batches: Vec<Batch>,
    pub(super) messages: usize,
    parts: usize,
    octets: usize,
    text: usize,
    /// Whether a literal other than a literal8 contained NUL.
    has_stray_nul: bool,
}

/// Consecutive messages in one buffer.
pub(super) struct Batch {
    octets: Incoming,
    messages: Vec<Received>,
}

struct Received {
    flags: Flags,
    date: Option<Millis>,
    len: usize,
    has_nul: bool,
}

/// RFC 7889 4, RFC 4469 4.2.
fn too_big() -> Stop {
    Reply::no("[TOOBIG]", "the message is too big").into()
}

fn over_limit(what: &str) -> Stop {
    Reply::no("[LIMIT]", &format!("one command may have at most {what}; split it")).into()
}

impl Upload {
    fn current(&self) -> Option<&Received> {
        self.batches.last()?.messages.last()
    }

    /// Counts a literal, or a message that is read for a URL.
    pub(super) fn count_part(&mut self, octets: usize) -> Result<(), Stop> {
        self.parts += 1;
        self.octets = self.octets.saturating_add(octets);
        if self.parts > MAX_PARTS {
            return Err(over_limit(&format!("{MAX_PARTS} literals and URLs")));
        }
        if self.octets > MAX_OCTETS {
            return Err(over_limit(&format!("{} MiB", MAX_OCTETS >> 20)));
        }
        Ok(())
    }

    /// Appends to the current message, and returns whether the octets contain NUL.
    pub(super) async fn extend(&mut self, octets: Bytes) -> bool {
        let batch = self.batches.last_mut().expect("the parser starts a message before its data");
        let message = batch.messages.last_mut().expect("a batch has a message");
        let has_nul = octets.contains(&0);
        message.len += octets.len();
        message.has_nul |= has_nul;
        batch.octets.extend(&octets);
        drop(octets);
        batch.octets.spill().await;
        has_nul
    }

    /// RFC 3502 6.3.11: an empty message cancels the command.
    fn check_not_empty(&self) -> Result<(), Stop> {
        match self.current() {
            Some(Received { len: 0, .. }) => {
                Err(Reply::no("", "the message is empty; nothing was stored").into())
            }
            _ => Ok(()),
        }
    }
}

impl Batch {
    /// Waits for memory and returns the messages. The reservation covers them.
    pub(super) async fn load(self, max_size: usize) -> Result<(Vec<NewMessage>, Reservation), Stop> {
        let copies = if self.messages.iter().any(|message| message.has_nul) { TRANSCODE_COPIES } else { 1 };
        let (mut octets, memory) = self.octets.finish(copies).await?;
        let mut messages = Vec::with_capacity(self.messages.len());
        for Received { flags, date, len, has_nul } in self.messages {
            let mut body = octets.split_to(len);
            if has_nul {
                let encoded = tokio::task::spawn_blocking(move || {
                    quorumail_message::transcode::encode_nul_parts(&body)
                })
                .await;
                let refusal =
                    || Reply::no("[UNKNOWN-CTE]", "NUL is allowed only in the body of an unencoded part");
                body = encoded.ok().flatten().ok_or_else(refusal)?.into();
            }
            if body.len() > max_size {
                return Err(too_big());
            }
            messages.push(NewMessage { flags, date, body });
        }
        Ok((messages, memory))
    }
}

impl Session {
    /// Reads the command that starts with `line`. If it is refused, the rest of it is skipped.
    pub(super) async fn receive(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        mut line: Bytes,
    ) -> Result<Upload, Stop> {
        let (mut upload, mut at) = (Upload::default(), Position::Start);
        loop {
            let literal = codec::literal(&line);
            let follows = match self.take_line(mailbox, &line, at, literal, &mut upload).await {
                Ok(follows) => follows,
                Err(stop) => return Err(self.skip(literal, stop)),
            };
            let Some(literal) = literal.filter(|_| follows != Follows::Nothing) else {
                upload.check_not_empty()?;
                return Ok(upload);
            };
            // `take_line` has bounded it.
            let mut left = literal.octets as usize;
            if !literal.non_sync {
                self.connection.out.line(CONTINUE);
            }
            if !literal.non_sync || self.connection.framer.buffer().len() < left {
                self.connection.flush().await?;
            }
            let (until, mut argument) = (self.until(), Vec::new());
            while left > 0 {
                let piece = self.connection.read_literal(left, until).await?;
                left -= piece.len();
                match follows {
                    Follows::Data { binary, .. } => {
                        let has_nul = upload.extend(piece).await;
                        upload.has_stray_nul |= has_nul && !binary;
                    }
                    _ => argument.extend_from_slice(&piece),
                }
            }
            let rest = self.continuation().await?;
            match follows {
                Follows::Data { next, .. } => (line, at) = (rest, next),
                _ => line = [&line[..], b"\r\n", &argument[..], &rest[..]].concat().into(),
            }
        }
    }

    /// Acts on the items of a line, and checks the literal that it announces.
    async fn take_line(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        line: &Bytes,
        at: Position,
        literal: Option<Literal>,
        upload: &mut Upload,
    ) -> Result<Follows, Stop> {
        // RFC 9051 9 (CHAR8).
        if upload.has_stray_nul {
            return Err(self.malformed("NUL is not allowed"));
        }
        let (items, follows) =
            append::line(line, at, self.enabled.utf8).map_err(|why| self.malformed(why))?;
        let octets = literal.map_or(0, |literal| usize::try_from(literal.octets).unwrap_or(usize::MAX));
        if follows == Follows::Argument {
            if octets as u64 > MAX_LITERAL || line.len() > MAX_COMMAND {
                return Err(self.malformed("literal too long"));
            }
            return upload.count_part(octets).map(|()| follows);
        }
        upload.text += line.len();
        if upload.text > MAX_TEXT {
            return Err(over_limit(&format!("{} KiB of flags, dates and URLs", MAX_TEXT >> 10)));
        }
        self.check_size(octets)?;
        let last = items.len().saturating_sub(1);
        for (number, item) in items.into_iter().enumerate() {
            match item {
                Item::Target { folder, replaced } => {
                    if replaced.is_some() {
                        self.check_replaceable(mailbox)?;
                    }
                    (upload.folder, upload.replaced) = (folder, replaced);
                }
                Item::Message { flags, date } => {
                    let message = Received { flags, date, len: 0, has_nul: false };
                    self.start_message(mailbox, upload, message, if number == last { octets } else { 0 })
                        .await?;
                }
                Item::Url(url) => {
                    let scope = self.read_scope();
                    pipelining::run(scope, Box::pin(self.catenate(mailbox, &url, upload))).await?;
                }
            }
        }
        if let Follows::Data { next, .. } = follows {
            self.check_room(upload, octets)?;
            upload.count_part(octets)?;
            if octets == 0 && next == Position::AfterMessage {
                upload.check_not_empty()?;
            }
        }
        Ok(follows)
    }

    /// `expected`: its size, if that is known.
    async fn start_message(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        upload: &mut Upload,
        message: Received,
        expected: usize,
    ) -> Result<(), Stop> {
        upload.check_not_empty()?;
        upload.messages += 1;
        if upload.messages > 1 && (upload.replaced.is_some() || mailbox.appending().is_none()) {
            return Err(self.malformed("the message must be the last argument"));
        }
        if upload.messages > MAX_MESSAGES {
            return Err(over_limit(&format!("{MAX_MESSAGES} messages")));
        }
        if let Some(batch) = upload.batches.last_mut().filter(|batch| batch.octets.len() < BATCH_OCTETS) {
            batch.messages.push(message);
            return Ok(());
        }
        if expected > ALLOWANCE {
            // Responses to pipelined commands must not wait for spool space.
            self.connection.flush().await?;
        }
        let octets = Incoming::with_size(self.shared.backend.memory(), expected).await?;
        upload.batches.push(Batch { octets, messages: vec![message] });
        Ok(())
    }

    /// Checks that the current message may grow by so many octets.
    pub(super) fn check_room(&self, upload: &Upload, octets: usize) -> Result<(), Stop> {
        self.check_size(upload.current().map_or(0, |message| message.len).saturating_add(octets))
    }

    fn check_size(&self, octets: usize) -> Result<(), Stop> {
        if octets <= self.shared.config.max_message_size {
            return Ok(());
        }
        self.shared.observer.observe(Event::Limited(Limit::MessageSize));
        Err(too_big())
    }

    fn malformed(&self, why: &str) -> Stop {
        self.shared.observer.observe(Event::Protocol);
        let reply =
            if crate::parse::is_invalid_name(why) { Reply::no("[CANNOT]", why) } else { Reply::bad(why) };
        reply.into()
    }

    /// Discards the rest of a refused command, if the client sends it unasked.
    fn skip(&mut self, literal: Option<Literal>, stop: Stop) -> Stop {
        if literal.is_none_or(|literal| self.connection.framer.skip(literal)) {
            return stop;
        }
        self.too_long("literal too long").into()
    }

    /// The line after a literal.
    async fn continuation(&mut self) -> Result<Bytes, Stop> {
        self.connection.framer.continue_append();
        let until = self.until();
        match self.connection.next_input(until).await? {
            Input::Command(line) => Ok(line),
            Input::Refused(refusal) => Err(self.malformed(refusal.why)),
            Input::Fatal(why) => Err(self.too_long(why).into()),
            Input::Continue => unreachable!("the framer leaves the literals of an APPEND to the session"),
        }
    }

    /// Ends the session because its input cannot be followed any further.
    pub(super) fn too_long(&mut self, why: &str) -> Closed {
        self.shared.observer.observe(Event::Limited(Limit::CommandLength));
        self.bye(why)
    }
}
