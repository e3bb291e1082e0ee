//! Sending limits: the recipients that each account submitted in the last hour, and the queue entries of a sender.

use std::{collections::BTreeMap, ops::ControlFlow};

use crate::{
    Address, Applied, MailboxId, QueueClass, QueueEntry, Refusal, StoreError, Timestamp,
    database::{
        records::{self, Queued},
        txn::{Txn, View},
    },
    error::Stop,
    keys,
    queries::answers::MAX_QUEUE_ENTRIES,
};

const MINUTE_MILLIS: i64 = 60_000;
const WINDOW_MINUTES: u64 = 60;

/// Applies [`Op::CountRecipients`](crate::Op::CountRecipients).
pub(crate) fn count(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    recipients: u32,
    limit: u32,
    at: Timestamp,
) -> Result<Applied, Stop> {
    count_in(txn, keys::SENT, mailbox, recipients, limit, at)
}

/// Adds to the mailbox's count under this kind of key, unless it would exceed the limit.
pub(crate) fn count_in(
    txn: &mut Txn<'_>,
    kind: u8,
    mailbox: MailboxId,
    recipients: u32,
    limit: u32,
    at: Timestamp,
) -> Result<Applied, Stop> {
    let key = keys::mailbox(kind, mailbox);
    let mut by_minute: BTreeMap<i64, u32> = match txn.get(&key)? {
        Some(value) => records::decode(&value)?,
        None => BTreeMap::new(),
    };
    let now = at.0.div_euclid(MINUTE_MILLIS);
    // In both directions: a count from a clock that was far ahead must not block the account until then.
    by_minute.retain(|minute, _| minute.abs_diff(now) <= WINDOW_MINUTES);
    let sent: u64 = by_minute.values().copied().map(u64::from).sum();
    if sent + u64::from(recipients) > u64::from(limit) {
        return Err(Refusal::OverQuota.into());
    }
    *by_minute.entry(now).or_default() += recipients;
    txn.put(key, records::encode(&by_minute));
    Ok(Applied::Done)
}

/// Answers [`Query::QueueFrom`](crate::Query::QueueFrom).
pub(crate) fn queued_from(
    view: &impl View,
    sender: &Address,
    held: bool,
    limit: u32,
) -> Result<Vec<QueueEntry>, StoreError> {
    let limit = limit.min(MAX_QUEUE_ENTRIES) as usize;
    let mut found = Vec::new();
    view.scan(&[keys::QUEUE], &[keys::QUEUE], &mut |_, value| {
        if found.len() >= limit {
            return Ok(ControlFlow::Break(()));
        }
        let Queued { entry, .. } = crate::delivery::queue_parameters::complete(view, value)?;
        if entry.recipients.iter().any(|to| (to.class == QueueClass::Held) == held) && entry.is_from(sender) {
            found.push(entry);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}
