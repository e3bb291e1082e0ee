//! The old cluster's state at the cut and at its end, and the differences between the two.

use std::{cmp::Ordering, path::Path, sync::Arc};

use bytes::Bytes;
use quorumail_backup::{
    Fence, LoadedBackup, Repository, RepositoryError,
    follow::{Cut, Follower, Reload},
};
use quorumail_journal::Position;
use quorumail_store::{Bodies, BodyId, BodyRef, RecordQuery, Store, StoreError, StoredRecord};

use crate::restore::{data::join_parts, joined};

/// Exceeds every log index.
const UNBOUNDED: u64 = u64::MAX >> 1;

/// Two states of the old cluster. Their calls block.
#[derive(Clone)]
pub(super) struct History {
    /// The state that the successor started from. It has no message bodies.
    pub(super) before: Store,
    /// The last state in the repository.
    pub(super) after: Store,
}

/// A record that was created, changed or deleted after the cut.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) key: String,
    pub(super) before: Option<Bytes>,
    pub(super) after: Option<Bytes>,
    /// Its last version; 0 if it was deleted.
    pub(super) version: u64,
}

impl Change {
    pub(super) fn is_creation(&self) -> bool {
        self.before.is_none()
    }
}

impl History {
    /// Loads the state at the cut into `dir`, as the successor did. Returns the reason if it cannot be compared with
    /// `last`.
    pub(super) async fn load(
        repository: &Repository,
        fence: &Fence,
        last: &LoadedBackup,
        dir: &Path,
    ) -> Result<Self, String> {
        if !last.damage().is_empty() {
            return Err("the old primary's last state is damaged".to_owned());
        }
        // After a fork, the position of a group that has nothing to salvage is unbounded.
        let mut fence = fence.clone();
        for (group, position) in fence.positions.iter_mut().filter(|(_, position)| **position >= UNBOUNDED) {
            *position = last.reached().get(group).map_or(0, |end| end.log_index);
        }
        if fence.positions.is_empty() {
            return Err("the fence has no log positions".to_owned());
        }
        // A state before the cut would look as if its changes had been undone.
        let reaches_cut = |(group, position): (&u32, &u64)| {
            last.reached().get(group).is_some_and(|end| end.log_index >= *position || end.at >= fence.cut)
        };
        if !fence.positions.iter().all(reaches_cut) {
            return Err("the old primary's last state in the repository precedes the cut".to_owned());
        }
        let dir = dir.to_owned();
        let before = joined(tokio::task::spawn_blocking(move || Store::open(&dir, Arc::new(NoBodies))).await);
        let before = before.map_err(|error| error.to_string())?;
        let unreadable = |error| match error {
            RepositoryError::Missing { object } => format!(
                "the repository lacks the state at the cut ({object}), as it does if no continuous archive ran then"
            ),
            error => format!("the state at the cut cannot be loaded: {error}"),
        };
        let mut cut = Cut::of_fence(&fence, repository.base_manifest(&fence.base).await.map_err(unreadable)?);
        // A fork lies at a command, and its backup may have further log entries that hold none.
        for group in &cut.base.groups {
            cut.positions
                .entry(group.group)
                .and_modify(|position| *position = group.log_index.max(*position));
        }
        let groups: Vec<u32> = fence.positions.keys().copied().collect();
        let follower = Follower::new(repository.clone(), before.clone(), Arc::default());
        follower.advance(&cut, &groups, Reload::IfNeeded).await.map_err(unreadable)?;
        let history = Self { before, after: last.store().clone() };
        let is_at_cut = history.read(move |history| {
            let mut positions = fence.positions.iter();
            positions.try_fold(true, |all, (group, cut)| {
                Ok(all && history.before.history(*group)?.last().index <= *cut)
            })
        });
        if !is_at_cut.await.map_err(|error| error.to_string())? {
            return Err("the repository has no backup from before the cut".to_owned());
        }
        Ok(history)
    }

