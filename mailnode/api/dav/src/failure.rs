//! Error responses, with the precondition that failed (RFC 4918 16) and a text for the user.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use quorumail_calendars::Error;
use quorumail_memory::Exhausted;

use crate::xml;

#[derive(Debug)]
pub(crate) struct Failure {
    status: StatusCode,
    /// XML; may be empty.
    condition: String,
    text: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, condition: impl Into<String>, text: impl Into<String>) -> Self {
        Self { status, condition: condition.into(), text: text.into() }
    }

    pub(crate) fn bad_request(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "", text)
    }

    pub(crate) fn forbidden(condition: impl Into<String>, text: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, condition, text)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (status, condition) = match error {
            Error::NotFound => (StatusCode::NOT_FOUND, ""),
            Error::Exists => (StatusCode::METHOD_NOT_ALLOWED, "<d:resource-must-be-null/>"),
            Error::Forbidden(_) => (StatusCode::FORBIDDEN, "<d:need-privileges/>"),
            Error::Modified => (StatusCode::PRECONDITION_FAILED, ""),
            Error::Invalid(_) => (StatusCode::BAD_REQUEST, ""),
            Error::UidConflict(_) => (StatusCode::CONFLICT, "<c:no-uid-conflict/>"),
            Error::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "<c:max-resource-size/>"),
            Error::Full(_) => (StatusCode::INSUFFICIENT_STORAGE, "<d:quota-not-exceeded/>"),
            // RFC 6578 3.2: the client starts over.
            Error::StaleToken => (StatusCode::FORBIDDEN, "<d:valid-sync-token/>"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, ""),
        };
        Self::new(status, condition, error.to_string())
    }
}

impl From<Exhausted> for Failure {
    fn from(_: Exhausted) -> Self {
        Error::Unavailable.into()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let description = xml::element("d:responsedescription", &xml::escape(&self.text));
        let mut response =
            xml::response(self.status, xml::document("d:error", &(self.condition + &description)));
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("10"));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // A client deletes its copy after 404, and starts over after `valid-sync-token` (RFC 6578 3.2).
    #[test]
    fn an_outage_is_never_reported_as_a_missing_item_or_a_stale_token() {
        for (error, status, condition) in [
            (Error::Unavailable, 503, ""),
            (Error::NotFound, 404, ""),
            (Error::StaleToken, 403, "<d:valid-sync-token/>"),
            (Error::Forbidden("no"), 403, "<d:need-privileges/>"),
            (Error::Modified, 412, ""),
            (Error::Full("full"), 507, "<d:quota-not-exceeded/>"),
        ] {
            let failure = Failure::from(error);
            assert_eq!(failure.condition, condition, "{failure:?}");
            let response = failure.into_response();
            assert_eq!(response.status().as_u16(), status);
            assert_eq!(response.headers().contains_key(header::RETRY_AFTER), status == 503);
        }
    }
}
