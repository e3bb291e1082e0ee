//! Counts the operations on the index on disk, so that tests can bound the work of a command.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::Store;

/// Operations on the index since it was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexOperations {
    /// Lookups that the cache of frequent records has answered.
    pub cached_reads: u64,
    /// Other lookups, and scans.
    pub reads: u64,
    /// Keys that were written or removed.
    pub writes: u64,
    /// Pairs and bodies that were passed to backups.
    pub backup_records: u64,
}

#[derive(Default)]
pub(crate) struct Counts {
    cached_reads: AtomicU64,
    reads: AtomicU64,
    writes: AtomicU64,
    backup_records: AtomicU64,
}

impl Counts {
    pub(crate) fn cached_read(&self) {
        self.cached_reads.fetch_add(1, Relaxed);
    }

    pub(crate) fn read(&self) {
        self.reads.fetch_add(1, Relaxed);
    }

    pub(crate) fn backup_record(&self) {
        self.backup_records.fetch_add(1, Relaxed);
    }

    pub(crate) fn wrote(&self, keys: usize) {
        self.writes.fetch_add(keys as u64, Relaxed);
    }
}

impl Store {
    /// The operations on the index so far. An index in memory counts none.
    pub fn index_operations(&self) -> IndexOperations {
        self.0.index.counts().map_or_else(IndexOperations::default, |counts| IndexOperations {
            cached_reads: counts.cached_reads.load(Relaxed),
            reads: counts.reads.load(Relaxed),
            writes: counts.writes.load(Relaxed),
            backup_records: counts.backup_records.load(Relaxed),
        })
    }
}
