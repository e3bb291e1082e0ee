//! The fjall keyspace that holds the index, and how its tables are written. ADR 86.
//!
//! A keyspace keeps the options that it was created with, and releases before 0.6.0 cannot open a compressed one. An
//! index therefore starts plain, and is copied into a compressed keyspace if it is still small when its node reaches
//! [`COMPRESSED_INDEX_LEVEL`]. Keys and values are the same in both.

use fjall::{
    CompressionType, Database, Keyspace, KeyspaceCreateOptions,
    config::{BlockSizePolicy, CompressionPolicy, PartitioningPolicy},
};

use crate::{COMPRESSED_INDEX_LEVEL, Store, database::recovery};

const PLAIN: &str = "state";
const COMPRESSED: &str = "compressed";
/// Size at which the index in memory is written out. Several may be in memory while the disk is slow.
const MEMTABLE_BYTES: u64 = 16 * 1024 * 1024;
/// An index with larger tables stays plain, because the copy is one batch, for which all commits wait.
const MAX_COPIED_TABLE_BYTES: u64 = 8 * 1024 * 1024;

/// fjall writes a table's filter as one block, which takes megabytes for tables of small keys. The cache has four
/// shards per processor, and never keeps a block that is larger than a shard, so each lookup would read the filter from
/// disk and verify its checksum. Therefore all tables except the newest, whose filters are always in memory, partition
/// their filter and their block index into blocks of 4 KiB.
fn plain_options() -> KeyspaceCreateOptions {
    let compacted = || PartitioningPolicy::new([false, true]);
    KeyspaceCreateOptions::default()
        .max_memtable_size(MEMTABLE_BYTES)
        .data_block_compression_policy(CompressionPolicy::disabled())
        .filter_block_partitioning_policy(compacted())
        .index_block_partitioning_policy(compacted())
}

/// Larger blocks compress better, but a lookup decompresses a whole one. The newest two levels get most lookups.
fn compressed_options() -> KeyspaceCreateOptions {
    plain_options()
        .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
        .data_block_size_policy(BlockSizePolicy::new([4 << 10, 4 << 10, 8 << 10]))
}

/// The keyspace in use. After a crash both may exist, and the compressed one has either all of the copy or nothing.
pub(super) fn open(database: &Database) -> fjall::Result<Keyspace> {
    if database.keyspace_exists(COMPRESSED) {
        let compressed = database.keyspace(COMPRESSED, compressed_options)?;
        if !database.keyspace_exists(PLAIN) || compressed.contains_key(recovery::checkpoint_key())? {
            return Ok(compressed);
        }
    }
    database.keyspace(PLAIN, plain_options)
}

pub(super) fn is_compressed(keyspace: &Keyspace) -> bool {
    &**keyspace.name() == COMPRESSED
}

/// Copies a small plain keyspace in one batch, and returns the compressed one. Nothing may be written meanwhile.
pub(super) fn copy_if_small(
    database: &Database,
    plain: &Keyspace,
    checkpoint: u64,
) -> fjall::Result<Option<Keyspace>> {
    if is_compressed(plain) || plain.disk_space() > MAX_COPIED_TABLE_BYTES {
        return Ok(None);
    }
    let compressed = database.keyspace(COMPRESSED, compressed_options)?;
    let (mut batch, marker) = (database.batch(), recovery::checkpoint_key());
    for pair in plain.iter() {
        let (key, value) = pair.into_inner()?;
        if *key != *marker {
            batch.insert(&compressed, key, value);
        }
    }
    // Also before the first checkpoint, because `open` recognises the copy by it.
    batch.insert(&compressed, marker, checkpoint.to_be_bytes());
    batch.commit()?;
    Ok(Some(compressed))
}

pub(super) fn has_plain(database: &Database) -> bool {
    database.keyspace_exists(PLAIN)
}

/// Only once the copy is durable. Snapshots can still read the keyspace, whose files go with its last handle.
pub(super) fn delete_plain(database: &Database) -> fjall::Result<()> {
    database.delete_keyspace(database.keyspace(PLAIN, plain_options)?)
}

