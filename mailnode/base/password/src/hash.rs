//! Parses hashes, bounds their cost, and verifies passwords against them.

use argon2::{Argon2, PasswordVerifier as _};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::digest;
use subtle::ConstantTimeEq as _;
use yescrypt::PasswordVerifier as _;

use crate::{HashError, scheme::dovecot_prefix};

/// Marks a DES hash, which has no identifier of its own.
pub(crate) const DES_PREFIX: &str = "{CRYPT}";
/// log2 of the rounds.
const MAX_BCRYPT_COST: u32 = 15;
const MAX_SHA_ROUNDS: u32 = 1_000_000;
/// Memory of argon2 and yescrypt, in KiB.
const MAX_MEMORY: u32 = 256 * 1024;
const MAX_ARGON2_PASSES: u32 = 16;
/// Bytes; Dovecot and OpenLDAP write four or more, so fewer mean that the hash was truncated.
const MIN_DIGEST_SALT: usize = 4;
/// The digits of crypt(5)'s base 64, in order.
const CRYPT_DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Dovecot's digest schemes. Those that start with `SS` append a salt to the password and to the digest.
static DIGESTS: [(&str, &digest::Algorithm); 7] = [
    ("SHA", &digest::SHA1_FOR_LEGACY_USE_ONLY),
    ("SHA1", &digest::SHA1_FOR_LEGACY_USE_ONLY),
    ("SHA256", &digest::SHA256),
    ("SHA512", &digest::SHA512),
    ("SSHA", &digest::SHA1_FOR_LEGACY_USE_ONLY),
    ("SSHA256", &digest::SHA256),
    ("SSHA512", &digest::SHA512),
];

/// A well-formed hash of bounded cost.
pub struct Hash<'a>(Kind<'a>);

