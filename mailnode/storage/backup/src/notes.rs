//! What a replica remembers of its last backup of a group: the hashes of its chunks and runs. ADR 72.
//!
//! Notes describe the index, not a repository. They only save reading and hashing a range that has not been written
//! since; a blob is reused as before, if the parent has a usable one with that hash.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorumail_store::{BackupReader, BodyId};

use crate::format::{Hash, RUN_BODIES};

/// After this time all records are read again, so that one wrong read does not stay in all later backups.
const MAX_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// What the pairs of a chunk add to the counts of a backup.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChunkCounts {
    pub(crate) mailboxes: u32,
    pub(crate) messages: u32,
    pub(crate) body_bytes: u64,
}

/// A chunk of the replicated state. It holds all pairs up to the first key of the next one.
#[derive(Clone)]
pub(crate) struct ChunkNote {
    pub(crate) first_key: Vec<u8>,
    pub(crate) hash: Hash,
    pub(crate) counts: ChunkCounts,
}

/// A range of ids that has bodies.
#[derive(Clone, Copy)]
pub(crate) struct RunNote {
    pub(crate) range: u64,
    /// The hash of their ids, lengths and hashes; `None` if that does not identify them.
    pub(crate) ids: Option<Hash>,
}

impl RunNote {
    pub(crate) fn last_id(&self) -> BodyId {
        BodyId(self.range * RUN_BODIES + (RUN_BODIES - 1))
    }
}

/// All chunks and runs of one state, ascending.
pub(crate) struct Notes {
    /// When the oldest of them was read.
    read_at: Instant,
    pub(crate) chunks: Vec<ChunkNote>,
    pub(crate) runs: Vec<RunNote>,
}

impl Notes {
    /// Those of the replica's last backup; empty if there are none that may be used.
    pub(crate) fn of_last_backup(reader: &BackupReader) -> Arc<Self> {
        let notes = reader.notes::<Self>().filter(|notes| notes.read_at.elapsed() < MAX_AGE);
        notes.unwrap_or_else(|| {
            Arc::new(Self { read_at: Instant::now(), chunks: Vec::new(), runs: Vec::new() })
        })
    }

    /// Empty notes for a backup that may copy from these.
    pub(crate) fn successor(&self) -> Self {
        Self { read_at: self.read_at, chunks: Vec::new(), runs: Vec::new() }
    }

    /// Leaves complete notes of the reader's state for the next backup.
    pub(crate) fn keep(mut self, reader: &BackupReader) {
        self.chunks.shrink_to_fit();
        self.runs.shrink_to_fit();
        let starts: Vec<Vec<u8>> = self.chunks.iter().map(|chunk| chunk.first_key.clone()).collect();
        let key_bytes: usize = starts.iter().map(Vec::len).sum();
        let bytes = key_bytes + size_of_val(self.chunks.as_slice()) + size_of_val(self.runs.as_slice());
        reader.keep_notes(self, bytes, starts);
    }

    /// The number of the chunk that begins with `key`.
    pub(crate) fn chunk_at(&self, key: &[u8]) -> Option<usize> {
        self.chunks.binary_search_by(|chunk| chunk.first_key.as_slice().cmp(key)).ok()
    }

    /// The run of a range and all later ones; empty if the range had no bodies.
    pub(crate) fn runs_from(&self, range: u64) -> &[RunNote] {
        let first = self.runs.binary_search_by_key(&range, |run| run.range);
        &self.runs[first.unwrap_or(self.runs.len())..]
    }
}
