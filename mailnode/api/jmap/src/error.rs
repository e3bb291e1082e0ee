//! The errors of requests (RFC 8620 3.6.1), of method calls (3.6.2) and of single objects in a `/set` (5.3).

use std::collections::BTreeSet;

use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use quorumail_access::mailbox::MailboxError;
use quorumail_memory::Exhausted;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Seconds after which a client should repeat a request that failed temporarily.
const RETRY_AFTER: &str = "2";

/// Fails one method call. The other calls of the request go on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct MethodError {
    /// The RFC's name, such as `anchorNotFound`.
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) description: Option<String>,
}

impl MethodError {
    pub(crate) fn new(kind: &'static str) -> Self {
        Self { kind, description: None }
    }

    /// Adds a text for the client's developer.
    #[must_use]
    pub(crate) fn describe(self, description: impl Into<String>) -> Self {
        Self { description: Some(description.into()), ..self }
    }

    pub(crate) fn invalid_arguments(description: impl Into<String>) -> Self {
        Self::new("invalidArguments").describe(description)
    }

    pub(crate) fn too_large(description: impl Into<String>) -> Self {
        Self::new("requestTooLarge").describe(description)
    }

    pub(crate) fn unavailable() -> Self {
        Self::new("serverUnavailable").describe("temporarily unavailable, try again later")
    }

    pub(crate) fn cannot_calculate_changes() -> Self {
        Self::new("cannotCalculateChanges")
    }
}

impl From<MailboxError> for MethodError {
    fn from(error: MailboxError) -> Self {
        let kind = match error {
            MailboxError::Unavailable | MailboxError::Unreadable => "serverUnavailable",
            MailboxError::ReadOnly => "forbidden",
            MailboxError::Cannot(_) => "invalidArguments",
            // A folder was deleted or unshared during the call. A repeated call no longer sees it.
            MailboxError::NonExistent => "serverUnavailable",
            MailboxError::AlreadyExists | MailboxError::OverQuota => "serverFail",
        };
        Self::new(kind).describe(error.to_string())
    }
}

impl From<Exhausted> for MethodError {
    fn from(error: Exhausted) -> Self {
        Self::unavailable().describe(error.to_string())
    }
}

/// Fails the creation, update or destruction of one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct SetError {
    /// The RFC's name, such as `mailboxHasChild`.
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) description: Option<String>,
    /// Members that this kind of error defines.
    #[serde(flatten)]
    pub(crate) extra: Map<String, Value>,
}

impl SetError {
    pub(crate) fn new(kind: &'static str) -> Self {
        Self { kind, description: None, extra: Map::new() }
    }

    /// Adds a text that the client may show.
    #[must_use]
    pub(crate) fn describe(self, description: impl Into<String>) -> Self {
        Self { description: Some(description.into()), ..self }
    }

    /// Adds a member, such as `existingId`.
    #[must_use]
    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.extra.insert(name.to_owned(), value.into());
        self
    }

    pub(crate) fn not_found() -> Self {
        Self::new("notFound")
    }

    pub(crate) fn forbidden(description: impl Into<String>) -> Self {
        Self::new("forbidden").describe(description)
    }

    /// `invalidProperties`, naming one property.
    pub(crate) fn invalid(property: &str, description: impl Into<String>) -> Self {
        Self::new("invalidProperties").describe(description).with("properties", vec![property])
    }
}

/// Collects the errors of one object, so that `invalidProperties` names every property (RFC 8620 5.3).
#[derive(Default)]
pub(crate) struct Validation(Vec<SetError>);

impl Validation {
    /// The value, or a default that is not used because [`Validation::finish`] fails.
    pub(crate) fn check<T: Default>(&mut self, result: Result<T, SetError>) -> T {
        result.map_err(|error| self.0.push(error)).unwrap_or_default()
    }

    pub(crate) fn require(&mut self, is_valid: bool, property: &str, description: &str) {
        if !is_valid {
            self.0.push(SetError::invalid(property, description));
        }
    }

    /// Refuses all other properties.
    pub(crate) fn only(&mut self, known: &[&str], object: &Map<String, Value>) {
        for name in object.keys() {
            self.require(known.contains(&name.as_str()), name, &format!("{name} cannot be set"));
        }
    }

