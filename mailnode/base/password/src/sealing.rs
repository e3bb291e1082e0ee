//! Encrypts credentials that the server must read back, with a key that is kept outside the data volumes. ADR 42.
//!
//! A sealed value is the key's id, a random nonce, and the AES-256-GCM ciphertext with its tag.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
    rand::{SecureRandom as _, SystemRandom},
};

/// The name of the file with the keys, in the directory of a mailnode's internal certificate.
pub const KEY_FILE: &str = "sealing.key";
const ID_LEN: usize = 8;

/// Identifies a [`SealingKey`] without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct KeyId([u8; ID_LEN]);

impl KeyId {
    /// The id of the key that a value was sealed with.
    pub fn of(sealed: &[u8]) -> Option<Self> {
        sealed.first_chunk().copied().map(Self)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// A key of 256 bits.
#[derive(Clone)]
pub struct SealingKey {
    secret: [u8; 32],
    id: KeyId,
    cipher: LessSafeKey,
}

impl SealingKey {
    fn new(secret: [u8; 32]) -> Self {
        let derive =
            |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), purpose.as_bytes());
        let id = KeyId::of(derive("quorumail sealing 1: id").as_ref()).expect("a digest has 32 bytes");
        let key = UnboundKey::new(&AES_256_GCM, derive("quorumail sealing 1: cipher").as_ref());
        Self { secret, id, cipher: LessSafeKey::new(key.expect("a digest has 32 bytes")) }
    }

    /// A random key.
    pub fn generate() -> Self {
        Self::new(random())
    }

    /// Reads a key file: 32 bytes in base64 on each line. Other lines are skipped, so that a typing error in a new key
    /// does not disable the old ones.
    pub fn parse_all(file: &[u8]) -> Vec<Self> {
        let parse = |line: &str| STANDARD.decode(line.trim()).ok()?.try_into().ok().map(Self::new);
        crate::strip_bom(&String::from_utf8_lossy(file)).lines().filter_map(parse).collect()
    }

    /// Its line in a key file.
    pub fn to_line(&self) -> String {
        format!("{}\n", STANDARD.encode(self.secret))
    }

    /// Its id.
    pub fn id(&self) -> KeyId {
        self.id
    }

    /// Encrypts a value. It opens only with the same `context`.
    pub fn seal(&self, context: &[u8], plain: &[u8]) -> Vec<u8> {
        let (nonce, mut data) = (random::<NONCE_LEN>(), plain.to_vec());
        self.cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(context), &mut data)
            .expect("a credential is shorter than 64 GiB");
        [self.id.0.as_slice(), nonce.as_slice(), data.as_slice()].concat()
    }

    /// Decrypts a value. `None` if it was altered, or sealed with another key or context.
    pub fn open(&self, context: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, data) = sealed.strip_prefix(self.id.0.as_slice())?.split_first_chunk::<NONCE_LEN>()?;
        let (nonce, mut data) = (Nonce::assume_unique_for_key(*nonce), data.to_vec());
        Some(self.cipher.open_in_place(nonce, Aad::from(context), &mut data).ok()?.to_vec())
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_opens_only_unaltered_and_with_its_key_and_context() {
        let key = SealingKey::generate();
        let sealed = key.seal(b"alice", b"secret");
        assert_eq!(key.open(b"alice", &sealed).unwrap(), b"secret");
        assert_eq!(key.open(b"bob", &sealed), None);
        assert_eq!(SealingKey::generate().open(b"alice", &sealed), None);
        for index in 0..sealed.len() {
            let mut altered = sealed.clone();
            altered[index] ^= 1;
            assert_eq!((key.open(b"alice", &altered), key.open(b"alice", &sealed[..index])), (None, None));
        }
    }

    #[test]
    fn a_bad_line_does_not_hide_the_other_keys() {
        let (new, old) = (SealingKey::generate(), SealingKey::generate());
        let file = format!("\u{feff}{}c2hvcnQ=\r\n\n {}", new.to_line(), old.to_line());
        let ids: Vec<_> = SealingKey::parse_all(file.as_bytes()).iter().map(SealingKey::id).collect();
        assert_eq!(ids, [new.id(), old.id()]);
    }
}
