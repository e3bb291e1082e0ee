//! The failure to read a body that only the base backup holds. Unlike corruption it is temporary, and must never make
//! a message look absent. [`StoreError`] and [`Reply`] cannot gain variants, so a prefix of the reason marks it.

use std::fmt::Display;

use crate::{Reply, StoreError};

const PREFIX: &str = "the message is in the backup repository: ";
/// Bounds the reason, so that long replies need not be decoded to rule a miss out.
const MAX_REASON_CHARS: usize = 200;
const MAX_REPLY_BYTES: usize = 1024;

impl StoreError {
    /// A remote body is not at hand.
    pub fn remote_miss(reason: impl Display) -> Self {
        Self::Bodies(PREFIX.chars().chain(reason.to_string().chars().take(MAX_REASON_CHARS)).collect())
    }

    /// Whether this is a [`StoreError::remote_miss`].
    pub fn is_remote_miss(&self) -> bool {
        matches!(self, Self::Bodies(reason) if reason.starts_with(PREFIX))
    }
}

impl Reply {
    /// The reply to a query that failed.
    pub fn failed(error: &StoreError) -> Self {
        match error {
            StoreError::Bodies(reason) if error.is_remote_miss() => Self::Unreadable(reason.clone()),
            _ => Self::Unreadable(error.to_string()),
        }
    }

    /// Whether the query failed with a [`StoreError::remote_miss`].
    pub fn is_remote_miss(&self) -> bool {
        matches!(self, Self::Unreadable(reason) if reason.starts_with(PREFIX))
    }

    /// The reason, if these bytes are such a reply. It also answers body, search and email queries.
    pub fn remote_miss_in(bytes: &[u8]) -> Option<String> {
        if bytes.len() > MAX_REPLY_BYTES {
            return None;
        }
        match Self::decode(bytes) {
            Ok(Self::Unreadable(reason)) if reason.starts_with(PREFIX) => Some(reason),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miss_with_any_reason_differs_from_corruption() {
        let is_miss = |error| Reply::remote_miss_in(&Reply::failed(&error).encode()).is_some();
        assert!(is_miss(StoreError::remote_miss("📦".repeat(5000))));
        assert!(!is_miss(StoreError::Bodies("checksum mismatch".to_owned())));
    }
}
