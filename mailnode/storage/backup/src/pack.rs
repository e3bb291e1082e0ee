//! Packs: a sequence of encrypted blobs, followed by an encrypted table of contents.
//!
//! Header: magic, format, three zeros, the pack's id. Each blob's nonce is the offset at which it starts. Footer:
//! offset and length of the table, magic. Every byte belongs to one of these, so a check of a pack covers all of it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Repository, RepositoryError,
    format::{BlobRef, FORMAT, Hash, PackId, decode, encode},
    seal::{self, Compressor, Keys, Kind, Sealer, check_format, compressor, unwrap},
};

const MAGIC: [u8; 4] = *b"QMPK";
const END_MAGIC: [u8; 4] = *b"QMPE";
pub(crate) const HEADER_LEN: usize = 24;
const FOOTER_LEN: usize = 12;
/// Bytes first read from the end of a pack to get its table of contents, which has about 45 bytes per blob.
const END_BYTES: u64 = 64 << 10;
/// A pack is closed once it has this size.
pub(crate) const PACK_BYTES: usize = 16 << 20;
/// The capacity of a pack's buffer. The last blob and the table of contents may exceed [`PACK_BYTES`].
const BUFFER_BYTES: usize = PACK_BYTES + (2 << 20);

/// An entry of the table of contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    kind: u8,
    hash: Hash,
    offset: u32,
    len: u32,
}

/// A pack that is being filled.
pub(crate) struct PackWriter {
    pub(crate) id: PackId,
    sealer: Sealer,
    buffer: Vec<u8>,
    entries: Vec<Entry>,
    compressor: Option<Compressor>,
}

impl PackWriter {
    pub(crate) fn new(keys: &Keys) -> Self {
        Self::filling(Vec::new(), keys)
    }

    /// Reuses the buffer of an earlier pack, see [`buffer_of`].
    pub(crate) fn filling(mut buffer: Vec<u8>, keys: &Keys) -> Self {
        let id = PackId::random();
        // Allocate once: growing copies the buffer, and the allocator holds on to the old memory for a while.
        buffer.reserve_exact(BUFFER_BYTES);
        buffer.extend_from_slice(&MAGIC);
        buffer.extend_from_slice(&[FORMAT, 0, 0, 0]);
        buffer.extend_from_slice(&id.0);
        Self { id, sealer: keys.pack(id), buffer, entries: Vec::new(), compressor: compressor() }
    }

    /// Adds a blob, followed by a copy if its kind has one. `plain` has at most [`seal::MAX_PLAIN`] bytes.
    pub(crate) fn add(&mut self, kind: Kind, hash: Hash, plain: &[u8]) -> BlobRef {
        assert!(plain.len() <= seal::MAX_PLAIN, "a blob of {} bytes is too long", plain.len());
        let start = self.buffer.len();
        seal::wrap(kind, hash, plain, self.compressor.as_mut(), &mut self.buffer);
        let copy = kind.has_copy().then(|| self.buffer[start..].to_vec());
        let blob = self.seal(kind, hash, start);
        if let Some(copy) = copy {
            let start = self.buffer.len();
            self.buffer.extend_from_slice(&copy);
            self.seal(kind, hash, start);
        }
        blob
    }

    /// Encrypts the buffer from `start` on.
    fn seal(&mut self, kind: Kind, hash: Hash, start: usize) -> BlobRef {
        self.sealer.seal(nonce(start), &[], &mut self.buffer, start);
        let offset = u32::try_from(start).expect("a pack is closed long before it has 4 GiB");
        let len = u32::try_from(self.buffer.len() - start).expect("a blob is shorter than 4 GiB");
        self.entries.push(Entry { kind: kind as u8, hash, offset, len });
        BlobRef { hash, pack: self.id, offset, len }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.buffer.len() >= PACK_BYTES
    }

