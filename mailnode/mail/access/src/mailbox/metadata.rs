//! Annotations of folders and of the account. RFC 5464.
//!
//! They are mailbox data. A folder's annotations are all in its owner's mailbox, so they go with the folder:
//!
//! | Key | Entry |
//! |---|---|
//! | `metadata/<entry>` | a server entry of the account |
//! | `folder/<id>/metadata/<entry>` | a shared entry, or a private one of the owner |
//! | `folder/<id>/metadata/user/<address>/<entry>` | a private entry of another user |

use std::collections::BTreeMap;

use bytes::Bytes;
use quorumail_consensus::GroupId;
use quorumail_store::{
    FolderId, MailboxId, RecordCondition, RecordWrite, Rights, StoredRecord,
    mailbox_data::{METADATA_REVISION, folder_prefix, split_folder_key},
};

use super::{FolderKey, Mailbox, MailboxError};
use crate::data::MailboxData;

/// Bytes of the keys and values of a mailbox's annotations, without the private ones of other users.
const MAX_BYTES: usize = 1 << 20;
/// The same for one other user's private annotations in a mailbox.
const MAX_GUEST_BYTES: usize = 64 << 10;
/// How often a change is tried again when another one came between.
const ATTEMPTS: usize = 16;

const ROOT: &str = "metadata";
const FOLDERS: &str = "folder/";
const GUESTS: &str = "/user/";
const PRIVATE: &str = "/private/";
const SHARED: &str = "/shared/";

/// The version of each annotation, by folder (`None`: the account) and entry name.
pub type MetadataVersions = BTreeMap<(Option<FolderKey>, String), u64>;

/// One user's view of the annotations in one mailbox.
struct Annotations {
    data: MailboxData,
    /// `/user/<address>` if the user is not the owner.
    guest: Option<String>,
}

/// The folder of an annotation's key, and what follows [`ROOT`].
fn split(key: &str) -> Option<(Option<FolderId>, &str)> {
    let (folder, rest) = split_folder_key(key).map_or((None, key), |(folder, rest)| (Some(folder), rest));
    Some((folder, rest.strip_prefix(ROOT).filter(|path| path.starts_with('/'))?))
}

fn prefix(folder: Option<FolderId>) -> String {
    folder.map(folder_prefix).unwrap_or_default() + ROOT
}

impl Annotations {
    fn key(&self, folder: Option<FolderId>, entry: &str) -> String {
        let guest = self.guest.as_deref().filter(|_| entry.starts_with(PRIVATE));
        format!("{}{}{entry}", prefix(folder), guest.unwrap_or_default())
    }

    /// The folder and the entry name of a key, if this user may read it.
    fn entry<'k>(&self, key: &'k str) -> Option<(Option<FolderId>, &'k str)> {
        let (folder, path) = split(key)?;
        if path.starts_with(SHARED) {
            return Some((folder, path));
        }
        let entry = path.strip_prefix(self.guest.as_deref().unwrap_or_default())?;
        entry.starts_with(PRIVATE).then_some((folder, entry))
    }

    /// The records of all annotations in the mailbox, whoever may read them.
    async fn all(&self) -> Result<Vec<StoredRecord>, MailboxError> {
        let (mut records, of_folders) = tokio::try_join!(self.data.scan(ROOT), self.data.scan(FOLDERS))?;
        records.extend(of_folders);
        Ok(records)
    }

    /// Whether the writes leave the owner's and this user's annotations within their limits, or no larger than before.
    fn fits(&self, stored: &[StoredRecord], writes: &[RecordWrite]) -> bool {
        let mut sizes: BTreeMap<&str, usize> =
            stored.iter().map(|record| (record.key.as_str(), record.value.len())).collect();
        let before = self.totals(&sizes);
        for write in writes {
            match &write.value {
                Some(value) => sizes.insert(&write.key, value.len()),
                None => sizes.remove(write.key.as_str()),
            };
        }
        let after = self.totals(&sizes);
        after.0 <= before.0.max(MAX_BYTES) && after.1 <= before.1.max(MAX_GUEST_BYTES)
    }

    /// The bytes that count against [`MAX_BYTES`] and against this user's [`MAX_GUEST_BYTES`].
    fn totals(&self, sizes: &BTreeMap<&str, usize>) -> (usize, usize) {
        let (mut owner, mut guest) = (0, 0);
        for (key, len) in sizes {
            match split(key) {
                Some((_, path)) if !path.starts_with(GUESTS) => owner += key.len() + len,
                Some(_) if self.entry(key).is_some() => guest += key.len() + len,
                _ => {}
            }
        }
        (owner, guest)
    }
}

