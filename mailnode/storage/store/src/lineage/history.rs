//! The identity of a group's history. ADR 53.
//!
//! A log index does not identify a state, because indexes repeat after the volumes were rolled back. But a rollback
//! restarts every process, and each command names the process that proposed it. The first command of a process opens an
//! epoch, like a timeline of PostgreSQL. A state is an ancestor of another one only if it ends within one of its
//! epochs.

use serde::{Deserialize, Serialize};

use crate::{
    Store, StoreError, Timestamp,
    commands::apply,
    database::{
        records::{self, Counters},
        txn::{Txn, View},
    },
    keys,
    query_kind::QueryKind,
};

// These values decide the replicated state, so they must not change within a format level.

/// The epochs that a group remembers.
const MAX_EPOCHS: usize = 1024;
/// How far the first epoch looks back for a command of a lower format level.
const LOOKBACK_ENTRIES: u64 = 1024;

/// A position in a group's log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryPoint {
    /// The log index of a command; 0 before the first.
    pub index: u64,
    /// The time of that command, in Unix milliseconds; 0 if unknown.
    pub at: i64,
}

/// The commands from the first one of a process to the first one of the next process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// 0 for the commands below [`HISTORY_LEVEL`](crate::HISTORY_LEVEL).
    proposer: u64,
    /// The last command before it.
    after: HistoryPoint,
    /// In the directory: the highest mailbox or list id before it.
    last_mailbox: u64,
}

/// The identity of a group's state, and of its recent ancestors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupHistory {
    last: HistoryPoint,
    /// Oldest first. Empty before the first command of [`HISTORY_LEVEL`](crate::HISTORY_LEVEL).
    epochs: Vec<Epoch>,
}

/// How another state of a group relates to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ancestry {
    /// This state continues it.
    Ancestor,
    /// It has no identity, or is older than the epochs that are remembered.
    Unknown,
    /// It has commands that this state lacks. With the last common command, if that is known.
    Forked(Option<HistoryPoint>),
}

impl GroupHistory {
    /// The query for [`Store::query_bytes`].
    pub const QUERY: &'static [u8] = &[QueryKind::History as u8];

    /// Its reply.
    pub fn encode(&self) -> Vec<u8> {
        [Self::QUERY, &records::encode(self)].concat()
    }

    /// Reads its reply.
    pub fn decode(reply: &[u8]) -> Result<Self, String> {
        let history = reply.strip_prefix(Self::QUERY).and_then(|reply| postcard::from_bytes(reply).ok());
        history.ok_or_else(|| "a replica did not report its history".to_owned())
    }

    /// The last command.
    pub fn last(&self) -> HistoryPoint {
        self.last
    }

    /// The same with only the newest `epochs`.
    #[must_use]
    pub fn shortened(mut self, epochs: usize) -> Self {
        self.epochs.drain(..self.epochs.len().saturating_sub(epochs));
        self
    }

    /// How `other` relates to this state, which must have been read after it.
    pub fn ancestry(&self, other: &Self) -> Ancestry {
        if other.epochs.is_empty() {
            return Ancestry::Unknown;
        }
        let common =
            other.epochs.iter().enumerate().rev().find_map(|(theirs, epoch)| {
                Some((self.epochs.iter().rposition(|ours| ours == epoch)?, theirs))
            });
        let Some((ours, theirs)) = common else {
            let is_forgotten = self.epochs.first().is_some_and(|first| other.last.index <= first.after.index);
            return if is_forgotten { Ancestry::Unknown } else { Ancestry::Forked(None) };
        };
        let (our_end, their_end) = (self.end_of(ours), other.end_of(theirs));
        if theirs + 1 == other.epochs.len() && their_end.index <= our_end.index {
            return Ancestry::Ancestor;
        }
        Ancestry::Forked(Some(if our_end.index < their_end.index { our_end } else { their_end }))
    }

    fn end_of(&self, epoch: usize) -> HistoryPoint {
        self.epochs.get(epoch + 1).map_or(self.last, |next| next.after)
    }

