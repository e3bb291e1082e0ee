//! Writes events and contacts into a calendar or an address book of the cluster.

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::{ImportItemsRequest, ItemChange, ItemCollection, ItemResult};
use quorumail_types::LastingLoss;
use quorumail_types::size::rounded_down;

/// The most items in one request. Both bounds are below those of `collections.proto`.
pub const BATCH_ITEMS: usize = 200;
const BATCH_BYTES: usize = 4 << 20;

/// Sends changes in as many requests as they need, and returns their results in order.
pub async fn send(
    admin: &AdminClient,
    mailbox: &str,
    collection: &ItemCollection,
    changes: &[ItemChange],
) -> Result<Vec<ItemResult>, AdminError> {
    let mut results = Vec::new();
    while let left @ [first, ..] = &changes[results.len()..] {
        let mut bytes = 0;
        let fits = |change: &&ItemChange| {
            bytes += change.content.len();
            bytes <= BATCH_BYTES
        };
        let changes: Vec<ItemChange> = left.iter().take(BATCH_ITEMS).take_while(fits).cloned().collect();
        if changes.is_empty() {
            results.push(ItemResult {
                problem: LastingLoss::ItemOverLimit.naming(rounded_down(first.content.len() as u64)),
                ..ItemResult::default()
            });
            continue;
        }
        let (count, request) = (
            results.len() + changes.len(),
            ImportItemsRequest { mailbox: mailbox.to_owned(), collection: Some(collection.clone()), changes },
        );
        results.extend(admin.import_items(request).await?.results);
        results.resize(
            count,
            ItemResult { problem: "the mailnode returned no result".to_owned(), ..ItemResult::default() },
        );
    }
    Ok(results)
}
