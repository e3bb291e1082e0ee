//! A submitted form. A refused one is shown again with what was typed.

use std::collections::BTreeMap;

use askama::Template;
use axum::{
    extract::{Form, FromRequest, Multipart, Request},
    http::{StatusCode, header},
};
use quorumail_desk::{
    DeskError,
    tickets::{self, File},
};

use crate::{PageError, PageResult, refused};

/// The fields and files of a form in either encoding.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) values: BTreeMap<String, String>,
    pub(super) files: Vec<File>,
    /// Why the form was refused.
    pub(super) error: Option<String>,
    is_unavailable: bool,
}

impl<S: Send + Sync> FromRequest<S> for Fields {
    type Rejection = PageError;

    async fn from_request(request: Request, state: &S) -> Result<Self, PageError> {
        let content_type = request.headers().get(header::CONTENT_TYPE);
        if !content_type.is_some_and(|value| value.as_bytes().starts_with(b"multipart/")) {
            let form = Form::from_request(request, state).await;
            let Form(values) = form.map_err(|error| PageError::new(error.status(), error.body_text()))?;
            return Ok(Self { values, ..Self::default() });
        }
        let parts = Multipart::from_request(request, state).await;
        let mut parts = parts.map_err(|error| PageError::new(error.status(), error.body_text()))?;
        let mut fields = Self::default();
        while let Some(part) = parts.next_field().await? {
            match part.file_name().map(str::to_owned) {
                // A file input without a selection.
                Some(name) if name.is_empty() => {}
                Some(name) => fields.files.push(File { name, content: part.bytes().await?.into() }),
                None => {
                    _ = fields.values.insert(part.name().unwrap_or_default().to_owned(), part.text().await?)
                }
            }
        }
        Ok(fields)
    }
}

impl Fields {
    /// A form with initial values.
    pub(super) fn with(values: &[(&str, &str)]) -> Self {
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self { values, ..Self::default() }
    }

    /// The value of a field; empty if it is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    pub(super) fn is(&self, name: &str, value: impl ToString) -> bool {
        self.get(name) == value.to_string()
    }

    /// A refused form keeps its token, because a submission that timed out may have been applied.
    pub(super) fn token(&self) -> String {
        if self.has("token") { self.get("token").to_owned() } else { tickets::token() }
    }

    pub(super) fn minutes(&self) -> Result<u32, DeskError> {
        let invalid = |_| DeskError::Invalid("Enter the time spent as a whole number of minutes.".to_owned());
        if self.has("minutes") { self.get("minutes").trim().parse().map_err(invalid) } else { Ok(0) }
    }

    /// Shows the form again with the error, if correcting or repeating it can help.
    pub(super) fn refuse<T: Template>(self, error: DeskError, page: impl FnOnce(Self) -> T) -> PageResult {
        let fields = self.failed(error)?;
        let is_unavailable = fields.is_unavailable;
        let mut response = refused(page(fields))?;
        if is_unavailable {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        Ok(response)
    }

    fn failed(mut self, error: DeskError) -> Result<Self, DeskError> {
        self.error = Some(match error {
            DeskError::Invalid(message) => message,
            DeskError::NotFound(_) | DeskError::Forbidden(_) => return Err(error),
            DeskError::Conflict(_) | DeskError::Unavailable(_) | DeskError::Failed(_) => {
                // The details name internal hosts.
                tracing::warn!(%error, "failed to save a ticket form");
                self.is_unavailable = true;
                "This could not be saved right now. Your text is still here: please try again in a minute."
                    .to_owned()
            }
        });
        Ok(self)
    }
}
