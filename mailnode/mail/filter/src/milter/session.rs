//! One session with a milter.

use std::ops::ControlFlow::{self, Break, Continue};

use bytes::{Buf as _, BytesMut};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufStream},
    net::TcpStream,
};

use super::{
    Draft,
    reply::{self, Edit, Reply},
};
use crate::{
    Action, Error, Finding, Session, SmtpReply,
    connection::{closed, connect, too_long},
};

const VERSION: u32 = 6;
/// All `SMFIF_*` actions. Many milters refuse a session without those on the envelope, although they never use them.
const ACTIONS: u32 = 0x1ff;
/// All `SMFIP_*` flags of version 6.
const PROTOCOL: u32 = 0x1f_ffff;
/// `SMFIP_HDR_LEADSPC`: header values include the space after the colon.
const LEADING_SPACE: u32 = 0x10_0000;
/// `MILTER_CHUNK_SIZE`: libmilter drops the connection at a packet with more data.
const MAX_DATA: usize = 65_535;
/// Most edits of one milter.
const MAX_EDITS: usize = 10_000;
/// The edits of one milter may total this many bytes, plus one and a half times the body: enough to encode it in base64.
const EDIT_ALLOWANCE: usize = 1024 * 1024;

/// A command, and the `SMFIP_NO*` and `SMFIP_NR_*` flags with which a milter declines to get it or to reply to it.
#[derive(Clone, Copy)]
struct Step {
    command: u8,
    omit: u32,
    no_reply: u32,
}

const CONNECT: Step = Step { command: b'C', omit: 0x1, no_reply: 0x1000 };
const HELO: Step = Step { command: b'H', omit: 0x2, no_reply: 0x2000 };
const MAIL: Step = Step { command: b'M', omit: 0x4, no_reply: 0x4000 };
const RCPT: Step = Step { command: b'R', omit: 0x8, no_reply: 0x8000 };
const DATA: Step = Step { command: b'T', omit: 0x200, no_reply: 0x1_0000 };
const HEADER: Step = Step { command: b'L', omit: 0x20, no_reply: 0x80 };
const END_OF_HEADER: Step = Step { command: b'N', omit: 0x40, no_reply: 0x4_0000 };
const BODY: Step = Step { command: b'B', omit: 0x10, no_reply: 0x8_0000 };
const END_OF_MESSAGE: u8 = b'E';

type Macros<'a> = [(&'a str, &'a str)];
/// `Break` ends the session with the milter's decision, or with an error.
type Flow = ControlFlow<Result<Finding, Error>>;

pub(super) struct Connection {
    stream: BufStream<TcpStream>,
    input: BytesMut,
    /// The negotiated `SMFIP_*` flags.
    protocol: u32,
}

impl Connection {
    /// Connects and negotiates.
    pub(super) async fn open(address: &str) -> Result<Self, Error> {
        let mut connection = Self { stream: connect(address).await?, input: BytesMut::new(), protocol: 0 };
        connection.send(b'O', [VERSION, ACTIONS, PROTOCOL].map(u32::to_be_bytes).as_flattened()).await?;
        connection.protocol = match connection.receive().await? {
            // DATA came with version 4.
            Reply::Options { version: 2 | 3, protocol } => protocol | DATA.omit,
            Reply::Options { version: 4..=VERSION, protocol } => protocol,
            Reply::Options { version, .. } => {
                return Err(Error::Protocol(format!("milter version {version}")));
            }
            _ => return Err(Error::protocol("no milter negotiation")),
        };
        Ok(connection)
    }

    /// Ends the session without waiting: the milter's decision stands whether or not this arrives.
    pub(super) fn quit(self) {
        let _ = self.stream.get_ref().try_write(b"\0\0\0\x01Q");
    }

    pub(super) async fn replay(
        &mut self,
        session: &Session,
        client_name: Option<&str>,
        draft: &mut Draft,
    ) -> Result<Finding, Error> {
        if let Break(result) = self.envelope(session, client_name).await {
            return result;
        }
        if let Break(result) = self.content(session, draft).await {
            return result;
        }
        self.end_of_message(session, draft).await
    }

    async fn envelope(&mut self, session: &Session, client_name: Option<&str>) -> Flow {
        let client = session.client.to_canonical();
        // Sendmail's name for a client without a reverse lookup.
        let (address, literal) = (client.to_string(), format!("[{client}]"));
        let name = client_name.unwrap_or(&literal);
        let origin = client_name.map_or_else(|| literal.clone(), |name| format!("{name} {literal}"));
        // ORIGINATING is the conventional name of a submission service.
        let daemon = if session.user.is_some() { "ORIGINATING" } else { session.hostname.as_str() };
        let macros = [
            ("j", session.hostname.as_str()),
            ("v", concat!("Quorumail ", env!("CARGO_PKG_VERSION"))),
            ("_", &origin),
            ("{daemon_name}", daemon),
            ("{client_addr}", &address),
            ("{client_name}", client_name.unwrap_or("unknown")),
        ];
        let family = if client.is_ipv4() { '4' } else { '6' };
        // The two zero bytes are the client's port, which is not known here.
        self.step(CONNECT, &macros, format!("{name}\0{family}\0\0{address}\0").as_bytes()).await?;
        if !session.helo.is_empty() {
            self.step(HELO, &[], format!("{}\0", session.helo).as_bytes()).await?;
        }
        let id = ("i", session.queue_id.as_str());
        let mut macros = vec![id, ("{mail_addr}", &session.sender)];
        if let Some(user) = &session.user {
            // OpenDKIM signs only if there is a mechanism. PLAIN stands for both password mechanisms.
            macros.extend([("{auth_type}", "PLAIN"), ("{auth_authen}", user)]);
        }
        self.step(MAIL, &macros, format!("<{}>\0", session.sender).as_bytes()).await?;
        for recipient in &session.recipients {
            self.step(RCPT, &[("{rcpt_addr}", recipient)], format!("<{recipient}>\0").as_bytes()).await?;
        }
        if self.protocol & DATA.omit == 0 {
            self.step(DATA, &[id], b"").await?;
        }
        Continue(())
    }

