//! A mailbox's Sieve script and out-of-office reply in the admin API.

use quorumail_model::{AutoReply, Timestamp};
use quorumail_proto::admin;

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
