//! Snapshots: a group's state and bodies as a stream of chunks, and their installation in another store.
//!
//! A chunk starts with the format byte and holds whole frames. Frames (lengths are u32, little endian): `1` pair: key
//! length, value length, key, value; `2` body: key length, state length, body length, key, state, body, the state being
//! the replicated part of an entry in the body table (a remote one, or one that consists of parts, is a plain pair);
//! `3` end: number of pairs (u64) and a BLAKE3 hash over all other frames; `4` compressed body: like `2`, with the
//! [compressed form](crate::compression) and its length; `5` skipped body: like `1`, with the state as the value, for a
//! body that the receiver has [claimed](super::claims); `6` lost body: like `5`, for a body that no replica has. Keys
//! come without their space. If the group has a base, the pairs of its derived data follow those of its state.
//!
//! A snapshot is installed into a fresh space of the index, in batches, and takes over by changing one key: memory
//! stays bounded, and readers see the old state or the new one.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use bytes::{Buf, Bytes};

use crate::{
    BodyClaimer, BodyId, Store, StoreError,
    body_store::{
        body_hashes,
        body_table::{BodyEntry, BodyState},
        compressed::Stored,
        live_count::LiveCount,
        presence,
    },
    copies::{claims::Claims, offers::Offers},
    database::{
        index::Batch,
        txn::{Pairs, SnapshotView, View},
    },
    derived::{self, DerivedExport, DerivedImport},
    directory::accounts,
    keys,
    store::Change,
};

/// Format of chunks; the first byte of each.
pub const SNAPSHOT_FORMAT: u8 = 3;
/// A chunk is closed once it has this size.
const CHUNK_BYTES: usize = 1024 * 1024;
/// Or once its bodies have this size before compression, which bounds the time for checking their hashes.
const CHUNK_PLAIN_BYTES: usize = 8 * CHUNK_BYTES;

const PAIR: u8 = 1;
const BODY: u8 = 2;
const END: u8 = 3;
/// Only for a body that is stored compressed, and so only from [`COMPRESSION_LEVEL`](crate::COMPRESSION_LEVEL) on.
const COMPRESSED_BODY: u8 = 4;
/// Only for a receiver that answers offers.
const SKIPPED_BODY: u8 = 5;
/// Versions before 0.6.0 refuse it. Without it, one lost message would keep every other replica from being refilled.
const LOST_BODY: u8 = 6;

/// Reads a consistent view of a group.
pub struct SnapshotReader {
    store: Store,
    group: u32,
    /// A reader ticket: the segments of its bodies are not recycled until it is released.
    ticket: u64,
    position: Vec<u8>,
    /// `None` if the group holds nothing.
    pairs: Option<Pairs>,
    derived: Option<DerivedExport>,
    offers: Offers,
    hasher: blake3::Hasher,
    count: u64,
    done: bool,
}

/// Installs a snapshot. Dropped before [`SnapshotWriter::finish`], it leaves the state as it was.
pub struct SnapshotWriter {
    store: Store,
    group: u32,
    space: u32,
    /// Segments that hold the bodies that it has brought.
    pinned: BTreeSet<u64>,
    claims: Arc<Claims>,
    hasher: blake3::Hasher,
    count: u64,
    /// The highest id of a remote body so far.
    last_remote: Option<BodyId>,
    /// Lives until the space has taken over.
    derived: Option<DerivedImport>,
    complete: bool,
    finished: bool,
}

impl Store {
    /// A consistent view of the group's state, with bodies.
    pub fn snapshot(&self, group: u32) -> Result<SnapshotReader, StoreError> {
        let ticket = self.0.readers.take();
        let mut reader = SnapshotReader {
            store: self.clone(),
            group,
            ticket,
            position: Vec::new(),
            pairs: None,
            derived: None,
            offers: Offers::default(),
            hasher: blake3::Hasher::new(),
            count: 0,
            done: false,
        };
        if let Some(view) = self.view(group)? {
            reader.position = view.get(&[keys::POSITION])?.map(|value| value.to_vec()).unwrap_or_default();
            reader.pairs = Some(view.replicated());
            reader.offers = Offers::new(&view);
            reader.derived = DerivedExport::open(view, group)?;
        }
        Ok(reader)
    }

