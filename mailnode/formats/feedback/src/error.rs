//! Why a message yields no report.

/// Why a message or file yields no report. The texts are safe to log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// It is something else.
    #[error("no report found")]
    NotAReport,
    /// It exceeds one of the [`limits`](crate::limits).
    #[error("the report exceeds the limit of {limit} {unit}")]
    TooLarge {
        /// The limit.
        limit: usize,
        /// What it counts.
        unit: &'static str,
    },
    /// It is a report, but damaged or incomplete.
    #[error("malformed report: {0}")]
    Malformed(String),
}

impl ParseError {
    pub(crate) fn malformed(reason: impl std::fmt::Display) -> Self {
        Self::Malformed(crate::text::clean(&reason.to_string()))
    }

    /// Fails if `count` is above `limit`.
    pub(crate) fn check(count: usize, limit: usize, unit: &'static str) -> Result<(), Self> {
        if count > limit { Err(Self::TooLarge { limit, unit }) } else { Ok(()) }
    }
}
