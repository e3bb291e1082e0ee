//! Signatures of earlier releases.

use bytes::Bytes;
use quorumail_message::MailParameters;
use quorumail_store::{Directory, QueueEntry, QueueOrigin};

use crate::{AcceptRequest, Accepted, Envelope, Pipeline, Rejection};

/// The text of the [`hold_cause`](crate::queue::hold_cause).
pub fn hold_reason(directory: &Directory, entry: &QueueEntry, origin: &QueueOrigin) -> Option<String> {
    crate::queue::hold_cause(directory, entry, origin).map(|cause| cause.to_string())
}

impl Pipeline {
    /// [`Pipeline::accept_request`] for a message without parameters.
    pub async fn accept(&self, envelope: Envelope, body: Bytes) -> Result<Accepted, Rejection> {
        self.accept_with(envelope, MailParameters::default(), body).await
    }

    /// [`Pipeline::accept_request`] with the arguments of [`AcceptRequest::new`].
    pub async fn accept_with(
        &self,
        envelope: Envelope,
        parameters: MailParameters,
        body: Bytes,
    ) -> Result<Accepted, Rejection> {
        self.accept_request(AcceptRequest::new(envelope, parameters, body)).await
    }
}
