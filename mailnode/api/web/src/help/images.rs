//! The screenshots of the guides. `make screenshots` takes them.

use axum::{
    extract::Path,
    http::header,
    response::{IntoResponse, Response},
};

use crate::portal::PageError;

const IMAGES: [(&str, &[u8]); 6] = [
    ("filter.webp", include_bytes!("../../templates/help/images/filter.webp")),
    ("phone.webp", include_bytes!("../../templates/help/images/phone.webp")),
    ("read.webp", include_bytes!("../../templates/help/images/read.webp")),
    ("search.webp", include_bytes!("../../templates/help/images/search.webp")),
    ("warning.webp", include_bytes!("../../templates/help/images/warning.webp")),
    ("write.webp", include_bytes!("../../templates/help/images/write.webp")),
];

pub(super) async fn show(Path(name): Path<String>) -> Result<Response, PageError> {
    let image = IMAGES.iter().find(|(known, _)| *known == name);
    let (_, bytes) = image.ok_or_else(|| PageError::not_found("There is no page at this address."))?;
    let headers = [
        (header::CONTENT_TYPE, "image/webp"),
        (header::CACHE_CONTROL, "public, max-age=3600"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, *bytes).into_response())
}
