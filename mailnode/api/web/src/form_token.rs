//! Keeps other sites from posting the forms that work without a session: a token in a `__Host-` cookie, which the form
//! repeats. No node keeps state for it.

use axum::{
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};

/// Why a form with the wrong token is refused.
pub(crate) const EXPIRED: &str =
    "The form has expired, or your browser blocks cookies. Please fill it in again.";
/// Why a form that is malformed or too large is refused.
pub(crate) const UNREADABLE: &str = "The form could not be read. Please try again.";
/// Three passwords of the greatest length, percent-encoded, and an address.
pub(crate) const MAX_FORM_BYTES: usize = 16 << 10;

const COOKIE: &str = "__Host-account-csrf";
const LENGTH: usize = 32;

/// The token of a browser.
pub(crate) struct FormToken(String);

impl FormToken {
    /// Keeps the browser's token if it has one, so that the forms work in several tabs.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let known = quorumail_session::cookie(headers, COOKIE)
            .filter(|token| token.len() == LENGTH && token.bytes().all(|byte| byte.is_ascii_hexdigit()));
        Self(known.map_or_else(|| format!("{:032x}", rand::random::<u128>()), str::to_owned))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Adds the cookie to a page that has the token in its form.
    pub(crate) fn set(&self, mut response: Response) -> Response {
        let cookie = format!("{COOKIE}={}; Path=/; Secure; HttpOnly; SameSite=Lax", self.0);
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
        response
    }
}
