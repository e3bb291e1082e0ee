//! The download resource (RFC 8620 6.2).
//!
//! A blob is a stranger's file under our origin, and the URL names its type. So no browser may render it as a document:
//! it is an attachment unless it is a raster image, its type is never guessed, and its policy allows nothing.

use std::sync::Arc;

use axum::{
    extract::{Path, Query, State},
    http::{HeaderName, StatusCode, header},
    response::{IntoResponse, Response},
};
use quorumail_access::read_scope;
use quorumail_message::percent;
use serde::Deserialize;

use super::{find, stream};
use crate::{
    Jmap,
    account::Account,
    error::Problem,
    http::{self, Authenticated},
    limits::MAX_CONCURRENT_DOWNLOADS,
};

const INLINE_TYPES: [&str; 6] =
    ["image/png", "image/jpeg", "image/gif", "image/webp", "image/avif", "image/bmp"];
const DEFAULT_TYPE: &str = "application/octet-stream";
const MAX_TYPE_BYTES: usize = 255;
/// Characters of a file name. A longer one loses its start, which keeps the extension.
const MAX_NAME_CHARS: usize = 200;

#[derive(Deserialize)]
pub(crate) struct Target {
    account: String,
    blob: String,
    #[serde(default)]
    name: String,
}

#[derive(Deserialize)]
pub(crate) struct Options {
    #[serde(default, rename = "type")]
    media_type: String,
}

pub(crate) async fn get(
    State(jmap): State<Arc<Jmap>>,
    Authenticated(user): Authenticated,
    Path(target): Path<Target>,
    Query(options): Query<Options>,
) -> Result<Response, Problem> {
    let slot = jmap.open.downloads.take(user.account.id).ok_or_else(|| {
        jmap.refuse(StatusCode::TOO_MANY_REQUESTS, "maxConcurrentDownloads", MAX_CONCURRENT_DOWNLOADS)
    })?;
    let opened = async {
        let account = Account::open(&jmap, &user, &target.account).await?;
        let blob = find(&account, &target.blob).await?.ok_or_else(Problem::not_found)?;
        stream::open(&account, blob, slot).await
    };
    let (size, body) = read_scope::run(opened).await?;
    jmap.metrics.transferred("download", size);
    let media_type = media_type(&options.media_type);
    let is_inline = INLINE_TYPES.contains(&http::essence(&media_type).as_str());
    let variable = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_LENGTH, size.to_string()),
        (header::CONTENT_DISPOSITION, disposition(is_inline, &target.name)),
    ];
    let fixed = [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'; frame-ancestors 'none'"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (header::REFERRER_POLICY, "no-referrer"),
        // Mail must not stay on the disk of a shared computer after sign-out.
        (header::CACHE_CONTROL, "private, no-store"),
    ];
    Ok((variable, fixed, body).into_response())
}

/// The requested type, unless it is malformed or a page of ours could load the blob with it as a script or stylesheet.
fn media_type(requested: &str) -> String {
    // A client that does not encode the URL template's values sends `image/svg+xml` with a space.
    let (name, parameters) = requested.split_at(requested.find(';').unwrap_or(requested.len()));
    let name = name.trim().replace(' ', "+").to_ascii_lowercase();
    let is_token = |text: &str| {
        !text.is_empty()
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&^_.+-".contains(&byte))
    };
    // Browsers take the last of several types between commas.
    let is_valid = requested.len() <= MAX_TYPE_BYTES
        && name.split_once('/').is_some_and(|(kind, subtype)| is_token(kind) && is_token(subtype))
        && parameters.bytes().all(|byte| (b' '..=b'~').contains(&byte) && byte != b',');
    let is_active = name.contains("script") && name != "application/postscript" || name == "text/css";
    if is_valid && !is_active { name + parameters } else { DEFAULT_TYPE.to_owned() }
}

/// RFC 6266 4, with the name in ASCII and in UTF-8 (RFC 8187).
fn disposition(is_inline: bool, name: &str) -> String {
    // Directional controls can disguise an extension.
    let is_unsafe = |c: char| {
        c.is_control() || matches!(c, '/' | '\\' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let excess = name.chars().count().saturating_sub(MAX_NAME_CHARS);
    let name: String = name.chars().skip(excess).map(|c| if is_unsafe(c) { '_' } else { c }).collect();
    let name = if name.trim_matches(['.', ' ']).is_empty() { "download" } else { name.as_str() };
    let ascii = name.replace(|c: char| !c.is_ascii() || matches!(c, '"' | '%' | ';'), "_");
    let kind = if is_inline { "inline" } else { "attachment" };
    format!("{kind}; filename=\"{ascii}\"; filename*=UTF-8''{}", percent::encode(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_its_header_field() {
        assert_eq!(
            disposition(false, "../\"ä\"\r\n\u{202e}.pdf"),
            "attachment; filename=\".._______.pdf\"; filename*=UTF-8''.._%22%C3%A4%22___.pdf"
        );
        assert!(disposition(true, "..").starts_with("inline; filename=\"download\""));
        assert!(disposition(false, &("x".repeat(5000) + ".pdf")).len() < 500);
    }

    #[test]
    fn malformed_and_active_types_become_binary() {
        for requested in ["", "png", "text/css", "Text/JavaScript", "image/png;a=b,text/html", "a/b\r\nc: d"]
        {
            assert_eq!(media_type(requested), DEFAULT_TYPE, "{requested}");
        }
        assert_eq!(media_type("image/svg xml"), "image/svg+xml");
        assert_eq!(media_type("Text/plain; charset=utf-8"), "text/plain; charset=utf-8");
    }
}
