//! Refusals that ask the client to wait or to log in again. IMAP has no codes for them, so they are known by their text.

use std::time::Duration;

use crate::ImapError;

/// Throttled attempts of one command.
const MAX_ATTEMPTS: u32 = 12;
const MAX_WAIT: Duration = Duration::from_secs(600);
/// Exchange Online's, followed by milliseconds.
const BACKOFF: &str = "suggested backoff time:";

impl ImapError {
    fn says(&self, phrases: &[&str]) -> bool {
        let Self::Refused { words, .. } = self else { return false };
        phrases.iter().any(|phrase| words.to_ascii_lowercase().contains(phrase))
    }

    fn is_throttled(&self) -> bool {
        self.says(&[BACKOFF, "request is throttled", "[throttled]"])
    }

    /// Whether no request will succeed for now: throttling has not ended, or Gmail's daily limit is reached.
    pub fn is_over_limit(&self) -> bool {
        self.is_throttled() || self.says(&["bandwidth limits"])
    }

    pub(crate) fn needs_login(&self) -> bool {
        self.says(&["tokenexpired", "session expired", "authenticated but not connected"])
    }
}

/// If the command was throttled, waits and returns true.
pub(crate) async fn waited<T>(result: &Result<T, ImapError>, attempts: &mut u32) -> bool {
    let Err(error @ ImapError::Refused { words, .. }) = result else { return false };
    *attempts += 1;
    if !error.is_throttled() || *attempts >= MAX_ATTEMPTS {
        return false;
    }
    let text = words.to_ascii_lowercase();
    let suggested =
        text.split_once(BACKOFF).and_then(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
    let wait = Duration::from_millis(suggested.unwrap_or(0u64).max(250 << *attempts)).min(MAX_WAIT);
    tracing::warn!(
        reply = words,
        seconds = wait.as_secs_f64(),
        "the remote IMAP server is throttling; waiting"
    );
    tokio::time::sleep(wait).await;
    true
}