    /// Starts to replace the group's state.
    pub fn install(&self, group: u32) -> Result<SnapshotWriter, StoreError> {
        Ok(SnapshotWriter {
            store: self.clone(),
            group,
            space: self.new_space(),
            pinned: BTreeSet::new(),
            claims: Claims::new(self, group),
            hasher: blake3::Hasher::new(),
            count: 0,
            last_remote: None,
            derived: None,
            complete: false,
            finished: false,
        })
    }

    /// Makes a filled space the group's state, durably, together with `position`. Calls `taken` once it is in force.
    pub(crate) fn take_over(
        &self,
        number: u32,
        fresh: u32,
        position: &[u8],
        taken: impl FnOnce(),
    ) -> Result<(), StoreError> {
        let inner = &self.0;
        let group = self.group(number)?;
        let mut space = group.space.lock();
        let staged = SnapshotView { snapshot: inner.index.snapshot(), space: fresh };
        let queue = self.queue_index(&staged)?;
        let directory = if number == 0 { accounts::everything(&staged)? } else { Vec::new() };
        let mut batch = Batch::default();
        let root = keys::in_space(keys::ROOT, &keys::root_group(number));
        batch.put(root, &fresh.to_be_bytes()[..]);
        let key = keys::in_space(fresh, &[keys::POSITION]);
        batch.put(key, position);
        let old_queue = {
            let mut index = group.queue.write();
            inner.index.commit(batch)?;
            std::mem::replace(&mut *index, queue)
        };
        if number == 0 {
            inner.directory.replace(directory);
        }
        let old = std::mem::replace(&mut *space, fresh);
        let count = std::mem::replace(&mut *group.live_count.lock(), LiveCount::Missing);
        taken();
        inner.remote.replaced.fetch_add(1, Ordering::Relaxed);
        self.committed();
        self.checkpoint()?;
        drop(space);
        if count.is_complete() {
            self.subtract_live(old)?;
            self.count_group(&group)?;
        }
        self.announce(vec![Change::Group { group: number }]);
        self.discard_queue_index(old_queue)?;
        self.clear_space(old)
    }
}

impl Drop for SnapshotReader {
    fn drop(&mut self) {
        self.store.0.readers.release_ticket(self.ticket);
    }
}

impl SnapshotReader {
    /// The `position` that was stored with this state; empty when the group holds nothing.
    pub fn position(&self) -> &[u8] {
        &self.position
    }

    /// Names the next bodies for the receiver's [`BodyClaimer`], if that is due. Call it before each chunk, or never.
    pub fn next_offer(&mut self) -> Result<Option<Bytes>, StoreError> {
        self.offers.begin_page()
    }

    /// Takes the answer to the last offer, before the next chunk. Returns the bytes that the chunks will skip.
    pub fn accept(&mut self, answer: &[u8]) -> u64 {
        self.offers.accept(answer)
    }

