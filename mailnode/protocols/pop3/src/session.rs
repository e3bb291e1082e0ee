//! The states of a session (RFC 1939 3): AUTHORIZATION, TRANSACTION and, at QUIT, UPDATE.

use std::{convert::Infallible, sync::Arc};

use async_trait::async_trait;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorumail_listener::{
    pipelining, sasl,
    session::{Closed, Connection, LoginFailure, Protocol},
};
use tokio::time::timeout;

use crate::{
    Backend, Maildrop, Message, Unavailable,
    command::{self, Command},
    retrieve,
};

/// RFC 2449 6, RFC 3206 6. The same in both states.
const CAPABILITIES: &str = "USER\r\nSASL PLAIN\r\nTOP\r\nUIDL\r\nRESP-CODES\r\nAUTH-RESP-CODE\r\nPIPELINING\r\nIMPLEMENTATION Quorumail";
/// Messages that one call of the backend changes.
const UPDATE_BATCH: usize = 1000;

/// The POP3 protocol, for [`quorumail_listener::session::serve`].
pub struct Server {
    hostname: String,
    backend: Arc<dyn Backend>,
}

impl Server {
    /// `hostname` appears in the greeting.
    pub fn new(hostname: String, backend: Arc<dyn Backend>) -> Self {
        Self { hostname, backend }
    }
}

#[async_trait]
impl Protocol for Server {
    async fn session(&self, connection: &mut Connection) -> Closed {
        let session = Session { server: self, connection, user: None, transaction: None };
        let Err(reason) = session.run().await;
        reason
    }

    fn farewell(&self, reason: Closed) -> Option<String> {
        match reason {
            // RFC 1939 3: no response at the autologout.
            Closed::Logout | Closed::Lost | Closed::Handshake | Closed::TimedOut => None,
            Closed::Shutdown => Some(format!("-ERR [SYS/TEMP] {reason}\r\n")),
            _ => Some(format!("-ERR {reason}\r\n")),
        }
    }
}

/// Why a command has no positive response.
pub(crate) enum Stop {
    /// The text after `-ERR`.
    Refused(&'static str),
    Login(LoginFailure),
    Closed(Closed),
}

impl From<Closed> for Stop {
    fn from(reason: Closed) -> Self {
        Self::Closed(reason)
    }
}

impl From<Unavailable> for Stop {
    fn from(_: Unavailable) -> Self {
        Self::Refused("[SYS/TEMP] temporarily unavailable, try again later")
    }
}

struct Session<'a> {
    server: &'a Server,
    connection: &'a mut Connection,
    /// From a USER that waits for its PASS.
    user: Option<String>,
    transaction: Option<Transaction>,
}

impl Session<'_> {
    async fn run(mut self) -> Result<Infallible, Closed> {
        self.connection.start_tls().await?;
        self.connection.put_line(&format!("+OK {} Quorumail POP3 ready", self.server.hostname));
        loop {
            let line = self.connection.read_line().await?;
            let line = sasl::text(&line);
            let (name, command) = match command::parse(&line) {
                Ok(parsed) => parsed,
                Err(error) => {
                    self.connection.invalid_command()?;
                    self.connection.put_line(&format!("-ERR {error}"));
                    continue;
                }
            };
            let outcome = self.execute(command).await;
            match &outcome {
                Ok(()) => {}
                Err(Stop::Refused(text)) => self.connection.put_line(&format!("-ERR {text}")),
                Err(Stop::Login(failure)) => {
                    // RFC 3206 4, 5: only AUTH makes a client ask for another password.
                    let code = if *failure == LoginFailure::Denied { "AUTH" } else { "SYS/TEMP" };
                    self.connection.put_line(&format!("-ERR [{code}] {failure}"));
                }
                Err(Stop::Closed(reason)) => return Err(*reason),
            }
            self.connection.finish_command(name, outcome.is_ok()).await?;
            if command == Command::Quit {
                return Err(Closed::Logout);
            }
        }
    }

    async fn execute(&mut self, command: Command<'_>) -> Result<(), Stop> {
        if command == Command::Capa {
            self.connection.put_line(&format!("+OK capabilities follow\r\n{CAPABILITIES}\r\n."));
            return Ok(());
        }
        match &mut self.transaction {
            Some(transaction) => {
                let scope = self.connection.pipelined().scope(|| transaction.maildrop.read_scope());
                let execution =
                    Box::pin(transaction.execute(command, self.connection, &*self.server.backend));
                pipelining::run(scope, execution).await
            }
            None => self.authorize(command).await,
        }
    }

    async fn authorize(&mut self, command: Command<'_>) -> Result<(), Stop> {
        match command {
            Command::User(user) => {
                self.user = Some(user.to_owned());
                self.connection.put_line("+OK send the password");
            }
            Command::Pass(password) => {
                let user = self.user.take().ok_or(Stop::Refused("send USER first"))?;
                self.log_in(&user, password).await?;
            }
            Command::Mechanisms => self.connection.put_line("+OK mechanisms follow\r\nPLAIN\r\n."),
            Command::Auth { mechanism, initial } => self.authenticate(mechanism, initial).await?,
            Command::Quit => self.connection.put_line("+OK bye"),
            _ => return Err(Stop::Refused("log in first")),
        }
        Ok(())
    }

    /// RFC 5034 4.
    async fn authenticate(&mut self, mechanism: &str, initial: Option<&str>) -> Result<(), Stop> {
        if !mechanism.eq_ignore_ascii_case("PLAIN") {
            return Err(Stop::Refused("unsupported authentication mechanism, use PLAIN"));
        }
        let response = match initial {
            Some(response) => response.as_bytes().to_vec(),
            None => {
                self.connection.put_line("+ ");
                self.connection.read_line().await?.to_vec()
            }
        };
        if response == b"*" {
            return Err(Stop::Refused("authentication cancelled"));
        }
        let response = STANDARD.decode(response).map_err(|_| Stop::Refused("invalid base64 in response"))?;
        let response = sasl::text(&response);
        let (user, password) =
            sasl::plain(response.as_bytes()).ok_or(Stop::Refused("invalid PLAIN response"))?;
        self.log_in(user, password).await
    }

    async fn log_in(&mut self, user: &str, password: &str) -> Result<(), Stop> {
        let attempt = self.server.backend.login(user, password, self.connection.remote());
        let maildrop = self.connection.log_in(attempt).await?.map_err(Stop::Login)?;
        let marks = vec![Marks::default(); maildrop.messages().len()];
        self.transaction = Some(Transaction { maildrop, marks });
        self.connection.put_line("+OK logged in");
        Ok(())
    }
}