enum Kind<'a> {
    Argon2 { hash: argon2::PasswordHash<'a>, params: argon2::Params },
    Bcrypt { text: &'a str, cost: u32 },
    Sha512Crypt { text: &'a str, rounds: u32 },
    Sha256Crypt { text: &'a str, rounds: u32 },
    Md5Crypt(&'a str),
    DesCrypt(&'a str),
    Yescrypt(&'a str),
    Digest { algorithm: &'static digest::Algorithm, digest_and_salt: Vec<u8> },
}

impl<'a> Hash<'a> {
    /// Reads a hash as [`classify`](crate::classify) returns it.
    ///
    /// # Errors
    /// If it is malformed or too costly.
    pub fn parse(text: &'a str) -> Result<Self, HashError> {
        let kind = if let Some(des) = text.strip_prefix(DES_PREFIX) {
            (des.len() == 13 && is_crypt_base64(des))
                .then_some(Kind::DesCrypt(des))
                .ok_or(HashError::Malformed("CRYPT"))?
        } else if let Some((name, encoded)) = dovecot_prefix(text) {
            parse_digest(name, encoded)?
        } else {
            match text.strip_prefix('$').and_then(|text| text.split_once('$')) {
                Some(("argon2i" | "argon2d" | "argon2id", _)) => parse_argon2(text)?,
                Some(("2a" | "2b" | "2x" | "2y", rest)) => Kind::Bcrypt { text, cost: bcrypt_cost(rest)? },
                Some(("6", rest)) => {
                    Kind::Sha512Crypt { text, rounds: sha_rounds("sha512-crypt", rest, 512)? }
                }
                Some(("5", rest)) => {
                    Kind::Sha256Crypt { text, rounds: sha_rounds("sha256-crypt", rest, 256)? }
                }
                Some(("1", rest)) => check_md5(rest).map(|()| Kind::Md5Crypt(text))?,
                Some(("y", rest)) => check_yescrypt(rest).map(|()| Kind::Yescrypt(text))?,
                _ => return Err(HashError::Malformed("crypt")),
            }
        };
        Ok(Self(kind))
    }

    /// Whether this is the hash of `password`. Blocks the thread, typically for tens of milliseconds.
    pub fn verify(&self, password: &str) -> bool {
        let bytes = password.as_bytes();
        match &self.0 {
            Kind::Argon2 { hash, .. } => Argon2::default().verify_password(bytes, hash).is_ok(),
            Kind::Bcrypt { text, .. } => bcrypt::verify(password, text).unwrap_or(false),
            Kind::Sha512Crypt { text, .. } => sha_crypt::sha512_check(password, text).is_ok(),
            Kind::Sha256Crypt { text, .. } => sha_crypt::sha256_check(password, text).is_ok(),
            Kind::Md5Crypt(text) => crypt3_rs::crypt::md5::verify(bytes, text),
            Kind::DesCrypt(text) => crypt3_rs::crypt::unix::verify(bytes, text),
            Kind::Yescrypt(text) => yescrypt::Yescrypt::default().verify_password(bytes, *text).is_ok(),
            Kind::Digest { algorithm, digest_and_salt } => {
                let (expected, salt) = digest_and_salt.split_at(algorithm.output_len());
                digest::digest(algorithm, &[bytes, salt].concat()).as_ref().ct_eq(expected).into()
            }
        }
    }

    /// The bytes of memory that [`Hash::verify`] takes; 0 for the schemes that take next to none.
    pub fn memory(&self) -> usize {
        match &self.0 {
            Kind::Argon2 { params, .. } => params.m_cost() as usize * 1024,
            Kind::Yescrypt(text) => {
                let params =
                    text.split('$').nth(2).and_then(|encoded| encoded.parse::<yescrypt::Params>().ok());
                params.map_or(0, |params| params.n() as usize * params.r() as usize * 128)
            }
            _ => 0,
        }
    }

    /// Whether it is clearly faster to verify than argon2id with its default parameters.
    pub fn is_cheap(&self) -> bool {
        match &self.0 {
            Kind::Argon2 { params, .. } => {
                (params.m_cost(), params.t_cost())
                    < (argon2::Params::DEFAULT_M_COST, argon2::Params::DEFAULT_T_COST)
            }
            Kind::Bcrypt { cost, .. } => *cost < 8,
            Kind::Sha512Crypt { rounds, .. } | Kind::Sha256Crypt { rounds, .. } => *rounds < 20_000,
            Kind::Md5Crypt(_) | Kind::DesCrypt(_) | Kind::Digest { .. } => true,
            Kind::Yescrypt(_) => false,
        }
    }

    /// An argon2 output may have any length, so a truncated one can parse. Tools write 16, 20, 24, or 32 and more bytes.
    pub(crate) fn check_complete(&self) -> Result<(), HashError> {
        match &self.0 {
            Kind::Argon2 { params, .. } if !matches!(params.output_len(), Some(16 | 20 | 24 | 32..)) => {
                Err(HashError::Malformed("argon2"))
            }
            _ => Ok(()),
        }
    }
}

/// Whether `text` starts like a hash of a supported crypt(5) scheme.
pub(crate) fn has_crypt_prefix(text: &str) -> bool {
    match text.strip_prefix('$').and_then(|text| text.split_once('$')) {
        Some(("1" | "5" | "6" | "y" | "argon2i" | "argon2d" | "argon2id", _)) => true,
        Some(("2a" | "2b" | "2x" | "2y", rest)) => rest.starts_with(|first: char| first.is_ascii_digit()),
        _ => false,
    }
}

/// Whether an upper-case Dovecot scheme, with or without the suffix of an encoding, is a supported digest.
pub(crate) fn is_digest_scheme(name: &str) -> bool {
    let (name, encoding) = name.split_once('.').unwrap_or((name, "B64"));
    DIGESTS.iter().any(|(known, _)| *known == name) && matches!(encoding, "B64" | "BASE64" | "HEX")
}

fn parse_digest(name: &str, encoded: &str) -> Result<Kind<'static>, HashError> {
    let (name, encoding) = name.split_once('.').unwrap_or((name, ""));
    let &(name, algorithm) =
        DIGESTS.iter().find(|(known, _)| *known == name).ok_or(HashError::Malformed("digest"))?;
    let (length, is_salted) = (algorithm.output_len(), name.starts_with("SS"));
    // Like Dovecot, recognise an unsalted digest in hexadecimal by its length.
    let is_hex = encoding == "HEX" || (encoding.is_empty() && !is_salted && encoded.len() == 2 * length);
    let decoded = if is_hex { hex(encoded) } else { STANDARD.decode(encoded).ok() };
    decoded
        .filter(
            |bytes| if is_salted { bytes.len() >= length + MIN_DIGEST_SALT } else { bytes.len() == length },
        )
        .map(|digest_and_salt| Kind::Digest { algorithm, digest_and_salt })
        .ok_or(HashError::Malformed(name))
}

fn hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(byte).collect()
}

fn parse_argon2(text: &str) -> Result<Kind<'_>, HashError> {
    let malformed = HashError::Malformed("argon2");
    let hash = argon2::PasswordHash::new(text).map_err(|_| malformed)?;
    let params = argon2::Params::try_from(&hash).map_err(|_| malformed)?;
    if params.m_cost() > MAX_MEMORY || params.t_cost() > MAX_ARGON2_PASSES {
        return Err(HashError::TooCostly { scheme: "argon2", limit: "256 MiB and 16 passes" });
    }
    let has_salt = hash.salt.is_some_and(|salt| salt.len() * 3 / 4 >= argon2::MIN_SALT_LEN);
    let has_version = hash.version.is_none_or(|version| argon2::Version::try_from(version).is_ok());
    (has_salt && has_version && hash.hash.is_some()).then_some(Kind::Argon2 { hash, params }).ok_or(malformed)
}

/// Checks `cost$` followed by salt and checksum.
fn bcrypt_cost(rest: &str) -> Result<u32, HashError> {
    let fields = rest.split_once('$').filter(|(_, encoded)| encoded.len() == 53 && is_crypt_base64(encoded));
    match fields.and_then(|(cost, _)| cost.parse().ok()) {
        Some(cost @ 4..=MAX_BCRYPT_COST) => Ok(cost),
        Some(4..) => Err(HashError::TooCostly { scheme: "bcrypt", limit: "cost 15" }),
        _ => Err(HashError::Malformed("bcrypt")),
    }
}

/// Checks `[rounds=N$]salt$checksum`.
fn sha_rounds(scheme: &'static str, rest: &str, bits: usize) -> Result<u32, HashError> {
    let malformed = HashError::Malformed(scheme);
    let (rounds, rest) = match rest.strip_prefix("rounds=") {
        Some(rest) => rest.split_once('$').ok_or(malformed)?,
        None => ("5000", rest),
    };
    let is_complete = rest.split_once('$').is_some_and(|(_, checksum)| is_checksum(checksum, bits));
    match rounds.parse() {
        Ok(rounds) if rounds > MAX_SHA_ROUNDS => {
            Err(HashError::TooCostly { scheme, limit: "1,000,000 rounds" })
        }
        Ok(rounds @ 1000..) if is_complete => Ok(rounds),
        _ => Err(malformed),
    }
}

/// Checks `salt$checksum`.
fn check_md5(rest: &str) -> Result<(), HashError> {
    match rest.split_once('$') {
        Some((salt, checksum)) if salt.len() <= 8 && is_crypt_base64(salt) && is_checksum(checksum, 128) => {
            Ok(())
        }
        _ => Err(HashError::Malformed("md5-crypt")),
    }
}

/// Checks `parameters$salt$checksum`.
fn check_yescrypt(rest: &str) -> Result<(), HashError> {
    let malformed = HashError::Malformed("yescrypt");
    let [encoded, salt, checksum] = rest.split('$').collect::<Vec<_>>()[..] else { return Err(malformed) };
    if !is_checksum(salt, salt.len() * 6 / 8 * 8) || !is_checksum(checksum, 256) {
        return Err(malformed);
    }
    let params: yescrypt::Params = encoded.parse().map_err(|_| malformed)?;
    let memory_kib = params.n().saturating_mul(params.r().into()) / 8;
    // libxcrypt writes three characters: mode, N and r. Further ones add lanes or time.
    if encoded.len() > 3 || memory_kib > MAX_MEMORY.into() {
        return Err(HashError::TooCostly {
            scheme: "yescrypt",
            limit: "256 MiB, without further parameters",
        });
    }
    Ok(())
}

fn is_crypt_base64(text: &str) -> bool {
    text.bytes().all(|byte| CRYPT_DIGITS.contains(&byte))
}

/// Whether `text` encodes exactly this many bits. The unused high bits of the last digit must be zero: sha-crypt panics
/// otherwise.
fn is_checksum(text: &str, bits: usize) -> bool {
    let last_digits = &CRYPT_DIGITS[..1 << ((bits + 5) % 6 + 1)];
    text.len() == bits.div_ceil(6)
        && is_crypt_base64(text)
        && text.as_bytes().last().is_none_or(|last| last_digits.contains(last))
}
