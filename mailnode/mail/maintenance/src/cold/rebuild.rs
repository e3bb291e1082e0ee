//! Indexes cold mail again that an earlier release has indexed, once an administrator has asked for it.

use std::sync::Arc;

use quorumail_replica::with_remote_bodies;
use quorumail_store::{FolderAddress, FolderId, IndexStep, MailboxId, Store};

use super::{Context, Failure, Warnings, indexing::COLD_PAUSES, throttle::Throttle};

pub(super) async fn run(context: Arc<Context>) {
    let mut warnings = Warnings::default();
    loop {
        context.tick().await;
        if context.groups.store.is_rebuilding_search() {
            warnings.check("rebuild the search index", pass(&context).await);
        }
    }
}

/// Ends the rebuild unless a folder had to be left out. One that fails does not hold up the others.
async fn pass(context: &Context) -> Result<(), Failure> {
    let (store, mut is_complete) = (&context.groups.store, Ok::<_, Failure>(true));
    let mut throttle = Throttle::new(store.subscribe());
    let mut from = FolderAddress { group: 0, mailbox: MailboxId(0), folder: FolderId(0) };
    while let Some(address) = context.store(move |store| store.next_indexed_folder(from)).await? {
        // Not looked up again, because the folder may have no segment between two steps.
        let end = loop {
            if !store.is_rebuilding_search() {
                return Ok(());
            }
            let step =
                with_remote_bodies(store, move |store: &Store| store.rebuild_search_index(address)).await;
            throttle.pause(COLD_PAUSES).await;
            if !matches!(step, Ok(IndexStep::Continue(_))) {
                break step;
            }
        };
        is_complete = is_complete.and_then(|so_far| Ok(end? == IndexStep::Done && so_far));
        from = FolderAddress { folder: FolderId(address.folder.0 + 1), ..address };
    }
    if is_complete? {
        context.store(|store| store.set_search_rebuild(false)).await?;
        tracing::info!("the search index has been rebuilt");
    }
    Ok(())
}