/// What a session did with a message. It takes effect at QUIT.
#[derive(Clone, Copy, Default)]
struct Marks {
    deleted: bool,
    retrieved: bool,
}

struct Transaction {
    maildrop: Box<dyn Maildrop>,
    /// One for each message.
    marks: Vec<Marks>,
}

impl Transaction {
    async fn execute(
        &mut self,
        command: Command<'_>,
        connection: &mut Connection,
        backend: &dyn Backend,
    ) -> Result<(), Stop> {
        match command {
            Command::Stat => {
                let sizes = self.undeleted().map(|(_, message)| u64::from(message.size));
                let (count, octets) =
                    sizes.fold((0_u64, 0_u64), |(count, sum), size| (count + 1, sum + size));
                connection.put_line(&format!("+OK {count} {octets}"));
            }
            Command::List(number) => {
                self.list(connection, number, |message| message.size.to_string()).await?
            }
            Command::Uidl(number) => {
                // Both numbers are replicated and never reused, so the id is the same on every node. This is also the
                // default format of Dovecot.
                let validity = self.maildrop.uid_validity();
                self.list(connection, number, |message| format!("{:08x}{validity:08x}", message.uid)).await?;
            }
            Command::Retr(number) => {
                let (index, message) = self.find(number)?;
                retrieve::send(connection, &backend.memory(), &*self.maildrop, message, None).await?;
                self.marks[index].retrieved = true;
            }
            Command::Top { number, lines } => {
                let (_, message) = self.find(number)?;
                retrieve::send(connection, &backend.memory(), &*self.maildrop, message, Some(lines)).await?;
            }
            Command::Dele(number) => {
                let (index, _) = self.find(number)?;
                self.marks[index].deleted = true;
                connection.put_line("+OK marked for deletion");
            }
            Command::Rset => {
                self.marks.fill(Marks::default());
                connection.put_line("+OK");
            }
            Command::Noop => connection.put_line("+OK"),
            Command::Quit => self.update(connection).await?,
            _ => return Err(Stop::Refused("already logged in")),
        }
        Ok(())
    }

    /// The index of the message with this number, and the message.
    fn find(&self, number: u64) -> Result<(usize, Message), Stop> {
        let index = usize::try_from(number).ok().and_then(|number| number.checked_sub(1));
        let index =
            index.filter(|index| *index < self.marks.len()).ok_or(Stop::Refused("no such message"))?;
        if self.marks[index].deleted {
            return Err(Stop::Refused("the message is marked for deletion"));
        }
        Ok((index, self.maildrop.messages()[index]))
    }

    /// With their indexes.
    fn undeleted(&self) -> impl Iterator<Item = (usize, Message)> + Send {
        self.maildrop.messages().iter().copied().enumerate().filter(|(index, _)| !self.marks[*index].deleted)
    }

    /// LIST and UIDL, of one message or of all.
    async fn list(
        &self,
        connection: &mut Connection,
        number: Option<u64>,
        describe: impl Fn(Message) -> String,
    ) -> Result<(), Stop> {
        if let Some(number) = number {
            let (_, message) = self.find(number)?;
            connection.put_line(&format!("+OK {number} {}", describe(message)));
            return Ok(());
        }
        connection.put_line("+OK listing follows");
        for (index, message) in self.undeleted() {
            connection.put_line(&format!("{} {}", index + 1, describe(message)));
            connection.flush_when_full().await?;
        }
        connection.put_line(".");
        Ok(())
    }

    fn uids(&self, wanted: fn(Marks) -> bool) -> Vec<u32> {
        let marked = self.maildrop.messages().iter().zip(&self.marks).filter(|(_, marks)| wanted(**marks));
        marked.map(|(message, _)| message.uid).collect()
    }

    /// RFC 1939 6.
    async fn update(&self, connection: &mut Connection) -> Result<(), Stop> {
        let limit = connection.backend_timeout();
        // Also those that are deleted next: a recall reports who has read a deleted copy.
        for uids in self.uids(|marks| marks.retrieved).chunks(UPDATE_BATCH) {
            // POP3 has no flags, so its client need not learn of a failure.
            if timeout(limit, self.maildrop.mark_seen(uids)).await != Ok(Ok(())) {
                break;
            }
        }
        for uids in self.uids(|marks| marks.deleted).chunks(UPDATE_BATCH) {
            if timeout(limit, self.maildrop.remove(uids)).await != Ok(Ok(())) {
                return Err(Stop::Refused("[SYS/TEMP] some deleted messages were not removed"));
            }
        }
        connection.put_line("+OK bye");
        Ok(())
    }
}
