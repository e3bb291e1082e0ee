//! Ties a mailbox's key-value data to its folders and to the mailbox itself, so that none outlives them.

use std::ops::ControlFlow;

use crate::{
    Applied, FolderId, MailboxId, RecordCommit, Refusal,
    database::txn::{Txn, View},
    error::Stop,
    keys,
    mailbox_data::{self, STATE_PREFIX},
    mailboxes::{desk::record_key, folders},
};

/// Records that one command drops under one prefix, and the bytes after which it drops no further one.
const DROP_AT_ONCE: usize = 1000;
const DROP_BYTES: usize = 8 << 20;

/// Refuses a commit that puts a record of a folder that does not exist: nothing would ever drop it.
pub(crate) fn check_folders(txn: &Txn<'_>, commit: &RecordCommit) -> Result<(), Stop> {
    let Some(mailbox) = mailbox_data::owner(&commit.space) else { return Ok(()) };
    for write in commit.writes.iter().filter(|write| write.value.is_some()) {
        let key = write.key.strip_prefix(STATE_PREFIX).unwrap_or(&write.key);
        if let Some((folder, _)) = mailbox_data::split_folder_key(key)
            && folders::folder_by_id(txn, mailbox, folder)?.is_none()
        {
            return Err(Refusal::NotFound(format!("folder number {folder}")).into());
        }
    }
    Ok(())
}

/// Drops the records of a folder. [`Applied::More`] if some are left.
pub(crate) fn drop_folder(txn: &mut Txn<'_>, mailbox: MailboxId, folder: FolderId) -> Result<Applied, Stop> {
    let prefix = mailbox_data::folder_prefix(folder);
    match drop_prefix(txn, mailbox, &format!("{STATE_PREFIX}{prefix}"))? {
        Applied::Done => drop_prefix(txn, mailbox, &prefix),
        more => Ok(more),
    }
}

/// Drops all records of a mailbox, and then its space. [`Applied::More`] if some are left.
pub(crate) fn drop_mailbox(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<Applied, Stop> {
    let applied = drop_prefix(txn, mailbox, "")?;
    if applied == Applied::Done {
        txn.remove(keys::text(keys::DESK_SPACE, &mailbox_data::space(mailbox)));
    }
    Ok(applied)
}

fn drop_prefix(txn: &mut Txn<'_>, mailbox: MailboxId, prefix: &str) -> Result<Applied, Stop> {
    let prefix = record_key(&mailbox_data::space(mailbox), prefix);
    let (mut found, mut bytes, mut applied) = (Vec::new(), 0, Applied::Done);
    txn.scan(&prefix, &prefix, &mut |key, value| {
        if found.len() == DROP_AT_ONCE || bytes >= DROP_BYTES {
            applied = Applied::More;
            return Ok(ControlFlow::Break(()));
        }
        found.push(key.to_vec());
        bytes += value.len();
        Ok(ControlFlow::Continue(()))
    })?;
    found.into_iter().for_each(|key| txn.remove(key));
    Ok(applied)
}
