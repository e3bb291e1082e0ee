//! Subscriptions to names. RFC 9051 6.3.7.
//!
//! A folder of the user's own has a flag for its subscription. Any other subscribed name is a key of the mailbox data:
//! that of a shared folder, of a folder that was deleted or renamed, or of one that never existed. A name is
//! subscribed if either says so.

use bytes::Bytes;
use quorumail_store::{MAX_COMMIT_WRITES, MAX_RECORD_KEY_BYTES, Op, Query, RecordWrite, Reply};

use super::{
    Mailbox, MailboxError, SHARED_NAMESPACE, place::is_shared, shared_folders::stored_name, unexpected,
};
use crate::groups::INBOX;

const PREFIX: &str = quorumail_store::mailbox_data::SUBSCRIPTION_PREFIX;
/// As many as a mailbox may have folders.
const MAX_SUBSCRIPTIONS: usize = 10_000;

impl Mailbox {
    /// The subscribed names in addition to the folders that are marked as subscribed. They need not exist.
    pub async fn subscriptions(&self) -> Result<Vec<String>, MailboxError> {
        let stored = self.stored_subscriptions().await?;
        let names: std::collections::BTreeSet<String> =
            stored.iter().map(|name| self.current_name(name)).collect();
        Ok(names.into_iter().collect())
    }

    /// The name of another user's folder changes when that user is renamed.
    fn current_name(&self, name: &str) -> String {
        let renamed = super::place::split_user(name).and_then(|(address, _)| {
            let owner = self.owner_named(address).filter(|owner| self.grants_in(owner.id).is_ok())?;
            Some(name.replacen(address, &owner.address.to_string(), 1))
        });
        renamed.unwrap_or_else(|| name.to_owned())
    }

    async fn stored_subscriptions(&self) -> Result<Vec<String>, MailboxError> {
        self.record()?;
        let records = self.data().scan(PREFIX).await?;
        Ok(records.iter().filter_map(|record| record.key.strip_prefix(PREFIX)).map(str::to_owned).collect())
    }

    /// Subscribes to a name or unsubscribes from it. The folder need not exist.
    pub async fn subscribe(&self, folder: &str, subscribed: bool) -> Result<(), MailboxError> {
        if folder.starts_with(SHARED_NAMESPACE) {
            return self.subscribe_archive(folder, subscribed).await;
        }
        let name = stored_name(folder).into_owned();
        if !is_shared(&name) {
            let op = Op::Subscribe { mailbox: self.id, folder: name.clone(), subscribed };
            match self.propose(op, Bytes::new()).await {
                Ok(_) if !subscribed => {}
                Err(MailboxError::NonExistent) if self.data().is_available() => {}
                other => return other.map(drop),
            }
        }
        if !subscribed {
            let stored = if is_shared(&name) { self.stored_subscriptions().await? } else { Vec::new() };
            for old in stored {
                if old != name && self.current_name(&old) == name {
                    self.remove_subscription(&old).await?;
                }
            }
            return self.remove_subscription(&name).await;
        }
        if self.add_subscriptions(vec![name]).await? {
            return Ok(());
        }
        Err(MailboxError::Cannot("too many subscriptions, or the name is too long".to_owned()))
    }

    /// Before a folder is deleted, or renamed `with_children`: keeps its name subscribed if it is. A subscription
    /// beyond the limits is not kept, so that it cannot prevent the change.
    pub(super) async fn keep_subscriptions(
        &self,
        folder: &str,
        with_children: bool,
    ) -> Result<(), MailboxError> {
        let name = stored_name(folder).into_owned();
        if name == INBOX || is_shared(&name) || !self.data().is_available() {
            return Ok(());
        }
        let below = format!("{name}/");
        let query = if with_children {
            Query::Folders(self.id)
        } else {
            Query::Folder { mailbox: self.id, name: name.clone() }
        };
        let folders = match self.query(self.group, query).await? {
            Reply::Folders(folders) => folders,
            Reply::Folder(folder) => folder.into_iter().collect(),
            _ => return unexpected("Folders"),
        };
        let subscribed = folders.into_iter().filter(|folder| folder.subscribed).map(|folder| folder.name);
        let names: Vec<String> =
            subscribed.filter(|found| *found == name || found.starts_with(&below)).collect();
        if !names.is_empty() {
            self.add_subscriptions(names).await?;
        }
        Ok(())
    }

    /// Adds the names that fit the limits, and returns whether all did.
    async fn add_subscriptions(&self, mut names: Vec<String>) -> Result<bool, MailboxError> {
        let present = self.stored_subscriptions().await?;
        names.retain(|name| present.binary_search(name).is_err());
        let writes: Vec<RecordWrite> = names
            .iter()
            .map(|name| RecordWrite { key: format!("{PREFIX}{name}"), value: Some(Bytes::new()), version: 0 })
            .filter(|write| write.key.len() <= MAX_RECORD_KEY_BYTES)
            .take(MAX_SUBSCRIPTIONS.saturating_sub(present.len()))
            .collect();
        for batch in writes.chunks(MAX_COMMIT_WRITES) {
            self.data().commit(Vec::new(), batch.to_vec()).await?;
        }
        Ok(writes.len() == names.len())
    }

    async fn remove_subscription(&self, name: &str) -> Result<(), MailboxError> {
        self.record()?;
        let (data, key) = (self.data(), format!("{PREFIX}{name}"));
        if !data.get(&[&key]).await?.is_empty() {
            data.commit(Vec::new(), vec![RecordWrite { key, value: None, version: 0 }]).await?;
        }
        Ok(())
    }
}
