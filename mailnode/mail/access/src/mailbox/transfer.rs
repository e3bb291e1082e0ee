//! COPY and MOVE, within a mailbox and between two.
//!
//! Within a mailbox one command does it all. Two mailboxes share no log, so each message is appended to the target, and
//! a move expunges the sources only after every copy is durable. A failure can leave a message in both, never in neither.

use bytes::Bytes;
use quorumail_store::{Applied, FolderId, Octets, Op, Quota, Rights, SpecialUse, Uid, UidValidity};

use super::{
    Copied, FolderKey, Mailbox, MailboxError, WRITE_TIMEOUT, command_error, edits::REMOVAL_RIGHTS,
    place::Place, unexpected,
};
use crate::groups::WHOLE_READ_COPIES;

/// The UIDVALIDITY of the target, and pairs of source and target UID.
type Copies = (UidValidity, Vec<(Uid, Uid)>);

/// The limit for a copy to Trash, which is how some clients delete. It leaves space for a copy of every message of a full
/// mailbox. Copies share their bodies, so they take almost no disk space.
fn trash_quota(quota: Quota) -> Quota {
    Quota { bytes: quota.bytes.saturating_mul(2), messages: quota.messages.saturating_mul(2) }
}

impl Mailbox {
    /// Copies messages to the folder `to`, or moves them if `remove` is set: all or, on failure, none. Returns the
    /// UIDVALIDITY of the target and the pairs of source and target UID, ascending.
    ///
    /// The copies count against the quota of the target's owner, and lose the flags that the user may not set there. A
    /// failed move between two mailboxes may leave messages in both.
    pub async fn copy(
        &self,
        folder: FolderKey,
        uids: &[Uid],
        to: &str,
        remove: bool,
    ) -> Result<(UidValidity, Vec<(Uid, Uid)>), MailboxError> {
        let (target, to) = self.named(to, Rights::INSERT).await?;
        let removing = if remove { REMOVAL_RIGHTS } else { Rights::NONE };
        let (source, from) = self.place(folder, Rights::READ | removing).await?;
        if source.mailbox != target.mailbox || !target.rights.contains(Rights::FLAGS) {
            let uid_validity = self.folder_by_id(&source, from).await?.uid_validity;
            let copies = self.copy_between(folder, uids, &target, to).await?;
            if remove {
                let copied: Vec<Uid> = copies.1.iter().map(|(uid, _)| *uid).collect();
                self.discard(&source, (from, uid_validity), &copied).await?;
            }
            return Ok(copies);
        }
        if !remove {
            self.room_for_mail(target.group)?;
        }
        let Place { group, mailbox, .. } = target;
        let quota = self.quota_of(&target)?;
        let op =
            |quota| Op::Copy { mailbox, folder: from, uids: uids.to_vec(), to: to.to_owned(), remove, quota };
        let mut applied = self.propose_in(group, op(quota), Bytes::new()).await;
        if applied == Err(MailboxError::OverQuota) {
            let info = self.folder_info(group, mailbox, to).await?;
            if info.special_use == Some(SpecialUse::Trash) && info.id != from {
                applied = self.propose_in(group, op(trash_quota(quota)), Bytes::new()).await;
            }
        }
        match applied? {
            Applied::Copied { uid_validity, uids } => {
                if let Some(observer) = &self.copy_observer {
                    observer.copied(Copied { group, mailbox, from, to, uids: &uids });
                }
                Ok((uid_validity, uids))
            }
            _ => unexpected("Copy"),
        }
    }

    /// Appends the messages one by one. If one fails, the earlier copies are removed as far as possible.
    async fn copy_between(
        &self,
        folder: FolderKey,
        uids: &[Uid],
        target: &Place,
        to: &str,
    ) -> Result<Copies, MailboxError> {
        let info = self.folder_info(target.group, target.mailbox, to).await?;
        let mut pairs = Vec::new();
        match self.append_each(folder, uids, (target, to, info.uid_validity), &mut pairs).await {
            Ok(()) => Ok((info.uid_validity, pairs)),
            Err(failure) => {
                let added: Vec<Uid> = pairs.into_iter().map(|(_, uid)| uid).collect();
                drop(self.discard(target, (info.id, info.uid_validity), &added).await);
                Err(failure)
            }
        }
    }

    async fn append_each(
        &self,
        folder: FolderKey,
        uids: &[Uid],
        (target, to, uid_validity): (&Place, &str, UidValidity),
        pairs: &mut Vec<(Uid, Uid)>,
    ) -> Result<(), MailboxError> {
        let mut left = uids;
        while !left.is_empty() {
            let listed = self.messages(folder, left, Octets::Nothing, Vec::new()).await?;
            left = &left[listed.len().min(left.len())..];
            for meta in listed.into_iter().flatten().map(|listed| listed.meta) {
                let memory = self.groups.memory().replicate(meta.size as usize, WHOLE_READ_COPIES).await;
                let _memory = memory.map_err(|_| MailboxError::Unavailable)?;
                let mut found = self.messages(folder, &[meta.uid], Octets::Whole, Vec::new()).await?;
                let Some(found) = found.pop().flatten() else { continue };
                let date = Some(meta.internal_date);
                let (validity, uid) = self.append_in(target, to, meta.flags, date, found.octets).await?;
                // The name means another folder now, so the earlier copies may be gone.
                if validity != uid_validity {
                    return Err(MailboxError::Unavailable);
                }
                pairs.push((meta.uid, uid));
            }
        }
        Ok(())
    }

    /// Expunges messages whatever their flags. The caller has checked the rights.
    pub(super) async fn discard(
        &self,
        place: &Place,
        folder: (FolderId, UidValidity),
        uids: &[Uid],
    ) -> Result<usize, MailboxError> {
        self.record()?;
        let removed =
            self.groups.remove_messages((place.group, place.mailbox), folder, uids, WRITE_TIMEOUT).await;
        removed.map_err(|failure| command_error(place.group, failure))
    }
}
