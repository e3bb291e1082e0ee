//! Remembers the errors that this process has logged, for readers without access to its log.

use std::time::SystemTime;

/// Characters that are kept of a message.
const MAX_MESSAGE_CHARS: usize = 200;

/// The errors that one place in the code has logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedError {
    /// The latest message, without its fields: those may name users.
    pub message: String,
    /// Since the process started.
    pub count: u64,
    /// The time of the latest.
    pub last_at: SystemTime,
}

/// The errors since the process started.
pub fn logged_errors() -> Vec<LoggedError> {
    crate::logged_warnings()
        .into_iter()
        .filter(|line| line.is_error)
        .map(|line| LoggedError {
            message: line.message.chars().take(MAX_MESSAGE_CHARS).collect(),
            count: line.count,
            last_at: line.last_at,
        })
        .collect()
}
