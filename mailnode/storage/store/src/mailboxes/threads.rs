//! Keeps a reply in its thread when its oldest reference is not the thread's first message. RFC 8621 3, RFC 8474 5.2.
//!
//! A THREADID is the hash of the oldest ancestor that a message names. A mailbox remembers its recent first messages,
//! and the threads of its recent replies. If the oldest of a new message's references that it remembers has another
//! thread, a *join* assigns the message to that thread. This is decided once, on arrival, because a THREADID must not
//! change. These tables are mailbox data, so they are moved and purged with the mailbox, and the joins are restored
//! with it.
//!
//! A reply that the mailbox does not remember can be joined when it arrives again, and the join then covers its earlier
//! copies too. Joins are numbered, so that an email index can apply them to the emails that it already has.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::{
    ACCOUNTS_LEVEL, MAX_REFERENCES, MailboxId, RecordCommit, ReplyLink, StoreError, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    derived::digests::Read,
    emails::{self, Kind, ObjectId},
    mailbox_data,
    mailboxes::desk,
};

// These numbers decide the replicated state, so they must not change within a format level.
const BUCKETS: u128 = 4096;
/// Replies in a bucket. The oldest is dropped first.
const BUCKET_REPLIES: usize = 16;
/// The same for first messages. Most mail is one, so they take only eight bytes each.
const FIRST_BUCKETS: u128 = 512;
const BUCKET_FIRSTS: usize = 32;
/// Joins of one mailbox. Further messages are threaded by their header alone.
const MAX_JOINS: u32 = 100_000;
/// A message with a longer header is never joined.
pub(crate) const MAX_HEADER_BYTES: u32 = 64 << 10;
const JOIN_PREFIX: &str = "thread/";
const JOIN_COUNT_KEY: &str = "state/thread/joins";

/// Pairs of a reply and its thread, oldest first.
type Bucket = Vec<(u128, u128)>;

/// The link for [`Proposal::replies`](crate::Proposal::replies), if the message has an id or is a reply.
pub fn thread_link(message: &[u8]) -> Option<ReplyLink> {
    let start = &message[..message.len().min(MAX_HEADER_BYTES as usize)];
    let (own, references) = quorumail_text::thread_references(start, MAX_REFERENCES)?;
    let own = number(&own)?;
    if references.is_empty() {
        return Some(ReplyLink::first(own));
    }
    // A THREADID ignores malformed references, so such a reply is its own ancestor.
    let mut link = reply_link(start).unwrap_or(ReplyLink::new(own, own));
    let references = references.iter().filter_map(|reference| number(reference));
    link.references = references.filter(|one| ![link.own, link.ancestor].contains(one)).collect();
    Some(link)
}

/// The link of a reply, with only its oldest ancestor.
pub fn reply_link(message: &[u8]) -> Option<ReplyLink> {
    let (own, ancestor) =
        quorumail_text::reply_ids(&message[..message.len().min(MAX_HEADER_BYTES as usize)])?;
    Some(ReplyLink::new(number(&own)?, number(&ancestor)?))
}

/// Records the arrival of a message.
pub(crate) fn record(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    link: ReplyLink,
    at: Timestamp,
) -> Result<(), StoreError> {
    if link.is_first {
        return record_first(txn, mailbox, link.own, at);
    }
    let mut bucket: Bucket = load(txn, mailbox, &bucket_key(link.own))?.unwrap_or_default();
    if bucket.iter().any(|(reply, _)| *reply == link.own) {
        return Ok(());
    }
    let thread = match load(txn, mailbox, &join_key(link))? {
        Some(thread) => thread,
        None => join(txn, mailbox, link, at)?,
    };
    if bucket.len() >= BUCKET_REPLIES {
        bucket.remove(0);
    }
    bucket.push((link.own, thread));
    save(txn, mailbox, &bucket_key(link.own), &bucket, at)
}

fn record_first(txn: &mut Txn<'_>, mailbox: MailboxId, own: u128, at: Timestamp) -> Result<(), StoreError> {
    let (key, short) = first_entry(own);
    let mut bucket: Vec<[u8; 8]> = load(txn, mailbox, &key)?.unwrap_or_default();
    if bucket.contains(&short) {
        return Ok(());
    }
    if bucket.len() >= BUCKET_FIRSTS {
        bucket.remove(0);
    }
    bucket.push(short);
    save(txn, mailbox, &key, &bucket, at)
}

/// The thread of a message that the mailbox remembers.
fn remembered(view: &impl View, mailbox: MailboxId, message: u128) -> Result<Option<u128>, StoreError> {
    let replies: Bucket = load(view, mailbox, &bucket_key(message))?.unwrap_or_default();
    if let Some((_, thread)) = replies.into_iter().find(|(reply, _)| *reply == message) {
        return Ok(Some(thread));
    }
    let (key, short) = first_entry(message);
    let firsts: Vec<[u8; 8]> = load(view, mailbox, &key)?.unwrap_or_default();
    Ok(firsts.contains(&short).then_some(message))
}