    /// The last log index before the newest epoch that both have.
    pub(crate) fn start_of_last_common_epoch(&self, other: &Self) -> Option<u64> {
        let is_common = |epoch: &&Epoch| epoch.proposer != 0 && other.epochs.contains(epoch);
        self.epochs.iter().rfind(is_common).map(|epoch| epoch.after.index)
    }

    /// The highest mailbox id that is known to have been assigned up to this log index.
    pub(crate) fn last_mailbox_until(&self, index: u64) -> u64 {
        self.epochs.iter().rfind(|epoch| epoch.after.index <= index).map_or(0, |epoch| epoch.last_mailbox)
    }

    /// Each epoch is given by its proposer and the index before it, which is also its last mailbox id.
    #[cfg(test)]
    pub(crate) fn with_epochs(epochs: &[(u64, u64)], last: u64) -> Self {
        let point = |index| HistoryPoint { index, at: 0 };
        let epoch =
            |&(proposer, after): &(u64, u64)| Epoch { proposer, after: point(after), last_mailbox: after };
        Self { last: point(last), epochs: [(0, 0)].iter().chain(epochs).map(epoch).collect() }
    }

    /// The highest mailbox id at the end of the epoch with this log index; 0 if that is not known.
    pub(crate) fn last_mailbox_after(&self, index: u64) -> u64 {
        self.epochs.iter().find(|epoch| epoch.after.index >= index).map_or(0, |epoch| epoch.last_mailbox)
    }
}

fn read<T: Default + for<'a> Deserialize<'a>>(view: &impl View, tag: u8) -> Result<T, StoreError> {
    Ok(view.get(&[tag])?.map(|value| records::decode(&value)).transpose()?.unwrap_or_default())
}

pub(crate) fn get(view: &impl View) -> Result<GroupHistory, StoreError> {
    Ok(GroupHistory { last: read(view, keys::LAST_COMMAND)?, epochs: read(view, keys::HISTORY_EPOCHS)? })
}

fn proposer_key(proposer: u64) -> Vec<u8> {
    [&[keys::PROPOSER][..], &proposer.to_be_bytes()].concat()
}

/// Adds a command to the history, whether or not it is refused.
pub(crate) fn advance(txn: &mut Txn<'_>, index: u64, at: Timestamp, proposer: u64) -> Result<(), StoreError> {
    if proposer != 0 && !txn.proposers.contains(&proposer) {
        if txn.get(&proposer_key(proposer))?.is_none() {
            open_epoch(txn, index, proposer)?;
        }
        txn.proposers.push(proposer);
    }
    txn.put(vec![keys::LAST_COMMAND], records::encode(&HistoryPoint { index, at: at.0 }));
    Ok(())
}

fn open_epoch(txn: &mut Txn<'_>, index: u64, proposer: u64) -> Result<(), StoreError> {
    let GroupHistory { mut last, mut epochs } = get(txn)?;
    if epochs.is_empty() {
        epochs.push(Epoch::default());
        last.index = last.index.max(apply::previous_index(txn, index, LOOKBACK_ENTRIES)?.unwrap_or(0));
    }
    let last_mailbox = read::<Counters>(txn, keys::COUNTERS)?.last_mailbox;
    epochs.push(Epoch { proposer, after: last, last_mailbox });
    if epochs.len() > MAX_EPOCHS {
        txn.remove(proposer_key(epochs.remove(0).proposer));
        // The result must not depend on how commands are batched.
        txn.proposers.clear();
    }
    txn.put(proposer_key(proposer), Vec::new());
    txn.put(vec![keys::HISTORY_EPOCHS], records::encode(&epochs));
    Ok(())
}

impl Store {
    /// The history of this node's replica of a group.
    pub fn history(&self, group: u32) -> Result<GroupHistory, StoreError> {
        self.view(group)?.map_or_else(|| Ok(GroupHistory::default()), |view| get(&view))
    }
}
