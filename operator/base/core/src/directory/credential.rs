//! Reads passwords from Secrets and hashes them.

use std::fmt;

use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use parking_lot::Mutex;
use quorumail_password::{HashError, Value, classify, strip_bom};

/// Longest password or hash that is taken from a Secret, in bytes.
pub const MAX_CREDENTIAL: usize = 1024;
/// RFC 9106 4 leaves the cost to the application; this is the least that OWASP's password storage guide recommends, since
/// mail programs log in often: 19 MiB, two passes, one lane.
const ARGON2: (u32, u32, u32) = (19_456, 2, 1);

/// Text that is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Hidden(String);

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

impl From<String> for Hidden {
    fn from(text: String) -> Self {
        Self(text)
    }
}

/// How a person proves to own a mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credential {
    /// Nobody can log in.
    None,
    /// A password, hashed before it is sent.
    Password(Hidden),
    /// A password that the operator drew, hashed before it is sent.
    Generated(Hidden),
    /// A hash in the form that the mailnodes verify.
    Hash(Hidden),
}

/// Why the value of a Secret cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// Nothing but line ends.
    #[error("is empty")]
    Empty,
    /// More than [`MAX_CREDENTIAL`].
    #[error("is longer than {MAX_CREDENTIAL} bytes")]
    TooLong,
    /// A password that nobody can type.
    #[error("is not UTF-8 text, or has control characters")]
    NotText,
    /// It looks like a hash that the mailnodes cannot verify.
    #[error(transparent)]
    Hash(#[from] HashError),
}

impl Credential {
    /// The password itself; none for a hash or a disabled login.
    pub fn plaintext(&self) -> Option<&str> {
        match self {
            Self::Password(password) | Self::Generated(password) => Some(&password.0),
            Self::None | Self::Hash(_) => None,
        }
    }

    /// From the value of a Secret, without the byte order mark and trailing line ends that `--from-file` brings in.
    pub fn from_secret(value: &[u8]) -> Result<Self, CredentialError> {
        let text = std::str::from_utf8(value).map_err(|_| CredentialError::NotText)?;
        let text = strip_bom(text).trim_end_matches(['\r', '\n']);
        if text.len() > MAX_CREDENTIAL {
            return Err(CredentialError::TooLong);
        }
        if text.chars().any(char::is_control) {
            return Err(CredentialError::NotText);
        }
        match classify(text)? {
            Value::Literal("") => Err(CredentialError::Empty),
            Value::Literal(password) => Ok(Self::Password(Hidden(password.to_owned()))),
            Value::Hash(hash) => Ok(Self::Hash(Hidden(hash))),
        }
    }

    /// The same, of a password that the operator drew.
    pub fn generated(self) -> Self {
        match self {
            Self::Password(password) => Self::Generated(password),
            other => other,
        }
    }

    /// What goes into a revision.
    pub(super) fn parts(&self) -> (&'static str, &str) {
        match self {
            Self::None => ("none", ""),
            Self::Password(password) | Self::Generated(password) => ("password", &password.0),
            Self::Hash(hash) => ("hash", &hash.0),
        }
    }

    /// What the mailnodes are told. Costs tens of milliseconds for a password that somebody chose.
    pub fn hashed(&self, hasher: &mut Hasher) -> Result<String, argon2::Error> {
        match self {
            Self::None => Ok(String::new()),
            Self::Hash(hash) => Ok(hash.0.clone()),
            Self::Password(password) => hasher.argon2id(&password.0, ARGON2),
            Self::Generated(password) => hasher.argon2id(&password.0, ARGON2_LEAST),
        }
    }

    /// As [`Self::hashed`], but returns the mailbox's `current` hash if that was made here of the same password.
    pub(super) fn rehashed(
        &self,
        current: Option<&str>,
        hasher: &mut Hasher,
    ) -> Result<String, argon2::Error> {
        if let (Some(password), Some(current)) = (self.plaintext(), current) {
            let is_random =
                matches!(self, Self::Generated(_)) || crate::mailbox::is_generated(password.as_bytes());
            let salt = current
                .rsplit('$')
                .nth(1)
                .and_then(|salt| STANDARD_NO_PAD.decode(salt).ok()?.try_into().ok());
            let mut costs = std::iter::once(ARGON2).chain(is_random.then_some(ARGON2_LEAST));
            let cost = costs.find(|cost| current.starts_with(&phc_prefix(*cost)));
            if let (Some(salt), Some(cost)) = (salt, cost)
                && hasher.salted(password, cost, salt)? == current
            {
                return Ok(current.to_owned());
            }
        }
        self.hashed(hasher)
    }
}

/// Hashes passwords with argon2id, one after the other.
pub struct Hasher {
    /// What argon2 works in: 19 MiB once a password was hashed that somebody chose.
    scratch: Vec<Block>,
}

/// Passwords that are hashed at the same time, whatever there is to do: so much memory it takes, and so many processors.
pub const HASHERS: usize = 2;

static ALL: [Mutex<Hasher>; HASHERS] = [const { Mutex::new(Hasher::new()) }; HASHERS];

/// Works with one of the [`HASHERS`], and blocks until one is free.
pub fn with_hasher<R>(work: impl FnOnce(&mut Hasher) -> R) -> R {
    let free = ALL.iter().find_map(Mutex::try_lock);
    work(&mut free.unwrap_or_else(|| ALL[0].lock()))
}

/// Gives back the memory of hashers that have nothing to do.
pub fn rest() {
    ALL.iter().filter_map(Mutex::try_lock).for_each(|mut hasher| *hasher = Hasher::new());
}

impl Hasher {
    /// Without memory yet.
    pub(crate) const fn new() -> Self {
        Self { scratch: Vec::new() }
    }

    /// A hash in the PHC string format, with a fresh salt.
    fn argon2id(&mut self, password: &str, cost: (u32, u32, u32)) -> Result<String, argon2::Error> {
        self.salted(password, cost, rand::random())
    }

    fn salted(
        &mut self,
        password: &str,
        cost: (u32, u32, u32),
        salt: [u8; 16],
    ) -> Result<String, argon2::Error> {
        let (memory, passes, lanes) = cost;
        let params = Params::new(memory, passes, lanes, None)?;
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let mut hash = [0; Params::DEFAULT_OUTPUT_LEN];
        let blocks = argon2.params().block_count();
        if self.scratch.len() < blocks {
            self.scratch.resize(blocks, Block::default());
        }
        argon2.hash_password_into_with_memory(
            password.as_bytes(),
            &salt,
            &mut hash,
            &mut self.scratch[..blocks],
        )?;
        let (salt, hash) = (STANDARD_NO_PAD.encode(salt), STANDARD_NO_PAD.encode(hash));
        Ok(format!("{}{salt}${hash}", phc_prefix(cost)))
    }
}

fn phc_prefix((memory, passes, lanes): (u32, u32, u32)) -> String {
    format!("$argon2id$v=19$m={memory},t={passes},p={lanes}$")
}

/// The least that Argon2 allows: a random password of 128 bits is found by nobody who tries, however cheap that is.
const ARGON2_LEAST: (u32, u32, u32) = (8, 1, 1);

/// Of a password that a program drew, for an account that logs in every minute.
pub(crate) fn hash_of_random(password: &str) -> Result<String, argon2::Error> {
    Hasher::new().argon2id(password, ARGON2_LEAST)
}
