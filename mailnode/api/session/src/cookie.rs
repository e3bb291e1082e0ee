//! The session cookie: the mailbox's number and a random secret.

use axum::http::{HeaderMap, HeaderValue, header};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorumail_store::{BrowserSession, MailboxId, SecretHash};

/// Differs from the console's cookie: both may be served on one host, and browsers share cookies between its ports.
const NAME: &str = "__Host-mail-session";
/// `Lax`, so that a link in a mail program and the return from an identity provider find the user signed in.
const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=Lax";

/// The value of the request's cookie with this name.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let fields = headers.get_all(header::COOKIE).iter().filter_map(|field| field.to_str().ok());
    fields
        .flat_map(|field| field.split(';'))
        .find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// The `Set-Cookie` value that removes the session cookie.
pub fn removal_cookie() -> HeaderValue {
    header_value(&format!("{NAME}=; Max-Age=0; {ATTRIBUTES}"))
}

fn header_value(text: &str) -> HeaderValue {
    let mut value = HeaderValue::from_str(text).expect("the cookie is printable ASCII");
    value.set_sensitive(true);
    value
}

/// Whether the request has a session cookie, valid or not.
pub(crate) fn is_present(headers: &HeaderMap) -> bool {
    cookie(headers, NAME).is_some()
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
        let (mailbox, secret) = cookie(headers, NAME)?.split_once('.')?;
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
        let seconds = (session.deadline().0 - session.created.0) / 1000;
        let lifetime = if session.persistent { format!("Max-Age={seconds}; ") } else { String::new() };
        let secret = URL_SAFE_NO_PAD.encode(self.secret);
        header_value(&format!("{NAME}={}.{secret}; {lifetime}{ATTRIBUTES}", self.mailbox.0))
    }
}

#[cfg(test)]
mod tests {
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
