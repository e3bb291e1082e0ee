//! Serves the webmail at `/mail/`: a JMAP client that runs in the browser.
//!
//! The application is the ES modules of `app/` and the libraries of `vendor/`, which the build script embeds. The files
//! are public. Mail reaches the application only through JMAP, which checks the session.

use axum::{
    Router,
    extract::Path,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};

/// An embedded file.
struct Asset {
    path: &'static str,
    media_type: &'static str,
    plain: &'static [u8],
    gzip: &'static [u8],
}

// Defines `VERSION`, a hash of all files; `PAGE`; and `ASSETS`.
include!(concat!(env!("OUT_DIR"), "/assets.rs"));

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data: blob:; connect-src 'self'; frame-src 'self'; form-action 'self'; base-uri 'none'; \
    manifest-src 'self'; frame-ancestors 'none'";
/// PDF.js parses documents in a worker, and decodes their images in WebAssembly.
const PDF_WORKER_POLICY: &str = "default-src 'none'; script-src 'wasm-unsafe-eval'";

/// The routes `/mail`, `/mail/` and `/mail/assets/...`. Other paths under `/mail/` are left to other routers.
pub fn routes() -> Router {
    // An installed application needs these at addresses that stay the same.
    let fixed =
        |path: &'static str| get(move |headers| asset(Path((String::new(), path.to_owned())), headers));
    Router::new()
        .route("/mail/service-worker.js", fixed("app/service-worker.js"))
        .route("/mail/manifest.webmanifest", fixed("app/manifest.webmanifest"))
        .route("/mail/icon.png", fixed("app/icon.png"))
        .route("/mail", get(|| async { Redirect::permanent("/mail/") }))
        .route("/mail/", get(page))
        .route("/mail/assets/{version}/{*path}", get(asset))
}

async fn page(headers: HeaderMap) -> Response {
    respond(&PAGE, "no-cache", &headers)
}

async fn asset(Path((version, path)): Path<(String, String)>, headers: HeaderMap) -> Response {
    let Some(asset) = ASSETS.iter().find(|asset| asset.path == path) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    // During a rolling upgrade the page may come from a node of another version. This node's file is more likely to
    // work than none, but must not be cached under the other version's name.
    let caching = if version == VERSION { "public, max-age=31536000, immutable" } else { "no-store" };
    respond(asset, caching, &headers)
}

fn respond(asset: &'static Asset, caching: &'static str, request: &HeaderMap) -> Response {
    let compressed = accepts_gzip(request);
    let headers = [
        (header::CONTENT_TYPE, asset.media_type),
        (header::CACHE_CONTROL, caching),
        (header::VARY, "Accept-Encoding"),
        (
            header::CONTENT_SECURITY_POLICY,
            if asset.path == "vendor/pdf-worker.js" { PDF_WORKER_POLICY } else { CONTENT_SECURITY_POLICY },
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    let mut response = (headers, if compressed { asset.gzip } else { asset.plain }).into_response();
    if compressed {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// RFC 9110 12.5.3: a weight of zero refuses a coding.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let values = request.get_all(header::ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let (name, parameter) = coding.split_once(';').unwrap_or((coding, ""));
        let weight = parameter.trim().strip_prefix("q=").and_then(|weight| weight.parse::<f32>().ok());
        name.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|weight| weight > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn accepting(codings: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(codings))])
    }

    #[test]
    fn the_application_in_one_language_is_under_280_kib_compressed_and_the_pdf_library_under_700() {
        // PDF.js is loaded only when a PDF is opened.
        let (pdf, own): (Vec<_>, Vec<_>) = ASSETS.iter().chain([&PAGE]).partition(|asset| {
            asset.path.starts_with("vendor/pdf")
                || matches!(asset.path, "vendor/jbig2.wasm" | "vendor/openjpeg.wasm")
        });
        // A browser loads one translation at most.
        let (translations, own): (Vec<_>, Vec<_>) = own.into_iter().partition(|asset| {
            asset.path.strip_prefix("app/texts/").is_some_and(|name| name.len() == "de.js".len())
        });
        let [pdf, own] = [pdf, own].map(|assets| assets.iter().map(|asset| asset.gzip.len()).sum::<usize>());
        let total = own + translations.iter().map(|asset| asset.gzip.len()).max().unwrap();
        assert!(pdf < 700 * 1024, "{pdf} bytes");
        assert!(total < 280 * 1024, "{total} bytes");
    }

    #[test]
    fn the_files_of_the_first_page_leave_20_of_its_120_kib_for_mail_in_any_language() {
        let page = String::from_utf8_lossy(PAGE.plain);
        let named: usize =
            ASSETS.iter().filter(|asset| page.contains(asset.path)).map(|asset| asset.gzip.len()).sum();
        let translations = ASSETS.iter().filter(|asset| asset.path.starts_with("app/texts/"));
        let translation = translations.map(|asset| asset.gzip.len()).max().expect("translations");
        let total = PAGE.gzip.len() + named + translation;
        assert!((50 * 1024..100 * 1024).contains(&total), "{total} bytes");
    }

    #[test]
    fn the_page_names_only_embedded_files() {
        let mut page = String::new();
        flate2::read::GzDecoder::new(PAGE.gzip).read_to_string(&mut page).expect("valid gzip");
        assert_eq!(page.as_bytes(), PAGE.plain);
        let prefix = format!("/mail/assets/{VERSION}/");
        let named: Vec<&str> = page.split('"').filter_map(|value| value.strip_prefix(&prefix)).collect();
        assert!(named.contains(&"vendor/preact.js"), "{named:?}");
        for path in named {
            assert!(ASSETS.iter().any(|asset| asset.path == path), "{path}");
        }
    }

    #[test]
    fn only_clients_that_accept_gzip_get_it() {
        for (codings, expected) in
            [("br, GZIP", true), ("gzip;q=0.5", true), ("gzip; q=0", false), ("br", false)]
        {
            assert_eq!(accepts_gzip(&accepting(codings)), expected, "{codings}");
        }
    }

    #[tokio::test]
    async fn only_files_of_this_version_are_cached() {
        let fetch =
            |version: &str, path: &str| asset(Path((version.to_owned(), path.to_owned())), accepting("gzip"));
        let current = fetch(VERSION, "app/main.js").await;
        assert_eq!(current.headers()[header::CACHE_CONTROL], "public, max-age=31536000, immutable");
        assert_eq!(fetch("other", "app/main.js").await.headers()[header::CACHE_CONTROL], "no-store");
        assert_eq!(fetch(VERSION, "../Cargo.toml").await.status(), StatusCode::NOT_FOUND);
    }
}
