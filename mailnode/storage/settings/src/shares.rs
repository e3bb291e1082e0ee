//! Converts a mailbox's shares between the admin API and the directory.

use quorumail_message::AddressError;
use quorumail_model::{Share, UnknownRight};
use quorumail_proto::admin;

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
