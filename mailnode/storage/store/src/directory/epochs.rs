//! Counts how often an account's sessions were ended.
//!
//! A session remembers the count at its login. It therefore stays ended when its cause is undone, also on a node that
//! applies both changes at once.

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::{
    ACCOUNTS_LEVEL, MailboxId, StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
    directory::{accounts, view::DirectoryChange},
    error::Stop,
    keys,
};

/// The counts of one account. They are zero below [`ACCOUNTS_LEVEL`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionEpochs {
    /// For sessions that began with the password or with single sign-on.
    pub primary: u64,
    /// For sessions that began with an app password.
    pub app_passwords: u64,
}

/// Which sessions end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sessions {
    /// All but those of app passwords, which end when the app password is revoked.
    Primary,
    All,
}

/// Starts a new epoch. Below [`ACCOUNTS_LEVEL`] it only makes the node check its open sessions.
pub(crate) fn advance(txn: &mut Txn<'_>, mailbox: MailboxId, sessions: Sessions) -> Result<(), Stop> {
    let key = keys::mailbox(keys::EPOCHS, mailbox);
    let mut epochs = accounts::read::<SessionEpochs>(txn, &key)?;
    if txn.level >= ACCOUNTS_LEVEL {
        let next = epochs.get_or_insert_default();
        next.primary += 1;
        next.app_passwords += u64::from(sessions == Sessions::All);
        accounts::write(txn, key, &*next);
    }
    txn.effects.directory.push(DirectoryChange::Epochs(mailbox, epochs));
    Ok(())
}

/// Adds a change for all stored entries, to rebuild the in-memory directory.
pub(crate) fn everything(view: &impl View, all: &mut Vec<DirectoryChange>) -> Result<(), StoreError> {
    view.scan(&[keys::EPOCHS], &[keys::EPOCHS], &mut |key, value| {
        let id =
            key.last_chunk::<8>().ok_or(StoreError::Damaged("the key of session epochs is too short"))?;
        all.push(DirectoryChange::Epochs(MailboxId(u64::from_be_bytes(*id)), Some(records::decode(value)?)));
        Ok(ControlFlow::Continue(()))
    })
}
