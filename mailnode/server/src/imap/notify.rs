//! NOTIFY over the mailbox API.

use std::collections::BTreeMap;

use quorumail_access::{
    mailbox::{self, AccountWatch, FolderKey, MailboxError, Rights, SHARED_NAMESPACE, USERS_NAMESPACE},
    read_scope,
};
use quorumail_imap::{Failure, Notifications, Snapshot, Watch, WatchedFolder};
use quorumail_opaque::async_impl;

use super::{OpenMailbox, failure, folder_out};

struct OpenWatch(AccountWatch);

#[async_impl]
impl Watch for OpenWatch {
    async fn changed(&mut self) {
        self.0.changed().await;
    }
}

#[async_impl]
impl Notifications for OpenMailbox {
    async fn snapshot(&self, known: &[u64], with_metadata: bool) -> Result<Snapshot, Failure> {
        // A scope of its own, so that the reads see everything from before the watch was made.
        read_scope::run(snapshot(&self.0, known, with_metadata)).await.map_err(failure)
    }
}

async fn snapshot(
    mailbox: &mailbox::Mailbox,
    known: &[u64],
    with_metadata: bool,
) -> Result<Snapshot, MailboxError> {
    let known: Vec<FolderKey> = known.iter().copied().map(FolderKey).collect();
    let mut watch = mailbox.watch(&known);
    let listed = mailbox.folders().await?;
    let subscriptions = mailbox.subscriptions().await?;
    let keys: Vec<FolderKey> = listed.iter().map(|folder| folder.id).collect();
    let mut metadata = BTreeMap::new();
    if with_metadata {
        for ((folder, entry), version) in mailbox.metadata_versions(&keys).await? {
            metadata.insert((folder.map(|key| key.0), entry), version);
        }
    }
    let mut folders = BTreeMap::new();
    for mut folder in listed {
        // The rights are newer than the list: access may have been revoked in between.
        let rights = mailbox.rights_on(folder.id, &folder.name);
        if !rights.contains(Rights::LOOKUP) {
            continue;
        }
        folder.subscribed |= subscriptions.binary_search(&folder.name).is_ok();
        let personal =
            !folder.name.starts_with(USERS_NAMESPACE) && !folder.name.starts_with(SHARED_NAMESPACE);
        let readable = rights.contains(Rights::READ);
        folders.insert(folder.id.0, WatchedFolder { folder: folder_out(folder), personal, readable });
    }
    watch.cover(mailbox, &keys);
    Ok(Snapshot { folders, metadata, watch: Box::new(OpenWatch(watch)) })
}
