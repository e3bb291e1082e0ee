//! Decides what happens to the earlier versions of a draft when a client saves it again.

use quorumail_access::{
    groups,
    mailbox::{Edit, FolderKey, MailboxError},
};
use quorumail_store::Uid;

use super::stored;
use crate::account::Account;

/// An older version stays recoverable, like delivered mail: marking mail as a draft must not be a way to erase it.
const MAX_SUPERSEDED_AGE_MILLIS: i64 = 24 * 60 * 60 * 1000;
const DELIVERED: &[u8] = b"Return-Path:";

/// The edits that remove these emails. One that is no longer a draft has been sent, and stays.
pub(super) async fn removals(
    account: &Account,
    ids: &[String],
) -> Result<Vec<(FolderKey, Uid, Edit)>, MailboxError> {
    let mut edits = Vec::new();
    if ids.is_empty() {
        return Ok(edits);
    }
    for email in stored::locate(account, ids).await?.1.into_iter().flatten() {
        let start = stored::read(account, &email, 0..DELIVERED.len().min(email.size as usize)).await?;
        let is_transient = account.is_own()
            && start.is_some_and(|start| start != DELIVERED)
            && groups::now() < email.received.plus_millis(MAX_SUPERSEDED_AGE_MILLIS);
        for place in &email.places {
            let role = account.folder_by_key(place.folder).and_then(|folder| folder.role);
            if role == Some("drafts") || email.keywords().contains("$draft") {
                edits.push((
                    place.folder,
                    place.uid,
                    if is_transient { Edit::Supersede } else { Edit::Remove },
                ));
            }
        }
    }
    Ok(edits)
}
