//! The MAC of quarantine release links, which is the only one that nodes of release 0.2.0 verify there.

use crate::{Token, TokenError, constant_time_eq};

/// Hexadecimal digits: 128 bits.
pub(crate) const MAC_DIGITS: usize = 32;

/// Returns a token that is valid up to and including `expiry` (Unix seconds).
pub fn sign_release(key: &[u8; 32], payload: &str, expiry: i64) -> String {
    let mac = blake3::keyed_hash(key, format!("release {payload} {expiry}").as_bytes()).to_hex();
    format!("{payload}.{expiry}.{}", &mac[..MAC_DIGITS])
}

/// As [`Token::verify`], but also accepts a token from [`sign_release`].
pub fn verify_release<'a>(token: &Token<'a>, key: &[u8; 32], now: i64) -> Result<&'a str, TokenError> {
    if !constant_time_eq(token.text, &sign_release(key, token.payload, token.expiry)) {
        return token.verify(key, now);
    }
    if now <= token.expiry { Ok(token.payload) } else { Err(TokenError::Expired) }
}
