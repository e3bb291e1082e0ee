//! Reads a mailbox's usage and quota. A shared folder counts against its owner's.

use quorumail_store::{MAILBOX_DATA_LEVEL, Query, Quota, Reply, Rights, Usage};

use super::{
    FolderKey, Mailbox, MailboxError, USERS_NAMESPACE,
    place::{Holder, Place},
    unexpected,
};

/// The usage and limits of one mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaRoot {
    /// Empty for the user's own mailbox, `#users/<address>` for another.
    pub name: String,
    /// What the mailbox holds.
    pub usage: Usage,
    /// Zero means no limit.
    pub quota: Quota,
}

impl Mailbox {
    /// A quota root by name. That of another user takes the right to read one of their folders.
    pub async fn quota_root(&self, name: &str) -> Result<QuotaRoot, MailboxError> {
        let mut place = self.own_place();
        if !name.is_empty() {
            let top = format!("{name}/");
            let (owner, grants, below) = self.other_user(&top).await?;
            place = Place::of_user(owner, Rights::NONE);
            let folders = self.all_folders(&place).await?;
            let needed = Rights::LOOKUP | Rights::READ;
            if !below.is_empty()
                || !folders.iter().any(|folder| grants.on(folder.id, &folder.name).contains(needed))
            {
                return Err(MailboxError::NonExistent);
            }
        }
        self.root_at(&place).await?.ok_or(MailboxError::NonExistent)
    }

    /// The quota root of a folder; `None` for a list archive. A folder of the user's own need not exist.
    pub async fn quota_root_of(&self, folder: &str) -> Result<Option<QuotaRoot>, MailboxError> {
        let (place, _) = self.named(folder, Rights::READ).await?;
        self.root_at(&place).await
    }

    async fn root_at(&self, place: &Place) -> Result<Option<QuotaRoot>, MailboxError> {
        let name = match &place.holder {
            Holder::Own => String::new(),
            Holder::User(owner) => format!("{USERS_NAMESPACE}{}", owner.address),
            Holder::List(_) => return Ok(None),
        };
        let usage = self.one_usage(place, Query::Usage(vec![place.mailbox])).await?;
        Ok(Some(QuotaRoot { name, usage, quota: self.quota_of(place)? }))
    }

    /// The total size in bytes of a folder's messages with `\Deleted`. Unavailable below [`MAILBOX_DATA_LEVEL`].
    pub async fn deleted_bytes(&self, key: FolderKey) -> Result<u64, MailboxError> {
        let (place, folder) = self.place(key, Rights::READ).await?;
        let mailbox = place.mailbox;
        if self.groups.consensus.level() < MAILBOX_DATA_LEVEL {
            return Err(MailboxError::Unavailable);
        }
        Ok(self.one_usage(&place, Query::MarkedDeleted { mailbox, folder }).await?.bytes)
    }

    async fn one_usage(&self, place: &Place, query: Query) -> Result<Usage, MailboxError> {
        match self.query(place.group, query).await? {
            Reply::Usage(usage) if usage.len() == 1 => Ok(usage[0]),
            _ => unexpected("Usage"),
        }
    }
}