    /// Appends the table of contents and the footer, and returns the object.
    pub(crate) fn finish(mut self) -> (PackId, Bytes) {
        let start = self.buffer.len();
        let contents = encode(&self.entries);
        seal::wrap(Kind::Contents, [0; 32], &contents, None, &mut self.buffer);
        self.sealer.seal(nonce(start), &[], &mut self.buffer, start);
        let len = self.buffer.len() - start;
        for number in [start, len] {
            let number = u32::try_from(number).expect("a pack is closed long before it has 4 GiB");
            self.buffer.extend_from_slice(&number.to_le_bytes());
        }
        self.buffer.extend_from_slice(&END_MAGIC);
        (self.id, self.buffer.into())
    }
}

/// Reclaims the buffer of an uploaded pack. Returns a new one if the pack is still shared, or was oversized.
pub(crate) fn buffer_of(pack: Bytes) -> Vec<u8> {
    match pack.try_into_mut() {
        Ok(mut buffer) if buffer.capacity() <= BUFFER_BYTES => {
            buffer.clear();
            buffer.into()
        }
        _ => Vec::new(),
    }
}

fn nonce(offset: usize) -> [u8; 12] {
    let mut nonce = [0; 12];
    nonce[..8].copy_from_slice(&(offset as u64).to_le_bytes());
    nonce
}

/// Decrypts a blob that was read from its pack, and checks that it has the expected hash.
pub(crate) fn open(keys: &Keys, kind: Kind, blob: &BlobRef, sealed: &[u8]) -> Result<Bytes, RepositoryError> {
    let (hash, plain) = open_at(keys, kind, blob.pack, blob.offset, sealed)?;
    if hash != blob.hash {
        return Err(RepositoryError::damaged(
            blob.pack.object(),
            format!("unexpected blob at {}", blob.offset),
        ));
    }
    Ok(plain)
}

/// Decrypts the blob at an offset, and checks it against the hash in its own envelope.
pub(crate) fn open_at(
    keys: &Keys,
    kind: Kind,
    pack: PackId,
    offset: u32,
    sealed: &[u8],
) -> Result<(Hash, Bytes), RepositoryError> {
    let damaged =
        |what: &str| RepositoryError::damaged(pack.object(), format!("the blob at {offset}: {what}"));
    let mut sealed = sealed.to_vec();
    let opened = keys.pack(pack).open(nonce(offset as usize), &[], &mut sealed);
    let (hash, plain) =
        unwrap(kind, opened.ok_or_else(|| damaged("it failed decryption"))?).map_err(damaged)?;
    if keys.hash(&plain) != hash {
        return Err(damaged("its checksum is wrong"));
    }
    Ok((hash, plain))
}

/// The result of checking a whole pack.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    pub(crate) blobs: u64,
    /// The offsets of damaged blobs, with the reasons.
    pub(crate) bad: Vec<(u32, String)>,
}

/// Checks every byte of a pack. An error concerns the pack as a whole.
pub(crate) fn check(keys: &Keys, id: PackId, bytes: &[u8]) -> Result<Checked, RepositoryError> {
    let damaged = |what: &str| RepositoryError::damaged(id.object(), what);
    let (entries, end) = contents(keys, id, bytes)?;
    let mut checked = Checked::default();
    let mut next = HEADER_LEN;
    for entry in &entries {
        let (start, stop) = (entry.offset as usize, entry.offset as usize + entry.len as usize);
        if start != next || stop > end {
            return Err(damaged("its table of contents does not match its size"));
        }
        next = stop;
        let kind =
            kind_of(entry.kind).ok_or_else(|| damaged("its table of contents lists an unknown kind"))?;
        checked.blobs += 1;
        let blob = BlobRef { hash: entry.hash, pack: id, offset: entry.offset, len: entry.len };
        if let Err(error) = open(keys, kind, &blob, &bytes[start..stop]) {
            checked.bad.push((entry.offset, error.to_string()));
        }
    }
    if next != end {
        return Err(damaged("its table of contents does not cover it"));
    }
    Ok(checked)
}

