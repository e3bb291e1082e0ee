//! The values under which the directory stores its records, in either encoding.

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    DkimKey, ListRecord, MailboxRecord, Timestamp,
    tagged::{Lossless, Message},
};

/// A stored value of the directory that has a [`tagged`](crate::tagged) and a [`legacy`](crate::legacy) encoding.
pub trait StoredEntry: Message + Serialize + DeserializeOwned {
    /// Whether it was read from tagged bytes, and so must be stored with tags at any level.
    fn is_tagged(&self) -> bool;
}

/// A live or deleted mailbox.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredMailbox {
    /// The account.
    pub record: Lossless<MailboxRecord>,
    /// Set if it is deleted: when its mail may be purged.
    pub purge_at: Option<Timestamp>,
}

/// A deleted mailing list in its grace period.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredRetiredList {
    /// The list as it was when it was deleted.
    pub record: Lossless<ListRecord>,
    /// When its posts and archive may be purged.
    pub purge_at: Timestamp,
}

/// The DKIM keys of a domain.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct StoredKeys {
    /// In the order in which they sign.
    pub keys: Vec<Lossless<DkimKey>>,
}

impl<T: Message + Serialize + DeserializeOwned> StoredEntry for Lossless<T> {
    fn is_tagged(&self) -> bool {
        Lossless::is_tagged(self)
    }
}

impl StoredEntry for StoredMailbox {
    fn is_tagged(&self) -> bool {
        self.record.is_tagged()
    }
}

impl StoredEntry for StoredRetiredList {
    fn is_tagged(&self) -> bool {
        self.record.is_tagged()
    }
}

impl StoredEntry for StoredKeys {
    fn is_tagged(&self) -> bool {
        self.keys.iter().any(Lossless::is_tagged)
    }
}