    /// The next chunk of about 1 MiB, more when a single body is larger; `None` at the end.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreError> {
        if self.done {
            return Ok(None);
        }
        let (mut chunk, mut plain_bytes) = (vec![SNAPSHOT_FORMAT], 0);
        while chunk.len() < CHUNK_BYTES && plain_bytes < CHUNK_PLAIN_BYTES {
            if let Some((key, value)) = self.pairs.as_mut().and_then(Iterator::next).transpose()? {
                plain_bytes += self.append(&mut chunk, &key[4..], &value)?;
                if self.offers.ends_page(&key[4..]) {
                    break;
                }
                continue;
            }
            let Some((key, value)) = self.derived.as_mut().map_or(Ok(None), DerivedExport::next_record)?
            else {
                self.done = true;
                chunk.push(END);
                chunk.extend_from_slice(&self.count.to_le_bytes());
                chunk.extend_from_slice(self.hasher.finalize().as_bytes());
                break;
            };
            self.append(&mut chunk, &key, &value)?;
        }
        Ok(Some(chunk.into()))
    }

    /// Returns what the frame counts towards [`CHUNK_PLAIN_BYTES`].
    fn append(&mut self, chunk: &mut Vec<u8>, key: &[u8], value: &[u8]) -> Result<usize, StoreError> {
        let start = chunk.len();
        let plain_len = self.frame(chunk, key, value)?;
        self.hasher.update(&chunk[start..]);
        self.count += 1;
        Ok(plain_len)
    }

    fn frame(&self, chunk: &mut Vec<u8>, key: &[u8], value: &[u8]) -> Result<usize, StoreError> {
        let body = match key.first() {
            Some(&keys::BODY) => Some(BodyEntry::decode(value)?),
            _ => None,
        };
        let Some(BodyEntry { state, place: Some(place) }) = body else {
            return put_pair(chunk, PAIR, key, value).map(|()| 0);
        };
        let (name, reads) = (body_of(key)?, self.store.checked_reads(self.group));
        if self.offers.is_claimed(name) {
            return put_pair(chunk, SKIPPED_BODY, key, &state.encode()).map(|()| 0);
        }
        let intact = Stored::read(reads.bodies, place).and_then(|stored| checked(name, &state, stored));
        let repaired = |_| reads.read_hashed(name, place, state.hash, None).map(Stored::Plain);
        let stored = match intact.or_else(repaired) {
            // The question to the other replicas takes time, so the chunk ends here.
            Err(_) if reads.is_lost_everywhere(name, place) => {
                return put_pair(chunk, LOST_BODY, key, &state.encode()).map(|()| CHUNK_PLAIN_BYTES);
            }
            stored => stored.map_err(StoreError::Bodies)?,
        };
        if stored.plain_len() != state.len as usize {
            return Err(StoreError::Bodies(format!(
                "a body has {} bytes instead of {}",
                stored.plain_len(),
                state.len
            )));
        }
        let encoded = state.encode();
        chunk.push(if matches!(stored, Stored::Plain(_)) { BODY } else { COMPRESSED_BODY });
        chunk.extend_from_slice(&length(key.len())?.to_le_bytes());
        chunk.extend_from_slice(&length(encoded.len())?.to_le_bytes());
        chunk.extend_from_slice(&length(stored.bytes().len())?.to_le_bytes());
        chunk.extend_from_slice(key);
        chunk.extend_from_slice(&encoded);
        chunk.extend_from_slice(stored.bytes());
        Ok(stored.plain_len())
    }
}

impl SnapshotWriter {
    /// Answers the [offers](SnapshotReader::next_offer) of this snapshot, on any thread.
    pub fn claimer(&self) -> BodyClaimer {
        self.claims.claimer()
    }

    /// Writes the next chunk, exactly as the reader returned it. Its bodies are durable on return.
    pub fn write(&mut self, chunk: Bytes) -> Result<(), StoreError> {
        let mut rest = chunk;
        if self.complete {
            return Err(StoreError::Damaged("a snapshot has trailing data"));
        }
        match take(&mut rest, 1)?[0] {
            SNAPSHOT_FORMAT => {}
            found => return Err(StoreError::Format { found: found.into(), known: SNAPSHOT_FORMAT.into() }),
        }
        let (mut plain, mut states, mut bodies) = (Vec::new(), Vec::new(), Vec::new());
        let mut batch = Batch::default();
        while !rest.is_empty() && !self.complete {
            let frame = rest.clone();
            match take(&mut rest, 1)?[0] {
                PAIR => plain.push(take_pair(&mut rest)?),
                kind @ (SKIPPED_BODY | LOST_BODY) => {
                    let (key, state) = take_pair(&mut rest)?;
                    let state = BodyState::split(&state)?.0;
                    let place = Some(match kind {
                        LOST_BODY => presence::nowhere(state.len),
                        _ => self.claims.take(body_of(&key)?, &state)?,
                    });
                    batch.put(keys::in_space(self.space, &key), BodyEntry { state, place }.encode());
                }
                kind @ (BODY | COMPRESSED_BODY) => {
                    let (key_len, state_len) = (take_length(&mut rest)?, take_length(&mut rest)?);
                    let body_len = take_length(&mut rest)?;
                    let (key, state) = (take(&mut rest, key_len)?, take(&mut rest, state_len)?);
                    let (id, state, body) = body_frame(kind, &key, &state, take(&mut rest, body_len)?)?;
                    bodies.push((id, checked(id, &state, body).map_err(StoreError::Bodies)?));
                    states.push((id, state));
                }
                END => {
                    self.check_end(&mut rest)?;
                    break;
                }
                _ => return Err(StoreError::Damaged("a snapshot has a frame of unknown kind")),
            }
            self.hasher.update(&frame[..frame.len() - rest.len()]);
            self.count += 1;
        }
        if !rest.is_empty() {
            return Err(StoreError::Damaged("a snapshot has trailing data"));
        }
        let (records, plain): (Vec<_>, Vec<_>) =
            plain.into_iter().partition(|(key, _)| derived::is_derived(key));
        self.stage(batch, plain, states, &bodies)?;
        self.stage_derived(&records)
    }

