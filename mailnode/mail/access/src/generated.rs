//! App passwords and recovery codes: secrets that the server generates and users type.
//!
//! They are groups of four letters and digits, and case, spaces and dashes do not count. They are too long to guess, so
//! a fast hash protects them and checking one costs next to nothing.

use quorumail_store::SecretHash;
use rand::RngExt as _;

use crate::credential::normalize_one_time;

/// Letters and digits that are not mistaken for one another.
const ALPHABET: &[u8] = b"abcdefghjkmnpqrtuvwxyz2346789";
const GROUP_LENGTH: usize = 4;
/// Longer input is not looked at.
const MAX_TYPED_BYTES: usize = 64;

/// A kind of generated secret.
pub(crate) struct Generated {
    groups: usize,
    /// Part of the stored hashes: never change it.
    context: &'static str,
}

/// 97 bits.
pub(crate) const APP_PASSWORD: Generated = Generated { groups: 5, context: "quorumail app password 1" };
/// 58 bits.
pub(crate) const RECOVERY_CODE: Generated = Generated { groups: 3, context: "quorumail recovery code 1" };

impl Generated {
    /// A new secret as it is shown, such as `k7mq-x3vd-9hpt`, and its hash.
    pub(crate) fn create(&self) -> (String, SecretHash) {
        let mut rng = rand::rng();
        let mut character = || char::from(ALPHABET[rng.random_range(0..ALPHABET.len())]);
        let groups: Vec<String> =
            (0..self.groups).map(|_| (0..GROUP_LENGTH).map(|_| character()).collect()).collect();
        (groups.join("-"), self.digest(&groups.concat()))
    }

    /// The hash of what a user typed; `None` unless it has the form of this kind of secret.
    pub(crate) fn hash(&self, typed: &str) -> Option<SecretHash> {
        let plain = (typed.len() <= MAX_TYPED_BYTES).then(|| normalize_one_time(typed))?;
        (plain.len() == self.groups * GROUP_LENGTH).then(|| self.digest(&plain))
    }

    fn digest(&self, plain: &str) -> SecretHash {
        SecretHash(blake3::derive_key(self.context, plain.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_recognised_however_it_is_typed() {
        let (shown, hash) = APP_PASSWORD.create();
        for typed in [shown.clone(), shown.to_uppercase(), shown.replace('-', " "), shown.replace('-', "")] {
            assert_eq!(APP_PASSWORD.hash(&typed), Some(hash), "{typed}");
        }
        assert_ne!(APP_PASSWORD.create().1, hash);
        assert_eq!(APP_PASSWORD.hash(&shown[1..]), None);
        assert_eq!(RECOVERY_CODE.hash(&shown), None);
    }
}
