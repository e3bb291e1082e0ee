//! Brings over the key-value data that a mailbox gained after the cut, and edits of its events and contacts. Any other
//! change is reported. Nothing that the successor's user has written is overwritten.

use std::collections::BTreeMap;

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::{
    ImportItemsRequest, ItemChange, ItemCollection, RestoreMailboxDataRequest, RestoredRecord,
};
use quorumail_store::{
    FolderId,
    mailbox_data::{
        self as keys, ACTIVE_SCRIPT_KEY, AUTO_REPLY_ENABLED_KEY, AUTO_REPLY_KEY, COLLECTION_PREFIX,
        INVITATION_OUTBOX_PREFIX, ITEM_PREFIX, SCRIPT_PREFIX, STATE_PREFIX,
    },
};

use super::{history::Change, left_behind::Remainder};
use crate::restore::{Tally, retry::with_retries, sort_order::AccountMap};

/// Holds the ETag of an event or a contact.
const ENTRY_PREFIX: &str = "state/dav/entry/";

/// The name under which the change of a key is reported. `None` if the successor has no use for it.
fn kind(change: &Change) -> Option<&'static str> {
    if change.key.starts_with(INVITATION_OUTBOX_PREFIX) {
        return change.is_creation().then_some("unsent invitations");
    }
    kind_of_key(&change.key)
}

pub(super) fn kind_of_key(key: &str) -> Option<&'static str> {
    const KINDS: [(&str, Option<&str>); 14] = [
        (STATE_PREFIX, None),
        ("account/welcomed", None),
        // Caches of what the mailbox's messages contain.
        ("jmap/contacts", None),
        ("senders/", None),
        ("dav/item/calendars/inbox/", None),
        ("dav/item/calendars/", Some("events")),
        ("dav/item/contacts/", Some("contacts")),
        (COLLECTION_PREFIX, Some("calendars or address books")),
        ("sieve/", Some("Sieve scripts")),
        ("autoreply/", Some("out-of-office reply")),
        ("metadata/", Some("annotations")),
        ("folder/", Some("annotations")),
        ("subscription/", Some("subscriptions")),
        ("migration/", Some("migration progress")),
    ];
    let found = KINDS.iter().find(|(prefix, _)| key.starts_with(prefix));
    found.map_or(Some("other settings"), |(_, kind)| *kind)
}

/// The name that a user knows a record by.
fn name(key: &str) -> &str {
    match key.strip_prefix(ITEM_PREFIX).and_then(|item| item.rsplit_once('/')) {
        Some((path, _part)) => path,
        None => key.strip_prefix(SCRIPT_PREFIX).unwrap_or(key),
    }
}

/// The key of the record that this one switches on.
fn switched(change: &Change) -> Option<String> {
    match change.key.as_str() {
        ACTIVE_SCRIPT_KEY => {
            Some(format!("{SCRIPT_PREFIX}{}", String::from_utf8_lossy(change.after.as_ref()?)))
        }
        AUTO_REPLY_ENABLED_KEY => Some(AUTO_REPLY_KEY.to_owned()),
        _ => None,
    }
}

/// Whether there is anything to bring over or to report.
pub(super) fn matters(changes: &[Change]) -> bool {
    changes.iter().any(|change| kind(change).is_some())
}

/// Reports all changes of a mailbox that the successor lacks.
pub(super) fn leave(address: &str, changes: &[Change], remainder: &Remainder) {
    for change in changes.iter().filter(|change| change.after.is_some()) {
        if let Some(kind) = kind(change) {
            remainder.add(address, kind, 1, name(&change.key));
        }
    }
}

/// One mailbox of the successor.
pub(super) struct Target<'a, 'p> {
    pub(super) admin: &'a AdminClient,
    pub(super) address: &'a str,
    /// The current names of the old cluster's folders.
    pub(super) folders: BTreeMap<FolderId, String>,
    pub(super) accounts: &'a AccountMap,
    /// The UID of the old cluster.
    pub(super) source: &'a str,
    pub(super) remainder: &'a Remainder,
    pub(super) tally: &'a Tally<'p>,
}

