//! Chooses the parts of a message to display, and passes them to the sanitiser.

use quorumail_message::{headers, mime};
use quorumail_sanitize::{Document, Options, Rendered, TextFormat};
use quorumail_text::decode_header;

use crate::parts::{Part, Structure};

/// Raster formats that every browser shows.
const IMAGE_TYPES: [&str; 6] =
    ["image/png", "image/jpeg", "image/gif", "image/webp", "image/bmp", "image/avif"];

/// Returns the document, and the ids of the parts that its HTML shows as images.
///
/// `account_id` and `blob_id` have been looked up, so they are safe in a URL.
pub(super) fn render(
    message: &[u8],
    account_id: &str,
    blob_id: &str,
    remote_images: bool,
) -> (Rendered, Vec<String>) {
    let structure = Structure::of(message);
    let url = |part: &Part| {
        let (id, media_type) = (part.id.as_deref()?, image_type(part)?);
        Some(format!("/jmap/download/{account_id}/{blob_id}-{id}/image?type={media_type}"))
    };
    let inline_images =
        structure.leaves().into_iter().filter_map(|part| Some((part.cid.clone()?, url(part)?))).collect();
    let mut document =
        Document::new(Options { remote_images, inline_images, collapse_quotes: is_reply(message) });
    for part in structure.bodies().html {
        let name = part.name.as_deref().unwrap_or(&part.media_type);
        match (part.media_type.as_str(), url(part)) {
            ("text/html", _) => document.push_html(&part.text(message)),
            ("text/plain", _) => document.push_text(&part.text(message), text_format(message, part)),
            // Some senders put the images that their HTML refers to into a multipart/mixed.
            _ if part.cid.as_deref().is_some_and(|cid| document.shows_image(cid)) => {}
            (_, Some(url)) => document.push_image(&url, name),
            // Audio, video and other image formats, which clients do not list among the attachments.
            (_, None) => {
                let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-".contains(c);
                let file: String = name.chars().map(|c| if is_plain(c) { c } else { '_' }).collect();
                let (id, file) = (part.id.as_deref().unwrap_or_default(), file.trim_start_matches('.'));
                let file = if file.is_empty() { "attachment" } else { file };
                let url = format!(
                    "/jmap/download/{account_id}/{blob_id}-{id}/{file}?type=application/octet-stream"
                );
                document.push_download(&url, file);
            }
        }
    }
    // Of several images with one Content-ID, the last is shown.
    let mut seen = std::collections::HashSet::new();
    let is_shown = |part: &&Part| {
        url(part).is_some()
            && part.cid.as_ref().is_some_and(|cid| document.shows_image(cid) && seen.insert(cid.clone()))
    };
    let embedded =
        structure.leaves().into_iter().rev().filter(is_shown).filter_map(|part| part.id.clone()).collect();
    (document.finish(), embedded)
}

/// The type to serve a part as, if it may be an image. Browsers recognise a raster format whatever its label.
fn image_type(part: &Part) -> Option<&'static str> {
    let is_mislabelled = ["image/jpg", "image/pjpeg", "image/x-png", "application/octet-stream"]
        .contains(&part.media_type.as_str());
    IMAGE_TYPES.into_iter().find(|known| *known == part.media_type).or(is_mislabelled.then_some("image/jpeg"))
}

/// A forward may have In-Reply-To too, but there the quotation is the point.
fn is_reply(message: &[u8]) -> bool {
    let header = headers::header_section(message);
    let subject = decode_header(&mime::field(header, "Subject").unwrap_or_default()).to_lowercase();
    let is_forward = ["fwd:", "fw:", "wg:", "tr:"].iter().any(|prefix| subject.starts_with(prefix));
    !is_forward && (subject.starts_with("re:") || headers::has_field(message, "In-Reply-To"))
}

/// RFC 3676 4.
fn text_format(message: &[u8], part: &Part) -> TextFormat {
    let header = message.get(part.header.clone()).unwrap_or_default();
    let content_type = mime::field(header, "Content-Type").and_then(|value| mime::parse_content_type(&value));
    let has = |name: &str, value: &str| {
        let found = content_type.as_ref().and_then(|content_type| content_type.parameter(name));
        found.is_some_and(|found| found.eq_ignore_ascii_case(value.as_bytes()))
    };
    match (has("format", "flowed"), has("delsp", "yes")) {
        (false, _) => TextFormat::Fixed,
        (true, false) => TextFormat::Flowed,
        (true, true) => TextFormat::FlowedDeleteSpace,
    }
}
