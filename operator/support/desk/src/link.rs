//! Signed tokens for links in mail. A token is bound to one desk and one purpose, and it expires.
//!
//! The payload is readable by whoever has the token. A token can be used any number of times: single use comes from the
//! state of the record that it names.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jiff::Timestamp;
use quorumail_token::{Token, TokenError};

use crate::{Desk, DeskError};

/// Why a token is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// It was altered, or made for another desk or purpose.
    #[error("this link is not valid; check that you copied all of it")]
    Invalid,
    /// It is genuine, but too old.
    #[error("this link has expired; ask the support desk for a new one")]
    Expired,
}

impl From<LinkError> for DeskError {
    fn from(error: LinkError) -> Self {
        Self::Forbidden(error.to_string())
    }
}

/// Returns a token that is safe in a URL's path or query.
pub fn sign(desk: &Desk, purpose: &str, payload: &str, expires: Timestamp) -> String {
    sign_with(&key(desk, purpose), payload, expires)
}

/// Returns the payload of a token that [`sign`] made for this desk and purpose.
pub fn verify(desk: &Desk, purpose: &str, token: &str, now: Timestamp) -> Result<String, LinkError> {
    verify_with(&key(desk, purpose), token, now)
}

fn key(desk: &Desk, purpose: &str) -> [u8; 32] {
    desk.key(&format!("link {purpose}"))
}

fn sign_with(key: &[u8; 32], payload: &str, expires: Timestamp) -> String {
    quorumail_token::sign(key, &URL_SAFE_NO_PAD.encode(payload), expires.as_second())
}

fn verify_with(key: &[u8; 32], token: &str, now: Timestamp) -> Result<String, LinkError> {
    let token = Token::parse(token).ok_or(LinkError::Invalid)?;
    let payload = token.verify(key, now.as_second()).map_err(|error| match error {
        TokenError::Invalid => LinkError::Invalid,
        TokenError::Expired => LinkError::Expired,
    })?;
    URL_SAFE_NO_PAD
        .decode(payload)
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .ok_or(LinkError::Invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: [u8; 32] = [1; 32];

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_token_holds_until_it_expires_and_only_with_its_key() {
        let token = sign_with(&KEY, "ticket 7/é.", at(100));
        assert_eq!(verify_with(&KEY, &token, at(99)).as_deref(), Ok("ticket 7/é."));
        assert_eq!(verify_with(&KEY, &token, at(100)), Err(LinkError::Expired));
        assert_eq!(verify_with(&[2; 32], &token, at(99)), Err(LinkError::Invalid));
    }

    #[test]
    fn a_changed_or_shortened_token_is_refused() {
        let token = sign_with(&KEY, "approval 12", at(100));
        for index in 0..token.len() {
            assert_eq!(verify_with(&KEY, &token[..index], at(0)), Err(LinkError::Invalid));
            for other in ["9", "A", ".", "é"].into_iter().filter(|other| **other != token[index..=index]) {
                let changed = format!("{}{other}{}", &token[..index], &token[index + 1..]);
                assert_eq!(verify_with(&KEY, &changed, at(0)), Err(LinkError::Invalid), "{changed}");
            }
        }
    }

    #[test]
    fn tokens_are_interchangeable_with_release_0_2() {
        let sample = "YXBwcm92YWwgMTI.100.ef6d2c4b819b3022d1f57e1e659bb65e0cdbc3e4075809eaca8dff9b14814cff";
        assert_eq!(sign_with(&KEY, "approval 12", at(100)), sample);
        assert_eq!(verify_with(&KEY, sample, at(99)).as_deref(), Ok("approval 12"));
    }
}
