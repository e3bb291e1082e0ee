//! Backs up a group's state and derived data in chunks, and reuses the parent's unchanged ones.

use std::{mem, sync::atomic::Ordering};

use quorumail_store::PairKind;

use super::{Progress, Taker};
use crate::{
    RepositoryError, chunks,
    format::{ChunkEntry, Hash},
    notes::{ChunkCounts, ChunkNote},
    seal::Kind,
};

impl<P: Fn(Progress)> Taker<'_, P> {
    pub(super) fn take_state(&mut self) -> Result<(), RepositoryError> {
        let (mut chunk, mut first_key, mut counts) = (Vec::new(), Vec::new(), ChunkCounts::default());
        while let Some(pair) = self.reader.next_pair()? {
            self.io.yield_if_busy()?;
            if chunks::is_cut(self.io.keys(), chunk.len(), &pair.key, &pair.value) {
                self.add_state_chunk(mem::take(&mut first_key), &chunk, mem::take(&mut counts))?;
                chunk.clear();
            }
            if chunk.is_empty() {
                if self.skip_chunks(&pair.key) {
                    continue;
                }
                first_key.clone_from(&pair.key);
            }
            match pair.kind {
                PairKind::Mailbox => counts.mailboxes += 1,
                PairKind::Message => counts.messages += 1,
                PairKind::Body(_, len) => counts.body_bytes += u64::from(len),
                PairKind::Other => {}
            }
            chunks::push(&mut chunk, &pair.key, &pair.value);
        }
        if !chunk.is_empty() {
            self.add_state_chunk(first_key, &chunk, counts)?;
        }
        let mut bytes = 0;
        for ChunkNote { counts, .. } in &self.notes.chunks {
            self.counts.mailboxes += u64::from(counts.mailboxes);
            self.counts.messages += u64::from(counts.messages);
            bytes += counts.body_bytes;
        }
        self.shared.total_bytes.store(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn add_state_chunk(
        &mut self,
        first_key: Vec<u8>,
        chunk: &[u8],
        counts: ChunkCounts,
    ) -> Result<(), RepositoryError> {
        let hash = self.add_chunk(first_key.clone(), chunk, counts.messages)?;
        self.notes.chunks.push(ChunkNote { first_key, hash, counts });
        Ok(())
    }

    /// Reuses the parent's chunks from `key` on without reading them, as long as they are unchanged. Returns whether
    /// there was one; the reader then continues after the last.
    fn skip_chunks(&mut self, key: &[u8]) -> bool {
        let Some(parent) = &self.parent else { return false };
        let Some(first) = self.earlier.chunk_at(key) else { return false };
        let (chunks, mut next) = (&self.earlier.chunks, first);
        let start_of = |number: usize| chunks.get(number).map(|note| note.first_key.as_slice());
        while let Some(note) = chunks.get(next)
            && self.reader.are_pairs_unchanged(&note.first_key, start_of(next + 1))
            && let Some((_, blob)) = parent.chunk(&note.hash)
        {
            let (first_key, at) = (note.first_key.clone(), self.table.place_twice(&blob));
            self.root.chunks.push(ChunkEntry {
                first_key,
                hash: note.hash,
                at,
                messages: note.counts.messages,
            });
            self.notes.chunks.push(note.clone());
            next += 1;
        }
        if next > first {
            self.reader.skip_pairs_to(start_of(next));
        }
        next > first
    }

    /// In chunks of their own, which a reader of the state can skip.
    pub(super) fn take_derived(&mut self) -> Result<(), RepositoryError> {
        let (mut chunk, mut first_key) = (Vec::new(), Vec::new());
        while let Some((key, value)) = self.reader.next_derived()? {
            self.io.yield_if_busy()?;
            if chunks::is_cut(self.io.keys(), chunk.len(), &key, &value) {
                self.add_chunk(mem::take(&mut first_key), &chunk, 0)?;
                chunk.clear();
            }
            if chunk.is_empty() {
                first_key.clone_from(&key);
            }
            chunks::push(&mut chunk, &key, &value);
        }
        if !chunk.is_empty() {
            self.add_chunk(first_key, &chunk, 0)?;
        }
        Ok(())
    }

    fn add_chunk(
        &mut self,
        first_key: Vec<u8>,
        chunk: &[u8],
        messages: u32,
    ) -> Result<Hash, RepositoryError> {
        self.check_cancelled()?;
        let hash = self.io.keys().hash(chunk);
        let blob = match self.parent.as_ref().and_then(|parent| parent.chunk(&hash)) {
            Some((_, blob)) => blob,
            None => {
                self.io.pace(chunk.len())?;
                self.state.add(&mut self.io, Kind::Chunk, hash, chunk)?
            }
        };
        let at = self.table.place_twice(&blob);
        self.root.chunks.push(ChunkEntry { first_key, hash, at, messages });
        Ok(hash)
    }
}
