//! Slots: the repository's master key, sealed under each key that opens it.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize};

use crate::{
    BackupKey, RepositoryError,
    config::Kind,
    format::FORMAT,
    seal::{Sealer, TAG_LEN},
    twice::Twice,
};

/// The argon2id parameters of a new slot: 64 MiB and three passes (RFC 9106 4, second recommendation).
const MEMORY_KIB: u32 = 64 * 1024;
const PASSES: u32 = 3;
const LANES: u32 = 4;
/// A slot with higher parameters is not tried: anyone who can write to the bucket could use it for a denial of service.
const MAX_MEMORY_KIB: u32 = 256 * 1024;
const MAX_PASSES: u32 = 16;
const MAX_LANES: u32 = 16;

/// The object `keys/<id>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Slot {
    format: u8,
    /// `None` for a random key, which is only hashed.
    #[serde(skip_serializing_if = "Option::is_none")]
    argon2id: Option<Stretch>,
    nonce: String,
    sealed: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checksum: Option<String>,
}

impl Twice for Slot {
    const WHAT: &'static str = "key slot";

    fn checksum(&mut self) -> &mut Option<String> {
        &mut self.checksum
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stretch {
    salt: String,
    memory_kib: u32,
    passes: u32,
    lanes: u32,
}

impl Slot {
    /// Seals the master key under a user's key. Returns the key's id and the slot.
    pub(crate) fn new(key: &BackupKey, master: &[u8; 32]) -> (String, Self) {
        let argon2id = match key.kind() {
            Kind::Random(_) => None,
            Kind::Passphrase(_) => Some(Stretch {
                salt: BASE64_STANDARD.encode(rand::random::<[u8; 16]>()),
                memory_kib: MEMORY_KIB,
                passes: PASSES,
                lanes: LANES,
            }),
        };
        let derived = derive(key.kind(), argon2id.as_ref()).expect("fresh parameters fit the key");
        let id = id(&derived);
        let nonce: [u8; 12] = rand::random();
        let mut sealed = master.to_vec();
        Sealer::new(&derived).seal(nonce, id.as_bytes(), &mut sealed, 0);
        let slot = Self {
            format: FORMAT,
            argon2id,
            nonce: BASE64_STANDARD.encode(nonce),
            sealed: BASE64_STANDARD.encode(sealed),
            checksum: None,
        };
        (id, slot)
    }

    /// Returns the master key, or `None` if the slot belongs to another key.
    ///
    /// # Errors
    /// When the slot belongs to this key but fails decryption, which means that it is damaged.
    pub(crate) fn open(&self, name: &str, key: &BackupKey) -> Result<Option<[u8; 32]>, RepositoryError> {
        let mut candidates = key.kinds().filter_map(|kind| derive(kind, self.argon2id.as_ref()));
        let Some(derived) = candidates.find(|derived| id(derived) == name) else { return Ok(None) };
        let id = name;
        let open = || {
            let nonce = BASE64_STANDARD.decode(&self.nonce).ok()?.try_into().ok()?;
            let mut sealed =
                BASE64_STANDARD.decode(&self.sealed).ok().filter(|sealed| sealed.len() == 32 + TAG_LEN)?;
            Sealer::new(&derived).open(nonce, id.as_bytes(), &mut sealed)?.try_into().ok()
        };
        let master = open();
        master.map(Some).ok_or_else(|| RepositoryError::damaged(format!("keys/{id}"), "it failed decryption"))
    }
}

/// `None` if the slot is for another kind of key, or has invalid parameters.
fn derive(key: &Kind, stretch: Option<&Stretch>) -> Option<[u8; 32]> {
    match (key, stretch) {
        (Kind::Random(bytes), None) => {
            Some(blake3::derive_key("quorumail backup 1: slot of a random key", bytes))
        }
        (Kind::Passphrase(text), Some(Stretch { salt, memory_kib, passes, lanes })) => {
            if *memory_kib > MAX_MEMORY_KIB || *passes > MAX_PASSES || *lanes > MAX_LANES {
                return None;
            }
            let params = argon2::Params::new(*memory_kib, *passes, *lanes, Some(32)).ok()?;
            let argon2 = argon2::Argon2::new(argon2::Algorithm::Argon2id, argon2::Version::V0x13, params);
            let mut out = [0; 32];
            argon2.hash_password_into(text.as_bytes(), &BASE64_STANDARD.decode(salt).ok()?, &mut out).ok()?;
            Some(out)
        }
        _ => None,
    }
}

/// Identifies a key without revealing anything about it.
fn id(derived: &[u8; 32]) -> String {
    let hash = blake3::derive_key("quorumail backup 1: id of a key", derived);
    hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::twice::{decode, encode};
    use proptest::prelude::*;

    #[test]
    fn a_slot_opens_for_its_key_alone() {
        let master = [42; 32];
        let random = BackupKey::parse(&[0xfe; 32]).unwrap();
        let words = BackupKey::parse(b"correct horse battery staple").unwrap();
        let others = BackupKey::parse(b"incorrect horse battery staple").unwrap();
        for (key, wrong) in [(&random, &words), (&words, &random), (&words, &others)] {
            let (id, slot) = Slot::new(key, &master);
            let mut slot: Slot = decode("keys/x", &encode(&slot)).unwrap();
            assert_eq!(slot.open(&id, key).unwrap(), Some(master));
            assert_eq!(slot.open(&id, wrong).unwrap(), None);
            assert_eq!(slot.open("0011223344556677", key).unwrap(), None);
            slot.nonce = BASE64_STANDARD.encode([0; 12]);
            assert!(slot.open(&id, key).unwrap_err().is_damage());
        }
    }

    #[test]
    fn a_slot_that_asks_for_too_much_is_not_tried() {
        let words = BackupKey::parse(b"correct horse battery staple").unwrap();
        let (id, mut slot) = Slot::new(&words, &[1; 32]);
        slot.argon2id.as_mut().unwrap().memory_kib = u32::MAX;
        assert_eq!(slot.open(&id, &words).unwrap(), None);
    }

    #[test]
    fn a_slot_of_the_next_format_is_refused_with_both() {
        let error = decode::<Slot>("keys/a", br#"{"format": 2, "other": 1}"#).unwrap_err();
        assert_eq!(error.reason(), "NewerFormat");
    }

    proptest! {
        #[test]
        fn any_bytes_are_an_error_and_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            prop_assert!(decode::<Slot>("keys/a", &bytes).is_err());
        }
    }
}
