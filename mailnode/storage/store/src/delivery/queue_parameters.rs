//! The parameters of queue entries in the index, and the delay warning that they record.
//!
//! An entry's own value is positional and frozen. Its parameters are tagged, under a key of their own that exists only
//! if it has any. They arrive only in tagged commands, so the key never exists below format level 3.

use quorumail_message::MailParameters;

use crate::{
    Applied, QueueEntry, QueueId, QueueOrigin, Refusal, StoreError,
    body_store::body_table::Arrived,
    database::{
        records::{self, Queued},
        txn::{Txn, View},
    },
    delivery::queue,
    error::Stop,
    keys,
    tagged::Message,
};

/// Decodes the value of a queue entry and adds its parameters.
pub(crate) fn complete(view: &impl View, value: &[u8]) -> Result<Queued, StoreError> {
    let mut queued: Queued = records::decode(value)?;
    if let Some(tagged) = view.get(&keys::queue_parameters(queued.entry.id))? {
        queued.entry.parameters = MailParameters::from_tagged(&tagged)
            .map_err(|_| StoreError::Damaged("the parameters of a queue entry cannot be decoded"))?;
    }
    Ok(queued)
}

pub(crate) fn put(txn: &mut Txn<'_>, entry: &QueueEntry) {
    if !entry.parameters.is_empty() {
        txn.put(keys::queue_parameters(entry.id), entry.parameters.to_tagged());
    }
}

pub(crate) fn remove(txn: &mut Txn<'_>, id: QueueId) -> Result<(), StoreError> {
    let key = keys::queue_parameters(id);
    // A read is cheaper than a tombstone for every entry.
    if txn.get(&key)?.is_some() {
        txn.remove(key);
    }
    Ok(())
}

/// Applies [`Op::WarnOfDelay`](crate::Op::WarnOfDelay).
pub(crate) fn warn_of_delay(
    txn: &mut Txn<'_>,
    group: u32,
    id: QueueId,
    warning: QueueEntry,
    arrived: Arrived,
) -> Result<Applied, Stop> {
    let value = txn.get(&keys::queue(id))?.ok_or_else(|| Refusal::NotFound(format!("queue entry {id}")))?;
    let mut delayed = complete(txn, &value)?.entry;
    if std::mem::replace(&mut delayed.parameters.delay_warned, true) {
        return Err(Refusal::AlreadyExists(format!("the delay warning for queue entry {id}")).into());
    }
    let applied = queue::enqueue(txn, group, warning, arrived)?;
    let origin = crate::delivery::queue_origin::get(txn, id)?;
    txn.put(keys::queue_parameters(id), QueueOrigin::encode_with(origin, &delayed.parameters));
    Ok(applied)
}
