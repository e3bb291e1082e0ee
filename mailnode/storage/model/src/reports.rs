//! Reports that other mail systems sent about a domain. The store keeps them by day of arrival and does not interpret
//! them; `quorumail-feedback` does. Used from [`TAGGED_LEVEL`](crate::TAGGED_LEVEL) on.

use bytes::Bytes;
use quorumail_message::Domain;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Days that a report is kept after the day (UTC) of its arrival.
pub const REPORT_RETENTION_DAYS: u32 = 90;
/// Reports of one kind that are kept per domain and day.
pub const MAX_DAILY_REPORTS: usize = 1000;
/// Bytes of the reports of one kind that are kept per domain and day.
pub const MAX_DAILY_REPORT_BYTES: usize = 1 << 20;

/// A report in the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredReport {
    /// The hosted domain that it is about.
    pub domain: Domain,
    /// Each kind has its own daily limits.
    pub kind: u32,
    /// Equal for a report that arrives again.
    pub id: u128,
    /// When it arrived.
    pub received: Timestamp,
    /// Its content.
    pub summary: Bytes,
}
