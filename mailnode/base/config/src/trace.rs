//! The `trace` section: retention of the message trace.

use std::time::Duration;

use serde::Deserialize;

const MIN_SIZE: u64 = 1 << 20;
const MAX_DEFAULT_SIZE: u64 = 1 << 30;

/// How much of the message trace a node keeps.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Trace {
    /// How long an event is kept; 0s turns the trace off.
    #[serde(deserialize_with = "crate::duration")]
    pub keep: Duration,
    /// Bytes on disk; see [`Trace::max_size_on`].
    pub max_size: Option<u64>,
}

impl Default for Trace {
    fn default() -> Self {
        Self { keep: Duration::from_secs(30 * 24 * 3600), max_size: None }
    }
}

impl Trace {
    /// The size limit on a volume of so many bytes: by default 5 % of it, up to 1 GiB. It is never more than a quarter
    /// of the volume, so that the trace cannot crowd out mail, and never less than 1 MiB.
    pub fn max_size_on(&self, volume: u64) -> u64 {
        self.max_size.unwrap_or((volume / 20).min(MAX_DEFAULT_SIZE)).min(volume / 4).max(MIN_SIZE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trace_never_takes_much_of_the_volume() {
        let sized = |max_size| Trace { max_size, ..Trace::default() };
        assert_eq!(sized(None).max_size_on(10 << 30), 512 << 20);
        assert_eq!(sized(None).max_size_on(500 << 30), 1 << 30);
        assert_eq!(sized(Some(5 << 30)).max_size_on(500 << 30), 5 << 30);
        assert_eq!(sized(Some(5 << 30)).max_size_on(4 << 30), 1 << 30);
        assert_eq!(sized(Some(0)).max_size_on(4 << 30), 1 << 20);
    }
}
