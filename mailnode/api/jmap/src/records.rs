//! JSON objects in a mailbox's key-value data.

use quorumail_store::{RecordCondition, RecordWrite};
use serde::Serialize;
use serde_json::Value;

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
