//! Adapts requests to what an S3 store implements.
//!
//! Buckets with Object Lock require a checksum on every upload, and some other stores reject one. Requests use the full
//! protocol first, and the basic one once that has worked where the full one was rejected.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use object_store::aws::AmazonS3;

use crate::{
    objects::{causes, in_full},
    transport::TransportError,
};

/// Two clients for one bucket.
pub(crate) struct Bucket {
    /// Sends checksums, and deletes many objects with one request, which always has a checksum.
    pub(crate) full: Arc<AmazonS3>,
    basic: Arc<AmazonS3>,
    basic_uploads: AtomicBool,
    basic_deletes: AtomicBool,
}

/// Stores differ in their support of each.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Request {
    Upload,
    Delete,
}

impl Bucket {
    pub(crate) fn new(full: AmazonS3, basic: AmazonS3) -> Self {
        let (basic_uploads, basic_deletes) = Default::default();
        Self { full: Arc::new(full), basic: Arc::new(basic), basic_uploads, basic_deletes }
    }

    /// Calls `send` with the client that suits the store; twice if that is not known yet.
    pub(crate) async fn send<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        request: Request,
        send: impl Fn(Arc<AmazonS3>) -> F,
    ) -> object_store::Result<T> {
        let needs_basic = match request {
            Request::Upload => &self.basic_uploads,
            Request::Delete => &self.basic_deletes,
        };
        if needs_basic.load(Ordering::Relaxed) {
            return send(Arc::clone(&self.basic)).await;
        }
        let rejection = match send(Arc::clone(&self.full)).await {
            Err(error) if is_unsupported(&error) => error,
            result => return result,
        };
        match send(Arc::clone(&self.basic)).await {
            // The checksum was not the cause.
            Err(error) if is_unsupported(&error) => Err(rejection),
            Err(error) => Err(error),
            Ok(done) => {
                if !needs_basic.swap(true, Ordering::Relaxed) {
                    tracing::debug!(?request, "the object store rejects checksums; continuing without them");
                }
                Ok(done)
            }
        }
    }
}

/// Whether the store rejected the form of a request, so that repeating it is useless. Stores rarely say which header
/// they mean.
pub(crate) fn is_unsupported(error: &object_store::Error) -> bool {
    const UNSUPPORTED: [&str; 8] = [
        "invalidargument",
        "invalidrequest",
        "invalidpart",
        "malformedxml",
        "notimplemented",
        "supported",
        "checksum",
        "if-none-match",
    ];
    // The upload was corrupted in transit.
    const CORRUPTED: [&str; 2] = ["baddigest", "mismatch"];
    if causes(error).any(|cause| matches!(cause.downcast_ref(), Some(TransportError::NotImplemented))) {
        return true;
    }
    in_full(error).to_ascii_lowercase().split_once("400 bad request").is_some_and(|(_, reply)| {
        let has = |word: &&str| reply.contains(word);
        UNSUPPORTED.iter().any(has) && !CORRUPTED.iter().any(has)
    })
}
