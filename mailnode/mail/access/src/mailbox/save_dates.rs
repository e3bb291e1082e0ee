//! When messages were put into their folder (RFC 8514).

use quorumail_store::{MAILBOX_DATA_LEVEL, Octets, Query, Reply, Rights, Timestamp, Uid};

use super::{FolderKey, Mailbox, MailboxError, unexpected};

/// Bounds the time that one query takes.
const DATES_AT_ONCE: usize = 10_000;

impl Mailbox {
    /// The save date of each message, in the order asked; `None` for a message that is gone. A message that was stored
    /// below [`MAILBOX_DATA_LEVEL`] has its internal date.
    pub async fn save_dates(
        &self,
        folder: FolderKey,
        uids: &[Uid],
    ) -> Result<Vec<Option<Timestamp>>, MailboxError> {
        let mut dates = Vec::with_capacity(uids.len());
        while dates.len() < uids.len() {
            let batch = &uids[dates.len()..uids.len().min(dates.len() + DATES_AT_ONCE)];
            if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
                let messages = self.messages(folder, batch, Octets::Nothing, Vec::new()).await?;
                dates.extend(messages.into_iter().map(|found| found.map(|found| found.meta.internal_date)));
                continue;
            }
            let (place, folder) = self.place(folder, Rights::READ).await?;
            let query = Query::SaveDates { mailbox: place.mailbox, folder, uids: batch.to_vec() };
            match self.query(place.group, query).await? {
                Reply::SaveDates(found) if found.len() == batch.len() => dates.extend(found),
                _ => return unexpected("SaveDates"),
            }
        }
        Ok(dates)
    }
}