impl Target<'_, '_> {
    /// `changes` are in the order of their keys, so calendars precede their events.
    pub(super) async fn salvage(&self, changes: &[Change]) -> Result<(), AdminError> {
        let find = |key: &str| {
            changes.binary_search_by(|change| change.key.as_str().cmp(key)).ok().map(|at| &changes[at])
        };
        let mut ordered: Vec<&Change> = changes.iter().collect();
        ordered.sort_by_key(|change| switched(change).is_some());
        let (mut highest, mut failed) = (0, Vec::new());
        for change in ordered {
            let Some(kind) = kind(change) else { continue };
            let is_usable =
                |key: String| find(&key).is_some_and(Change::is_creation) && !failed.contains(&key);
            let is_there = if change.after.is_none() || change.key.starts_with(STATE_PREFIX) {
                Ok(false)
            } else if !change.is_creation() {
                self.edit(change, find(&format!("{ENTRY_PREFIX}{}", name(&change.key)))).await
            } else if switched(change).is_none_or(is_usable) {
                let is_there = self.add(change).await;
                highest = highest.max(change.version);
                failed.extend((!matches!(is_there, Ok(true))).then(|| change.key.clone()));
                is_there
            } else {
                Ok(false)
            };
            match is_there {
                Ok(true) => continue,
                Ok(false) => {}
                Err(AdminError::Refused { message, .. }) => {
                    self.tally.problem(format!("{}: {}: {message}", self.address, name(&change.key)));
                }
                Err(error) => return Err(error),
            }
            let kind = if change.after.is_none() { format!("deleted {kind}") } else { kind.to_owned() };
            self.remainder.add(self.address, &kind, 1, name(&change.key));
        }
        // From now on a repetition skips these records, so that what the user deletes stays deleted.
        if highest > 0 && failed.is_empty() {
            let done = RestoreMailboxDataRequest { complete_through: Some(highest), ..self.request() };
            with_retries(self.address, || self.admin.restore_mailbox_data(&done)).await?;
        }
        Ok(())
    }

    fn request(&self) -> RestoreMailboxDataRequest {
        // A restore from the same cluster has a marker of its own.
        let source = format!("salvage/{}", self.source);
        RestoreMailboxDataRequest { address: self.address.to_owned(), source, ..Default::default() }
    }

    /// Adds a record unless the mailbox has another one under its key. One per request, so that a conflict has a name.
    async fn add(&self, change: &Change) -> Result<bool, AdminError> {
        let (folder, key) = match keys::split_folder_key(&change.key) {
            Some((folder, rest)) => match self.folders.get(&folder) {
                Some(name) => (name.clone(), rest),
                None => return Ok(false),
            },
            None => (String::new(), change.key.as_str()),
        };
        let value = self.accounts.translate(key, change.after.clone().unwrap_or_default()).into();
        let record =
            RestoredRecord { folder, key: key.to_owned(), value, version: change.version, activate: false };
        let request = RestoreMailboxDataRequest { records: vec![record], ..self.request() };
        let response = with_retries(self.address, || self.admin.restore_mailbox_data(&request)).await?;
        self.tally.add(|restored| restored.settings += u64::from(response.added));
        Ok(response.kept == 0 && response.missing_folders.is_empty())
    }

    /// Replaces an event or a contact that is still as it was at the cut. `entry` is the change of its ETag.
    async fn edit(&self, change: &Change, entry: Option<&Change>) -> Result<bool, AdminError> {
        let etag = entry.and_then(|entry| {
            let entry: serde_json::Value = serde_json::from_slice(entry.before.as_ref()?).ok()?;
            Some(entry.get("etag")?.as_str()?.to_owned())
        });
        let path: Vec<&str> = name(&change.key).split('/').collect();
        let (Some(etag), Some(content), &[kind, id, name]) = (etag, &change.after, &path[..]) else {
            return Ok(false);
        };
        let collection =
            ItemCollection { is_address_book: kind == "contacts", id: id.to_owned(), ..Default::default() };
        let content = String::from_utf8_lossy(content).into_owned();
        let request = ImportItemsRequest {
            mailbox: self.address.to_owned(),
            collection: Some(collection),
            changes: vec![ItemChange { content, name: name.to_owned(), etag }],
        };
        let results = with_retries(self.address, || self.admin.import_items(request.clone())).await?.results;
        let Some(result) = results.first() else { return Ok(false) };
        self.tally.add(|restored| restored.settings += u64::from(result.is_changed));
        Ok(!result.etag.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_key_is_never_ignored() {
        let kind = |key: &str| kind(&Change { key: key.to_owned(), before: None, after: None, version: 0 });
        assert_eq!(kind("notes/1"), Some("other settings"));
        assert_eq!(kind("state/dav/outbox/1"), Some("unsent invitations"));
        assert_eq!(kind("state/login/recent"), None);
    }
}
