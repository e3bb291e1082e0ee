//! The Secrets of Mailboxes and MailDomains, which the account workers and restores both write.

pub mod dkim_secrets;
pub mod secrets;

use std::time::Duration;

/// Changes that come within this time are worked on together.
pub const DEBOUNCE: Duration = Duration::from_millis(200);
/// Requests to the API server at the same time, for one MailCluster.
pub const CONCURRENCY: usize = 16;
