//! The stylesheet and the icon, which are part of the program.

use std::sync::LazyLock;

use axum::{http::header, response::IntoResponse};

use super::route::{Access, Route};

const STYLESHEET: &str = include_str!("../../assets/console.css");
const ICON: &str = include_str!("../../assets/icon.svg");
const CACHE: &str = "public, max-age=3600";

/// The URL changes with the content, so that browsers do not use a cached stylesheet after an upgrade.
pub(super) fn stylesheet_url() -> &'static str {
    static URL: LazyLock<String> = LazyLock::new(|| {
        format!("/assets/console.css?v={}", &blake3::hash(STYLESHEET.as_bytes()).to_hex()[..12])
    });
    &URL
}

pub(super) fn routes() -> Vec<Route> {
    let asset = |path, content_type: &'static str, content: &'static str| {
        let headers = [(header::CONTENT_TYPE, content_type), (header::CACHE_CONTROL, CACHE)];
        Route::get(path, Access::Public, move || async move { (headers, content).into_response() })
            .without_desk()
    };
    vec![
        asset("/assets/console.css", "text/css; charset=utf-8", STYLESHEET),
        asset("/assets/icon.svg", "image/svg+xml", ICON),
    ]
}
