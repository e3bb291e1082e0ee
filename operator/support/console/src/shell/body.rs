//! Reading request bodies within limits of size, time and total memory.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, Bytes},
    extract::{FromRequest, Multipart, Request},
    http::{StatusCode, header, request::Parts},
};
use futures::StreamExt;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{
    error::PageError,
    route::{Access, Rule},
};

const MAX_FORM: usize = 256 << 10;
/// Alertmanager sends all alerts of a group in one request.
const MAX_WEBHOOK: usize = 1 << 20;
const MAX_UPLOAD: usize = 25 << 20;
const FORM_TIMEOUT: Duration = Duration::from_secs(20);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(180);

/// Bytes of large bodies in memory. Visitors have their own budget, so that they cannot use up that of staff.
pub(super) struct Budget {
    staff: Arc<Semaphore>,
    visitors: Arc<Semaphore>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { staff: Arc::new(Semaphore::new(MAX_UPLOAD)), visitors: Arc::new(Semaphore::new(MAX_UPLOAD)) }
    }
}

impl Budget {
    /// Reads the whole body. The permit must be held as long as the bytes are.
    pub(super) async fn read(
        &self,
        rule: &Rule,
        parts: &Parts,
        body: Body,
    ) -> Result<(Bytes, Option<OwnedSemaphorePermit>), PageError> {
        let (limit, allowed_time) = match rule {
            Rule { upload: true, .. } => (MAX_UPLOAD, UPLOAD_TIMEOUT),
            Rule { access: Access::Token, .. } => (MAX_WEBHOOK, FORM_TIMEOUT),
            _ => (MAX_FORM, FORM_TIMEOUT),
        };
        let announced =
            parts.headers.get(header::CONTENT_LENGTH).and_then(|v| v.to_str().ok()?.parse::<usize>().ok());
        let size = announced.unwrap_or(limit);
        let reading = async {
            if size > limit {
                return Err(discard(body, limit).await);
            }
            let budget = if rule.access.role().is_some() { &self.staff } else { &self.visitors };
            let permit = match u32::try_from(size) {
                Ok(bytes) if size > MAX_FORM => Arc::clone(budget).acquire_many_owned(bytes).await.ok(),
                _ => None,
            };
            let (mut bytes, mut stream) =
                (Vec::with_capacity(announced.unwrap_or(0)), body.into_data_stream());
            while let Some(chunk) = stream.next().await {
                let chunk = chunk.map_err(|_| PageError::invalid("The form did not arrive completely."))?;
                if bytes.len() + chunk.len() > limit {
                    return Err(too_large(limit));
                }
                bytes.extend_from_slice(&chunk);
            }
            Ok((Bytes::from(bytes), permit))
        };
        timeout(allowed_time, reading).await.unwrap_or_else(|_| {
            Err(PageError::new(
                StatusCode::REQUEST_TIMEOUT,
                "Sending the form took too long. Go back and try again.",
            ))
        })
    }
}

/// Browsers show a connection error instead of the response unless their upload was read.
async fn discard(body: Body, limit: usize) -> PageError {
    let (mut stream, mut read) = (body.into_data_stream(), 0);
    while read < 4 * MAX_UPLOAD
        && let Some(Ok(chunk)) = stream.next().await
    {
        read += chunk.len();
    }
    too_large(limit)
}

fn too_large(limit: usize) -> PageError {
    let limit = quorumail_desk::units::bytes(limit as u64);
    PageError::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        format!(
            "A form can hold at most {limit}. Go back, shorten the text or choose smaller files, and send it again."
        ),
    )
}

/// The fields that [`Page::csrf_field`](super::page::Page::csrf_field) adds to a form.
#[derive(Default)]
pub(super) struct HiddenFields {
    pub(super) csrf: Option<String>,
    pub(super) desk: Option<String>,
}

impl HiddenFields {
    /// Finds them in a URL-encoded or multipart body.
    pub(super) async fn of(parts: &Parts, body: &Bytes) -> Self {
        let mut fields = Self::default();
        let request = Request::from_parts(parts.clone(), Body::from(body.clone()));
        if let Ok(mut multipart) = Multipart::from_request(request, &()).await {
            while let Ok(Some(field)) = multipart.next_field().await {
                if let Some(slot) = field.name().and_then(|name| fields.slot(name)) {
                    *slot = field.text().await.ok();
                }
            }
        } else {
            for (name, value) in url::form_urlencoded::parse(body) {
                if let Some(slot) = fields.slot(&name) {
                    *slot = Some(value.into_owned());
                }
            }
        }
        fields
    }

    fn slot(&mut self, name: &str) -> Option<&mut Option<String>> {
        match name {
            "csrf" => Some(&mut self.csrf),
            "desk" => Some(&mut self.desk),
            _ => None,
        }
    }
}
