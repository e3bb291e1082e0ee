//! Reads and writes the directory's records in the index, whichever encoding they have.
//!
//! A positional record is stored under its key, and a tagged one under the same key behind [`keys::TAGGED`]; only one
//! of the two exists. A version without tagged records does not know that prefix, so it refuses a backup that has one
//! instead of misreading it. Records are converted when they are next written, not when the level is raised.

use std::{collections::BTreeMap, ops::ControlFlow};

use crate::{
    CommandError, StoreError, StoredEntry, TAGGED_LEVEL,
    database::txn::{Txn, View},
    keys, legacy,
};

pub(crate) fn get<T: StoredEntry>(view: &impl View, key: &[u8]) -> Result<Option<T>, StoreError> {
    let entry = match view.get(&keys::tagged(key))? {
        Some(value) => Some(T::from_tagged(&value)),
        None => view.get(key)?.map(|value| legacy::decode(&value)),
    };
    entry.transpose().map_err(undecodable)
}

/// The records whose keys start with `prefix`, by key.
pub(crate) fn all<T: StoredEntry>(
    view: &impl View,
    prefix: &[u8],
) -> Result<BTreeMap<Vec<u8>, T>, StoreError> {
    let mut found = BTreeMap::new();
    view.scan(prefix, prefix, &mut |key, value| {
        found.insert(key.to_vec(), legacy::decode(value).map_err(undecodable)?);
        Ok(ControlFlow::Continue(()))
    })?;
    let prefix = keys::tagged(prefix);
    view.scan(&prefix, &prefix, &mut |key, value| {
        found.insert(key[1..].to_vec(), T::from_tagged(value).map_err(undecodable)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

/// Stores a record in the encoding of the level at which the current command was committed.
///
/// A record that came with tags keeps them at any level: archives do not record levels, and their replay must not drop
/// fields.
pub(crate) fn put(txn: &mut Txn<'_>, key: Vec<u8>, entry: &impl StoredEntry) {
    if txn.level >= TAGGED_LEVEL || entry.is_tagged() {
        txn.put(keys::tagged(&key), entry.to_tagged());
        txn.remove(key);
    } else {
        txn.remove(keys::tagged(&key));
        txn.put(key, legacy::encode(entry));
    }
}

pub(crate) fn remove(txn: &mut Txn<'_>, key: Vec<u8>) {
    txn.remove(keys::tagged(&key));
    txn.remove(key);
}

fn undecodable(error: CommandError) -> StoreError {
    match error {
        CommandError::Malformed => StoreError::Damaged("a value of the index cannot be decoded"),
        CommandError::Format(_) | CommandError::UnknownVariant { .. } => {
            StoreError::UnknownKind(keys::TAGGED)
        }
    }
}
