//! Remembers the errors that this process has logged, for readers without access to its log.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, PoisonError},
    time::SystemTime,
};

use tracing::{Event, field::Field};

/// Characters that are kept of a message.
const MAX_MESSAGE_CHARS: usize = 200;

/// By event name, which is a file and a line. The program's size bounds their number.
static ERRORS: Mutex<BTreeMap<&'static str, LoggedError>> = Mutex::new(BTreeMap::new());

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
    ERRORS.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
}

pub(crate) fn remember(event: &Event<'_>) {
    let mut message = String::new();
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        if field.name() == "message" {
            message = format!("{value:?}").chars().take(MAX_MESSAGE_CHARS).collect();
        }
    });
    let name = event.metadata().name();
    let mut errors = ERRORS.lock().unwrap_or_else(PoisonError::into_inner);
    let count = errors.get(name).map_or(0, |known| known.count) + 1;
    errors.insert(name, LoggedError { message, count, last_at: SystemTime::now() });
}
