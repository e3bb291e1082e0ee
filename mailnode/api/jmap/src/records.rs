//! JSON objects in a mailbox's key-value data.

use quorumail_access::{data::MailboxData, mailbox::MailboxError};
use quorumail_store::{RecordCondition, RecordWrite};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

/// Attempts of a call whose commit is refused because other requests write too.
pub(crate) const MAX_ATTEMPTS: usize = 32;

/// The condition that a record stays as it is now. Take it before reading what the record covers.
pub(crate) async fn as_now(data: &MailboxData, key: &str) -> Result<RecordCondition, MailboxError> {
    Ok(unchanged(key, data.get(&[key]).await?.pop().map_or(0, |record| record.version)))
}

/// The value of a record, or the default if there is none, and its version.
pub(crate) async fn read<T: DeserializeOwned + Default>(
    data: &MailboxData,
    key: &str,
) -> Result<(T, u64), MailboxError> {
    let record = data.get(&[key]).await?.pop();
    Ok(record
        .map(|record| (serde_json::from_slice(&record.value).unwrap_or_default(), record.version))
        .unwrap_or_default())
}

/// Changes a record atomically; `change` may run several times. The default value deletes the record.
pub(crate) async fn update<T, R>(
    data: &MailboxData,
    key: &str,
    mut change: impl FnMut(&mut T) -> R,
) -> Result<R, MailboxError>
where
    T: Serialize + DeserializeOwned + Default + PartialEq + Clone,
{
    for _ in 0..MAX_ATTEMPTS {
        let (before, version) = read::<T>(data, key).await?;
        let mut value = before.clone();
        let result = change(&mut value);
        let write = if value == T::default() { delete(key) } else { put(key, &value) };
        if value == before || data.commit(vec![unchanged(key, version)], vec![write]).await? {
            return Ok(result);
        }
    }
    Err(MailboxError::Unavailable)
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
