//! The greylist of a partition: two hash tables of fixed size, for waiting attempts and for clients that have passed.
//!
//! Each bucket is one value of the index. Writing a bucket drops its expired entries, so nothing has to sweep the
//! tables, and a flood of attempts cannot displace a client that has passed.

use crate::{
    Applied, GreylistEntry, Refusal, StoreError, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    error::Stop,
    keys,
};

/// Buckets of each table. Changing it, or [`BUCKET_ENTRIES`], needs a new format level.
const BUCKETS: u128 = 4096;
/// Entries of a bucket: 65,536 in a table, in about 2 MiB.
const BUCKET_ENTRIES: usize = 16;

fn bucket_key(key: u128, passed: bool) -> Vec<u8> {
    let [.., high, low] = (key % BUCKETS).to_be_bytes();
    vec![keys::GREYLIST, u8::from(passed), high, low]
}

/// The entries of a bucket that have not expired.
fn bucket(view: &impl View, key: &[u8], now: Timestamp) -> Result<Vec<GreylistEntry>, StoreError> {
    let Some(value) = view.get(key)? else { return Ok(Vec::new()) };
    let mut entries: Vec<GreylistEntry> = records::decode(&value)?;
    entries.retain(|entry| entry.expires > now);
    Ok(entries)
}

/// The entries of these keys that have not expired, from both tables.
pub(crate) fn find(
    view: &impl View,
    keys: &[u128],
    now: Timestamp,
) -> Result<Vec<GreylistEntry>, StoreError> {
    let mut found = Vec::new();
    for key in keys {
        for passed in [false, true] {
            let entries = bucket(view, &bucket_key(*key, passed), now)?;
            found.extend(entries.into_iter().find(|entry| entry.key == *key));
        }
    }
    Ok(found)
}

/// Applies [`Op::Greylist`](crate::Op::Greylist).
pub(crate) fn record(txn: &mut Txn<'_>, new: GreylistEntry) -> Result<Applied, Stop> {
    let key = bucket_key(new.key, new.passed);
    let mut entries = bucket(txn, &key, new.since)?;
    if new.passed {
        entries.retain(|entry| entry.key != new.key);
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.expires));
        entries.truncate(BUCKET_ENTRIES - 1);
    } else if entries.iter().any(|entry| entry.key == new.key) {
        return Ok(Applied::Done);
    } else if entries.len() >= BUCKET_ENTRIES {
        // Evicting a waiting attempt could delay its mail for as long as a flood lasts.
        return Err(Refusal::Conflict("the greylist is full".to_owned()).into());
    }
    entries.push(new);
    txn.put(key, records::encode(&entries));
    Ok(Applied::Done)
}
