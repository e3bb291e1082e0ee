//! Errors of compilation and execution.

/// Characters of a script's text that an error repeats.
const MAX_QUOTED_CHARS: usize = 60;

/// Why a script is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct CompileError {
    /// From 1.
    pub line: u32,
    /// The cause, on one line.
    pub message: String,
}

impl CompileError {
    pub(crate) fn new(line: u32, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

/// Why a script failed for a message. None of its actions take effect, and the message is kept (RFC 5228 2.10.6).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("script {script:?}, line {line}: {message}")]
pub struct RunError {
    /// The name of the script, which may be an included one.
    pub script: String,
    /// From 1.
    pub line: u32,
    /// The cause, on one line.
    pub message: String,
}

/// The start of a user's text, in quotes and without control characters.
pub(crate) fn quoted(text: &str) -> String {
    let start: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    format!("{start:?}{}", if start.len() < text.len() { "..." } else { "" })
}
