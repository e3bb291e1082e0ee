//! Keeps other sites from posting the forms that work without a session: a token in a `__Host-` cookie, which the form
//! repeats. No node keeps state for it.

use quorumail_pages::cookie::Cookie;

/// Why a form with the wrong token is refused.
pub(crate) const EXPIRED: &str =
    "The form has expired, or your browser blocks cookies. Please fill it in again.";
/// Why a form that is malformed or too large is refused.
pub(crate) const UNREADABLE: &str = "The form could not be read. Please try again.";
/// Three passwords of the greatest length, percent-encoded, and an address.
pub(crate) const MAX_FORM_BYTES: usize = 16 << 10;

pub(crate) const COOKIE: Cookie = Cookie::lax("__Host-account-csrf");
