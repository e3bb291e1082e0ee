//! The bodies of requests and responses, within the node's memory budget.

use std::sync::Arc;

use axum::{
    body::Body,
    http::{HeaderMap, header},
};
use bytes::Bytes;
use futures::StreamExt as _;
use quorumail_memory::{Budget, Incoming};

/// `content` that keeps `guard`, such as a reservation, until its last byte has been sent.
pub fn guarded<C, G>(content: C, guard: G) -> Bytes
where
    C: AsRef<[u8]> + Send + 'static,
    G: Send + 'static,
{
    struct Guarded<C, G> {
        content: C,
        _guard: G,
    }
    impl<C: AsRef<[u8]>, G> AsRef<[u8]> for Guarded<C, G> {
        fn as_ref(&self) -> &[u8] {
            self.content.as_ref()
        }
    }
    Bytes::from_owner(Guarded { content, _guard: guard })
}

/// Receives a request body of at most `maximum` bytes into memory or the spool. `None` beyond that, and without
/// reading anything if the length is declared.
pub async fn receive(
    memory: &Arc<Budget>,
    headers: &HeaderMap,
    body: Body,
    maximum: usize,
) -> Result<Option<Incoming>, axum::Error> {
    let declared =
        headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    if declared.is_some_and(|length| length > maximum as u64) {
        return Ok(None);
    }
    let (mut incoming, mut pieces) = (Incoming::new(Arc::clone(memory)), body.into_data_stream());
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        if incoming.len() + piece.len() > maximum {
            return Ok(None);
        }
        incoming.extend(&piece);
        incoming.spill().await;
    }
    Ok(Some(incoming))
}
