//! A group's base: the pinned backup that holds every body which a replica may lack. ADR 43.
//!
//! Body ids are log indexes and are never reused, so a backup at a later index holds all bodies of an earlier one that
//! are still referenced. The base therefore only advances.

use serde::{Deserialize, Serialize};

use crate::{
    Applied, Refusal, Store, StoreError, Timestamp,
    database::{
        records,
        txn::{Txn, View},
    },
    error::Stop,
    keys,
    query_kind::QueryKind,
};

/// Earlier bases whose time and log index are remembered.
const MAX_HISTORY: usize = 256;

/// The replicated record of a group's base.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// The id of the repository.
    pub repository: String,
    /// The id of the backup.
    pub backup: String,
    /// The group's log index in the backup, which holds no body with a higher id.
    pub index: u64,
    /// The time of the backup.
    pub at: Timestamp,
    /// Time and index of earlier bases, by ascending index.
    history: Vec<(Timestamp, u64)>,
}

impl Base {
    /// The query for a group's base, for [`Store::query_bytes`].
    pub const QUERY: &'static [u8] = &[QueryKind::Base as u8];

    /// Decodes the reply to [`Base::QUERY`].
    ///
    /// # Errors
    /// If the replica could not answer, which must not be mistaken for a group without a base.
    pub fn from_reply(reply: &[u8]) -> Result<Option<Self>, StoreError> {
        let unanswered = || StoreError::Bodies("a replica did not report its base".to_owned());
        records::decode(reply.strip_prefix(Self::QUERY).ok_or_else(unanswered)?)
    }

    /// A record without history.
    pub fn new(repository: &str, backup: &str, index: u64, at: Timestamp) -> Self {
        Self { repository: repository.to_owned(), backup: backup.to_owned(), index, at, history: Vec::new() }
    }

    /// Bodies with ids up to the result were in a base at this time; 0 if none is known to have been.
    pub fn index_at(&self, time: Timestamp) -> u64 {
        let bases = self.history.iter().copied().chain([(self.at, self.index)]);
        bases.filter(|(at, _)| *at <= time).map(|(_, index)| index).max().unwrap_or(0)
    }

    /// Takes over the history of the record that it replaces.
    fn succeeding(mut self, old: Option<Self>) -> Self {
        let Some(Self { mut history, at, index, .. }) = old else { return self };
        history.push((at, index));
        history.retain(|(at, index)| *at < self.at && *index <= self.index);
        history.dedup_by_key(|(_, index)| *index);
        if history.len() > MAX_HISTORY {
            // Leaves the smallest gap relative to its age, so that all ages have about the same precision.
            let gap = |number: &usize| {
                let [older, newer] = [number - 1, number + 1].map(|near| i128::from(history[near].0.0));
                ((newer - older) << 32) / (i128::from(self.at.0) - newer)
            };
            let densest = (1..history.len() - 1).min_by_key(gap).unwrap_or(0);
            history.remove(densest);
        }
        self.history = history;
        self
    }
}

pub(crate) fn get(view: &impl View) -> Result<Option<Base>, StoreError> {
    view.get(&[keys::BASE])?.map(|value| records::decode(&value)).transpose()
}

/// Applies [`Operation::SetBase`](crate::Operation::SetBase), which has this log index.
pub(crate) fn set(txn: &mut Txn<'_>, log_index: u64, new: Base) -> Result<Applied, Stop> {
    if new.index >= log_index {
        return Err(Refusal::Invalid("the backup is ahead of the group's log".to_owned()).into());
    }
    let old = get(txn)?;
    if old.as_ref().is_none_or(|old| (old.index, old.at) <= (new.index, new.at)) {
        txn.put(vec![keys::BASE], records::encode(&new.succeeding(old)));
    }
    Ok(Applied::Done)
}

impl Store {
    /// The group's base, as this replica has it.
    pub fn base(&self, group: u32) -> Result<Option<Base>, StoreError> {
        self.view(group)?.map_or(Ok(None), |view| get(&view))
    }

    /// Replaces the base of a loaded state, durably and without a command. All replicas must do so at the same log
    /// index. Repeating it changes nothing.
    pub fn adopt_base(&self, group: u32, base: Base) -> Result<(), StoreError> {
        let held = self.group(group)?;
        let space = held.space.lock();
        let base = base.succeeding(self.base(group)?);
        self.put(keys::in_space(*space, &[keys::BASE]), &records::encode(&base))?;
        self.committed();
        self.checkpoint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bounded_history_never_overstates_an_age_and_stays_precise() {
        const HOURS: u64 = 3000;
        let time = |hour: u64| Timestamp(hour as i64 * 3_600_000);
        let next = |old, hour| Base::new("r", "b", hour, time(hour)).succeeding(old);
        let base = (2..=HOURS).fold(next(None, 1), |old, hour| next(Some(old), hour));
        assert_eq!(base.history.len(), MAX_HISTORY);
        assert_eq!(next(Some(base.clone()), HOURS), base);
        for age in [0, 1, 24, 720, 2500, HOURS] {
            let found = HOURS - base.index_at(time(HOURS - age));
            assert!((age..=age + age / 10).contains(&found), "{found} for {age}");
        }
    }
}
