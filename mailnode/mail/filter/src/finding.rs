//! The input of a filter, and its results.

use std::{io, net::IpAddr, time::Duration};

/// Longest text that is taken from a filter, in characters.
const MAX_TEXT: usize = 300;

/// The SMTP session in which a message arrived. No text contains control characters.
#[derive(Debug, Clone)]
pub struct Session {
    /// The message's id in the mail log.
    pub queue_id: String,
    /// This server's name.
    pub hostname: String,
    /// The client's IP address.
    pub client: IpAddr,
    /// The client's name from EHLO; may be empty.
    pub helo: String,
    /// The user who logged in; `None` for mail from other systems.
    pub user: Option<String>,
    /// Empty for the null reverse-path.
    pub sender: String,
    /// The envelope recipients.
    pub recipients: Vec<String>,
    /// The Received field that this server will add, with its CRLF.
    pub received: String,
}

/// A filter's result for one message.
#[derive(Debug, Clone, PartialEq)]
pub struct Finding {
    /// What the filter asks for.
    pub action: Action,
    /// The spam score, if the filter computes one.
    pub score: Option<f64>,
    /// The rules that matched, the name of the malware, or a reason. Printable ASCII; may be empty.
    pub detail: String,
}

impl Finding {
    pub(crate) fn new(action: Action, detail: &str) -> Self {
        Self { action, score: None, detail: printable(detail) }
    }
}

/// What a filter asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Nothing.
    Clean,
    /// Nothing beyond its score, which is above the filter's own threshold.
    Spam,
    /// The message contains the malware named in [`Finding::detail`].
    Malware,
    /// The Junk folder, whatever the score.
    Junk,
    /// The quarantine, whatever the score.
    Quarantine,
    /// Rejection, whatever the score.
    Reject,
    /// This reply to the client, temporary or permanent.
    Reply(SmtpReply),
    /// Acknowledge the message and drop it.
    Discard,
}

impl Action {
    /// The name in the mail log and in metrics.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Spam | Self::Junk => "spam",
            Self::Malware => "malware",
            Self::Quarantine => "quarantine",
            Self::Reply(reply) if reply.code < 500 => "defer",
            Self::Reject | Self::Reply(_) => "reject",
            Self::Discard => "discard",
        }
    }
}

/// A negative SMTP reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SmtpReply {
    /// 4yz or 5yz.
    pub code: u16,
    /// Subject and detail of the enhanced status code (RFC 3463 2); its class is that of `code`.
    pub status: (u16, u16),
    /// One line of printable ASCII.
    pub text: String,
}

impl SmtpReply {
    /// A reply with status X.7.1: delivery not authorized.
    pub(crate) fn policy(code: u16, text: &str) -> Self {
        Self { code, status: (7, 1), text: printable(text) }
    }
}

/// Why a filter gave no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection could not be opened, or it broke.
    #[error("connection failed: {0}")]
    Connection(#[from] io::Error),
    /// The time limit passed, which includes waiting for a free connection.
    #[error("no reply within {0:.1?}")]
    Timeout(Duration),
    /// The reply breaks the protocol or a size limit.
    #[error("invalid reply: {0}")]
    Protocol(String),
    /// The filter reported an error, or asked for something that is not supported.
    #[error("{0}")]
    Failed(String),
    /// The message exceeds a limit of the filter. Trying again does not help.
    #[error("the message exceeds a limit of the filter: {0}")]
    TooLarge(String),
}

impl Error {
    pub(crate) fn protocol(text: &str) -> Self {
        Self::Protocol(printable(text))
    }

    pub(crate) fn failed(text: &str) -> Self {
        Self::Failed(printable(text))
    }
}

/// A filter's text, made safe for SMTP replies, logs and terminals.
pub(crate) fn printable(text: &str) -> String {
    let replace = |c: char| match c {
        ' '..='~' => c,
        '\t' | '\r' | '\n' => ' ',
        _ => '?',
    };
    text.trim().chars().take(MAX_TEXT).map(replace).collect()
}
