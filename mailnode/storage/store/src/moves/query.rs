//! What the driver of a move reads: a partition's state, pages of the source's keys, and the bodies that the target
//! lacks.
//!
//! These queries travel between nodes like a [`Query`](crate::Query), under a format byte of their own, from format
//! level 3 on.
//!
//! The pages first cover all keys, each as it is when its page is read, and then the keys in the source's log of
//! changes. The target takes them strictly in order, so every key ends with a value that was read after its last
//! change.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    MAX_LOGGED_CHANGES,
    layout::{self, BodyUser},
    residence,
};
use crate::{
    BodyId, MailboxId, MoveId, MovedRecord, Residence, ResidenceState, Store, StoreError,
    body_store::body_table,
    commands::apply,
    database::{records, txn::View},
    keys,
    query_kind::QueryKind,
};

/// First byte of a query and of its reply.
const FORMAT: u8 = QueryKind::Move as u8;
/// Most records of a page, and the bytes after which it takes no further one.
const PAGE_RECORDS: usize = 1000;
const PAGE_BYTES: usize = 512 << 10;
/// First byte of a cursor that continues with the last key read.
const SCANNING: u8 = 0;
/// First byte of a cursor that continues with the number of changes read.
const CATCHING_UP: u8 = 1;

/// A query about the move of one mailbox. Each has the [`MoveReply`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveQuery {
    /// To the source or the target.
    Residence(MailboxId),
    /// To the source.
    Page {
        /// Target mailbox.
        mailbox: MailboxId,
        /// Which move.
        id: MoveId,
        /// The target's cursor.
        cursor: Bytes,
        /// Most records; never more than 1,000.
        limit: u32,
    },
    /// To the target: which of the source's bodies it has no copy of.
    MissingBodies(MailboxId, Vec<(BodyId, u32)>),
}

/// The reply to a [`MoveQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveReply {
    /// `None`: the partition has taken part in no move of the mailbox.
    Residence(Option<Residence>),
    /// The page at the cursor.
    Page(MovePage),
    /// In the order asked.
    MissingBodies(Vec<(BodyId, u32)>),
    /// Instead of a page: the source has stopped logging, because the mailbox has changed too much.
    Overflow,
    /// Why there is no answer.
    Failed(String),
}

/// Keys of the source, for [`MoveStep::Records`](crate::MoveStep::Records).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovePage {
    /// The cursor after this page.
    pub next: Bytes,
    /// Keys and their values.
    pub records: Vec<MovedRecord>,
    /// The bodies that the records name, with their lengths, in their order of arrival.
    pub bodies: Vec<(BodyId, u32)>,
    /// The changes that the source has logged in all.
    pub changes: u64,
    /// How many of them come after this page; `None` while the first pass over all keys is unfinished.
    pub backlog: Option<u64>,
    /// The attempt for which the source is frozen.
    pub frozen: Option<u32>,
}

impl MoveQuery {
    /// The bytes for [`Store::query_bytes`].
    pub fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }
}

impl MoveReply {
    pub(crate) fn encode(&self) -> Bytes {
        records::encode(&(FORMAT, self)).into()
    }

    /// Reads what [`Store::query_bytes`] returned.
    pub fn decode(bytes: &[u8]) -> Self {
        let reply = bytes.strip_prefix(&[FORMAT]).and_then(|reply| postcard::from_bytes(reply).ok());
        reply.unwrap_or_else(|| Self::Failed("the node does not support moving mailboxes".to_owned()))
    }
}

impl Store {
    /// Answers a query from the state as it is now.
    pub fn query_move(&self, group: u32, query: &MoveQuery) -> MoveReply {
        self.try_query_move(group, query).unwrap_or_else(|error| {
            tracing::error!(group, %error, "failed to read a mailbox that is being moved");
            MoveReply::Failed(error.to_string())
        })
    }

    fn try_query_move(&self, group: u32, query: &MoveQuery) -> Result<MoveReply, StoreError> {
        match (query, self.view(group)?) {
            (MoveQuery::Residence(mailbox), _) => Ok(MoveReply::Residence(self.residence(group, *mailbox)?)),
            (_, None) => Ok(not_begun()),
            (MoveQuery::Page { mailbox, id, cursor, limit }, Some(view)) => {
                page(&view, (*mailbox, *id), cursor, (*limit as usize).clamp(1, PAGE_RECORDS))
            }
            (MoveQuery::MissingBodies(mailbox, bodies), Some(view)) => {
                let mut missing = Vec::new();
                for &(body, len) in bodies {
                    if view.get(&layout::body_key(*mailbox, body))?.is_none() {
                        missing.push((body, len));
                    }
                }
                Ok(MoveReply::MissingBodies(missing))
            }
        }
    }
}

