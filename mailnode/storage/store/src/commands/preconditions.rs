//! Checks the conditions of [`Operation::Guarded`](crate::Operation::Guarded) against the replicated state.

use std::ops::ControlFlow;

use crate::{
    CONCURRENT_CHANGE, FolderInfo, MailboxId, Precondition, Refusal, STATE_MISMATCH, StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
    emails::IssuedState,
    error::Stop,
    mailbox_data,
    mailboxes::{
        desk, folder_name,
        folders::{self, Folder},
    },
};

/// The value of [`Precondition::Folders`] for all folders of a mailbox, in any order.
pub fn folders_hash(mut folders: Vec<FolderInfo>) -> [u8; 32] {
    folders.sort_by_key(|folder| folder.id);
    *blake3::hash(&records::encode(&folders)).as_bytes()
}

pub(crate) fn check(
    txn: &Txn<'_>,
    mailbox: Option<MailboxId>,
    conditions: &[Precondition],
) -> Result<(), Stop> {
    let mailbox = mailbox.ok_or_else(|| Refusal::Invalid("a precondition needs a mailbox".to_owned()))?;
    conditions.iter().try_for_each(|condition| check_one(txn, mailbox, condition))
}

fn check_one(txn: &Txn<'_>, mailbox: MailboxId, condition: &Precondition) -> Result<(), Stop> {
    let (holds, conflict) = match condition {
        Precondition::EmailState { viewer, state } => {
            let state = IssuedState::verify(txn, mailbox, *viewer, state)?;
            (state.is_some_and(|state| state.is_current), STATE_MISMATCH)
        }
        Precondition::Folders(hash) => {
            let all = folders::folders(txn, mailbox)?.into_iter().map(|folder| folder.state.info(folder.id));
            (folders_hash(all.collect()) == *hash, STATE_MISMATCH)
        }
        Precondition::Records { prefix, count, version } => {
            (count_and_version(txn, mailbox, prefix)? == (*count, *version), STATE_MISMATCH)
        }
        Precondition::Messages { viewer, state, present, unchanged } => {
            let state = IssuedState::verify(txn, mailbox, *viewer, state)?;
            (
                state.map_or(Ok(false), |state| state.still_describes(txn, present, unchanged))?,
                CONCURRENT_CHANGE,
            )
        }
        Precondition::SameFolder { name, uid_validity } => {
            let is_same = named(txn, mailbox, name)?.state.uid_validity == *uid_validity;
            return if is_same { Ok(()) } else { Err(not_found(name)) };
        }
        Precondition::EmptyFolder(name) => {
            (named(txn, mailbox, name)?.state.messages == 0, CONCURRENT_CHANGE)
        }
        _ => unreachable!("the store checks every precondition that the model decodes"),
    };
    if holds { Ok(()) } else { Err(Refusal::Conflict(conflict.to_owned()).into()) }
}

fn named(txn: &Txn<'_>, mailbox: MailboxId, name: &str) -> Result<Folder, Stop> {
    folders::folder_by_name(txn, mailbox, &folder_name::normalize(name)?)?.ok_or_else(|| not_found(name))
}

fn not_found(name: &str) -> Stop {
    Refusal::NotFound(format!("folder {name}")).into()
}

fn count_and_version(txn: &Txn<'_>, mailbox: MailboxId, prefix: &str) -> Result<(u64, u64), StoreError> {
    let prefix = desk::record_key(&mailbox_data::space(mailbox), prefix);
    let (mut count, mut version) = (0, 0);
    txn.scan(&prefix, &prefix, &mut |_, value| {
        count += 1;
        version = desk::split(value)?.0.max(version);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((count, version))
}
