//! The size of an index by kind of key, for benchmarks.

use std::{collections::BTreeMap, path::Path};

use crate::{DEFAULT_INDEX_CACHE, StoreError, database::recovery, keys};

/// What an index holds.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct IndexUsage {
    /// By the name of a kind: its keys, and their bytes with the values, before compression. As in a table, a key
    /// counts without the prefix that it shares with the previous one.
    pub kinds: BTreeMap<&'static str, (u64, u64)>,
    /// The size of the tables after a full compaction.
    pub table_bytes: u64,
}

/// Compacts the index in `dir`, which must not be open, and reads all of it.
///
/// # Errors
/// When the index is in use or cannot be read or written.
pub fn measure_index(dir: &Path) -> Result<IndexUsage, StoreError> {
    let index = recovery::open(dir, DEFAULT_INDEX_CACHE)?;
    index.keyspace.flush(true)?;
    index.keyspace.major_compact()?;
    let mut usage = IndexUsage { table_bytes: index.keyspace.disk_space(), ..IndexUsage::default() };
    let mut previous = fjall::UserKey::from("");
    for pair in index.keyspace.iter() {
        let (key, value) = pair.into_inner()?;
        let shared = key.iter().zip(previous.iter()).take_while(|(a, b)| a == b).count();
        let (count, bytes) = usage.kinds.entry(kind_of(&key)).or_default();
        *count += 1;
        *bytes += (key.len() - shared + value.len()) as u64;
        previous = key;
    }
    Ok(usage)
}

fn kind_of(key: &[u8]) -> &'static str {
    match key {
        [0, 0, 0, 0, keys::ROOT_SEGMENT, ..] => "ROOT_SEGMENT",
        [0, 0, 0, 0, keys::ROOT_SEGMENT_PAGE, ..] => "ROOT_SEGMENT_PAGE",
        [0, 0, 0, 0, ..] => "ROOT",
        _ => key.get(4).and_then(|tag| keys::name_of(*tag)).unwrap_or("unknown"),
    }
}
