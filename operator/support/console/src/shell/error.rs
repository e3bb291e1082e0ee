//! Errors of handlers, and the page that shows them.

use askama::Template;
use axum::{
    extract::multipart::MultipartError,
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};
use quorumail_client::admin::AdminError;
use quorumail_desk::{DeskError, link::LinkError};

use super::page::Page;

/// What a handler returns.
pub type PageResult = Result<Response, PageError>;

/// Why a request failed, in words for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct PageError {
    status: StatusCode,
    message: String,
}

impl PageError {
    /// An error with any status.
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// The input is wrong (400).
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// The object does not exist, or belongs to another tenant (404).
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// The user may not do this (403).
    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    /// The object has changed, or is not in a state that allows this (409).
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    /// It may work later (503).
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// A fault of the server (500).
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// The HTTP status.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    fn title(&self) -> &'static str {
        match self.status {
            StatusCode::UNAUTHORIZED => "Please log in again",
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::CONFLICT => "This is no longer possible",
            StatusCode::PAYLOAD_TOO_LARGE => "Too large",
            StatusCode::TOO_MANY_REQUESTS => "Too many attempts",
            StatusCode::SERVICE_UNAVAILABLE => "Not available right now",
            status if status.is_server_error() => "Something went wrong",
            _ => "This did not work",
        }
    }

    /// The error as a whole page. Visitors are not shown the details of server faults, which name internal hosts.
    pub(crate) fn show(&self, page: &Page) -> Response {
        let message = if self.status.is_server_error() && page.user.is_none() {
            "The service cannot handle this request at the moment. Please try again in a few minutes."
                .to_owned()
        } else {
            sentence(&self.message)
        };
        let page = ErrorPage { page: page.titled(self.title()), status: self.status.as_u16(), message };
        match page.render() {
            Ok(html) => (self.status, Html(html)).into_response(),
            Err(_) => (self.status, page.message).into_response(),
        }
    }
}

/// Capitalizes an error message, unless it begins with a name such as an address, and ends it with a full stop.
pub(crate) fn sentence(message: &str) -> String {
    let mut text = message.trim().to_owned();
    let first_word = text.split([' ', ',', ':']).next().unwrap_or_default();
    if !first_word.is_empty() && first_word.bytes().all(|byte| byte.is_ascii_lowercase()) {
        text[..1].make_ascii_uppercase();
    }
    if text.ends_with(char::is_alphanumeric) {
        text.push('.');
    }
    text
}

#[derive(Template)]
#[template(path = "shell/error.html")]
struct ErrorPage {
    page: Page,
    status: u16,
    message: String,
}

/// Plain text, which the guard replaces with a page for browsers.
impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let mut response = (self.status, format!("{}\n", self.message)).into_response();
        response.extensions_mut().insert(self);
        response
    }
}

impl From<DeskError> for PageError {
    fn from(error: DeskError) -> Self {
        match error {
            DeskError::Invalid(message) => Self::invalid(message),
            DeskError::NotFound(message) => Self::not_found(message),
            DeskError::Forbidden(message) => Self::forbidden(message),
            DeskError::Conflict(message) => Self::conflict(message),
            DeskError::Unavailable(message) => Self::unavailable(message),
            DeskError::Failed(message) => Self::failed(message),
        }
    }
}

impl From<AdminError> for PageError {
    fn from(error: AdminError) -> Self {
        DeskError::from(error).into()
    }
}

impl From<LinkError> for PageError {
    fn from(error: LinkError) -> Self {
        DeskError::from(error).into()
    }
}

impl From<MultipartError> for PageError {
    fn from(error: MultipartError) -> Self {
        Self::new(error.status(), format!("the form could not be read: {}", error.body_text()))
    }
}

impl From<askama::Error> for PageError {
    fn from(error: askama::Error) -> Self {
        Self::failed(format!("failed to render the page: {error}"))
    }
}
