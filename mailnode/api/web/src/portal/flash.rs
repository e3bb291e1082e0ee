//! The confirmation that follows a change. It travels in a cookie, so any node can show it and no link can forge it.

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

const COOKIE: &str = "__Host-notice";
const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=Strict";
/// Keeps the cookie well below the 4 KiB that browsers accept.
const MAX_BYTES: usize = 1024;

/// Redirects to `path`, whose page shows `notice` once.
pub(crate) fn done(path: &str, notice: &str) -> Response {
    let value = URL_SAFE_NO_PAD.encode(&notice[..notice.floor_char_boundary(MAX_BYTES)]);
    let cookie = format!("{COOKIE}={value}; Max-Age=60; {ATTRIBUTES}");
    ([(header::SET_COOKIE, cookie)], Redirect::to(path)).into_response()
}

/// The notice that the request carries.
pub(super) fn read(headers: &HeaderMap) -> Option<String> {
    let fields = headers.get_all(header::COOKIE).iter().filter_map(|field| field.to_str().ok());
    let mut cookies = fields.flat_map(|field| field.split(';'));
    let value = cookies.find_map(|cookie| cookie.trim().strip_prefix(COOKIE)?.strip_prefix('='))?;
    String::from_utf8(URL_SAFE_NO_PAD.decode(value).ok()?).ok().filter(|text| !text.is_empty())
}

/// Removes the cookie with the first page that is served after it was set.
pub(super) async fn clear_once_shown(request: Request, next: Next) -> Response {
    let has_notice = request.method() == Method::GET && read(request.headers()).is_some();
    let mut response = next.run(request).await;
    let media_type = response.headers().get(header::CONTENT_TYPE);
    let is_page = media_type.is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
    if has_notice
        && is_page
        && response.status() == StatusCode::OK
        && let Ok(cookie) = HeaderValue::try_from(format!("{COOKIE}=; Max-Age=0; {ATTRIBUTES}"))
    {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_survives_the_cookie_whatever_it_contains() {
        let notice = "Shared \"Büro; Path=/x\"\r\nwith bob.";
        let response = done("/account/", notice);
        let cookie = response.headers()[header::SET_COOKIE].to_str().unwrap().split(';').next().unwrap();
        let headers = HeaderMap::from_iter([(header::COOKIE, format!("a=b; {cookie}").try_into().unwrap())]);
        assert_eq!(read(&headers).as_deref(), Some(notice));
    }
}
