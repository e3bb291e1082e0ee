//! Settings in a cluster with older nodes. A mailbox that lacks a setting gets a `-` after its revision, which then
//! differs from the desired one, so that the operator puts the mailbox again.
//!
//! [Additional settings](quorumail_proto::extension) need no rule here: their field numbers state their levels.

use quorumail_model::{ACCOUNTS_LEVEL, MAILBOX_DATA_LEVEL, MailboxRecord, Revision, TAGGED_LEVEL};
use quorumail_proto::MailboxSettings;

/// Removes the settings that need a higher format level from the result of [`split`](crate::split). Returns the start
/// of a message about the first one.
pub fn hold_back(
    record: &mut MailboxRecord,
    remainder: &mut MailboxSettings,
    level: u32,
) -> Option<&'static str> {
    let removed = [
        (level < ACCOUNTS_LEVEL && clear(&mut remainder.legal_hold), "legalHold takes effect"),
        (level < ACCOUNTS_LEVEL && clear(&mut remainder.legacy_delivery), "delivery takes effect"),
        (level < TAGGED_LEVEL && clear(&mut record.filters), "filters take effect"),
        (level < TAGGED_LEVEL && clear(&mut record.send_as), "permissions.sendAs takes effect"),
        (level < TAGGED_LEVEL && clear(&mut record.recipients_per_hour), "sendingLimits take effect"),
        (
            level < MAILBOX_DATA_LEVEL && (clear(&mut record.sieve) | clear(&mut record.auto_reply)),
            "sieve and autoReply take effect",
        ),
        (
            quorumail_sieve::check_level(&record.sieve, level).is_err() && clear(&mut record.sieve),
            "a Sieve script with these extensions takes effect",
        ),
        (level < MAILBOX_DATA_LEVEL && clear(&mut record.shares), "shares take effect"),
        (level < MAILBOX_DATA_LEVEL && clear(&mut record.retention), "retention takes effect"),
        (level < TAGGED_LEVEL && clear(&mut record.user_forwarding), "allowUserForwarding takes effect"),
        (level < TAGGED_LEVEL && clear(remainder), "some settings take effect"),
    ];
    let mut messages = removed.into_iter().filter_map(|(was_set, message)| was_set.then_some(message));
    record.revision.extend(messages.clone().map(|_| '-'));
    messages.next()
}

/// Returns whether the setting was set.
fn clear<T: Default + PartialEq>(setting: &mut T) -> bool {
    std::mem::take(setting) != T::default()
}

/// The revision to report for a mailbox. It is altered if an older node dropped a setting that it announces.
pub fn listed_revision(record: &MailboxRecord, extension: &[u8]) -> String {
    let fingerprint = Revision::parse(&record.revision).fingerprint;
    let marks = [
        (Revision::SENDING_LIMIT_MARK, record.recipients_per_hour == 0),
        (Revision::SIEVE_MARK, record.sieve.is_empty() && record.auto_reply.is_none()),
        (Revision::SHARES_MARK, record.shares.is_empty()),
        (Revision::RETENTION_MARK, record.retention.is_off()),
        (Revision::USER_FORWARDING_MARK, record.user_forwarding.is_none()),
        (Revision::FILTERS_MARK, record.filters.is_empty()),
    ];
    let is_outdated = marks.into_iter().any(|(mark, is_unset)| is_unset && fingerprint.contains(mark))
        || (record.send_as.is_empty() && fingerprint.ends_with(Revision::SEND_AS_SUFFIX))
        || MailboxSettings::lacks_extension(fingerprint, extension);
    if is_outdated { format!("{}-", record.revision) } else { record.revision.clone() }
}
