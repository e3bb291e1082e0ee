//! Legal holds. The directory's record decides, and logs each change for the audit trail. The mailbox's partition has
//! a copy, because the commands that drop mail are applied there. ADR 47.

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::{
    Address, Applied, MailboxId, Store, StoreError, StoredMailbox, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    directory::accounts::{read, write},
    error::Stop,
    keys, moves,
};

/// The purge date of a deleted mailbox that is held.
pub(crate) const NEVER: Timestamp = Timestamp(i64::MAX);

/// A partition's copy of a hold. While there is one, the vault has no size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Hold {
    Active,
    /// Everything is kept as if it had been deleted at this time, so that a mistake can be undone.
    Lifted(Timestamp),
}

/// A hold was placed or lifted, or its mailbox was deleted or revived.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LegalHoldChange {
    /// Its time in Unix microseconds, raised where needed to exceed all earlier numbers. A reader's position therefore
    /// stays valid in a cluster that was rebuilt by a restore.
    pub number: u64,
    /// The mailbox's address at that time.
    pub address: Address,
    /// The mailbox's revision, which names its tenant.
    pub revision: String,
    /// Whether it is held afterwards.
    pub is_held: bool,
    /// Whether it is deleted afterwards.
    pub is_deleted: bool,
}

pub(crate) fn get(view: &impl View, mailbox: MailboxId) -> Result<Option<Hold>, StoreError> {
    view.get(&keys::mailbox(keys::LEGAL_HOLD, mailbox))?.map(|value| records::decode(&value)).transpose()
}

pub(crate) fn is_active(view: &impl View, mailbox: MailboxId) -> Result<bool, StoreError> {
    Ok(get(view, mailbox)? == Some(Hold::Active))
}

/// Whether a hold stops the expiry of the messages that were deleted before this time.
pub(crate) fn blocks_expiry(
    view: &impl View,
    mailbox: MailboxId,
    before: Timestamp,
) -> Result<bool, StoreError> {
    Ok(match get(view, mailbox)? {
        Some(Hold::Active) => true,
        Some(Hold::Lifted(at)) => at >= before,
        None => false,
    })
}

/// Applies [`Operation::SetLegalHold`](crate::Operation::SetLegalHold).
pub(crate) fn set(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    is_held: bool,
    at: Timestamp,
) -> Result<Applied, Stop> {
    if is_held != is_active(txn, mailbox)? {
        let hold = if is_held { Hold::Active } else { Hold::Lifted(at) };
        write(txn, keys::mailbox(keys::LEGAL_HOLD, mailbox), &hold);
    }
    Ok(Applied::Done)
}

/// Removes the record of a lifted hold.
pub(crate) fn forget(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<(), StoreError> {
    if matches!(get(txn, mailbox)?, Some(Hold::Lifted(_))) {
        txn.remove(keys::mailbox(keys::LEGAL_HOLD, mailbox));
    }
    Ok(())
}

/// Logs the new state of a mailbox in the directory. Like the audit trail, the log is never shortened.
pub(crate) fn log_change(txn: &mut Txn<'_>, entry: &StoredMailbox, at: Timestamp) -> Result<(), Stop> {
    let last = read::<u64>(txn, &[keys::LAST_HOLD_CHANGE])?.unwrap_or(0);
    let number = u64::try_from(at.0.saturating_mul(1000)).unwrap_or(0).max(last + 1);
    let change = LegalHoldChange {
        number,
        address: entry.record.address.clone(),
        revision: entry.record.revision.clone(),
        is_held: entry.record.has_legal_hold(),
        is_deleted: entry.purge_at.is_some(),
    };
    write(txn, vec![keys::LAST_HOLD_CHANGE], &number);
    write(txn, change_key(number), &change);
    Ok(())
}

fn change_key(number: u64) -> Vec<u8> {
    [&[keys::HOLD_CHANGE][..], &number.to_be_bytes()].concat()
}

impl Store {
    /// The mailboxes that a partition serves and treats as held.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub fn legal_holds(&self, group: u32) -> Result<Vec<MailboxId>, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        view.scan(&[keys::LEGAL_HOLD], &[keys::LEGAL_HOLD], &mut |key, value| {
            let id = key.last_chunk::<8>().ok_or(StoreError::Damaged("a mailbox key is too short"))?;
            let mailbox = MailboxId(u64::from_be_bytes(*id));
            if records::decode::<Hold>(value)? == Hold::Active && moves::serves(&view, mailbox)? {
                found.push(mailbox);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Up to `limit` changes with numbers above `after`, oldest first.
    ///
    /// # Errors
    /// When the index cannot be read.
    pub fn legal_hold_changes(&self, after: u64, limit: usize) -> Result<Vec<LegalHoldChange>, StoreError> {
        let Some(view) = self.view(0)? else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        view.scan(&[keys::HOLD_CHANGE], &change_key(after.saturating_add(1)), &mut |_, value| {
            found.push(records::decode(value)?);
            Ok(if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(found)
    }
}
