//! Restores who added the members of a list, and the senders that its owners have allowed or banned.

use std::collections::BTreeMap;

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::MailingListEntry;
use quorumail_store::{Directory, ListRecord, MailboxId, RecordQuery, Store, StoreError, mailbox_data};

use super::{RestoreError, Tally, joined, retry::with_retries};

/// `before` is the state at the cut of a salvage, which brings over only the changes since. Call it before the members
/// are restored, so that none is without its entry.
pub(super) async fn restore(
    client: &AdminClient,
    (directory, store): (&Directory, &Store),
    before: Option<&Store>,
    list: &ListRecord,
    tally: &Tally<'_>,
) -> Result<(), RestoreError> {
    let (directory, store, before, record) =
        (directory.clone(), store.clone(), before.cloned(), list.clone());
    let both = move || -> Result<_, StoreError> {
        let before = before.map(|before| read(&directory, &before, &record)).transpose()?;
        Ok((before.unwrap_or_default(), read(&directory, &store, &record)?))
    };
    let (before, after) = joined(tokio::task::spawn_blocking(both).await)?;
    let only_in = |one: &BTreeMap<String, MailingListEntry>,
                   other: &BTreeMap<String, MailingListEntry>|
     -> Vec<MailingListEntry> {
        one.iter()
            .filter(|(key, entry)| other.get(*key) != Some(*entry))
            .map(|(_, entry)| entry.clone())
            .collect()
    };
    let (mut removed, added) = (only_in(&before, &after), only_in(&after, &before));
    // The salvage of the members removes theirs.
    removed.retain(|entry| entry.kind().is_sender());
    let address = list.address.to_string();
    let sent = match with_retries(&address, || client.remove_list_entries(&address, &removed)).await {
        Ok(_) => with_retries(&address, || client.restore_list_entries(&address, &added)).await,
        Err(error) => Err(error),
    };
    match sent {
        Err(AdminError::Refused { message, .. }) => {
            tally.problem(format!("members' origins and senders of mailing list {address}: {message}"));
            Ok(())
        }
        result => Ok(result?),
    }
}

/// The entries by key, with accounts under the addresses that they have in `directory`. Blocks.
fn read(
    directory: &Directory,
    store: &Store,
    list: &ListRecord,
) -> Result<BTreeMap<String, MailingListEntry>, StoreError> {
    let (space, mut entries, mut after) = (mailbox_data::space(list.id.archive()), BTreeMap::new(), None);
    let mut more = store.export(list.partition.0)?.is_some();
    while more {
        let query = RecordQuery::Scan {
            prefix: MailingListEntry::PREFIX.to_owned(),
            after,
            limit: u32::MAX,
            reverse: false,
        };
        let page = store.read_records(list.partition.0, &space, &query)?;
        (after, more) = (page.records.last().map(|record| record.key.clone()), page.more);
        for record in page.records {
            let Some(mut entry) = MailingListEntry::from_stored(&record.value) else { continue };
            // It is about a former holder of the address. A version is the time of its commit, in microseconds.
            let vacated =
                entry.address.parse().ok().and_then(|address| directory.vacated_at(&list.address, &address));
            if vacated.is_some_and(|at| (record.version / 1000).cast_signed() <= at.0) {
                continue;
            }
            match entry.by_account.map(|id| directory.mailbox(MailboxId(id))) {
                Some(Some(account)) => entry.by = account.address.key(),
                Some(None) => entry.by_is_deleted = true,
                None => {}
            }
            entries.insert(record.key, entry);
        }
    }
    Ok(entries)
}
