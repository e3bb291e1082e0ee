//! Replaces a mailbox's unfinished email index with that of another replica.

use super::layout::{Keys, Meta};
use crate::{
    MailboxId, Store, StoreError,
    database::{
        index::Batch,
        records,
        txn::{SnapshotView, View},
    },
    keys,
    mailboxes::email_history,
};

/// Keys of the old index that one batch removes.
const REMOVED_AT_ONCE: usize = 4096;

/// Suspends the updates of one index. The index counts as obsolete until its last key has arrived, so one that is
/// interrupted is removed.
pub(crate) struct IndexImport {
    store: Store,
    space: u32,
    mailbox: MailboxId,
}

/// Whether the mailbox has an index that follows its history, however far behind.
pub(crate) fn has_valid_index(view: &impl View, mailbox: MailboxId) -> Result<bool, StoreError> {
    let Some(history) = email_history::served_head(view, mailbox)? else { return Ok(false) };
    Ok(Meta::load(view, Keys(mailbox))?.is_some_and(|meta| meta.belongs_to(&history)))
}

/// Whether that index has been built completely, for the current state or an earlier one.
pub(crate) fn has_finished_index(view: &impl View, mailbox: MailboxId) -> Result<bool, StoreError> {
    Ok(has_valid_index(view, mailbox)?
        && Meta::load(view, Keys(mailbox))?.is_some_and(|meta| meta.current.is_some()))
}

impl Store {
    pub(super) fn is_importing_emails(&self, space: u32, mailbox: MailboxId) -> bool {
        self.0.emails.importing.lock().contains(&(space, mailbox))
    }
}

impl IndexImport {
    /// Clears the mailbox's index. `None` if it needs none, or has a finished one.
    pub(crate) fn start(
        store: &Store,
        space: u32,
        mailbox: MailboxId,
        commit: &dyn Fn(Batch) -> Result<(), StoreError>,
    ) -> Result<Option<Self>, StoreError> {
        let writer = store.email_writer(mailbox).lock();
        let view = SnapshotView { snapshot: store.0.index.snapshot(), space };
        if email_history::served_head(&view, mailbox)?.is_none()
            || has_finished_index(&view, mailbox)?
            || !store.0.emails.importing.lock().insert((space, mailbox))
        {
            return Ok(None);
        }
        let import = Self { store: store.clone(), space, mailbox };
        drop(writer);
        let meta = keys::in_space(space, &Keys(mailbox).meta());
        let mut batch = Batch::default();
        batch.put(meta.clone(), records::encode(&Meta::obsolete()));
        for pair in view.snapshot.range(keys::in_space(space, &Keys(mailbox).all())..meta) {
            if batch.0.len() >= REMOVED_AT_ONCE {
                commit(std::mem::take(&mut batch))?;
            }
            batch.remove(pair?.0.to_vec());
        }
        commit(batch)?;
        Ok(Some(import))
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&Keys(self.mailbox).all())
    }

    pub(crate) fn ends_with(&self, key: &[u8]) -> bool {
        key == Keys(self.mailbox).meta()
    }
}

impl Drop for IndexImport {
    fn drop(&mut self) {
        self.store.0.emails.importing.lock().remove(&(self.space, self.mailbox));
    }
}
