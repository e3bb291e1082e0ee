//! Moving a mailbox between partitions (ADR 34): the directory's record, and the steps in the source and the target.
//!
//! A move copies the mailbox's keys as they are, except for their body ids. It knows which keys are a mailbox's and
//! which of them name a body (`layout.rs`), and nothing else about their meaning.

mod admission;
pub(crate) mod directory;
mod layout;
mod query;
mod steps;
mod transfer;

use std::ops::ControlFlow;

use bytes::Bytes;

pub use self::query::{MovePage, MoveQuery, MoveReply};
pub(crate) use self::{
    admission::{Admission, drop_outcomes},
    layout::{belongs, keyed_mailbox, prefixes, walk},
    steps::{clean_settled, settle, step},
};
use crate::{
    MailboxId, Reply, Residence, Store, StoreError,
    database::{
        index::Value,
        records,
        txn::{Txn, View, Visit},
    },
    keys,
};

/// Changed keys that a source logs for one move. Beyond them the move can only be undone.
const MAX_LOGGED_CHANGES: u64 = 4_000_000;

fn residence(view: &impl View, mailbox: MailboxId) -> Result<Option<Residence>, StoreError> {
    view.get(&keys::mailbox(keys::RESIDENCE, mailbox))?.map(|value| records::decode(&value)).transpose()
}

fn save(txn: &mut Txn<'_>, mailbox: MailboxId, residence: &Residence) {
    txn.put(keys::mailbox(keys::RESIDENCE, mailbox), records::encode(residence));
}

/// Whether the partition answers queries about the mailbox. If not, its keys of that mailbox are inconsistent.
pub(crate) fn serves(view: &impl View, mailbox: MailboxId) -> Result<bool, StoreError> {
    Ok(residence(view, mailbox)?.is_none_or(|residence| residence.state.is_readable()))
}

/// A view whose scans skip the mailboxes that the partition does not serve.
pub(crate) struct Served<'v, V>(pub(crate) &'v V);

impl<V: View> View for Served<'_, V> {
    fn get(&self, key: &[u8]) -> Result<Option<Value>, StoreError> {
        self.0.get(key)
    }

    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let mut last: Option<(MailboxId, bool)> = None;
        self.0.scan(prefix, from, &mut |key, value| {
            let Some(mailbox) = keyed_mailbox(key) else { return visit(key, value) };
            let is_served = match last {
                Some((known, is_served)) if known == mailbox => is_served,
                _ => serves(self.0, mailbox)?,
            };
            last = Some((mailbox, is_served));
            if is_served { visit(key, value) } else { Ok(ControlFlow::Continue(())) }
        })
    }
}

impl Store {
    /// What this replica of a partition knows about the mailbox's latest move; `None` if it took part in none.
    pub fn residence(&self, group: u32, mailbox: MailboxId) -> Result<Option<Residence>, StoreError> {
        self.view(group)?.map_or(Ok(None), |view| residence(&view, mailbox))
    }

    /// The same for all mailboxes, by id.
    pub fn residences(&self, group: u32) -> Result<Vec<(MailboxId, Residence)>, StoreError> {
        let mut found = Vec::new();
        let Some(view) = self.view(group)? else { return Ok(found) };
        view.scan(&[keys::RESIDENCE], &[keys::RESIDENCE], &mut |key, value| {
            let id = key.last_chunk::<8>().ok_or(StoreError::Damaged("a mailbox key is too short"))?;
            found.push((MailboxId(u64::from_be_bytes(*id)), records::decode(value)?));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Whether this replica of a partition answers queries about the mailbox: it has neither left nor is it arriving.
    pub fn serves(&self, group: u32, mailbox: MailboxId) -> Result<bool, StoreError> {
        self.view(group)?.map_or(Ok(true), |view| serves(&view, mailbox))
    }

    /// The result of `read`, which takes views of its own; `None` unless the mailbox is served before and after it.
    pub(crate) fn while_served<T>(
        &self,
        group: u32,
        mailbox: MailboxId,
        read: impl FnOnce() -> T,
    ) -> Result<Option<T>, StoreError> {
        if !self.serves(group, mailbox)? {
            return Ok(None);
        }
        let result = read();
        Ok(self.serves(group, mailbox)?.then_some(result))
    }

    /// The encoded reply of `answer`, or [`Reply::Moved`].
    pub(crate) fn answer_if_served(
        &self,
        group: u32,
        mailbox: MailboxId,
        answer: impl FnOnce() -> Result<Bytes, StoreError>,
    ) -> Result<Bytes, StoreError> {
        self.while_served(group, mailbox, answer)?.unwrap_or_else(|| Ok(Reply::Moved.encode()))
    }
}