/// Joins a reply to the thread of the oldest reference that the mailbox remembers, and returns the reply's thread.
fn join(txn: &mut Txn<'_>, mailbox: MailboxId, link: ReplyLink, at: Timestamp) -> Result<u128, StoreError> {
    let mut references = std::iter::once(&link.ancestor).chain(link.references.as_slice());
    let found = references.find_map(|reference| remembered(txn, mailbox, *reference).transpose());
    let Some(thread) = found.transpose()?.filter(|thread| *thread != link.ancestor) else {
        return Ok(link.ancestor);
    };
    let joins = join_count(txn, mailbox)?;
    if joins >= MAX_JOINS {
        return Ok(link.ancestor);
    }
    save(txn, mailbox, JOIN_COUNT_KEY, &(joins + 1), at)?;
    save(txn, mailbox, &join_key(link), &thread, at)?;
    save(txn, mailbox, &source_key(joins), &link.ancestor, at)?;
    Ok(thread)
}

/// The number of joins, which are numbered from 0.
pub(crate) fn join_count(view: &impl View, mailbox: MailboxId) -> Result<u32, StoreError> {
    Ok(load::<u32>(view, mailbox, JOIN_COUNT_KEY)?.unwrap_or_default().min(MAX_JOINS))
}

/// The thread that the reply of a join has by its header alone.
pub(crate) fn join_source(
    view: &impl View,
    mailbox: MailboxId,
    join: u32,
) -> Result<Option<ObjectId>, StoreError> {
    let thread: Option<u128> = load(view, mailbox, &source_key(join))?;
    Ok(thread.map(|thread| ObjectId(thread.to_be_bytes())))
}

/// The thread that a message was joined to, if any.
pub(crate) fn joined(
    view: &impl View,
    mailbox: MailboxId,
    message: &[u8],
) -> Result<Option<ObjectId>, StoreError> {
    let Some(link) = thread_link(message).filter(|link| !link.is_first) else { return Ok(None) };
    let thread: Option<u128> = load(view, mailbox, &join_key(link))?;
    Ok(thread.map(|thread| ObjectId(thread.to_be_bytes())))
}

/// Corrects a THREADID that was derived from the header alone. Reads the message only if it may have been joined.
pub(crate) fn resolve(
    view: &impl View,
    mailbox: MailboxId,
    id: &mut Bytes,
    read: &mut Read<'_>,
) -> Result<(), StoreError> {
    let Some(ancestor) = std::str::from_utf8(id).ok().and_then(number) else { return Ok(()) };
    let prefix = desk::record_key(&mailbox_data::space(mailbox), &joins_of(ancestor));
    let mut has_joins = false;
    view.scan(&prefix, &prefix, &mut |_, _| {
        has_joins = true;
        Ok(ControlFlow::Break(()))
    })?;
    if has_joins && let Some(thread) = joined(view, mailbox, &read(Some(MAX_HEADER_BYTES))?)? {
        *id = Kind::Thread.format(thread).into();
    }
    Ok(())
}

/// A restore adds the joins after their messages, which the email index may have read already.
pub(crate) fn reindex_if_restored(txn: &mut Txn<'_>, commit: &RecordCommit) -> Result<(), StoreError> {
    if txn.level >= ACCOUNTS_LEVEL
        && commit.writes.iter().any(|write| write.key.starts_with(JOIN_PREFIX))
        && let Some(mailbox) = mailbox_data::owner(&commit.space)
    {
        emails::discard_index(txn, mailbox)?;
    }
    Ok(())
}

fn number(thread_id: &str) -> Option<u128> {
    Kind::Thread.parse(thread_id).map(|id| u128::from_be_bytes(id.0))
}

fn bucket_key(reply: u128) -> String {
    format!("state/thread/{}", reply % BUCKETS)
}

/// The key of a first message's bucket, and its entry there.
fn first_entry(message: u128) -> (String, [u8; 8]) {
    (format!("state/thread/first/{}", message % FIRST_BUCKETS), ((message >> 64) as u64).to_be_bytes())
}

fn source_key(join: u32) -> String {
    format!("{JOIN_COUNT_KEY}/{join}")
}

fn joins_of(ancestor: u128) -> String {
    format!("{JOIN_PREFIX}{ancestor:032x}/")
}

fn join_key(link: ReplyLink) -> String {
    format!("{}{:032x}", joins_of(link.ancestor), link.own)
}

/// A malformed record counts as absent: the admin API can write mailbox data.
fn load<T: serde::de::DeserializeOwned>(
    view: &impl View,
    mailbox: MailboxId,
    key: &str,
) -> Result<Option<T>, StoreError> {
    let Some(value) = view.get(&desk::record_key(&mailbox_data::space(mailbox), key))? else {
        return Ok(None);
    };
    Ok(records::decode(desk::split(&value)?.1).ok())
}

fn save(
    txn: &mut Txn<'_>,
    mailbox: MailboxId,
    key: &str,
    value: &impl serde::Serialize,
    at: Timestamp,
) -> Result<(), StoreError> {
    let write =
        crate::RecordWrite { key: key.to_owned(), value: Some(records::encode(value).into()), version: 0 };
    desk::write(txn, &mailbox_data::space(mailbox), vec![write], at)
}
