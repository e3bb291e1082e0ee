//! Sealing: AES-256-GCM encryption with keys derived from the repository's master key.
//!
//! Every pack and every other object has its own key, derived from its random name, so that no object can pass for
//! another and the nonces within a pack can be counters. The encrypted data is an envelope: the kind, a compression
//! flag, the length and keyed hash of the plaintext, and then the content.

use std::{cell::RefCell, io};

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use crate::{
    RepositoryError,
    format::{BASE_FORMAT, FORMAT, Hash, PackId},
};

/// Bytes that a seal adds.
pub(crate) const TAG_LEN: usize = 16;
/// Bytes of an envelope in front of the content.
const ENVELOPE_LEN: usize = 38;
/// Longest plaintext of a blob or object, in bytes. It exceeds the largest body in the store.
pub(crate) const MAX_PLAIN: usize = 128 << 20;
/// Shorter content is not worth compressing.
const MIN_COMPRESSED: usize = 64;
const ZSTD_LEVEL: i32 = 3;

/// Magic bytes of objects that are sealed as a whole.
const OBJECT_MAGIC: [u8; 4] = *b"QMBO";
/// Magic, format, three zeros, nonce.
const OBJECT_HEADER: usize = 20;

/// What a blob or object is; the first byte of its envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Chunk = 1,
    Body = 2,
    Run = 3,
    Root = 4,
    Resources = 5,
    Contents = 6,
    Manifest = 7,
    Archive = 8,
    SealingKey = 9,
    Pin = 10,
    Fence = 11,
    Repack = 12,
    Lineage = 13,
    Tip = 14,
    Proof = 15,
    Checkpoint = 16,
    Incomplete = 17,
    RecoveryFence = 18,
}

impl Kind {
    /// The format of an object of this kind.
    fn format(self) -> u8 {
        if self as u8 >= Self::Pin as u8 { BASE_FORMAT } else { FORMAT }
    }

    /// Whether a blob is followed by a redundant copy. State is a small part of a backup, and losing some loses many
    /// messages.
    pub(crate) fn has_copy(self) -> bool {
        matches!(self, Self::Chunk | Self::Run | Self::Root)
    }
}

/// The keys of a repository.
pub(crate) struct Keys {
    hash: [u8; 32],
    cut: [u8; 32],
    packs: [u8; 32],
    objects: [u8; 32],
}

/// Seals and opens what belongs to one object.
pub(crate) struct Sealer(LessSafeKey);

impl Keys {
    pub(crate) fn new(master: &[u8; 32]) -> Self {
        Self {
            hash: blake3::derive_key("quorumail backup 1: hashes of blobs", master),
            cut: blake3::derive_key("quorumail backup 1: where state is cut", master),
            packs: blake3::derive_key("quorumail backup 1: packs", master),
            objects: blake3::derive_key("quorumail backup 1: objects", master),
        }
    }

    /// The keyed hash of plaintext.
    pub(crate) fn hash(&self, bytes: &[u8]) -> Hash {
        *blake3::keyed_hash(&self.hash, bytes).as_bytes()
    }

    /// A uniformly distributed hash of a state key, which determines chunk boundaries.
    pub(crate) fn cut(&self, key: &[u8]) -> u32 {
        let hash = blake3::keyed_hash(&self.cut, key);
        u32::from_le_bytes(hash.as_bytes()[..4].try_into().expect("a hash has 32 bytes"))
    }

    pub(crate) fn pack(&self, id: PackId) -> Sealer {
        Sealer::new(blake3::keyed_hash(&self.packs, &id.0).as_bytes())
    }

    fn object(&self, name: &str) -> Sealer {
        Sealer::new(blake3::keyed_hash(&self.objects, name.as_bytes()).as_bytes())
    }

    /// Encrypts a whole object.
    pub(crate) fn seal_object(&self, name: &str, kind: Kind, plain: &[u8]) -> Vec<u8> {
        let nonce: [u8; 12] = rand::random();
        let mut out = Vec::with_capacity(OBJECT_HEADER + ENVELOPE_LEN + plain.len() / 2);
        out.extend_from_slice(&OBJECT_MAGIC);
        out.extend_from_slice(&[kind.format(), 0, 0, 0]);
        out.extend_from_slice(&nonce);
        let header = out.clone();
        wrap(kind, self.hash(plain), plain, None, &mut out);
        self.object(name).seal(nonce, &header, &mut out, OBJECT_HEADER);
        out
    }

    /// The inverse of [`Keys::seal_object`].
    pub(crate) fn open_object(
        &self,
        name: &str,
        kind: Kind,
        sealed: &[u8],
    ) -> Result<Bytes, RepositoryError> {
        let damaged = |what: &str| RepositoryError::damaged(name, what);
        let (header, rest) =
            sealed.split_at_checked(OBJECT_HEADER).ok_or_else(|| damaged("it is truncated"))?;
        if header[..4] != OBJECT_MAGIC {
            return Err(damaged("it is not a backup repository object"));
        }
        check_format_up_to(name, header[4], kind.format())?;
        let nonce = header[8..].try_into().map_err(|_| damaged("it is truncated"))?;
        let mut rest = rest.to_vec();
        let opened = self
            .object(name)
            .open(nonce, header, &mut rest)
            .ok_or_else(|| damaged("it failed decryption"))?;
        let (hash, plain) = unwrap(kind, opened).map_err(damaged)?;
        if self.hash(&plain) != hash {
            return Err(damaged("its checksum is wrong"));
        }
        Ok(plain)
    }
}

