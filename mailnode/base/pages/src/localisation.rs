//! Serves users' pages in their language, and the organisation's logo.

use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use quorumail_locale::{Locale, Organisation, Preferences};

use crate::response::has_type;

const MAX_PAGE_BYTES: usize = 64 << 20;
/// An SVG that is opened by itself must not run scripts, or load anything, in our origin.
const LOGO_POLICY: &str = "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:";

/// What a request says about its browser.
pub fn preferences(request: &HeaderMap) -> Preferences {
    let field = request.get(header::ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
    Preferences::of_browser(field.unwrap_or_default())
}

/// Translates a response if it is a page.
pub async fn translated(response: Response, locale: &Locale) -> Response {
    if locale.language() == "en" || !has_type(&response, "text/html") {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let Ok(page) = to_bytes(body, MAX_PAGE_BYTES).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, Body::from(locale.page(&String::from_utf8_lossy(&page))))
}

/// The logo, or status 404 if there is none.
pub fn logo(organisation: &Organisation) -> Response {
    let Some(logo) = &organisation.logo else { return StatusCode::NOT_FOUND.into_response() };
    let headers = [
        (header::CONTENT_TYPE, logo.media_type),
        (header::CONTENT_SECURITY_POLICY, LOGO_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "public, max-age=600"),
    ];
    (headers, logo.content.clone()).into_response()
}
