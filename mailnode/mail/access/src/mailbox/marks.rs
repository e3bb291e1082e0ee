//! Recent messages and the first unseen one, for IMAP4rev1. RFC 3501 2.3.2, 6.3.1.
//!
//! A folder has them only for users who may set `\Seen` in it, and not below [`MAILBOX_DATA_LEVEL`].

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_store::{
    FolderCounts, FolderId, FolderMarks, MAILBOX_DATA_LEVEL, Query, RecordCondition, RecordWrite, Reply,
    Rights, Uid,
};

use super::{FolderKey, Mailbox, MailboxError, Selection, place::Place, uid_ranges, unexpected};
use crate::data::MailboxData;

/// A claim is repeated this often while other sessions move the mark, but not as far as this one wants to.
const CLAIM_ATTEMPTS: usize = 5;
/// A hint only saves time, so SELECT does not wait long for it to be stored.
const HINT_TIMEOUT: Duration = Duration::from_secs(1);

impl Mailbox {
    /// Like [`Mailbox::select`], with the folder's marks if it has any.
    pub async fn select_marked(&self, name: &str) -> Result<(Selection, Option<FolderMarks>), MailboxError> {
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Ok((self.select(name).await?, None));
        }
        let (place, name) = self.named(name, Rights::READ).await?;
        let query = Query::SelectMarked { mailbox: place.mailbox, name: name.to_owned() };
        let Reply::SelectedMarked(found) = self.query(place.group, query).await? else {
            return unexpected("SelectMarked");
        };
        let (selection, mut marks) = found.ok_or(MailboxError::NonExistent)?;
        let has_marks = place.rights.contains(Rights::SEEN);
        if let Some(hint) = marks.unseen_hint.take().filter(|_| has_marks) {
            let key = FolderMarks::unseen_key(selection.folder.id);
            let (data, write) = (self.data_of(&place), RecordWrite { key, value: Some(hint), version: 0 });
            drop(tokio::time::timeout(HINT_TIMEOUT, data.commit(Vec::new(), vec![write])).await);
        }
        let selection = Selection {
            uids: uid_ranges(&selection.uids)?,
            keywords: selection.keywords,
            folder: place.shown(selection.folder),
        };
        Ok((selection, has_marks.then_some(marks)))
    }

    /// The numbers of recent and of deleted messages; `None` below [`MAILBOX_DATA_LEVEL`].
    pub async fn counts(&self, folder: FolderKey) -> Result<Option<FolderCounts>, MailboxError> {
        let (place, folder) = self.place(folder, Rights::READ).await?;
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Ok(None);
        }
        let mut counts = self.counts_in(&place, folder).await?;
        if !place.rights.contains(Rights::SEEN) {
            (counts.recent_from, counts.recent) = (Uid(u32::MAX), 0);
        }
        Ok(Some(counts))
    }

    /// Claims the unclaimed messages below `uid_next` as recent, and returns the first UID that this call claimed:
    /// `uid_next` if there was none. A correct guess of [`FolderMarks::recent_from`] in `expected` saves a read.
    pub async fn claim_recent(
        &self,
        folder: FolderKey,
        expected: Uid,
        uid_next: Uid,
    ) -> Result<Uid, MailboxError> {
        let (place, folder) = self.place(folder, Rights::READ).await?;
        if !place.rights.contains(Rights::SEEN) {
            return Ok(uid_next);
        }
        let (data, key) = (self.data_of(&place), FolderMarks::recent_key(folder));
        let mut from = expected.max(Uid(1));
        for _ in 0..CLAIM_ATTEMPTS {
            if from >= uid_next {
                return Ok(uid_next);
            }
            let version = if from == Uid(1) { 0 } else { from.0.into() };
            let condition = RecordCondition { key: key.clone(), version };
            let write =
                RecordWrite { key: key.clone(), value: Some(Bytes::new()), version: uid_next.0.into() };
            if data.commit(vec![condition], vec![write]).await? {
                return Ok(from);
            }
            from = self.counts_in(&place, folder).await?.recent_from;
        }
        Err(MailboxError::Unavailable)
    }

    async fn counts_in(&self, place: &Place, folder: FolderId) -> Result<FolderCounts, MailboxError> {
        match self.query(place.group, Query::FolderCounts { mailbox: place.mailbox, folder }).await? {
            Reply::FolderCounts(counts) => counts.ok_or(MailboxError::NonExistent),
            _ => unexpected("FolderCounts"),
        }
    }

    fn data_of(&self, place: &Place) -> MailboxData {
        MailboxData::in_group(Arc::clone(&self.groups), place.group, place.mailbox)
    }
}
