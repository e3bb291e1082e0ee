//! The console's CSRF tokens, which are derived from the browser's [`csrf::FormToken`].

use axum::http::HeaderMap;
use quorumail_desk::Desk;
use quorumail_pages::csrf;

use super::error::PageError;

/// The token of public forms.
pub(super) fn public_token(nonce: &str) -> String {
    blake3::hash(nonce.as_bytes()).to_hex().to_string()
}

/// The token of staff forms. It outlives the session, so that a form can be sent again after a new login.
pub(super) fn staff_token(desk: &Desk, address: &str, nonce: &str) -> String {
    blake3::keyed_hash(&desk.key("csrf"), format!("{address}\n{nonce}").as_bytes()).to_hex().to_string()
}

pub(super) fn check(headers: &HeaderMap, expected: &str, sent: Option<&str>) -> Result<(), PageError> {
    let foreign =
        headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site");
    if !foreign && sent.is_some_and(|sent| csrf::matches(expected, sent)) {
        return Ok(());
    }
    Err(PageError::forbidden(
        "This form has expired or was sent from another site, so nothing was changed. Go back, copy what you typed, \
         reload the page and send it again. Cookies must be allowed.",
    ))
}