    /// Fails with the first error, and its description.
    pub(crate) fn finish(self) -> Result<(), SetError> {
        let Some(first) = self.0.first().cloned() else { return Ok(()) };
        let named = self.0.iter().filter_map(|error| error.extra.get("properties")?.as_array()).flatten();
        let names: BTreeSet<&str> = named.filter_map(Value::as_str).collect();
        Err(if first.kind == "invalidProperties" { first.with("properties", json!(names)) } else { first })
    }
}

/// A temporary failure becomes `serverUnavailable` for that object, so that the response still reports the objects that
/// were changed before it.
impl From<MailboxError> for SetError {
    fn from(error: MailboxError) -> Self {
        let kind = match error {
            MailboxError::NonExistent => "notFound",
            MailboxError::AlreadyExists => "alreadyExists",
            MailboxError::OverQuota => "overQuota",
            MailboxError::ReadOnly => "forbidden",
            MailboxError::Cannot(_) => "invalidProperties",
            MailboxError::Unavailable | MailboxError::Unreadable => "serverUnavailable",
        };
        Self::new(kind).describe(error.to_string())
    }
}

impl From<MethodError> for SetError {
    fn from(error: MethodError) -> Self {
        Self { kind: error.kind, description: error.description, extra: Map::new() }
    }
}

impl From<Exhausted> for SetError {
    fn from(error: Exhausted) -> Self {
        MethodError::from(error).into()
    }
}

/// Fails an HTTP request, with problem details (RFC 7807).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    status: StatusCode,
    /// The end of a `urn:ietf:params:jmap:error:` type.
    kind: Option<&'static str>,
    limit: Option<&'static str>,
    detail: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, kind: None, limit: None, detail: detail.into() }
    }

    /// One of the errors of RFC 8620 3.6.1, such as `notJSON`.
    pub(crate) fn request(kind: &'static str, detail: impl Into<String>) -> Self {
        Self { kind: Some(kind), ..Self::new(StatusCode::BAD_REQUEST, detail) }
    }

    /// The request exceeds the limit that has this name in the session object.
    pub(crate) fn limit(status: StatusCode, limit: &'static str, maximum: usize) -> Self {
        let detail = format!("the request exceeds {limit}, which is {maximum}");
        Self { status, kind: Some("limit"), limit: Some(limit), detail }
    }

    /// Replaces the text.
    #[must_use]
    pub(crate) fn describe(self, detail: impl Into<String>) -> Self {
        Self { detail: detail.into(), ..self }
    }

    pub(crate) fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "not found")
    }

    pub(crate) fn unavailable() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "temporarily unavailable, try again later")
    }
}

impl From<MailboxError> for Problem {
    fn from(error: MailboxError) -> Self {
        match error {
            MailboxError::NonExistent => Self::not_found(),
            MailboxError::ReadOnly => Self::new(StatusCode::FORBIDDEN, error.to_string()),
            MailboxError::OverQuota => Self::new(StatusCode::INSUFFICIENT_STORAGE, error.to_string()),
            MailboxError::Unavailable | MailboxError::Unreadable => Self::unavailable(),
            MailboxError::AlreadyExists | MailboxError::Cannot(_) => {
                Self::new(StatusCode::BAD_REQUEST, error.to_string())
            }
        }
    }
}

impl From<MethodError> for Problem {
    fn from(error: MethodError) -> Self {
        let status = match error.kind {
            "accountNotFound" => return Self::not_found(),
            "serverUnavailable" => return Self::unavailable(),
            "serverFail" => StatusCode::INTERNAL_SERVER_ERROR,
            "forbidden" | "accountReadOnly" => StatusCode::FORBIDDEN,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.description.unwrap_or_else(|| error.kind.to_owned()))
    }
}

impl From<Exhausted> for Problem {
    fn from(error: Exhausted) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let kind = match self.kind {
            Some(kind) => format!("urn:ietf:params:jmap:error:{kind}"),
            None => "about:blank".to_owned(),
        };
        let mut body = json!({"type": kind, "status": self.status.as_u16(), "detail": self.detail});
        if let Some(limit) = self.limit {
            body["limit"] = limit.into();
        }
        let headers = [
            (header::CONTENT_TYPE, "application/problem+json"),
            (header::CACHE_CONTROL, "no-store"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let mut response = (self.status, headers, body.to_string()).into_response();
        if matches!(self.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            response.headers_mut().insert(header::RETRY_AFTER, header::HeaderValue::from_static(RETRY_AFTER));
        }
        response
    }
}
