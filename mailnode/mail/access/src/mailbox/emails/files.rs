//! Finds texts in attached files, through the index that each replica builds in the background.

use quorumail_store::{FileHits, FileQuery, FileText};
use quorumail_text::TextKey;
use roaring::RoaringBitmap;

use super::Place;
use crate::mailbox::{FolderKey, Mailbox, MailboxError, Rights};

impl Mailbox {
    /// The first file of a message that has one of the keys, with the text around the match.
    pub async fn file_passage(
        &self,
        place: &Place,
        keys: &[TextKey],
    ) -> Result<Option<FileText>, MailboxError> {
        let hits = self.search_files(place.folder, keys, RoaringBitmap::from([place.uid.0]), true).await?;
        Ok(hits.passages.into_iter().next().map(|(_, file)| file))
    }

    /// All steps of a [`FileQuery`].
    pub(super) async fn search_files(
        &self,
        folder: FolderKey,
        keys: &[TextKey],
        mut uids: RoaringBitmap,
        wants_passages: bool,
    ) -> Result<FileHits, MailboxError> {
        self.record()?;
        let (located, mut all) = (self.locate_key(folder, Rights::READ).await?, FileHits::default());
        while !uids.is_empty() {
            let mut query = FileQuery::new(located.mailbox, located.folder, keys.to_vec(), uids);
            query.wants_passages = wants_passages;
            let step = query.hits(&self.query_index((located.group, located.mailbox), query.encode()).await?);
            all.matching.extend(step.matching);
            all.passages.extend(step.passages);
            all.gaps += step.gaps;
            uids = step.remaining;
        }
        Ok(all)
    }
}
