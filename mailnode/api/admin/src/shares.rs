//! Converts a mailbox's shares between the admin API and the directory.

use quorumail_message::AddressError;
use quorumail_proto::admin;
use quorumail_store::{MAILBOX_DATA_LEVEL, MailboxRecord, Revision, Share, UnknownRight};

/// Longest folder name in bytes: 512 characters of a resource.
const MAX_FOLDER_BYTES: usize = 2048;

pub(crate) fn from_proto(share: admin::Share) -> Result<Share, String> {
    let admin::Share { grantee, folder, rights, send_as, selected } = share;
    if folder.len() > MAX_FOLDER_BYTES {
        return Err(format!("the folder of a share may have at most {MAX_FOLDER_BYTES} bytes"));
    }
    Ok(Share {
        grantee: grantee.parse().map_err(|error: AddressError| format!("share for {grantee:?}: {error}"))?,
        rights: rights.parse().map_err(|error: UnknownRight| format!("share for {grantee:?}: {error}"))?,
        folder,
        send_as,
        selected,
    })
}

pub(crate) fn to_proto(share: &Share) -> admin::Share {
    let Share { grantee, folder, rights, send_as, selected } = share.clone();
    admin::Share { grantee: grantee.to_string(), folder, rights: rights.to_string(), send_as, selected }
}

/// Removes shares that this format level cannot store, and returns the message for the caller.
pub(crate) fn remove_below_level(record: &mut MailboxRecord, level: u32) -> Option<&'static str> {
    if level >= MAILBOX_DATA_LEVEL || std::mem::take(&mut record.shares).is_empty() {
        return None;
    }
    // The revision differs from the desired one, so the operator sends the change again.
    record.revision.push('-');
    Some(
        "shares take effect only after every mailnode runs this version; `quorumail status` shows which one does not",
    )
}

/// Whether an older node stored the record without the shares that its fingerprint announces.
pub(crate) fn were_dropped(fingerprint: &str, record: &MailboxRecord) -> bool {
    record.shares.is_empty() && fingerprint.contains(Revision::SHARES_MARK)
}