fn not_begun() -> MoveReply {
    MoveReply::Failed("the move is not in progress in this partition".to_owned())
}

/// The records of a page while it is read.
struct Collector {
    records: Vec<MovedRecord>,
    bytes: usize,
    limit: usize,
}

impl Collector {
    fn is_full(&self) -> bool {
        self.records.len() >= self.limit || self.bytes >= PAGE_BYTES
    }

    fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.bytes += key.len() + value.map_or(0, <[u8]>::len);
        let (key, value) = (Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
        self.records.push(MovedRecord { key, value });
    }
}

fn page(
    view: &impl View,
    (mailbox, id): (MailboxId, MoveId),
    cursor: &[u8],
    limit: usize,
) -> Result<MoveReply, StoreError> {
    let state = residence(view, mailbox)?.filter(|known| known.id == id).map(|known| known.state);
    let Some(ResidenceState::Leaving { changes, attempt, is_frozen }) = state else { return Ok(not_begun()) };
    if changes > MAX_LOGGED_CHANGES {
        return Ok(MoveReply::Overflow);
    }
    let mut found = Collector { records: Vec::new(), bytes: 0, limit };
    let caught_up =
        |read: u64| ([&[CATCHING_UP][..], &read.to_be_bytes()].concat(), Some(changes.saturating_sub(read)));
    let (next, backlog) = match cursor {
        [CATCHING_UP, read @ ..] => {
            let read = read.try_into().map_err(|_| StoreError::Damaged("the cursor of a move is invalid"))?;
            caught_up(read_log(view, mailbox, u64::from_be_bytes(read), &mut found)?)
        }
        _ => match read_keys(view, mailbox, cursor.get(1..).unwrap_or_default(), &mut found)? {
            Some(last) => ([&[SCANNING][..], &last].concat(), None),
            None => caught_up(0),
        },
    };
    let bodies = bodies(view, &found.records)?;
    let (next, frozen) = (Bytes::from(next), is_frozen.then_some(attempt));
    Ok(MoveReply::Page(MovePage { next, records: found.records, bodies, changes, backlog, frozen }))
}

/// Reads the keys above `after`. Returns the last one if more follow.
fn read_keys(
    view: &impl View,
    mailbox: MailboxId,
    after: &[u8],
    found: &mut Collector,
) -> Result<Option<Vec<u8>>, StoreError> {
    let mut prefixes = layout::prefixes(mailbox);
    // The outcomes of the mailbox's commands from before the move. Later ones are among its own keys.
    prefixes.push(vec![keys::RECENT]);
    let mut last = Vec::new();
    let is_done = layout::walk(view, prefixes, after, &mut |key, value| {
        if found.is_full() {
            return Ok(ControlFlow::Break(()));
        }
        if key[0] != keys::RECENT {
            found.push(key, Some(value));
        } else if let Some((id, outcome)) = apply::outcome_in_slot(view, value, mailbox)? {
            found.push(&layout::outcome_key(mailbox, id), Some(&outcome[..]));
        }
        key.clone_into(&mut last);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((!is_done).then_some(last))
}

/// Reads the current values of the keys that changed after the first `read` changes. Returns how many are read then.
fn read_log(
    view: &impl View,
    mailbox: MailboxId,
    mut read: u64,
    found: &mut Collector,
) -> Result<u64, StoreError> {
    let prefix = keys::mailbox(keys::MOVE_LOG, mailbox);
    // Bounds the work if the same few keys change all the time.
    let end = read.saturating_add(16 * PAGE_RECORDS as u64);
    let mut seen = BTreeSet::new();
    view.scan(&prefix, &layout::log_key(mailbox, read.saturating_add(1)), &mut |_, key| {
        if found.is_full() || read == end {
            return Ok(ControlFlow::Break(()));
        }
        if seen.insert(key.to_vec()) {
            found.push(key, view.get(key)?.as_deref());
        }
        read += 1;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(read)
}

fn bodies(view: &impl View, records: &[MovedRecord]) -> Result<Vec<(BodyId, u32)>, StoreError> {
    let mut found = BTreeMap::new();
    for MovedRecord { key, value } in records {
        let Some(value) = value else { continue };
        let Some(user) = BodyUser::decode(key, value)? else { continue };
        let body = user.body();
        if user.holds_reference() || body_table::find(view, body.id)?.is_some() {
            // The order in which JMAP sorts emails of the same date.
            found.insert(body.id.0.rotate_left(1), (body.id, body.len));
        }
    }
    Ok(found.into_values().collect())
}
