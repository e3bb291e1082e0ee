//! Extractors for the requests of signed-in users.

use std::sync::Arc;

use axum::{
    Form,
    body::{Body, Bytes},
    extract::{FromRequest, FromRequestParts, Request},
    http::{HeaderMap, StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use quorumail_access::{data::MailboxData, mailbox::Mailbox};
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
pub(crate) struct Submitted<T>(pub(crate) Visit, pub(crate) T);

impl<T: DeserializeOwned> FromRequest<Arc<Portal>> for Submitted<T> {
    type Rejection = Response;

    async fn from_request(request: Request, portal: &Arc<Portal>) -> Result<Self, Response> {
        let refuse = |status: StatusCode, text: &str| PageError::new(status, text).into_response();
        let unreadable = |status: StatusCode| match status {
            StatusCode::PAYLOAD_TOO_LARGE => {
                refuse(status, "The form is too large. Go back and shorten the text.")
            }
            _ => refuse(status, "The form could not be read. Go back, reload the page and try again."),
        };
        let (mut parts, body) = request.into_parts();
        let visit = Visit::from_request_parts(&mut parts, portal).await?;
        let bytes = Bytes::from_request(Request::from_parts(parts.clone(), body), portal).await;
        let bytes = bytes.map_err(|rejection| unreadable(rejection.status()))?;
        if !field(&bytes, "csrf").is_some_and(|token| visit.user.check_csrf(&token)) {
            let text = "The form has expired. Nothing was changed. Go back, reload the page and try again.";
            return Err(refuse(StatusCode::FORBIDDEN, text));
        }
        let form = Form::<T>::from_request(Request::from_parts(parts, Body::from(bytes)), portal).await;
        let Form(form) = form.map_err(|rejection| unreadable(rejection.status()))?;
        Ok(Self(visit, form))
    }
}