impl Mailbox {
    /// The shared annotations of a folder and the user's private ones, by entry name. Without a folder, the account's.
    pub async fn metadata(&self, folder: Option<&str>) -> Result<BTreeMap<String, Bytes>, MailboxError> {
        let Some((annotations, folder)) = self.annotated(folder, Rights::READ).await? else {
            return Ok(BTreeMap::new());
        };
        let records = annotations.data.scan(&prefix(folder)).await?;
        let entry = |record: StoredRecord| Some((annotations.entry(&record.key)?.1.to_owned(), record.value));
        Ok(records.into_iter().filter_map(entry).collect())
    }

    /// Sets or removes all of these annotations, or none. Returns false if there is no room for them. Entry names are
    /// in lower case, and start with `/private/` or `/shared/`; the latter take the right to write.
    pub async fn set_metadata(
        &self,
        folder: Option<&str>,
        entries: Vec<(String, Option<Bytes>)>,
    ) -> Result<bool, MailboxError> {
        if entries.iter().any(|(name, _)| !name.starts_with(PRIVATE) && !name.starts_with(SHARED)) {
            return Err(MailboxError::Cannot(
                "an entry name must start with /private/ or /shared/".to_owned(),
            ));
        }
        let is_shared = entries.iter().any(|(name, _)| name.starts_with(SHARED));
        let needed = if is_shared { Rights::READ | Rights::WRITE } else { Rights::READ };
        let (annotations, folder) = self.annotated(folder, needed).await?.ok_or(MailboxError::ReadOnly)?;
        let write = |key: String, value: Option<Bytes>| RecordWrite { key, value, version: 0 };
        let mut writes: Vec<RecordWrite> =
            entries.into_iter().map(|(name, value)| write(annotations.key(folder, &name), value)).collect();
        writes.push(write(METADATA_REVISION.to_owned(), Some(Bytes::new())));
        for _ in 0..ATTEMPTS {
            let version =
                annotations.data.get(&[METADATA_REVISION]).await?.first().map_or(0, |record| record.version);
            if !annotations.fits(&annotations.all().await?, &writes) {
                return Ok(false);
            }
            let unchanged = RecordCondition { key: METADATA_REVISION.to_owned(), version };
            if annotations.data.commit(vec![unchanged], writes.clone()).await? {
                return Ok(true);
            }
        }
        Err(MailboxError::Unavailable)
    }

    /// The versions of the annotations that the user may read, of the account and of these folders.
    pub async fn metadata_versions(&self, folders: &[FolderKey]) -> Result<MetadataVersions, MailboxError> {
        let mut wanted: BTreeMap<(GroupId, MailboxId), BTreeMap<Option<FolderId>, Option<FolderKey>>> =
            BTreeMap::new();
        wanted.entry((self.group, self.id)).or_default().insert(None, None);
        for key in folders {
            let found = match self.locate_key(*key, Rights::READ).await {
                Ok(found) if found.owner.is_some() => found,
                Ok(_) | Err(MailboxError::NonExistent | MailboxError::ReadOnly) => continue,
                Err(error) => return Err(error),
            };
            wanted.entry((found.group, found.mailbox)).or_default().insert(Some(found.folder), Some(*key));
        }
        let mut versions = MetadataVersions::new();
        for ((group, mailbox), folders) in wanted {
            let annotations = self.annotations_in(group, mailbox)?;
            for record in annotations.all().await? {
                if let Some((folder, entry)) = annotations.entry(&record.key)
                    && let Some(key) = folders.get(&folder)
                {
                    versions.insert((*key, entry.to_owned()), record.version);
                }
            }
        }
        Ok(versions)
    }

    /// `None` for a list archive, which has no annotations.
    async fn annotated(
        &self,
        folder: Option<&str>,
        needed: Rights,
    ) -> Result<Option<(Annotations, Option<FolderId>)>, MailboxError> {
        let Some(folder) = folder else { return Ok(Some((self.annotations_in(self.group, self.id)?, None))) };
        let found = self.locate(folder, needed).await?;
        let annotations = self.annotations_in(found.group, found.mailbox)?;
        Ok(found.owner.is_some().then_some((annotations, Some(found.folder))))
    }

    fn annotations_in(&self, group: GroupId, mailbox: MailboxId) -> Result<Annotations, MailboxError> {
        let user = self.record()?;
        // A renamed user keeps the first address, unless another user could have that by now.
        let directory = self.groups.directory();
        let first = directory.original_address(&user);
        let address =
            if directory.previous_addresses(&user).contains(&first) { &first } else { &user.address };
        let guest = (mailbox != self.id).then(|| format!("{GUESTS}{}", address.to_string().to_lowercase()));
        Ok(Annotations { data: MailboxData::in_group(self.groups.clone(), group, mailbox), guest })
    }
}
