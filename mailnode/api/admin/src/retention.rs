//! Converts a mailbox's retention between the admin API and the directory.

use quorumail_proto::admin;
use quorumail_store::{MAILBOX_DATA_LEVEL, MailboxRecord, Retention, Revision};

pub(crate) fn from_proto(retention: Option<admin::Retention>) -> Retention {
    let admin::Retention { trash_seconds, junk_seconds, archive_seconds } = retention.unwrap_or_default();
    Retention { trash_seconds, junk_seconds, archive_seconds }
}

pub(crate) fn to_proto(retention: Retention) -> Option<admin::Retention> {
    let Retention { trash_seconds, junk_seconds, archive_seconds } = retention;
    (!retention.is_off()).then_some(admin::Retention { trash_seconds, junk_seconds, archive_seconds })
}

/// Removes a retention that this format level cannot store, and returns the message for the caller.
pub(crate) fn remove_below_level(record: &mut MailboxRecord, level: u32) -> Option<&'static str> {
    if level >= MAILBOX_DATA_LEVEL || std::mem::take(&mut record.retention).is_off() {
        return None;
    }
    // The revision differs from the desired one, so the operator sends the change again.
    record.revision.push('-');
    Some(
        "retention takes effect only after every mailnode runs this version; `quorumail status` shows which one \
         does not",
    )
}

/// Whether an older node stored the record without the retention that its fingerprint announces.
pub(crate) fn was_dropped(fingerprint: &str, record: &MailboxRecord) -> bool {
    record.retention.is_off() && fingerprint.contains(Revision::RETENTION_MARK)
}
