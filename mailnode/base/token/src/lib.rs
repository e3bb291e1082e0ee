//! Signed tokens in links and addresses, with keyed BLAKE3. Callers supply the keys and the time.
//!
//! A link carries a [`Token`]. An address has no space for one and carries a [`tag`]. Nodes of the previous release
//! must be able to verify what is issued; see "Signed links" in docs/architecture.md.

pub mod compat;

/// Characters of a tag: 80 bits.
const TAG_LENGTH: usize = 16;

/// Why a token is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenError {
    /// It is malformed, was altered, or was signed with another key.
    Invalid,
    /// It is authentic, but too old.
    Expired,
}

/// `PAYLOAD.EXPIRY.MAC`, parsed but not verified. It is a secret, so it has no `Debug`.
///
/// The MAC is hexadecimal, because mail programs cut a trailing `-` or `_` off a link.
pub struct Token<'a> {
    text: &'a str,
    payload: &'a str,
    /// Unix seconds.
    expiry: i64,
}

/// Returns a token that is valid before `expiry` (Unix seconds). `payload` stays readable and must be safe in a URL.
/// Use each key for one purpose only.
pub fn sign(key: &[u8; 32], payload: &str, expiry: i64) -> String {
    let signed = format!("{payload}.{expiry}");
    format!("{signed}.{}", blake3::keyed_hash(key, signed.as_bytes()).to_hex())
}

impl<'a> Token<'a> {
    /// Splits a token into its parts.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (signed, mac) = text.rsplit_once('.')?;
        let (payload, expiry) = signed.rsplit_once('.').filter(|_| mac.len() >= compat::MAC_DIGITS)?;
        Some(Self { text, payload, expiry: expiry.parse().ok()? })
    }

    /// The payload as the client sent it, for finding the key.
    pub fn unverified_payload(&self) -> &'a str {
        self.payload
    }

    /// Returns the payload if the token is from [`sign`] with this key and has not expired at `now` (Unix seconds).
    pub fn verify(&self, key: &[u8; 32], now: i64) -> Result<&'a str, TokenError> {
        if !constant_time_eq(self.text, &sign(key, self.payload, self.expiry)) {
            return Err(TokenError::Invalid);
        }
        if now < self.expiry { Ok(self.payload) } else { Err(TokenError::Expired) }
    }
}

/// A MAC of `subject` that fits into a local part and never expires. `purpose` must not contain NUL.
pub fn tag(key: &[u8; 32], purpose: &str, subject: &str) -> String {
    base32(blake3::keyed_hash(key, format!("{purpose}\0{subject}").as_bytes()).as_bytes(), TAG_LENGTH)
}

/// The first `length` digits of base32 (RFC 4648 6), in lower case because local parts are compared without case.
pub fn base32(bytes: &[u8], length: usize) -> String {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let bit = |at: usize| bytes.get(at / 8).map_or(0, |byte| (byte >> (7 - at % 8)) & 1);
    let digit = |number: usize| (0..5).fold(0, |digit, at| (digit << 1) | bit(number * 5 + at));
    (0..length).map(|number| char::from(ALPHABET[usize::from(digit(number))])).collect()
}

/// Compares two secrets without revealing by its duration how much of them is equal.
pub fn constant_time_eq(left: &str, right: &str) -> bool {
    blake3::hash(left.as_bytes()) == blake3::hash(right.as_bytes())
}
