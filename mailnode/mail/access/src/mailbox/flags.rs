//! Changes the flags of messages, as far as the user's rights allow (RFC 4314 4).

use bytes::Bytes;
use quorumail_store::{Applied, Flag, Flags, FolderId, ModSeq, Octets, Op, Rights, StoreFlags, Uid};

use super::{FolderKey, Mailbox, MailboxError, Stored, place::Place, unexpected};

/// Flags that one command removes; below the store's limit at every format level.
const REMOVED_AT_ONCE: usize = 64;

impl Mailbox {
    /// Changes the flags of all given messages or, on failure, of none. Messages that were modified after
    /// `unchanged_since` are skipped (RFC 7162 3.1.3).
    ///
    /// Flags that the user may not change stay as they are; it fails if that leaves nothing to do. For such a user a
    /// replacement takes several steps.
    pub async fn store(
        &self,
        folder: FolderKey,
        uids: &[Uid],
        mode: StoreFlags,
        flags: Flags,
        unchanged_since: Option<ModSeq>,
    ) -> Result<Stored, MailboxError> {
        let (place, id) = self.place(folder, Rights::READ).await?;
        let target = (&place, id);
        if place.rights.contains(Rights::FLAGS) {
            return self.store_in(target, uids, mode, flags, unchanged_since).await;
        }
        let (asked, flags) = (flags.len(), place.rights.permitted(flags));
        let is_replacement = mode == StoreFlags::Replace;
        if (place.rights & Rights::FLAGS).is_empty() || (!is_replacement && flags.is_empty() && asked > 0) {
            return Err(MailboxError::ReadOnly);
        }
        if !is_replacement {
            return self.store_in(target, uids, mode, flags, unchanged_since).await;
        }
        let mut unwanted: Vec<Flag> =
            place.rights.permitted(self.flags_of(folder, uids).await?).into_iter().collect();
        unwanted.retain(|flag| !flags.iter().any(|kept| kept.0.eq_ignore_ascii_case(&flag.0)));
        let mut stored = self.store_in(target, uids, StoreFlags::Add, flags, unchanged_since).await?;
        for unwanted in unwanted.chunks(REMOVED_AT_ONCE) {
            let uids: Vec<Uid> = stored.messages.iter().map(|(uid, ..)| *uid).collect();
            let unwanted = unwanted.iter().cloned().collect();
            let step = self.store_in(target, &uids, StoreFlags::Remove, unwanted, None).await?;
            (stored.mod_seq, stored.messages) = (step.mod_seq.or(stored.mod_seq), step.messages);
        }
        Ok(stored)
    }

    /// The flags that any of these messages has.
    async fn flags_of(&self, folder: FolderKey, uids: &[Uid]) -> Result<Flags, MailboxError> {
        let (mut all, mut left) = (Flags::new(), uids);
        while !left.is_empty() {
            let found = self.messages(folder, left, Octets::Nothing, Vec::new()).await?;
            left = &left[found.len().min(left.len())..];
            all.extend(found.into_iter().flatten().flat_map(|found| found.meta.flags));
        }
        Ok(all)
    }

    async fn store_in(
        &self,
        (place, folder): (&Place, FolderId),
        uids: &[Uid],
        mode: StoreFlags,
        flags: Flags,
        unchanged_since: Option<ModSeq>,
    ) -> Result<Stored, MailboxError> {
        let (mailbox, uids) = (place.mailbox, uids.to_vec());
        let op = Op::StoreFlags { mailbox, folder, uids, mode, flags, unchanged_since };
        match self.propose_in(place.group, op, Bytes::new()).await? {
            Applied::Stored { mod_seq, changed, modified } => {
                Ok(Stored { mod_seq, messages: changed, modified })
            }
            _ => unexpected("StoreFlags"),
        }
    }
}