/// Locates the bodies in a pack of this length, reading only its table of contents.
pub(crate) async fn bodies(
    repository: &Repository,
    id: PackId,
    bytes: u64,
) -> Result<Vec<BlobRef>, RepositoryError> {
    if bytes < (HEADER_LEN + FOOTER_LEN) as u64 {
        return Err(RepositoryError::damaged(id.object(), "it is truncated"));
    }
    let objects = &repository.0.objects;
    let from = bytes.saturating_sub(END_BYTES);
    let mut end = objects.get_range(&id.object(), from..bytes).await?;
    let (start, len) = footer(id, &end, bytes)?;
    let first = (start as u64).checked_sub(from);
    if first.is_none() {
        end = objects.get_range(&id.object(), start as u64..bytes).await?;
    }
    let first = usize::try_from(first.unwrap_or(0)).unwrap_or(usize::MAX);
    let sealed = end.get(first..first.saturating_add(len));
    let entries = table(&repository.0.keys, id, start, sealed.unwrap_or_default())?;
    let bodies = entries.iter().filter(|entry| entry.kind == Kind::Body as u8);
    Ok(bodies
        .map(|entry| BlobRef { hash: entry.hash, pack: id, offset: entry.offset, len: entry.len })
        .collect())
}

/// The offset at which the last blob ends, in a pack of this length.
pub(crate) async fn end_of_blobs(
    repository: &Repository,
    id: PackId,
    bytes: u64,
) -> Result<usize, RepositoryError> {
    if bytes < (HEADER_LEN + FOOTER_LEN) as u64 {
        return Err(RepositoryError::damaged(id.object(), "it is truncated"));
    }
    let end = repository.0.objects.get_range(&id.object(), bytes - FOOTER_LEN as u64..bytes).await?;
    Ok(footer(id, &end, bytes)?.0)
}

/// The table of contents, and where it starts.
fn contents(keys: &Keys, id: PackId, bytes: &[u8]) -> Result<(Vec<Entry>, usize), RepositoryError> {
    let damaged = |what: &str| RepositoryError::damaged(id.object(), what);
    if bytes.len() < HEADER_LEN + FOOTER_LEN {
        return Err(damaged("it is truncated"));
    }
    if bytes[..4] != MAGIC {
        return Err(damaged("it is not a pack"));
    }
    check_format(&id.object(), bytes[4])?;
    if bytes[5..8] != [0; 3] || bytes[8..HEADER_LEN] != id.0 {
        return Err(damaged("its header is invalid"));
    }
    let (start, len) = footer(id, bytes, bytes.len() as u64)?;
    Ok((table(keys, id, start, &bytes[start..start + len])?, start))
}

/// The offset and length of the table of contents in a pack of this length. `end` holds the pack's last bytes.
fn footer(id: PackId, end: &[u8], bytes: u64) -> Result<(usize, usize), RepositoryError> {
    let damaged = || RepositoryError::damaged(id.object(), "its footer is invalid");
    let footer = end.last_chunk::<FOOTER_LEN>().ok_or_else(damaged)?;
    let number = |at: usize| {
        let bytes = footer[at..at + 4].try_into().expect("four bytes of twelve");
        u32::from_le_bytes(bytes) as usize
    };
    let (start, len) = (number(0), number(4));
    if footer[8..] != END_MAGIC
        || start < HEADER_LEN
        || start as u64 + len as u64 + FOOTER_LEN as u64 != bytes
    {
        return Err(damaged());
    }
    Ok((start, len))
}

fn table(keys: &Keys, id: PackId, start: usize, sealed: &[u8]) -> Result<Vec<Entry>, RepositoryError> {
    let damaged = |what: &str| RepositoryError::damaged(id.object(), what);
    let mut sealed = sealed.to_vec();
    let opened = keys.pack(id).open(nonce(start), &[], &mut sealed);
    let opened = opened.ok_or_else(|| damaged("its table of contents failed decryption"))?;
    let (_, plain) = unwrap(Kind::Contents, opened).map_err(damaged)?;
    decode(&id.object(), &plain)
}

