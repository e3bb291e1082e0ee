//! The client of SpamAssassin's spamd: the commands SYMBOLS and TELL of its protocol (spamd/PROTOCOL, version 1.5).

use tokio::io::AsyncWriteExt as _;

use crate::{
    Action, Error, Finding, Session,
    connection::{connect, read_to_end},
};

const MAX_REPLY: usize = 64 * 1024;

pub(crate) struct Spamd {
    pub(crate) address: String,
    pub(crate) learns: bool,
}

impl Spamd {
    pub(crate) async fn scan(&self, session: &Session, message: &[u8]) -> Result<Finding, Error> {
        // The protocol has no envelope: SpamAssassin takes the client and the sender from the trace fields.
        let trace = format!("Return-Path: <{}>\r\n{}", session.sender, session.received);
        parse_symbols(&self.request("SYMBOLS", "", &trace, message).await?)
    }

    /// A message that is already known is not an error.
    pub(crate) async fn learn(&self, is_spam: bool, message: &[u8]) -> Result<(), Error> {
        let headers = format!("Message-class: {}\r\nSet: local\r\n", if is_spam { "spam" } else { "ham" });
        self.request("TELL", &headers, "", message).await.map(drop)
    }

    /// Returns what follows the status line of a successful reply.
    async fn request(
        &self,
        command: &str,
        headers: &str,
        top: &str,
        message: &[u8],
    ) -> Result<String, Error> {
        let mut stream = connect(&self.address).await?;
        let length = top.len() + message.len();
        let head = format!("{command} SPAMC/1.5\r\n{headers}Content-length: {length}\r\n\r\n{top}");
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(message).await?;
        // spamd reads whole lines, and would wait for the end of an unterminated last one.
        stream.shutdown().await?;
        let reply = read_to_end(stream, MAX_REPLY).await?;
        let (status, rest) = reply.split_once("\r\n").unwrap_or((&reply, ""));
        match status.strip_prefix("SPAMD/").and_then(|status| status.split(' ').nth(1)) {
            Some("0") => Ok(rest.to_owned()),
            Some(_) => Err(Error::failed(status)),
            None => Err(Error::protocol(status)),
        }
    }
}

/// Parses headers with `Spam: True ; 7.0 / 5.0`, followed by the names of the rules that matched.
fn parse_symbols(reply: &str) -> Result<Finding, Error> {
    let parse = || {
        let (headers, rules) = reply.split_once("\r\n\r\n")?;
        let (is_spam, scores) =
            headers.lines().find_map(|line| line.strip_prefix("Spam:"))?.split_once(';')?;
        let score = scores.split_once('/')?.0.trim().parse().ok().filter(|score: &f64| score.is_finite())?;
        let action = if matches!(is_spam.trim(), "True" | "Yes") { Action::Spam } else { Action::Clean };
        Some(Finding { score: Some(score), ..Finding::new(action, rules) })
    };
    parse().ok_or_else(|| Error::protocol("no score"))
}
