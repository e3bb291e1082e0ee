//! Runs reads of the store that may need bodies from the base backup. ADR 43.

use std::sync::Arc;

use quorumail_consensus::offload;
use quorumail_store::{FetchedBodies, Store, StoreError};

/// Fetches for one call. One is usual; a reader may first ask for a header and then for the whole message.
const MAX_FETCHES: usize = 4;

/// Runs `work` on a blocking thread, and again after each remote miss, with the missed bodies. No lock or thread is
/// held during a fetch. `work` must use the store that it is given, for one query or one step.
///
/// # Errors
/// Those of `work`, and a [`StoreError::remote_miss`] if the bodies cannot be fetched now.
pub async fn with_remote_bodies<T: Send + 'static>(
    store: &Store,
    work: impl Fn(&Store) -> Result<T, StoreError> + Send + Sync + 'static,
) -> Result<T, StoreError> {
    let (work, mut fetched, mut fetches) = (Arc::new(work), FetchedBodies::default(), 0);
    loop {
        let (handle, work) = (store.clone(), Arc::clone(&work));
        let attempt = offload(move || handle.attempt(fetched, &*work)).await;
        let (result, wanted) = attempt.map_err(StoreError::remote_miss)?;
        let Some(wanted) = wanted.filter(|_| fetches < MAX_FETCHES) else { return result };
        fetched = store.fetch(wanted).await?;
        fetches += 1;
    }
}