fn kind_of(kind: u8) -> Option<Kind> {
    [Kind::Chunk, Kind::Body, Kind::Run, Kind::Root, Kind::Resources]
        .into_iter()
        .find(|known| *known as u8 == kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Blob = (Kind, Vec<u8>, BlobRef);

    /// A sample pack and its blobs, including their copies.
    fn sample(keys: &Keys) -> (Vec<Blob>, PackId, Bytes) {
        let mut writer = PackWriter::new(keys);
        let contents = [
            (Kind::Body, b"Subject: x\r\n\r\n".repeat(10)),
            (Kind::Chunk, Vec::new()),
            (Kind::Run, vec![1, 2, 3]),
        ];
        let mut blobs = Vec::new();
        for (kind, plain) in contents {
            let blob = writer.add(kind, keys.hash(&plain), &plain);
            if kind.has_copy() {
                blobs.push((kind, plain.clone(), blob.copy()));
            }
            blobs.push((kind, plain, blob));
        }
        let (id, bytes) = writer.finish();
        (blobs, id, bytes)
    }

    fn slice<'a>(bytes: &'a [u8], blob: &BlobRef) -> &'a [u8] {
        &bytes[blob.offset as usize..(blob.offset + blob.len) as usize]
    }

    #[test]
    fn blobs_come_back_and_the_pack_checks() {
        let keys = Keys::new(&[1; 32]);
        let (blobs, id, bytes) = sample(&keys);
        for (kind, plain, blob) in &blobs {
            assert_eq!(open(&keys, *kind, blob, slice(&bytes, blob)).unwrap(), *plain);
        }
        let checked = check(&keys, id, &bytes).unwrap();
        assert_eq!(blobs.len(), 5, "a body, and the state twice");
        assert!(checked.blobs == 5 && checked.bad.is_empty());
    }

    #[test]
    fn the_next_pack_is_filled_in_the_same_memory_once_nobody_has_the_one_before() {
        let keys = Keys::new(&[1; 32]);
        let (_, _, bytes) = sample(&keys);
        let (place, held) = (bytes.as_ptr(), bytes.clone());
        assert_eq!(buffer_of(held).capacity(), 0);
        let buffer = buffer_of(bytes);
        assert!(buffer.is_empty() && buffer.capacity() == BUFFER_BYTES && buffer.as_ptr() == place);
        let mut writer = PackWriter::filling(buffer, &keys);
        writer.add(Kind::Body, keys.hash(b"x"), b"x");
        let (id, bytes) = writer.finish();
        assert_eq!(bytes.as_ptr(), place);
        assert_eq!(check(&keys, id, &bytes).unwrap().blobs, 1);
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let keys = Keys::new(&[1; 32]);
        let (blobs, id, bytes) = sample(&keys);
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            match check(&keys, id, &flipped) {
                Ok(checked) => {
                    let hit = |blob: &BlobRef| {
                        (blob.offset as usize..(blob.offset + blob.len) as usize).contains(&(bit / 8))
                    };
                    let (_, _, blob) = blobs.iter().find(|(_, _, blob)| hit(blob)).expect("a blob was hit");
                    assert!(
                        checked.bad.len() == 1 && checked.bad[0].0 == blob.offset,
                        "bit {bit}: {checked:?}"
                    );
                }
                Err(error) => assert!(error.is_damage(), "bit {bit}: {error}"),
            }
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_an_error_and_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), header: bool) {
            let keys = Keys::new(&[1; 32]);
            let id = PackId([9; 16]);
            let mut all = Vec::new();
            if header {
                all.extend_from_slice(&MAGIC);
                all.extend_from_slice(&[FORMAT, 0, 0, 0]);
                all.extend_from_slice(&id.0);
            }
            all.extend_from_slice(&bytes);
            if header && bytes.len() > 8 {
                all.extend_from_slice(&END_MAGIC);
            }
            prop_assert!(check(&keys, id, &all).is_err());
            prop_assert!(open_at(&keys, Kind::Body, id, 24, &bytes).is_err());
            let _ = decode::<Vec<Entry>>("x", &bytes);
            let _ = decode::<crate::format::GroupRoot>("x", &bytes);
            let _ = crate::format::BodyRun::decode("x", &bytes);
        }
    }
}
