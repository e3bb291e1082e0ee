//! The out-of-office reply that a mailbox's resource sets.

use crate::Timestamp;

/// An automatic reply to incoming mail (RFC 3834). Stored from [`MAILBOX_DATA_LEVEL`](crate::MAILBOX_DATA_LEVEL) on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AutoReply {
    /// Empty: derived from the subject of the incoming message.
    pub subject: String,
    /// Plain text.
    pub text: String,
    /// Mail that arrives earlier gets no reply.
    pub start: Option<Timestamp>,
    /// Mail that arrives then or later gets no reply.
    pub end: Option<Timestamp>,
}

impl AutoReply {
    /// Whether it applies to mail that arrives at this time.
    pub fn applies_at(&self, time: Timestamp) -> bool {
        self.start.is_none_or(|start| start <= time) && self.end.is_none_or(|end| time < end)
    }
}