    async fn content(&mut self, session: &Session, draft: &Draft) -> Flow {
        for (name, mut value) in draft.fields() {
            if self.protocol & LEADING_SPACE == 0 {
                value = value.strip_prefix(b" ").unwrap_or(value);
            }
            let mut data = name[..name.len().min(MAX_DATA / 2)].to_vec();
            data.push(0);
            // Folded lines are separated by LF alone. An overlong field is cut for the milter only.
            let room = MAX_DATA - data.len() - 1;
            data.extend(value.iter().filter(|byte| !matches!(byte, b'\r' | 0)).take(room));
            data.push(0);
            self.step(HEADER, &[], &data).await?;
        }
        self.step(END_OF_HEADER, &[("i", &session.queue_id)], b"").await?;
        for chunk in draft.body().chunks(MAX_DATA) {
            self.step(BODY, &[], chunk).await?;
        }
        Continue(())
    }

    async fn end_of_message(&mut self, session: &Session, draft: &mut Draft) -> Result<Finding, Error> {
        self.define(END_OF_MESSAGE, &[("i", &session.queue_id)]).await?;
        self.send(END_OF_MESSAGE, b"").await?;
        let limit = EDIT_ALLOWANCE + draft.body().len() / 2 * 3;
        let (mut edits, mut size, mut finding) = (Vec::new(), 0, Finding::new(Action::Clean, ""));
        loop {
            match self.receive().await? {
                Reply::Edit(edit) => {
                    size += match &edit {
                        Edit::Add(header) | Edit::Insert(_, header) | Edit::Change(_, header) => {
                            header.name.len() + header.value.len()
                        }
                        Edit::Body(part) => part.len(),
                    };
                    if size > limit {
                        return Err(too_long(limit));
                    }
                    if edits.len() == MAX_EDITS {
                        return Err(Error::Protocol(format!("more than {MAX_EDITS} changes")));
                    }
                    edits.push(edit);
                }
                Reply::Quarantine(reason) => finding = Finding::new(Action::Quarantine, &reason),
                Reply::ChangeEnvelope => {
                    return Err(Error::failed("changing the sender or the recipients is not supported"));
                }
                Reply::Continue | Reply::Accept => {
                    draft.apply(edits, self.protocol & LEADING_SPACE != 0);
                    return Ok(finding);
                }
                reply => return decision(reply),
            }
        }
    }

    async fn step(&mut self, step: Step, macros: &Macros<'_>, data: &[u8]) -> Flow {
        match self.exchange(step, macros, data).await {
            Ok(Reply::Continue) => Continue(()),
            Ok(Reply::Skip) => {
                self.protocol |= step.omit;
                Continue(())
            }
            reply => Break(reply.and_then(decision)),
        }
    }

    async fn exchange(&mut self, step: Step, macros: &Macros<'_>, data: &[u8]) -> Result<Reply, Error> {
        // Macros are sent even for an omitted step, since later steps may read them.
        self.define(step.command, macros).await?;
        if self.protocol & step.omit != 0 {
            return Ok(Reply::Continue);
        }
        self.send(step.command, data).await?;
        if self.protocol & step.no_reply == 0 { self.receive().await } else { Ok(Reply::Continue) }
    }

    async fn define(&mut self, command: u8, macros: &Macros<'_>) -> Result<(), Error> {
        if macros.is_empty() {
            return Ok(());
        }
        let mut data = vec![command];
        for (name, value) in macros {
            data.extend_from_slice(format!("{name}\0{value}\0").as_bytes());
        }
        self.send(b'D', &data).await
    }

    async fn send(&mut self, command: u8, data: &[u8]) -> Result<(), Error> {
        self.stream.write_u32(data.len() as u32 + 1).await?;
        self.stream.write_u8(command).await?;
        Ok(self.stream.write_all(data).await?)
    }

    /// The next reply. Progress reports are skipped, and do not extend the time limit.
    async fn receive(&mut self) -> Result<Reply, Error> {
        self.stream.flush().await?;
        loop {
            match reply::parse(&self.input).map_err(|error| Error::Protocol(error.to_string()))? {
                Some((reply, length)) => {
                    self.input.advance(length);
                    if reply != Reply::Progress {
                        return Ok(reply);
                    }
                }
                None => {
                    self.input.reserve(4096);
                    if self.stream.read_buf(&mut self.input).await? == 0 {
                        return Err(closed());
                    }
                }
            }
        }
    }
}

/// The finding for a reply that ends the session.
fn decision(reply: Reply) -> Result<Finding, Error> {
    let reply = match reply {
        Reply::Accept => return Ok(Finding::new(Action::Clean, "")),
        Reply::Discard => return Ok(Finding::new(Action::Discard, "")),
        Reply::Reject => SmtpReply::policy(550, ""),
        Reply::TempFail => SmtpReply::policy(451, ""),
        Reply::Code(reply) => reply,
        _ => return Err(Error::protocol("a milter packet out of sequence")),
    };
    let detail = reply.text.clone();
    Ok(Finding::new(Action::Reply(reply), &detail))
}
