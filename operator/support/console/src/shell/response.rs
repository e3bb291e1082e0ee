//! Responses of handlers: pages and downloads.

use askama::Template;
use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::{Html, IntoResponse, Response},
};
use quorumail_message::percent;

use super::error::PageResult;

/// Longest file name that is offered, in characters.
const MAX_FILE_NAME: usize = 200;

/// Renders a page.
pub fn render(template: impl Template) -> PageResult {
    Ok(Html(template.render()?).into_response())
}

/// Renders a form again that was refused (422).
pub fn refused(template: impl Template) -> PageResult {
    Ok((StatusCode::UNPROCESSABLE_ENTITY, Html(template.render()?)).into_response())
}

/// A file to save. Name, type and content may come from a stranger: the browser never runs it in the console's origin.
pub fn download(file_name: &str, content_type: &str, content: impl Into<Body>) -> Response {
    let name: String = file_name
        .chars()
        .take(MAX_FILE_NAME)
        .map(|c| if c.is_control() || "/\\\"%".contains(c) || is_bidi_control(c) { '_' } else { c })
        .collect();
    let ascii: String = name.chars().map(|c| if c.is_ascii() { c } else { '_' }).collect();
    // RFC 6266 4.3: `filename*` takes precedence where it is understood.
    let disposition =
        format!("attachment; filename=\"{ascii}\"; filename*=UTF-8''{}", percent::encode(&name));
    let value =
        |text: &str, fallback| HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(fallback));
    // `script-src 'self'` and `style-src 'self'` would admit an attachment that has one of these types.
    let active = ["script", "css"].iter().any(|kind| content_type.to_ascii_lowercase().contains(kind));
    let content_type = if active { "application/octet-stream" } else { content_type };
    let headers = [
        (header::CONTENT_TYPE, value(content_type, "application/octet-stream")),
        (header::CONTENT_DISPOSITION, value(&disposition, "attachment")),
        (
            header::CONTENT_SECURITY_POLICY,
            HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'; sandbox"),
        ),
    ];
    (headers, content.into()).into_response()
}

/// Characters that reorder text, and so can disguise a file's extension.
fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_cannot_leave_its_header() {
        let response = download("../é\"\r\nX: y.txt", "text/javascript", "");
        assert_eq!(
            response.headers()[header::CONTENT_DISPOSITION],
            "attachment; filename=\".._____X: y.txt\"; filename*=UTF-8''.._%C3%A9___X%3A%20y.txt"
        );
        assert_eq!(response.headers()[header::CONTENT_TYPE], "application/octet-stream");
    }
}
