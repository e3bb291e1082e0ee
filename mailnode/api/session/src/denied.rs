//! The responses to requests without a user.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
};
use quorumail_access::auth::Failure;

use crate::login_url;

const BASIC: &str = "Basic realm=\"Quorumail\", charset=\"UTF-8\"";
const BEARER: &str = "Bearer realm=\"Quorumail\"";

/// Why a request has no user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denied {
    /// 401: the credentials are missing or not accepted.
    Unauthenticated {
        /// Whether to offer Basic authentication, for which browsers open a dialog.
        offer_basic: bool,
    },
    /// A page needs a session: redirects to the sign-in page.
    SignIn {
        /// The path to return to.
        next: String,
    },
    /// 403: the mailbox may not sign in, or a request with the cookie may have come from another site.
    Forbidden,
    /// 429: too many logins have failed.
    Throttled,
    /// 503: the directory is unavailable, or the cluster is below format level 3.
    Unavailable,
}

impl Denied {
    /// The response to a failed login, with `refused` for wrong credentials.
    pub(crate) fn of(failure: Failure, refused: Self) -> Self {
        match failure {
            Failure::Denied => refused,
            Failure::Throttled => Self::Throttled,
            Failure::Unavailable => Self::Unavailable,
        }
    }
}

impl IntoResponse for Denied {
    fn into_response(self) -> Response {
        let (status, text) = match &self {
            Self::SignIn { next } => {
                return ([(header::CACHE_CONTROL, "no-store")], Redirect::to(&login_url(next)))
                    .into_response();
            }
            Self::Unauthenticated { .. } => (
                StatusCode::UNAUTHORIZED,
                "Log in with your mail address and password. With two-step verification, use an app password.\n",
            ),
            Self::Forbidden => (StatusCode::FORBIDDEN, "This request is not allowed.\n"),
            Self::Throttled => (
                StatusCode::TOO_MANY_REQUESTS,
                "There were too many failed logins. Try again in a few minutes.\n",
            ),
            Self::Unavailable => (
                StatusCode::SERVICE_UNAVAILABLE,
                "The mail service is temporarily unavailable. Try again in a few minutes.\n",
            ),
        };
        let mut response = (status, [(header::CACHE_CONTROL, "no-store")], text).into_response();
        let fields: &[_] = match self {
            Self::Unauthenticated { offer_basic: true } => &[BASIC, BEARER],
            Self::Unauthenticated { offer_basic: false } => &[BEARER],
            _ => &[],
        };
        for challenge in fields.iter().copied() {
            response.headers_mut().append(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("10"));
        }
        response
    }
}