    fn stage_derived(&mut self, records: &[(Bytes, Bytes)]) -> Result<(), StoreError> {
        if records.is_empty() {
            return Ok(());
        }
        let import =
            self.derived.get_or_insert_with(|| DerivedImport::new(&self.store, self.group, self.space, true));
        records.iter().try_for_each(|(key, value)| import.put(key, value))?;
        import.flush()
    }

    fn check_end(&mut self, rest: &mut Bytes) -> Result<(), StoreError> {
        let count = take(rest, 8)?.get_u64_le();
        let hash = take(rest, blake3::OUT_LEN)?;
        if count != self.count || hash != self.hasher.finalize().as_bytes()[..] {
            return Err(StoreError::Damaged("a snapshot does not match what was sent"));
        }
        self.complete = true;
        Ok(())
    }

    fn stage(
        &mut self,
        mut batch: Batch,
        plain: Vec<(Bytes, Bytes)>,
        states: Vec<(BodyId, BodyState)>,
        bodies: &[(BodyId, Stored)],
    ) -> Result<(), StoreError> {
        let inner = &self.store.0;
        for (key, value) in plain {
            if key.first() == Some(&keys::BODY) && BodyState::split(&value)?.0.parts.is_empty() {
                if !BodyEntry::decode(&value)?.is_remote() {
                    return Err(StoreError::Damaged("a body in a snapshot has no data"));
                }
                self.last_remote = self.last_remote.max(Some(body_of(&key)?));
            }
            batch.put(keys::in_space(self.space, &key), &value[..]);
        }
        let kept = if bodies.is_empty() {
            Vec::new()
        } else {
            self.store.keep_bodies(self.group, &mut self.pinned, bodies)?
        };
        let keeps_progress = self.claims.has_offers();
        for ((id, state), place) in states.into_iter().zip(kept) {
            let entry = BodyEntry { state, place: Some(place) };
            if keeps_progress && entry.state.hash.is_some() {
                self.store.note_received(&mut batch, self.group, id, &entry);
            }
            batch.put(keys::in_space(self.space, &keys::body(id)), entry.encode());
        }
        inner.index.commit(batch)?;
        if keeps_progress {
            self.store.committed();
        }
        Ok(())
    }

    /// Replaces the group's state, durably, together with `position`.
    pub fn finish(mut self, position: &[u8]) -> Result<(), StoreError> {
        if !self.complete {
            return Err(StoreError::Damaged("a snapshot ends prematurely"));
        }
        if let Some(last) = self.last_remote {
            let staged = SnapshotView { snapshot: self.store.0.index.snapshot(), space: self.space };
            if crate::cold_storage::base::get(&staged)?.is_none_or(|base| base.index < last.0) {
                return Err(StoreError::Damaged("a body is neither in a snapshot nor in its base"));
            }
        }
        self.store.take_over(self.group, self.space, position, || self.finished = true)?;
        self.store.forget_received(self.group)
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = self.store.clear_space(self.space)
        {
            // The next start clears it.
            tracing::warn!(group = self.group, %error, "an unfinished snapshot could not be removed");
        }
        self.store.0.pins.release(&self.pinned);
    }
}

