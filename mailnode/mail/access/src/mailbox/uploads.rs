//! Files that a user has uploaded for later use, such as the attachments of a draft. RFC 8620 6.1.
//!
//! The content is a body in the mailbox's home partition that no folder shows; the janitor drops it after its time. One
//! record of the mailbox's data lists the user's uploads. It bounds them, and only what it lists can be read.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorumail_consensus::GroupId;
use quorumail_store::{Op, RecordCondition, RecordWrite, Timestamp, UploadId};

use super::{Body, Mailbox, MailboxError};
use crate::groups;

/// How long an upload can be used.
pub const UPLOAD_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// Uploads of one user. A further one displaces the oldest.
pub const MAX_UPLOADS: usize = 500;
/// Bytes of one user's uploads, unless the latest alone is larger. More displace the oldest.
pub const MAX_UPLOAD_BYTES: u64 = 256 << 20;

const KEY: &str = "state/jmap/uploads";
/// Attempts to change the list while other uploads change it too.
const ATTEMPTS: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    id: UploadId,
    size: u32,
    expires: Timestamp,
}

impl Mailbox {
    /// Stores a file on a majority of the partition's replicas. It does not count against the quota.
    pub async fn store_upload(&self, content: Bytes) -> Result<UploadId, MailboxError> {
        self.room_for_mail(self.group)?;
        let size = u32::try_from(content.len()).map_err(|_| MailboxError::OverQuota)?;
        let expires = groups::now().plus_millis(UPLOAD_LIFETIME.as_millis() as i64);
        let (upload, home) = (UploadId(rand::random()), self.home()?);
        // Listed first: content that is stored always counts against the limits.
        let displaced = self.list_upload(Entry { id: upload, size, expires }).await?;
        if !displaced.is_empty() {
            self.propose_in(home, Op::DropUploads(displaced), Bytes::new()).await?;
        }
        if size > 0 {
            let stored = async {
                self.propose_in(home, Op::Chunk { upload, number: 0 }, content).await?;
                self.propose_in(home, Op::KeepUpload { upload, until: expires }, Bytes::new()).await
            };
            // A chunk is refused only while too many others wait.
            stored.await.map_err(|_| MailboxError::Unavailable)?;
        }
        Ok(upload)
    }

    /// The content and size of one of the user's uploads; `None` if there is none with this id any more.
    pub async fn upload(&self, id: UploadId) -> Result<Option<(Body, u32)>, MailboxError> {
        self.record()?;
        let (entries, _) = self.uploads().await?;
        let now = groups::now();
        let Some(entry) = entries.iter().find(|entry| entry.id == id && entry.expires > now) else {
            return Ok(None);
        };
        if entry.size == 0 {
            return Ok(Some((Body::empty(), 0)));
        }
        Ok(self.upload_body(id).await?.map(|body| (body, entry.size)))
    }

    /// The partition that holds the user's uploads.
    pub(super) fn home(&self) -> Result<GroupId, MailboxError> {
        let record = self.record()?;
        Ok(self.groups.home_of(&record))
    }

    /// Adds an entry to the list, and returns the uploads that it displaced.
    async fn list_upload(&self, entry: Entry) -> Result<Vec<UploadId>, MailboxError> {
        for _ in 0..ATTEMPTS {
            let (mut entries, version) = self.uploads().await?;
            let displaced = add(&mut entries, entry, groups::now());
            let condition = RecordCondition { key: KEY.to_owned(), version };
            let write = RecordWrite { key: KEY.to_owned(), value: Some(encode(&entries)), version: 0 };
            if self.data().commit(vec![condition], vec![write]).await? {
                return Ok(displaced);
            }
        }
        Err(MailboxError::Unavailable)
    }

    /// The list, oldest first, and the version of its record.
    async fn uploads(&self) -> Result<(Vec<Entry>, u64), MailboxError> {
        let record = self.data().get(&[KEY]).await?.pop();
        Ok(record.map_or((Vec::new(), 0), |record| (decode(&record.value), record.version)))
    }
}

/// Appends `new`, removes what has expired or exceeds the limits, and returns the removed uploads.
fn add(entries: &mut Vec<Entry>, new: Entry, now: Timestamp) -> Vec<UploadId> {
    let (mut count, mut bytes) = (1, u64::from(new.size));
    let fits = |entry: &&Entry| {
        count += 1;
        bytes += u64::from(entry.size);
        entry.expires > now && count <= MAX_UPLOADS && bytes <= MAX_UPLOAD_BYTES
    };
    let kept = entries.iter().rev().take_while(fits).count();
    let removed = entries.drain(..entries.len() - kept).map(|entry| entry.id).collect();
    entries.push(new);
    removed
}

fn encode(entries: &[Entry]) -> Bytes {
    let mut value = Vec::new();
    for entry in entries {
        value.put_u128(entry.id.0);
        value.put_u32(entry.size);
        value.put_i64(entry.expires.0);
    }
    value.into()
}

fn decode(value: &[u8]) -> Vec<Entry> {
    let entry = |bytes: &[u8; 28]| {
        let mut bytes = &bytes[..];
        Entry { id: UploadId(bytes.get_u128()), size: bytes.get_u32(), expires: Timestamp(bytes.get_i64()) }
    };
    value.as_chunks::<28>().0.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(id: u128, mib: u32, expires: i64) -> Entry {
        Entry { id: UploadId(id), size: mib << 20, expires: Timestamp(expires) }
    }

    #[test]
    fn the_oldest_uploads_make_room_for_a_new_one() {
        let mut entries = vec![entry(1, 1, 5), entry(2, 100, 20), entry(3, 100, 20)];
        assert_eq!(add(&mut entries, entry(4, 1, 30), Timestamp(10)), [UploadId(1)]);
        assert_eq!(add(&mut entries, entry(5, 100, 30), Timestamp(10)), [UploadId(2)]);
        assert_eq!(add(&mut entries, entry(6, 300, 30), Timestamp(10)), [3, 4, 5].map(UploadId));
        assert_eq!(entries, [entry(6, 300, 30)]);

        let mut entries = (0..MAX_UPLOADS as u128).map(|id| entry(id, 0, 20)).collect();
        assert_eq!(add(&mut entries, entry(999, 0, 30), Timestamp(10)), [UploadId(0)]);
    }

    #[test]
    fn the_list_is_read_as_it_was_written() {
        let entries = [entry(u128::MAX, 3, i64::MAX), entry(1, 0, 1)];
        assert_eq!(decode(&encode(&entries)), entries);
    }
}
