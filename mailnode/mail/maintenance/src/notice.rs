//! Puts a notice into an INBOX once.
//!
//! The caller derives the id from the mailbox and the occasion. The mailbox is marked after the message is appended
//! under that id, so a new leader repeats at most a command that applies once.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::{
    data::MailboxData,
    groups::{self, Groups, INBOX},
};
use quorumail_events::{Generated, Stored};
use quorumail_store::{CommandId, Flags, MailboxRecord, Op, QueueId, Quota, RecordWrite};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

pub(crate) struct Notice {
    pub(crate) id: QueueId,
    /// The key and the value of a record in the data of a mailbox that got it.
    pub(crate) mark: (&'static str, Bytes),
    /// For the mail log.
    pub(crate) cause: &'static str,
    pub(crate) message: Bytes,
}

/// The same id on every node.
pub(crate) fn derive_id(context: &str, occasion: &str) -> QueueId {
    let hash = blake3::derive_key(context, occasion.as_bytes());
    QueueId(u128::from_le_bytes(std::array::from_fn(|index| hash[index])))
}

impl Notice {
    /// Does nothing if the mailbox has the mark. Ignores the quota.
    pub(crate) async fn deliver(self, groups: &Arc<Groups>, record: &MailboxRecord) -> Result<(), Error> {
        let Self { id, mark: (key, value), cause, message } = self;
        let data = MailboxData::new(Arc::clone(groups), record);
        if data.get(&[key]).await?.iter().any(|mark| mark.value == value) {
            return Ok(());
        }
        let append = Op::Append {
            mailbox: record.id,
            folder: INBOX.to_owned(),
            flags: Flags::new(),
            internal_date: groups::now(),
            quota: Quota::default(),
        };
        groups.propose(Groups::group(record.partition), CommandId(id.0), append, message, TIMEOUT).await?;
        data.commit(Vec::new(), vec![RecordWrite { key: key.to_owned(), value: Some(value), version: 0 }])
            .await?;
        let (id, mailbox) = (id.to_string(), record.address.to_string());
        Generated { id: id.clone(), parent: None, cause, to: vec![mailbox.clone()] }.record();
        Stored { id, mailbox, folder: INBOX.to_owned(), reason: String::new() }.record();
        Ok(())
    }
}
