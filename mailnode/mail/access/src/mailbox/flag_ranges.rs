//! Reads and changes the flags of UID ranges, at a low cost per message.

use bytes::Bytes;
use quorumail_store::{
    Applied, FlagTable, Flags, MAILBOX_DATA_LEVEL, ModSeq, Op, Query, Reply, Rights, StoreFlags,
    StoredRanges, UidRange,
};

use super::{FolderKey, Mailbox, MailboxError, unexpected};

impl Mailbox {
    /// Whether the cluster has reached [`MAILBOX_DATA_LEVEL`], which operations on ranges need.
    pub fn has_data_level(&self) -> bool {
        self.groups.consensus.level() >= MAILBOX_DATA_LEVEL
    }

    /// The flags of the first messages in ascending, disjoint ranges.
    pub async fn flags_in(
        &self,
        folder: FolderKey,
        ranges: Vec<UidRange>,
    ) -> Result<FlagTable, MailboxError> {
        if !self.has_data_level() {
            return Err(MailboxError::Unavailable);
        }
        let (place, folder) = self.place(folder, Rights::READ).await?;
        match self.query(place.group, Query::Flags { mailbox: place.mailbox, folder, ranges }).await? {
            Reply::Flags(table) => Ok(table),
            _ => unexpected("Flags"),
        }
    }

    /// Like [`Mailbox::store`], for the first messages in ascending, disjoint ranges. `None`: nothing was done, because
    /// the format level is too low or the user may change only some flags; [`Mailbox::store`] handles both.
    pub async fn store_ranges(
        &self,
        folder: FolderKey,
        ranges: Vec<UidRange>,
        mode: StoreFlags,
        flags: Flags,
        unchanged_since: Option<ModSeq>,
    ) -> Result<Option<StoredRanges>, MailboxError> {
        let (place, folder) = self.place(folder, Rights::READ).await?;
        if !self.has_data_level() || !place.rights.contains(Rights::FLAGS) {
            return Ok(None);
        }
        let op = Op::StoreFlagRanges { mailbox: place.mailbox, folder, ranges, mode, flags, unchanged_since };
        match self.propose_in(place.group, op, Bytes::new()).await? {
            Applied::StoredRanges(stored) => Ok(Some(stored)),
            _ => unexpected("StoreFlagRanges"),
        }
    }
}
