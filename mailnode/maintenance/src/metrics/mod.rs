//! Metrics of the journal, of corruption and repair, of the continuous archive and of deleted mail.

mod deleted_mail;
mod sampled;

pub use deleted_mail::DeletedMailMetrics;
pub use sampled::{sample_archive, sample_corruption, sample_journal};