impl Store {
    /// Lets the index use the formats of a level that this node has durably recorded, so that no older release opens
    /// it again. To be called at the start and after each raise. A failure is logged, and leaves the index usable.
    pub fn reach_level(&self, level: u32) {
        if level >= COMPRESSED_INDEX_LEVEL
            && let Err(error) = self.0.index.compress()
        {
            tracing::warn!(%error, "failed to compress the index; the next start tries again");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc, thread};

    use super::*;
    use crate::{
        DEFAULT_INDEX_CACHE,
        body_store::bodies::NoBodies,
        database::index::{Batch, Index, Value},
        keys, measure_index,
    };

    fn key(number: u32) -> Vec<u8> {
        keys::in_space(keys::ROOT, &[&[keys::ROOT_SEGMENT_PAGE][..], &number.to_be_bytes()].concat())
    }

    fn reopened(dir: &Path) -> recovery::Opened {
        recovery::open(dir, DEFAULT_INDEX_CACHE).unwrap()
    }

    #[test]
    fn tables_are_compressed_only_from_their_level_on() {
        let table_bytes = |level: u32| {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path(), Arc::new(NoBodies)).unwrap();
            store.reach_level(level);
            (0..100).for_each(|number| store.put(key(number), &[7; 5000]).unwrap());
            drop(store);
            let journal = std::fs::read(dir.path().join("0.jnl")).unwrap();
            assert!(journal.iter().filter(|byte| **byte == 7).count() >= 500_000, "the journal is plain");
            assert_eq!(reopened(dir.path()).database.keyspace_count(), 1);
            let usage = measure_index(dir.path()).unwrap();
            assert_eq!(usage.kinds["ROOT_SEGMENT_PAGE"].0, 100);
            usage.table_bytes
        };
        assert!(table_bytes(COMPRESSED_INDEX_LEVEL - 1) > 500_000);
        assert!(table_bytes(COMPRESSED_INDEX_LEVEL) < 50_000);
    }

    #[test]
    fn no_write_is_lost_and_no_snapshot_changes_while_an_index_is_compressed() {
        const KEYS: u32 = 2000;
        let dir = tempfile::tempdir().unwrap();
        let index = Index::open(dir.path(), DEFAULT_INDEX_CACHE).unwrap();
        let put = |number: u32| {
            index.commit(Batch(vec![(key(number), Some(Value::from("value")))])).unwrap();
            assert!(index.get(&key(number)).unwrap().is_some());
            assert_eq!(index.snapshot().range(key(number)..key(KEYS)).count(), 1);
        };
        (0..100).for_each(put);
        let before = index.snapshot().into_owned();

        thread::scope(|scope| {
            scope.spawn(|| (100..KEYS).for_each(put));
            index.compress().unwrap();
        });

        assert_eq!(before.range(key(0)..key(KEYS)).count(), 100);
        drop((before, index));
        let opened = reopened(dir.path());
        assert!(is_compressed(&opened.keyspace) && !has_plain(&opened.database));
        assert_eq!(opened.keyspace.range(key(0)..key(KEYS)).count(), KEYS as usize);
    }

    #[test]
    fn a_crash_before_or_after_the_copy_loses_nothing() {
        for is_copied in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let opened = reopened(dir.path());
            opened.keyspace.insert(key(1), "value").unwrap();
            opened.database.keyspace(COMPRESSED, compressed_options).unwrap();
            if is_copied {
                copy_if_small(&opened.database, &opened.keyspace, 0).unwrap();
            }
            drop(opened);
            assert_eq!(is_compressed(&reopened(dir.path()).keyspace), is_copied);

            Index::open(dir.path(), DEFAULT_INDEX_CACHE).unwrap().compress().unwrap();

            let opened = reopened(dir.path());
            assert!(is_compressed(&opened.keyspace) && !has_plain(&opened.database));
            assert!(opened.keyspace.contains_key(key(1)).unwrap());
        }
    }

    #[test]
    fn a_large_index_stays_plain() {
        let dir = tempfile::tempdir().unwrap();
        let opened = reopened(dir.path());
        opened.keyspace.insert(key(1), vec![0_u8; MAX_COPIED_TABLE_BYTES as usize]).unwrap();
        opened.keyspace.flush(true).unwrap();
        drop(opened);

        Index::open(dir.path(), DEFAULT_INDEX_CACHE).unwrap().compress().unwrap();

        let opened = reopened(dir.path());
        assert!(!is_compressed(&opened.keyspace) && opened.keyspace.contains_key(key(1)).unwrap());
    }
}
