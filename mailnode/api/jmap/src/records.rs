//! JSON objects in a mailbox's key-value data.

use quorumail_access::{data::MailboxData, mailbox::MailboxError};
use quorumail_store::{RecordCondition, RecordWrite};
use serde::Serialize;
use serde_json::Value;

/// Attempts of a call whose commit is refused because other requests write too.
pub(crate) const MAX_ATTEMPTS: usize = 32;

/// The condition that a record stays as it is now. Take it before reading what the record covers.
pub(crate) async fn as_now(data: &MailboxData, key: &str) -> Result<RecordCondition, MailboxError> {
    Ok(unchanged(key, data.get(&[key]).await?.pop().map_or(0, |record| record.version)))
}

pub(crate) fn put(key: &str, value: &impl Serialize) -> RecordWrite {
    let value = serde_json::to_vec(value).unwrap_or_default();
    RecordWrite { key: key.to_owned(), value: Some(value.into()), version: 0 }
}

pub(crate) fn delete(key: &str) -> RecordWrite {
    RecordWrite { key: key.to_owned(), value: None, version: 0 }
}

/// Version 0 means that the record is absent.
pub(crate) fn unchanged(key: &str, version: u64) -> RecordCondition {
    RecordCondition { key: key.to_owned(), version }
}

/// A short hash, as a state or an id that is the same on every node.
pub(crate) fn content_state(value: &Value) -> String {
    let hash = u128::from_be_bytes(quorumail_text::content_hash(value.to_string().as_bytes()));
    format!("{:012x}", hash >> 80)
}
