//! The stylesheet, the icon and the script for passkeys, which are part of the program, and the organisation's logo.

use std::sync::LazyLock;

use quorumail_pages::{
    asset::{CSS, JAVASCRIPT, PASSKEY_SCRIPT, SVG, handler},
    localisation,
};

use super::{
    guard::Visitor,
    route::{Access, Route},
};

const STYLESHEET: &str = include_str!("../../assets/console.css");
const ICON: &str = include_str!("../../assets/icon.svg");
const CACHE_SECONDS: u32 = 3600;

/// The URL changes with the content, so that browsers do not use a cached stylesheet after an upgrade.
pub(super) fn stylesheet_url() -> &'static str {
    static URL: LazyLock<String> = LazyLock::new(|| {
        format!("/assets/console.css?v={}", &blake3::hash(STYLESHEET.as_bytes()).to_hex()[..12])
    });
    &URL
}

pub(super) fn routes() -> Vec<Route> {
    let asset = |path, media_type, content| {
        Route::get(path, Access::Public, handler(media_type, content, CACHE_SECONDS)).without_desk()
    };
    vec![
        asset("/assets/console.css", CSS, STYLESHEET),
        asset("/assets/icon.svg", SVG, ICON),
        asset("/assets/passkey.js", JAVASCRIPT, PASSKEY_SCRIPT),
        Route::get("/assets/logo", Access::Public, async |visitor: Visitor| {
            localisation::logo(visitor.desk.organisation())
        }),
    ]
}
