//! The confirmation that follows a change.

use axum::{
    extract::Request,
    http::{Method, StatusCode},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use quorumail_pages::{cookie::Cookie, response::has_type};

pub(super) const COOKIE: Cookie = Cookie::strict("__Host-notice");

/// Redirects to `path`, whose page shows `notice` once.
pub(crate) fn done(path: &str, notice: &str) -> Response {
    let mut response = Redirect::to(path).into_response();
    COOKIE.set_notice(&mut response, notice);
    response
}

/// Removes the cookie with the first page that is served after it was set.
pub(super) async fn clear_once_shown(request: Request, next: Next) -> Response {
    let has_notice = request.method() == Method::GET && COOKIE.notice(request.headers()).is_some();
    let mut response = next.run(request).await;
    if has_notice && has_type(&response, "text/html") && response.status() == StatusCode::OK {
        COOKIE.remove(&mut response);
    }
    response
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, header};

    use super::*;

    #[test]
    fn a_notice_survives_the_cookie_whatever_it_contains() {
        let notice = "Shared \"Büro; Path=/x\"\r\nwith bob.";
        let response = done("/account/", notice);
        let cookie = response.headers()[header::SET_COOKIE].to_str().unwrap().split(';').next().unwrap();
        let headers = HeaderMap::from_iter([(header::COOKIE, format!("a=b; {cookie}").try_into().unwrap())]);
        assert_eq!(COOKIE.notice(&headers).as_deref(), Some(notice));
    }
}
