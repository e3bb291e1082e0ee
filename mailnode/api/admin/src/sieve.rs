//! A mailbox's Sieve script and out-of-office reply in the admin API.

use quorumail_proto::admin;
use quorumail_store::{AutoReply, MAILBOX_DATA_LEVEL, MailboxRecord, Revision, Timestamp};

/// Every node holds the directory in memory. These are the limits of the Mailbox resource, which counts characters, in
/// bytes of UTF-8.
const MAX_SCRIPT_BYTES: usize = 4 * 32768;
const MAX_SUBJECT_BYTES: usize = 4 * 256;
const MAX_TEXT_BYTES: usize = 4 * 8192;

pub(crate) fn checked_script(script: String) -> Result<String, String> {
    if script.len() > MAX_SCRIPT_BYTES {
        return Err(format!("the Sieve script is longer than {MAX_SCRIPT_BYTES} bytes"));
    }
    quorumail_sieve::compile(&script).map_err(|error| format!("invalid Sieve script: {error}"))?;
    Ok(script)
}

pub(crate) fn auto_reply(reply: admin::AutoReply) -> Result<AutoReply, String> {
    let admin::AutoReply { subject, text, start, end } = reply;
    if subject.len() > MAX_SUBJECT_BYTES || text.is_empty() || text.len() > MAX_TEXT_BYTES {
        return Err(format!(
            "an automatic reply needs a text of 1 to {MAX_TEXT_BYTES} bytes and a subject of at most \
             {MAX_SUBJECT_BYTES}"
        ));
    }
    Ok(AutoReply { subject, text, start: start.map(Timestamp), end: end.map(Timestamp) })
}

pub(crate) fn auto_reply_to_proto(reply: &AutoReply) -> admin::AutoReply {
    let AutoReply { subject, text, start, end } = reply.clone();
    admin::AutoReply { subject, text, start: start.map(|start| start.0), end: end.map(|end| end.0) }
}

fn has_neither(record: &MailboxRecord) -> bool {
    record.sieve.is_empty() && record.auto_reply.is_none()
}

/// Removes both while older nodes would ignore them, and returns the reason.
pub(crate) fn remove_below_level(record: &mut MailboxRecord, level: u32) -> Option<&'static str> {
    if level >= MAILBOX_DATA_LEVEL || has_neither(record) {
        return None;
    }
    (record.sieve, record.auto_reply) = (String::new(), None);
    // The revision differs from the desired one, so the operator sends the change again.
    record.revision.push('-');
    Some(
        "sieve and autoReply take effect only after every mailnode runs this version; `quorumail status` shows which \
         one does not",
    )
}

/// Whether an older node stored the record without them.
pub(crate) fn was_dropped(fingerprint: &str, record: &MailboxRecord) -> bool {
    fingerprint.contains(Revision::SIEVE_MARK) && has_neither(record)
}
