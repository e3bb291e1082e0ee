//! HTTP to an object store that gives up when nothing moves, and not when it takes long: where several mailnodes share a line
//! of 1 Mbit/s, a part of an object is on its way for many minutes.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{Response, StatusCode, body::Frame};
use object_store::{
    ClientOptions, PutPayload,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
        HttpService,
    },
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::objects::told;

/// Handed to a connection at a time: when it asks for the next, it has got rid of the one before.
const PIECE_BYTES: usize = 64 << 10;
/// How rustls begins to say why it does not trust the other side.
const BAD_CERTIFICATE: &str = "invalid peer certificate";
/// Names the region of a bucket in the answer to those who look for it in another.
const REGION_HEADER: &str = "x-amz-bucket-region";

/// When something was sent or received last.
#[derive(Debug, Clone)]
pub(crate) struct Moved(Arc<Mutex<Instant>>);

impl Moved {
    pub(crate) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(crate) fn at(&self) -> Instant {
        *self.0.lock()
    }

    fn mark(&self) {
        *self.0.lock() = Instant::now();
    }
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransportError {
    #[error("nothing was sent or received for {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("the bucket is in region {0}")]
    OtherRegion(String),
    #[error("{0}")]
    Untrusted(String),
    #[error("the object store does not implement this request (HTTP 501)")]
    NotImplemented,
}

impl From<TransportError> for HttpError {
    fn from(error: TransportError) -> Self {
        let kind = match error {
            TransportError::Stalled(_) => HttpErrorKind::Timeout,
            TransportError::OtherRegion(_)
            | TransportError::Untrusted(_)
            | TransportError::NotImplemented => HttpErrorKind::Unknown,
        };
        Self::new(kind, error)
    }
}

/// Sends requests.
#[derive(Debug, Clone)]
pub(crate) struct Transport {
    pub(crate) client: reqwest::Client,
    /// For how long nothing may move.
    pub(crate) patience: Duration,
    /// Of all requests.
    pub(crate) moved: Moved,
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (own, all) = (Moved::now(), self.moved.clone());
        let request = request.map(|body| match body.as_bytes() {
            Some(bytes) => reqwest::Body::from(bytes.clone()),
            None => {
                let (own, all) = (own.clone(), all.clone());
                reqwest::Body::wrap(body.map_frame(move |frame| {
                    own.mark();
                    all.mark();
                    frame
                }))
            }
        });
        let answer = self.client.execute(request.try_into().map_err(classify)?);
        tokio::pin!(answer);
        let response: Response<reqwest::Body> = loop {
            let until = own.at() + self.patience;
            tokio::select! {
                answer = &mut answer => break answer.map_err(classify)?.into(),
                () = tokio::time::sleep_until(until) => {
                    if own.at() + self.patience <= Instant::now() {
                        return Err(TransportError::Stalled(self.patience).into());
                    }
                }
            }
        };
        all.mark();
        if response.status().is_redirection()
            && let Some(region) =
                response.headers().get(REGION_HEADER).and_then(|region| region.to_str().ok())
        {
            return Err(TransportError::OtherRegion(region.to_owned()).into());
        }
        // object_store would retry it like any server error.
        if response.status() == StatusCode::NOT_IMPLEMENTED {
            return Err(TransportError::NotImplemented.into());
        }
        let patience = self.patience;
        Ok(response.map(|body| HttpResponseBody::new(StreamBody::new(received(body, patience, all)))))
    }
}

fn received(
    body: reqwest::Body,
    patience: Duration,
    moved: Moved,
) -> impl Stream<Item = Result<Frame<Bytes>, HttpError>> {
    stream::try_unfold((body, moved), move |(mut body, moved)| async move {
        let Ok(frame) = timeout(patience, body.frame()).await else {
            return Err(TransportError::Stalled(patience).into());
        };
        moved.mark();
        Ok(frame.transpose().map_err(classify)?.map(|frame| (frame, (body, moved))))
    })
}

/// What is sent, in pieces.
pub(crate) fn payload(bytes: &Bytes) -> PutPayload {
    let piece = |start: usize| bytes.slice(start..bytes.len().min(start + PIECE_BYTES));
    (0..bytes.len()).step_by(PIECE_BYTES).map(piece).collect()
}

/// The kind decides whether a request is tried again: one that was cut off is when it does no harm.
fn classify(error: reqwest::Error) -> HttpError {
    let error = error.without_url();
    let text = told(&error);
    if text.contains(BAD_CERTIFICATE) {
        return TransportError::Untrusted(text).into();
    }
    let kind = if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else if error.is_builder() {
        HttpErrorKind::Unknown
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, error)
}
