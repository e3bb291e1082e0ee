//! The console's cookies. The prefix `__Host-` keeps other hosts of the same domain from setting them.

use axum::{
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use cookie::{Cookie, SameSite, time::Duration};

/// The signed session.
pub(super) const SESSION: &str = "__Host-session";
/// The random value that CSRF tokens are derived from.
pub(super) const CSRF: &str = "__Host-csrf";
/// The message for the page after a redirect.
pub(super) const FLASH: &str = "__Host-flash";
/// The desk of the last page, where the console serves several.
pub(super) const DESK: &str = "__Host-desk";
/// The secret of a single sign-on that is under way.
pub(super) const SIGN_ON: &str = "__Host-sign-on";

/// Longest flash message in characters; browsers drop cookies over 4 KiB.
const MAX_FLASH: usize = 600;
const FLASH_LIFETIME: Duration = Duration::minutes(1);

pub(super) fn get(headers: &HeaderMap, name: &str) -> Option<String> {
    // Another application on this host may have set a cookie that is not ASCII.
    headers.get_all(header::COOKIE).iter().find_map(|line| {
        Cookie::split_parse(String::from_utf8_lossy(line.as_bytes()))
            .flatten()
            .find(|cookie| cookie.name() == name)
            .map(|cookie| cookie.value().to_owned())
    })
}

/// Sets a cookie until the browser is closed.
pub(super) fn set(response: &mut Response, name: &str, value: &str) {
    append(response, name, value, None);
}

pub(super) fn remove(response: &mut Response, name: &str) {
    append(response, name, "", Some(Duration::ZERO));
}

pub(super) fn set_flash(response: &mut Response, message: &str) {
    let message: String = message.chars().take(MAX_FLASH).collect();
    append(response, FLASH, &URL_SAFE_NO_PAD.encode(message), Some(FLASH_LIFETIME));
}

pub(super) fn flash(headers: &HeaderMap) -> Option<String> {
    String::from_utf8(URL_SAFE_NO_PAD.decode(get(headers, FLASH)?).ok()?).ok().filter(|text| !text.is_empty())
}

fn append(response: &mut Response, name: &str, value: &str, lifetime: Option<Duration>) {
    // The other cookies grant nothing by themselves. If a link in a mail arrived without the CSRF cookie, it would be replaced, and
    // the forms in other tabs would stop working.
    let same_site = if name == SESSION { SameSite::Strict } else { SameSite::Lax };
    let mut cookie =
        Cookie::build((name, value)).path("/").secure(true).http_only(true).same_site(same_site).build();
    cookie.set_max_age(lifetime);
    if let Ok(value) = HeaderValue::from_str(&cookie.to_string()) {
        response.headers_mut().append(header::SET_COOKIE, value);
    }
}

/// 128 random bits.
pub(super) fn random_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}