impl Sealer {
    pub(crate) fn new(key: &[u8; 32]) -> Self {
        Self(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has 256 bits")))
    }

    /// Seals `buffer[from..]` in place.
    pub(crate) fn seal(&self, nonce: [u8; 12], aad: &[u8], buffer: &mut Vec<u8>, from: usize) {
        let tag = self
            .0
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(aad),
                &mut buffer[from..],
            )
            .expect("what is sealed is far shorter than AES-GCM's limit of 64 GiB");
        buffer.extend_from_slice(tag.as_ref());
    }

    /// Decrypts in place; `None` if authentication fails.
    pub(crate) fn open<'a>(&self, nonce: [u8; 12], aad: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.0.open_in_place(nonce, Aad::from(aad), sealed).ok().map(|plain| &*plain)
    }
}

pub(crate) fn check_format(object: &str, found: u8) -> Result<(), RepositoryError> {
    check_format_up_to(object, found, FORMAT)
}

fn check_format_up_to(object: &str, found: u8, known: u8) -> Result<(), RepositoryError> {
    match found {
        0 => Err(RepositoryError::damaged(object, "it has invalid format 0")),
        found if found <= known => Ok(()),
        found => Err(RepositoryError::NewerFormat {
            object: object.to_owned(),
            found: found.into(),
            known: known.into(),
        }),
    }
}

/// A reusable compression context.
pub(crate) type Compressor = zstd::bulk::Compressor<'static>;

pub(crate) fn compressor() -> Option<Compressor> {
    Compressor::new(ZSTD_LEVEL).ok()
}

/// Appends the envelope and the content, compressed when that makes it shorter.
pub(crate) fn wrap(
    kind: Kind,
    hash: Hash,
    plain: &[u8],
    compressor: Option<&mut Compressor>,
    out: &mut Vec<u8>,
) {
    let compressed = (plain.len() >= MIN_COMPRESSED)
        .then(|| match compressor {
            Some(compressor) => compressor.compress(plain),
            None => zstd::bulk::compress(plain, ZSTD_LEVEL),
        })
        .and_then(Result::ok)
        .filter(|compressed| compressed.len() < plain.len());
    let len = u32::try_from(plain.len()).expect("what is stored is checked to be below 4 GiB");
    out.push(kind as u8);
    out.push(compressed.is_some().into());
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&hash);
    out.extend_from_slice(compressed.as_deref().unwrap_or(plain));
}

fn decompress(content: &[u8], len: usize) -> io::Result<Vec<u8>> {
    thread_local! {
        /// Reused, because creating one takes as long as decompressing a short message.
        static DECOMPRESSOR: RefCell<zstd::bulk::Decompressor<'static>> = RefCell::default();
    }
    DECOMPRESSOR.with_borrow_mut(|decompressor| decompressor.decompress(content, len))
}

/// The hash in an envelope, and its content. The error says what is wrong.
pub(crate) fn unwrap(kind: Kind, envelope: &[u8]) -> Result<(Hash, Bytes), &'static str> {
    let (head, content) = envelope.split_at_checked(ENVELOPE_LEN).ok_or("its envelope is truncated")?;
    if head[0] != kind as u8 {
        return Err("it has an unexpected kind");
    }
    let len = u32::from_le_bytes(head[2..6].try_into().map_err(|_| "its envelope is truncated")?) as usize;
    let hash = head[6..].try_into().map_err(|_| "its envelope is truncated")?;
    if len > MAX_PLAIN {
        return Err("it exceeds the maximum blob size");
    }
    let plain = match head[1] {
        0 => content.to_vec(),
        1 => decompress(content, len).map_err(|_| "it cannot be decompressed")?,
        _ => return Err("it uses an unknown compression method"),
    };
    if plain.len() != len {
        return Err("its length is wrong");
    }
    Ok((hash, plain.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_object_opens_only_under_its_name_and_key_and_with_every_bit_as_it_was() {
        let keys = Keys::new(&[7; 32]);
        let plain =
            b"a manifest, a manifest, a manifest, a manifest, a manifest, a manifest, a manifest".to_vec();
        let sealed = keys.seal_object("backups/a", Kind::Manifest, &plain);
        assert_eq!(keys.open_object("backups/a", Kind::Manifest, &sealed).unwrap(), plain);
        assert!(keys.open_object("backups/b", Kind::Manifest, &sealed).unwrap_err().is_damage());
        assert!(keys.open_object("backups/a", Kind::Archive, &sealed).unwrap_err().is_damage());
        assert!(Keys::new(&[8; 32]).open_object("backups/a", Kind::Manifest, &sealed).is_err());
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let error = keys.open_object("backups/a", Kind::Manifest, &flipped).unwrap_err();
            assert!(error.is_damage() && error.to_string().contains("backups/a"), "bit {bit}: {error}");
        }
        let mut newer = sealed;
        newer[4] = FORMAT + 1;
        let error = keys.open_object("backups/a", Kind::Manifest, &newer).unwrap_err();
        assert_eq!(error.reason(), "NewerFormat");
    }

    proptest! {
        #[test]
        fn any_bytes_are_an_error_and_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let keys = Keys::new(&[7; 32]);
            prop_assert!(keys.open_object("x", Kind::Manifest, &bytes).is_err());
            // Authenticated content can still be malformed.
            for kind in [Kind::Chunk, Kind::Body, Kind::Manifest] {
                let _ = unwrap(kind, &bytes);
            }
            let mut framed = vec![Kind::Body as u8, 1];
            framed.extend_from_slice(&bytes);
            let _ = unwrap(Kind::Body, &framed);
        }

        #[test]
        fn content_comes_back_from_its_envelope(plain in prop::collection::vec(0u8..4, 0..2000)) {
            let mut out = Vec::new();
            wrap(Kind::Body, [1; 32], &plain, compressor().as_mut(), &mut out);
            prop_assert_eq!(unwrap(Kind::Body, &out), Ok(([1; 32], Bytes::from(plain))));
        }
    }
}
