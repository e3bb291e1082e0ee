//! Expunges messages whatever their flags, for POP3, retention and moves between mailboxes.

use std::time::Duration;

use bytes::Bytes;
use quorumail_consensus::GroupId;
use quorumail_opaque::boxed;
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, Flag, Flags, FolderId, MailboxId, Op, Operation, Query, Refusal, Reply,
    StoreFlags, Uid, UidValidity,
};

use crate::groups::{CommandFailure, Groups, random_command};

/// Messages of one command.
const REMOVED_AT_ONCE: usize = 1000;

impl Groups {
    /// Returns how many of the messages existed. They are kept as deleted mail. Refused with [`Refusal::NotFound`] if
    /// the folder's UIDVALIDITY has changed. The caller checks rights; `within` applies to each command.
    #[boxed]
    pub async fn remove_messages(
        &self,
        (group, mailbox): (GroupId, MailboxId),
        (folder, uid_validity): (FolderId, UidValidity),
        uids: &[Uid],
        within: Duration,
    ) -> Result<usize, CommandFailure> {
        let mut removed = 0;
        for uids in uids.chunks(REMOVED_AT_ONCE) {
            let uids = uids.to_vec();
            let operation = if self.consensus.level() >= ACCOUNTS_LEVEL {
                Operation::RemoveMessages { mailbox, folder, uid_validity, uids }
            } else {
                let reply = self.query(group, &Query::FolderNumber { mailbox, folder }, within).await;
                let reply = reply.map_err(|error| CommandFailure::Unavailable(error.to_string()))?;
                if !matches!(reply, Reply::Folder(Some(info)) if info.uid_validity == uid_validity) {
                    return Err(Refusal::NotFound(format!("folder number {folder}")).into());
                }
                let (mode, flags) = (StoreFlags::Add, Flags::from([Flag("\\Deleted".to_owned())]));
                let mark = Op::StoreFlags {
                    mailbox,
                    folder,
                    uids: uids.clone(),
                    mode,
                    flags,
                    unchanged_since: None,
                };
                self.propose(group, random_command(), mark, Bytes::new(), within).await?;
                Op::Expunge { mailbox, folder, uids: Some(uids) }.into()
            };
            if let Applied::Expunged(uids) =
                self.execute(group, random_command(), operation, Bytes::new(), within).await?
            {
                removed += uids.len();
            }
        }
        Ok(removed)
    }
}
