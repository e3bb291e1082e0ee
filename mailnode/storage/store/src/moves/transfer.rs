//! Writes the copy of a mailbox into the target, and removes a copy that is no longer needed.
//!
//! The copy's keys are inconsistent with each other until its last page. The references to bodies and the partition's
//! total of deleted mail are right after every command, so snapshots, compaction, repair and backups need not know of
//! it.

use std::{collections::BTreeMap, ops::ControlFlow};

use super::layout::{self, BodyUser};
use crate::{
    Applied, BodyId, FolderId, MailboxId, MovedRecord, Refusal, Uid,
    body_store::{
        body_table::{self, Arrived, Body},
        references,
    },
    database::{
        records,
        txn::{Txn, View},
    },
    derived::digests,
    error::Stop,
    keys,
    mailboxes::{
        folders,
        vault::{self, VaultHead},
    },
};

/// Set in the id of a body that was gone before its mailbox moved, so that it names no body of the target.
const GONE: u64 = 1 << 62;
/// Keys that one command removes, and the bytes after which it removes no further one.
const REMOVED_AT_ONCE: usize = 1000;
const REMOVED_BYTES: usize = 8 << 20;

/// Keeps the command's body as the copy of the source's, unless there is one. Returns the bytes that were added.
pub(super) fn add_body(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    source: BodyId,
    arrived: Arrived,
) -> Result<u64, Stop> {
    let key = layout::body_key(mailbox, source);
    if txn.get(&key)?.is_some() {
        body_table::forget(txn, arrived)?;
        return Ok(0);
    }
    body_table::add(txn, &arrived);
    txn.put(key, records::encode(&arrived.body()));
    Ok(arrived.len.into())
}

/// Writes a page. `messages` is the number of messages in the copy before it; returns the number after it.
pub(super) fn write(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    page: Vec<MovedRecord>,
    mut messages: u64,
) -> Result<u64, Stop> {
    for MovedRecord { key, value } in page {
        if !layout::belongs(&key, mailbox) {
            return Err(invalid("a key does not belong to the mailbox"));
        }
        let value = value.map(|value| translate(txn, mailbox, &key, &value)).transpose()?;
        let exists = value.is_some();
        let existed = replace(txn, key.to_vec(), value)?;
        if key[0] == keys::MESSAGE {
            messages = (messages + u64::from(exists)).saturating_sub(u64::from(existed));
        }
    }
    Ok(messages)
}

/// Checks the finished copy against the mailbox's own count.
pub(super) fn verify(txn: &Txn<'_>, mailbox: MailboxId, messages: u64) -> Result<(), Stop> {
    let expected = folders::mailbox_head(txn, mailbox)?.unwrap_or_default().messages;
    if messages != expected {
        return Err(invalid(&format!("it has {messages} messages instead of {expected}")));
    }
    Ok(())
}

fn invalid(reason: &str) -> Stop {
    Refusal::Invalid(format!("the copy of the mailbox is invalid: {reason}")).into()
}

/// The value with this partition's body id, to which it takes a reference.
fn translate(txn: &mut Txn<'_>, mailbox: MailboxId, key: &[u8], value: &[u8]) -> Result<Vec<u8>, Stop> {
    // Refused, because a failure would stop every replica of the target.
    let undecodable = || invalid("a value cannot be decoded");
    if key[0] == keys::VAULT && records::decode::<VaultHead>(value).is_err() {
        return Err(undecodable());
    }
    let Some(user) = BodyUser::decode(key, value).map_err(|_| undecodable())? else {
        return Ok(value.to_vec());
    };
    let source = user.body();
    let copy = txn.get(&layout::body_key(mailbox, source.id))?;
    let id = match copy.map(|copy| records::decode::<Body>(&copy)).transpose()? {
        Some(copy) if copy.len != source.len => return Err(invalid("a body has the wrong length")),
        Some(copy) => copy.id,
        None if user.holds_reference() => return Err(Refusal::Incomplete.into()),
        None => BodyId(source.id.0 | GONE),
    };
    if user.holds_reference() {
        body_table::retain(txn, id)?;
    }
    Ok(user.encode_with(id))
}

/// Writes or removes a key, and releases the body of its old value. Returns whether it had one.
fn replace(txn: &mut Txn<'_>, key: Vec<u8>, new: Option<Vec<u8>>) -> Result<bool, Stop> {
    let old = txn.get(&key)?;
    if key[0] == keys::VAULT {
        vault::replace_head(txn, old.as_deref(), new.as_deref())?;
    }
    if let Some(old) = &old
        && let Some(body) = references::reference(&key, old)?
    {
        body_table::release(txn, body)?;
    }
    match new {
        Some(value) => txn.put(key, value),
        None if old.is_some() => txn.remove(key),
        None => {}
    }
    Ok(old.is_some())
}

/// Removes the move's log and its table of bodies and, if the mailbox `is_away`, all of the mailbox's keys.
pub(super) fn clean(txn: &mut Txn<'_>, mailbox: MailboxId, is_away: bool) -> Result<Applied, Stop> {
    let mut prefixes = vec![keys::mailbox(keys::MOVE_LOG, mailbox), keys::mailbox(keys::MOVED_BODY, mailbox)];
    if is_away {
        prefixes.extend(layout::prefixes(mailbox));
        prefixes.push(keys::mailbox(keys::MOVED_OUTCOMES_EXPIRY, mailbox));
    }
    // Without a cursor, each step would skip the index's tombstones of all earlier ones.
    let cursor = keys::mailbox(keys::MOVE_CLEANUP, mailbox);
    let after = txn.get(&cursor)?;
    let (mut found, mut bytes) = (Vec::new(), 0);
    let is_done = layout::walk(txn, prefixes, after.as_deref().unwrap_or_default(), &mut |key, value| {
        if found.len() == REMOVED_AT_ONCE || bytes >= REMOVED_BYTES {
            return Ok(ControlFlow::Break(()));
        }
        found.push(key.to_vec());
        bytes += value.len();
        Ok(ControlFlow::Continue(()))
    })?;
    match found.last() {
        Some(last) if !is_done => txn.put(cursor, last.clone()),
        _ => txn.remove(cursor),
    }
    let mut messages = BTreeMap::<FolderId, Vec<Uid>>::new();
    for key in found {
        if key[0] == keys::MESSAGE
            && let Some(folder) = key[9..].first_chunk::<8>()
        {
            messages.entry(FolderId(u64::from_be_bytes(*folder))).or_default().extend(keys::last_uid(&key));
        }
        if key[0] == keys::FOLDER {
            txn.remove([&[keys::DIGESTED][..], &key[1..]].concat());
        }
        replace(txn, key, None)?;
    }
    for (folder, uids) in messages {
        digests::remove(txn, mailbox, folder, &uids)?;
    }
    Ok(if is_done { Applied::Done } else { Applied::More })
}
