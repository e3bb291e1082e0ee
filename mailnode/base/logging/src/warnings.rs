//! Remembers the latest warning or error of each place in the code, for staff without access to the log.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, PoisonError},
    time::SystemTime,
};

use tracing::{Event, Level, field::Field};

/// Characters that are kept of a line.
const MAX_CHARS: usize = 400;
/// By event name, which is a file and a line. The program's size bounds their number.
static WARNINGS: Mutex<BTreeMap<&'static str, LoggedWarning>> = Mutex::new(BTreeMap::new());

/// The warnings or errors of one place in the code.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LoggedWarning {
    /// Whether the level is ERROR.
    pub is_error: bool,
    /// The latest message.
    pub message: String,
    /// Its fields, which may name users.
    pub fields: String,
    /// Since the process started.
    pub count: u64,
    /// The time of the latest.
    pub last_at: SystemTime,
}

/// The warnings and errors since the process started.
pub fn logged_warnings() -> Vec<LoggedWarning> {
    WARNINGS.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
}

pub(crate) fn remember(event: &Event<'_>) {
    let (mut message, mut fields) = (String::new(), String::new());
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| match field.name() {
        "message" => message = format!("{value:?}"),
        name => fields += &format!("{name}={value:?} "),
    });
    let [message, fields] = [message, fields].map(|text| text.trim_end().chars().take(MAX_CHARS).collect());
    let (name, is_error) = (event.metadata().name(), *event.metadata().level() == Level::ERROR);
    let mut all = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
    let count = all.get(name).map_or(0, |known| known.count) + 1;
    all.insert(name, LoggedWarning { is_error, message, fields, count, last_at: SystemTime::now() });
}