/// Decodes the parts of a body's frame.
fn body_frame(
    kind: u8,
    key: &[u8],
    state: &[u8],
    bytes: Bytes,
) -> Result<(BodyId, BodyState, Stored), StoreError> {
    let (state, rest) = BodyState::split(state)?;
    let body = if kind == BODY { Stored::Plain(bytes) } else { Stored::Compressed(bytes, state.len) };
    if !rest.is_empty() || !state.parts.is_empty() || body.plain_len() != state.len as usize {
        return Err(StoreError::Damaged("a body in a snapshot does not match its frame"));
    }
    Ok((body_of(key)?, state, body))
}

/// Fails if a body cannot be decompressed or does not have its hash.
fn checked(id: BodyId, state: &BodyState, body: Stored) -> Result<Stored, String> {
    body_hashes::check(id, state.hash, &body.plain()?).map(|()| body)
}

/// The body that a key of the table names.
fn body_of(key: &[u8]) -> Result<BodyId, StoreError> {
    keys::body_of(key).ok_or(StoreError::Damaged("a body key is invalid"))
}

fn put_pair(chunk: &mut Vec<u8>, kind: u8, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
    chunk.push(kind);
    chunk.extend_from_slice(&length(key.len())?.to_le_bytes());
    chunk.extend_from_slice(&length(value.len())?.to_le_bytes());
    chunk.extend_from_slice(key);
    chunk.extend_from_slice(value);
    Ok(())
}

fn take_pair(bytes: &mut Bytes) -> Result<(Bytes, Bytes), StoreError> {
    let (key_len, value_len) = (take_length(bytes)?, take_length(bytes)?);
    Ok((take(bytes, key_len)?, take(bytes, value_len)?))
}

fn length(len: usize) -> Result<u32, StoreError> {
    u32::try_from(len).map_err(|_| StoreError::Damaged("a value is longer than 4 GiB"))
}

fn take(bytes: &mut Bytes, len: usize) -> Result<Bytes, StoreError> {
    if bytes.len() < len {
        return Err(StoreError::Damaged("a snapshot chunk is truncated"));
    }
    Ok(bytes.split_to(len))
}

fn take_length(bytes: &mut Bytes) -> Result<usize, StoreError> {
    Ok(take(bytes, 4)?.get_u32_le() as usize)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::body_store::bodies::NoBodies;

    fn open(dir: &Path) -> Store {
        Store::open(dir, Arc::new(NoBodies)).unwrap()
    }

    fn chunk(store: &Store) -> Bytes {
        store.snapshot(1).unwrap().next_chunk().unwrap().unwrap()
    }

    #[test]
    fn spaces_without_a_group_are_cleared() {
        let dir = tempfile::tempdir().unwrap();
        let from = open(&dir.path().join("from"));
        from.apply(1, Vec::new(), b"5").unwrap();
        let key = keys::in_space(*from.group(1).unwrap().space.lock(), &keys::text(keys::DOMAIN, "x"));
        from.put(key, b"value").unwrap();

        let path = dir.path().join("to");
        let to = open(&path);
        to.apply(1, Vec::new(), b"1").unwrap();
        let before = to.spaces().unwrap();

        // After an abandoned and after a finished installation, only the space in use is left.
        let mut writer = to.install(1).unwrap();
        writer.write(chunk(&from)).unwrap();
        assert_eq!(to.spaces().unwrap().len(), 2);
        drop(writer);
        assert_eq!(to.spaces().unwrap(), before);
        let mut writer = to.install(1).unwrap();
        writer.write(chunk(&from)).unwrap();
        writer.finish(b"5").unwrap();
        let after = to.spaces().unwrap();
        assert!(after.len() == 1 && after != before);

        // Left behind by a crash: the next start clears it, and does not use its number for another while it does.
        let stray = to.new_space();
        to.put(keys::in_space(stray, b"left"), b"behind").unwrap();
        drop(to);
        let to = open(&path);
        assert_eq!(to.spaces().unwrap(), after);
        assert!(to.new_space() > stray);
        assert_eq!(to.position(1).unwrap(), Some(b"5".to_vec()));
    }
}
