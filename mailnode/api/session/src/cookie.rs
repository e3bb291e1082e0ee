//! The session cookie: the mailbox's number and a random secret.

use axum::http::{HeaderMap, HeaderValue};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorumail_pages::cookie::Cookie;
use quorumail_store::{BrowserSession, MailboxId, SecretHash};

/// Differs from the console's cookie: both may be served on one host, and browsers share cookies between its ports.
const NAME: &str = "__Host-mail-session";
/// `Lax`, so that a link in a mail program and the return from an identity provider find the user signed in.
const COOKIE: Cookie = Cookie::lax(NAME);

/// The `Set-Cookie` value that removes the session cookie.
pub fn removal_cookie() -> HeaderValue {
    COOKIE.header("", Some(0))
}

/// Whether the request has a session cookie, valid or not.
pub(crate) fn is_present(headers: &HeaderMap) -> bool {
    COOKIE.get(headers).is_some()
}

/// The content of a session cookie.
pub(crate) struct Token {
    pub(crate) mailbox: MailboxId,
    secret: [u8; 32],
}

impl Token {
    pub(crate) fn generate(mailbox: MailboxId) -> Self {
        Self { mailbox, secret: rand::random() }
    }

    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let (mailbox, secret) = COOKIE.get(headers)?.split_once('.')?;
        let secret = URL_SAFE_NO_PAD.decode(secret).ok()?.try_into().ok()?;
        Some(Self { mailbox: MailboxId(mailbox.parse().ok()?), secret })
    }

    /// What the directory knows the session by.
    pub(crate) fn hash(&self) -> SecretHash {
        SecretHash(blake3::derive_key("quorumail browser session 1", &self.secret))
    }

    /// The token of the session's forms. It reveals neither the secret nor its hash.
    pub(crate) fn csrf_token(&self) -> String {
        URL_SAFE_NO_PAD.encode(&blake3::derive_key("quorumail form token 1", &self.secret)[..24])
    }

    /// The `Set-Cookie` value. Unless the session is persistent, the browser drops it when it closes.
    pub(crate) fn to_cookie(&self, session: &BrowserSession) -> HeaderValue {
        let seconds = u64::try_from((session.deadline().0 - session.created.0) / 1000).unwrap_or(0);
        let value = format!("{}.{}", self.mailbox.0, URL_SAFE_NO_PAD.encode(self.secret));
        COOKIE.header(&value, session.persistent.then_some(seconds))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header;

    use super::*;

    fn token(cookies: &str) -> Option<Token> {
        Token::of(&HeaderMap::from_iter([(header::COOKIE, cookies.try_into().unwrap())]))
    }

    #[test]
    fn only_a_complete_cookie_of_our_name_is_a_token() {
        let secret = URL_SAFE_NO_PAD.encode([7; 32]);
        let found = token(&format!("a=b; {NAME}2=1.x; {NAME}=12.{secret}")).unwrap();
        assert_eq!((found.mailbox, found.secret), (MailboxId(12), [7; 32]));
        for value in ["", "12", "12.", &format!("x.{secret}"), &format!("12.{}", &secret[4..])] {
            assert!(token(&format!("{NAME}={value}")).is_none(), "{value}");
        }
    }
}
