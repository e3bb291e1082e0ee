//! Queue entries that wait for their first attempt so that the sender can still cancel them.

use crate::{
    Applied, QueueId, QueueRecipient, RecordCommit, Refusal, Timestamp,
    database::{
        records::{self, Queued},
        txn::{Txn, View},
    },
    delivery::queue,
    error::Stop,
    keys,
    mailboxes::desk,
};

/// Applies [`Op::PostponeQueued`](crate::Op::PostponeQueued).
pub(crate) fn postpone(
    txn: &mut Txn<'_>,
    group: u32,
    id: QueueId,
    due: Timestamp,
    until: Timestamp,
) -> Result<Applied, Stop> {
    let mut recipients = waiting(txn, id, due)?;
    for recipient in &mut recipients {
        recipient.next_attempt = recipient.next_attempt.max(until);
    }
    queue::update(txn, group, id, &[], recipients)
}

/// Applies [`Op::CancelQueued`](crate::Op::CancelQueued).
pub(crate) fn cancel(
    txn: &mut Txn<'_>,
    group: u32,
    (id, due): (QueueId, Timestamp),
    commit: RecordCommit,
    at: Timestamp,
) -> Result<Applied, Stop> {
    let done: Vec<_> = waiting(txn, id, due)?.into_iter().map(|recipient| recipient.address).collect();
    // The mailbox may have moved since, and nothing of it may be written here then.
    if !commit.writes.is_empty() {
        desk::commit(txn, commit, at)?;
    }
    queue::update(txn, group, id, &done, Vec::new())
}

/// The recipients of an entry, if none has been attempted or is due before `due`.
fn waiting(txn: &Txn<'_>, id: QueueId, due: Timestamp) -> Result<Vec<QueueRecipient>, Stop> {
    let value = txn.get(&keys::queue(id))?.ok_or_else(|| Refusal::NotFound(format!("queue entry {id}")))?;
    let Queued { entry, .. } = records::decode(&value)?;
    if entry.recipients.iter().any(|recipient| recipient.attempts > 0 || recipient.next_attempt < due) {
        return Err(Refusal::Conflict(format!("the delivery of queue entry {id} has begun")).into());
    }
    Ok(entry.recipients)
}