    /// Runs blocking reads.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let history = self.clone();
        joined(tokio::task::spawn_blocking(move || read(&history)).await)
    }

    /// The changes in a record space, which lay in the first of `groups` at the cut and in the second at the end. An
    /// event or a contact is one record. Memory grows only with the changes.
    pub(super) fn changes(&self, groups: [u32; 2], space: &str) -> Result<Vec<Change>, StoreError> {
        let mut changes = Vec::new();
        let (before, after) =
            (records(&self.before, groups[0], space), records(&self.after, groups[1], space));
        join(before, after, |key, before, after| {
            let version = after.as_ref().map_or(0, |(_, version)| *version);
            let [before, after] = [before, after].map(|record| record.map(|(value, _)| value));
            if before != after {
                changes.push(Change { key, before, after, version });
            }
        })?;
        Ok(changes)
    }
}

/// The keys of a space in ascending order, with values and versions.
fn records(
    store: &Store,
    group: u32,
    space: &str,
) -> impl Iterator<Item = Result<(String, (Bytes, u64)), StoreError>> {
    let (mut after, mut more, mut unfinished) = (None, true, None);
    let mut waiting = Vec::<StoredRecord>::new().into_iter();
    std::iter::from_fn(move || {
        while waiting.len() == 0 && more {
            let query = RecordQuery::Scan {
                prefix: String::new(),
                after: after.take(),
                limit: u32::MAX,
                reverse: false,
            };
            let page = match store.read_records(group, space, &query) {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };
            (after, more) = (page.records.last().map(|record| record.key.clone()), page.more);
            waiting = join_parts(&mut unfinished, page.records, more).into_iter();
        }
        waiting.next().map(|record| Ok((record.key, (record.value, record.version))))
    })
}

/// Visits each key of two ascending sequences once, with its value in each.
pub(super) fn join<K: Ord, V>(
    mut left: impl Iterator<Item = Result<(K, V), StoreError>>,
    mut right: impl Iterator<Item = Result<(K, V), StoreError>>,
    mut visit: impl FnMut(K, Option<V>, Option<V>),
) -> Result<(), StoreError> {
    let (mut one, mut other) = (left.next().transpose()?, right.next().transpose()?);
    loop {
        let order = match (&one, &other) {
            (Some((one, _)), Some((other, _))) => one.cmp(other),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let (mut first, mut second) = (None, None);
        if order.is_le() {
            first = std::mem::replace(&mut one, left.next().transpose()?);
        }
        if order.is_ge() && other.is_some() {
            second = std::mem::replace(&mut other, right.next().transpose()?);
        }
        let ((key, first), (other_key, second)) = (first.unzip(), second.unzip());
        let Some(key) = key.or(other_key) else { return Ok(()) };
        visit(key, first, second);
    }
}

/// Discards the bodies that a replay brings: only records are compared.
struct NoBodies;

impl Bodies for NoBodies {
    fn read(&self, _: BodyRef, _: Option<u32>) -> Result<Bytes, String> {
        Err("the state at the cut has no message bodies".to_owned())
    }

    fn keep(&self, group: u32, bodies: Vec<(BodyId, Bytes)>) -> Result<Vec<BodyRef>, String> {
        let place = |(id, body): (BodyId, Bytes)| {
            let len = u32::try_from(body.len()).map_err(|error| error.to_string())?;
            Ok(BodyRef { record: Position { segment: group.into(), offset: id.0, len }, offset: 0, len })
        };
        bodies.into_iter().map(place).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_visits_the_keys_of_both_sides_once() {
        let side = |keys: &'static [u8]| keys.iter().map(|key| Ok((*key, ())));
        for (left, right, expected) in
            [(&[1, 2, 5][..], &[2, 3][..], "1- 2= 3+ 5-"), (&[2], &[1, 2, 3], "1+ 2= 3+"), (&[], &[], "")]
        {
            let mut visited = Vec::new();
            let visit = |key, left: Option<()>, right: Option<()>| {
                let sign = if left == right { '=' } else { left.map_or('+', |()| '-') };
                visited.push(format!("{key}{sign}"));
            };
            join(side(left), side(right), visit).unwrap();
            assert_eq!(visited.join(" "), expected);
        }
    }
}
