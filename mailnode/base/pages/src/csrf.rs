//! CSRF tokens: a form must carry a value derived from a cookie that other sites can neither read nor set.

use axum::{http::HeaderMap, response::Response};
use subtle::ConstantTimeEq as _;

use crate::cookie::Cookie;

const LENGTH: usize = 32;

/// Whether a form has the expected token, in constant time. An empty token is never accepted.
pub fn matches(expected: &str, sent: &str) -> bool {
    !sent.is_empty() && bool::from(sent.as_bytes().ct_eq(expected.as_bytes()))
}

/// The random value of one browser. No server keeps state for it.
pub struct FormToken {
    cookie: Cookie,
    value: String,
    is_new: bool,
}

impl FormToken {
    /// Keeps the value in `cookie` if there is one, so that forms work in several tabs.
    pub fn of(cookie: Cookie, headers: &HeaderMap) -> Self {
        let known = cookie
            .get(headers)
            .filter(|value| value.len() == LENGTH && value.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let value = known.map_or_else(|| format!("{:032x}", rand::random::<u128>()), str::to_owned);
        Self { cookie, value, is_new: known.is_none() }
    }

    /// The value.
    pub fn as_str(&self) -> &str {
        &self.value
    }

    /// Adds the cookie to a page, unless the browser has it.
    pub fn set(&self, mut response: Response) -> Response {
        if self.is_new {
            self.cookie.set(&mut response, &self.value, None);
        }
        response
    }
}
