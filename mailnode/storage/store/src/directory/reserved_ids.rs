//! Gives the mailboxes that a restore creates the ids that they had in the lost cluster, and so their JMAP account ids.
//!
//! The ids are reserved by address, because the operator may create a mailbox before the restore does.

use crate::{
    Address, Applied, MAX_RESERVED_IDS, MailboxId, Refusal, ReservedId,
    database::{records::Counters, txn::Txn},
    directory::accounts::{next_mailbox, read, write},
    error::Stop,
    keys,
};

/// The key of a shared folder has 30 bits for the mailbox. Half of that range is left for later mailboxes.
const MAX_ID: u64 = 1 << 29;

/// Applies [`HistoryStep::ReserveIds`](crate::HistoryStep::ReserveIds).
pub(crate) fn reserve(txn: &mut Txn<'_>, accounts: Vec<ReservedId>) -> Result<Applied, Stop> {
    if accounts.len() > MAX_RESERVED_IDS {
        return Err(Refusal::Invalid(format!("a command reserves at most {MAX_RESERVED_IDS} ids")).into());
    }
    let mut counters: Counters = read(txn, &[keys::COUNTERS])?.unwrap_or_default();
    for ReservedId { address, id } in accounts {
        if id.0 > counters.last_mailbox && id.0 <= MAX_ID {
            counters.last_mailbox = id.0;
            write(txn, key(&address), &id);
        }
    }
    write(txn, vec![keys::COUNTERS], &counters);
    Ok(Applied::Done)
}

/// The id for a new mailbox at an address.
pub(crate) fn take_or_next(txn: &mut Txn<'_>, address: &Address) -> Result<MailboxId, Stop> {
    let key = key(address);
    let Some(id) = read(txn, &key)? else { return next_mailbox(txn) };
    txn.remove(key);
    Ok(id)
}

fn key(address: &Address) -> Vec<u8> {
    keys::text(keys::RESERVED_ID, &address.key())
}
