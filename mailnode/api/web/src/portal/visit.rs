//! Extractors for the requests of signed-in users.

use std::sync::Arc;

use axum::{
    Form,
    body::{Body, Bytes},
    extract::{FromRequest, FromRequestParts, Multipart, Request},
    http::{HeaderMap, HeaderValue, StatusCode, header::CONTENT_TYPE, request::Parts},
    response::{IntoResponse, Response},
};
use encoding_rs::{UTF_8, WINDOWS_1252};
use quorumail_access::{data::MailboxData, mailbox::Mailbox};
use quorumail_message::percent;
use quorumail_pages::form::field;
use quorumail_session::User;
use serde::de::DeserializeOwned;

use super::{Layout, PageError, Portal, flash};

/// A request of a signed-in user. Others are redirected to the sign-in page.
pub(crate) struct Visit {
    pub(crate) portal: Arc<Portal>,
    pub(crate) user: User,
    notice: Option<String>,
}

impl Visit {
    /// The frame of a page; see [`Layout::section`].
    pub(crate) fn layout(&self, title: &str, section: &'static str) -> Layout {
        Layout {
            notice: self.notice.clone(),
            ..Layout::new(title, section, Some(&self.user), &HeaderMap::new())
        }
    }

    /// The user's mailbox.
    pub(crate) async fn mailbox(&self) -> Result<Mailbox, PageError> {
        Ok(self.portal.mailboxes.open(&self.user.account).await?)
    }

    /// The key-value data of the user's mailbox.
    pub(crate) fn data(&self) -> MailboxData {
        MailboxData::new(Arc::clone(&self.portal.groups), &self.user.account)
    }
}

impl FromRequestParts<Arc<Portal>> for Visit {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, portal: &Arc<Portal>) -> Result<Self, Response> {
        let user = portal.gate.browser(parts).await.map_err(IntoResponse::into_response)?;
        crate::locale::adopt(&portal.groups, &user).await;
        Ok(Self { portal: Arc::clone(portal), user, notice: flash::COOKIE.notice(&parts.headers) })
    }
}

/// A form that a signed-in user posted, with the session's token in its field `csrf`. `T` need not have that field.
/// The value of a file field is the text of its file.
pub(crate) struct Submitted<T>(pub(crate) Visit, pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Arc<Portal>> for Submitted<T> {
    type Rejection = Response;

    async fn from_request(request: Request, portal: &Arc<Portal>) -> Result<Self, Response> {
        let refuse = |status: StatusCode, text: &str| PageError::new(status, text).into_response();
        let unreadable = |status: StatusCode| match status {
            StatusCode::PAYLOAD_TOO_LARGE => {
                refuse(status, "The form is too large. Go back and shorten the text.")
            }
            StatusCode::UNSUPPORTED_MEDIA_TYPE => {
                refuse(status, "The file is not text. Save it as CSV, and try again.")
            }
            _ => refuse(status, "The form could not be read. Go back, reload the page and try again."),
        };
        let (mut parts, body) = request.into_parts();
        let visit = Visit::from_request_parts(&mut parts, portal).await?;
        let request = Request::from_parts(parts.clone(), body);
        let bytes = if parts
            .headers
            .get(CONTENT_TYPE)
            .is_some_and(|value| value.as_bytes().starts_with(b"multipart/"))
        {
            parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
            url_encoded(request).await
        } else {
            Bytes::from_request(request, portal).await.map_err(|rejection| rejection.status())
        };
        let bytes = bytes.map_err(unreadable)?;
        if !field(&bytes, "csrf").is_some_and(|token| visit.user.check_csrf(&token)) {
            let text = "The form has expired. Nothing was changed. Go back, reload the page and try again.";
            return Err(refuse(StatusCode::FORBIDDEN, text));
        }
        let form = Form::<T>::from_request(Request::from_parts(parts, Body::from(bytes)), portal).await;
        let Form(form) = form.map_err(|rejection| unreadable(rejection.status()))?;
        Ok(Self(visit, form))
    }
}

/// The fields of a multipart form (RFC 7578), as those of a form without files.
async fn url_encoded(request: Request) -> Result<Bytes, StatusCode> {
    let mut parts = Multipart::from_request(request, &()).await.map_err(|rejection| rejection.status())?;
    let mut pairs = Vec::new();
    while let Some(part) = parts.next_field().await.map_err(|error| error.status())? {
        let name = percent::encode(part.name().unwrap_or_default());
        let content = part.bytes().await.map_err(|error| error.status())?;
        // As spreadsheets save it. A byte order mark overrides the guess.
        let (text, ..) = if str::from_utf8(&content).is_ok() { UTF_8 } else { WINDOWS_1252 }.decode(&content);
        if text.contains('\0') {
            return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE);
        }
        pairs.push(format!("{name}={}", percent::encode(&text)));
    }
    Ok(pairs.join("&").into())
}
