//! Metrics of the journal, of corruption and repair, of the continuous archive, of deleted mail, and of quotas and
//! retention.

mod deleted_mail;
mod mailbox_care;
mod sampled;

pub use deleted_mail::DeletedMailMetrics;
pub use mailbox_care::MailboxCareMetrics;
pub use sampled::{sample_archive, sample_corruption, sample_journal};
