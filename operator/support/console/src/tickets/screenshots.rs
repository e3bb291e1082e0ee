//! The images that are attached to a ticket, shown in its history.
//!
//! They come from strangers. Only raster formats are served, recognised by their content; SVG could carry a script.

use axum::{
    extract::Path,
    http::{HeaderValue, header},
};
use quorumail_desk::tickets::{self, Event};

use super::ticket::parse;
use crate::{PageError, PageResult, Staff, download};

const EXTENSIONS: [&str; 5] = ["png", "jpg", "jpeg", "gif", "webp"];
/// Each image is a read of the whole message, so an entry shows only its first ones.
const MAX_SHOWN: usize = 6;

/// The number and name of each image that an entry shows.
pub(super) fn of(event: &Event) -> Vec<(usize, &str)> {
    let is_image = |name: &str| {
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
    };
    let names = event.attachments.iter().map(|file| file.name.as_str());
    (1..).zip(names).filter(|(_, name)| is_image(name)).take(MAX_SHOWN).collect()
}

pub(super) async fn show(
    staff: Staff,
    Path((number, entry, file)): Path<(String, String, String)>,
) -> PageResult {
    let file = tickets::download(&staff.desk, parse(&number)?, parse(&entry)?, Some(parse(&file)?)).await?;
    let media_type =
        media_type(&file.content).ok_or_else(|| PageError::not_found("This file is no image."))?;
    let mut response = download(&file.name, media_type, file.content);
    response.headers_mut().insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("inline"));
    Ok(response)
}

/// The patterns of the WHATWG MIME Sniffing Standard, 6.1.
fn media_type(content: &[u8]) -> Option<&'static str> {
    match content {
        [0x89, b'P', b'N', b'G', b'\r', b'\n', 0x1a, b'\n', ..] => Some("image/png"),
        [0xff, 0xd8, 0xff, ..] => Some("image/jpeg"),
        [b'G', b'I', b'F', b'8', b'7' | b'9', b'a', ..] => Some("image/gif"),
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', b'V', b'P', ..] => Some("image/webp"),
        _ => None,
    }
}
