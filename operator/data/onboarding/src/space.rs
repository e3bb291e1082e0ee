//! The record space of directories and migrations. `docs/reference/formats.md` lists its keys.

use std::{collections::BTreeMap, sync::Arc};

use quorumail_client::admin::AdminClient;
use quorumail_platform::{
    DeskError,
    records::{Batch, Records, Scan},
};
use serde::{Serialize, de::DeserializeOwned};

/// Records of one read, which stays within its size limit however large they are.
const READ_PAGE: usize = 120;
const WRITE_PAGE: usize = 1000;

pub(crate) fn open(admin: &Arc<AdminClient>) -> Records {
    Records::new(Arc::clone(admin), quorumail_ldap::SPACE)
}

/// A short, stable name for any text.
pub(crate) fn digest(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..24].to_owned()
}

pub(crate) async fn get<T: DeserializeOwned>(records: &Records, key: &str) -> Result<Option<T>, DeskError> {
    Ok(records.get(key).await?.map(|found| found.value))
}

/// Passes each record below `prefix` to `take`, with the rest of its key.
pub(crate) async fn each<T: DeserializeOwned>(
    records: &Records,
    prefix: &str,
    mut take: impl FnMut(&str, T),
) -> Result<(), DeskError> {
    let mut scan = Scan::prefix(prefix).limit(READ_PAGE);
    loop {
        let page = records.scan(scan.clone()).await?;
        let is_last = page.len() < READ_PAGE;
        for (key, found) in page {
            take(&key[prefix.len()..], found.value);
            scan.after = Some(key);
        }
        if is_last {
            return Ok(());
        }
    }
}

pub(crate) async fn all<T: DeserializeOwned>(
    records: &Records,
    prefix: &str,
) -> Result<BTreeMap<String, T>, DeskError> {
    let mut all = BTreeMap::new();
    each(records, prefix, |key, value| drop(all.insert(key.to_owned(), value))).await?;
    Ok(all)
}

/// Writes or deletes one record, unless it has that value.
pub(crate) async fn set<T: Serialize + DeserializeOwned + PartialEq>(
    records: &Records,
    key: &str,
    value: Option<T>,
) -> Result<(), DeskError> {
    let one = |value: Option<T>| BTreeMap::from_iter(value.map(|value| (String::new(), value)));
    let old = one(get(records, key).await?);
    update(records, key, &old, &one(value)).await
}

/// Writes the difference between two states of the records below `prefix`.
pub(crate) async fn update<T: Serialize + PartialEq>(
    records: &Records,
    prefix: &str,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Result<(), DeskError> {
    let mut changed: Vec<&String> = old.keys().filter(|key| !new.contains_key(*key)).collect();
    changed.extend(new.keys().filter(|key| old.get(*key) != new.get(*key)));
    for keys in changed.chunks(WRITE_PAGE) {
        let mut batch = Batch::new();
        for key in keys {
            match new.get(*key) {
                Some(value) => batch.put(format!("{prefix}{key}"), value),
                None => batch.delete(format!("{prefix}{key}")),
            };
        }
        records.commit(batch).await?;
    }
    Ok(())
}
