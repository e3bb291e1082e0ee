//! Holds back a mailbox's `allowUserForwarding` while the cluster cannot store it.

use quorumail_store::{MailboxRecord, Revision, TAGGED_LEVEL};

/// Removes a setting that this format level cannot store, and returns the message for the caller.
pub(crate) fn remove_below_level(record: &mut MailboxRecord, level: u32) -> Option<&'static str> {
    if level >= TAGGED_LEVEL || record.user_forwarding.take().is_none() {
        return None;
    }
    // The revision differs from the desired one, so the operator sends the change again.
    record.revision.push('-');
    Some(
        "allowUserForwarding takes effect only after every mailnode runs this version; `quorumail status` shows \
         which one does not",
    )
}

/// Whether an older node stored the record without the setting that its fingerprint announces.
pub(crate) fn was_dropped(fingerprint: &str, record: &MailboxRecord) -> bool {
    record.user_forwarding.is_none() && fingerprint.contains(Revision::USER_FORWARDING_MARK)
}
