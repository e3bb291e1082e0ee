//! Binds a mailbox to the user of the identity provider who first signed in to it.
//!
//! A binding is a hash of the provider (16 bytes), then a hash of the user's id there (16 bytes).

use std::ops::ControlFlow;

use crate::{
    Applied, MailboxId, Refusal, StoreError,
    database::txn::{Txn, View},
    directory::{credentials, view::DirectoryChange},
    error::Stop,
    keys,
};

const PROVIDER_BYTES: usize = 16;

/// Applies [`Operation::BindSignOn`](crate::Operation::BindSignOn).
pub(crate) fn bind(txn: &mut Txn<'_>, mailbox: MailboxId, binding: [u8; 32]) -> Result<Applied, Stop> {
    credentials::live(txn, mailbox)?.ok_or_else(|| Refusal::NotFound("the mailbox".to_owned()))?;
    let key = keys::mailbox(keys::SIGN_ON, mailbox);
    if txn.get(&key)?.is_some_and(|old| old.starts_with(&binding[..PROVIDER_BYTES]) && old[..] != binding) {
        return Err(
            Refusal::Conflict("the mailbox is bound to another user of the provider".to_owned()).into()
        );
    }
    txn.put(key, binding.to_vec());
    txn.effects.directory.push(DirectoryChange::SignOn(mailbox, Some(binding)));
    Ok(Applied::Done)
}

pub(crate) fn unbind(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<(), Stop> {
    let key = keys::mailbox(keys::SIGN_ON, mailbox);
    if txn.get(&key)?.is_some() {
        txn.remove(key);
        txn.effects.directory.push(DirectoryChange::SignOn(mailbox, None));
    }
    Ok(())
}

/// Adds a change for all stored bindings, to rebuild the in-memory directory.
pub(crate) fn everything(view: &impl View, all: &mut Vec<DirectoryChange>) -> Result<(), StoreError> {
    view.scan(&[keys::SIGN_ON], &[keys::SIGN_ON], &mut |key, value| {
        let found = key.last_chunk().zip(value.first_chunk());
        let (id, binding) = found.ok_or(StoreError::Damaged("a sign-on binding is too short"))?;
        all.push(DirectoryChange::SignOn(MailboxId(u64::from_be_bytes(*id)), Some(*binding)));
        Ok(ControlFlow::Continue(()))
    })
}
