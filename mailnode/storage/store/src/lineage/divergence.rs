//! Finds the last entry that two histories of a group have in common.
//!
//! Log ids repeat after a fork. Epochs give an upper bound, but stay equal until a process that has restarted proposes
//! a command. So the entries before that bound are compared by content: by their commands' ids while both states
//! remember them, and otherwise by the hashes of the bodies that both still hold.

use std::{
    collections::{BTreeMap, HashSet},
    ops::ControlFlow,
};

use serde::{Deserialize, Serialize};

use crate::{
    Ancestry, BodyHash, BodyId, GroupHistory, HistoryPoint, QueueId, REMEMBERED_COMMANDS, Store, StoreError,
    Timestamp,
    body_store::shared_bodies::ASSEMBLED,
    database::{records, txn::View},
    decode_outcome, keys,
    lineage::history,
};

/// What a state knows of the entries that led to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDigest {
    history: GroupHistory,
    /// The index of the last command.
    last: u64,
    /// By index, the ids of those of the last [`REMEMBERED_COMMANDS`] that took effect.
    commands: BTreeMap<u64, u128>,
    /// By index, the bodies from as many entries before the end of the common epochs.
    bodies: BTreeMap<u64, BodyHash>,
    /// See [`Succession::staged`](crate::Succession::staged).
    staged: Vec<BodyId>,
}

/// Whether the cluster has applied an entry of an old volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provenance {
    /// Both histories have it.
    Common,
    /// Nothing is left that could tell.
    Uncertain,
    /// Only the volume's history has it.
    Divergent,
}

/// Where an old volume's history leaves the cluster's.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Divergence {
    /// All entries up to this one are common.
    pub common: u64,
    /// The time of the last common command, if it is known.
    pub at: Option<Timestamp>,
    /// Whether anything shows that the two have a common past.
    pub is_related: bool,
    /// Mailbox and list ids up to this one mean the same account in both directories.
    pub last_mailbox: u64,
    /// The entries after `common` and up to this one are uncertain.
    uncertain: u64,
    /// Later entries whose commands the cluster has applied too, because their proposers tried again.
    repeated: HashSet<u64>,
    staged: Vec<BodyId>,
}

impl Divergence {
    /// Compares the digests of a group, each of which was made for the other's history.
    pub fn between(volume: &LogDigest, cluster: &LogDigest) -> Self {
        let epochs_end = end_of_common_epochs(&volume.history, &cluster.history);
        let bound = epochs_end.map_or(u64::MAX, |end| end.index).min(volume.last).min(cluster.last);
        let remembered_from = volume.remembered_from().max(cluster.remembered_from());
        let commands = || {
            let indexes = volume.commands.keys().chain(cluster.commands.keys());
            let indexes = indexes.filter(|index| **index >= remembered_from);
            indexes.map(|index| (*index, volume.commands.get(index) == cluster.commands.get(index)))
        };
        let bodies = || {
            let own = volume.bodies.iter();
            own.filter_map(|(index, hash)| Some((*index, cluster.bodies.get(index)? == hash)))
        };
        let compared = || commands().chain(bodies());
        let first_different = compared().filter(|(_, is_equal)| !is_equal).map(|(index, _)| index).min();
        let uncertain = first_different.map_or(bound, |index| bound.min(index.saturating_sub(1)));
        let equal = compared().map(|(index, _)| index).filter(|index| *index <= uncertain);
        let last_equal = equal.chain(volume.history.start_of_last_common_epoch(&cluster.history)).max();
        let proven = last_equal.unwrap_or(0).min(uncertain);
        // No command that both would remember lies between the two.
        let common = if proven + 1 >= remembered_from { uncertain } else { proven };
        let applied: HashSet<u128> = cluster.commands.values().copied().collect();
        let repeated = volume.commands.range(common + 1..).filter(|(_, id)| applied.contains(id));
        let last_mailbox = |digest: &LogDigest| digest.history.last_mailbox_until(common);
        Self {
            common,
            at: epochs_end.filter(|end| end.index == common).map(|end| Timestamp(end.at)),
            is_related: last_equal.is_some(),
            last_mailbox: last_mailbox(volume).max(last_mailbox(cluster)),
            uncertain,
            repeated: repeated.map(|(index, _)| *index).collect(),
            staged: cluster.staged.clone(),
        }
    }

    /// The provenance of the entry that brought a body, or of the entry with that index.
    pub fn provenance(&self, body: BodyId) -> Provenance {
        match body.0 & !ASSEMBLED {
            _ if self.staged.contains(&body) => Provenance::Divergent,
            index if index <= self.common || self.repeated.contains(&index) => Provenance::Common,
            index if index <= self.uncertain => Provenance::Uncertain,
            _ => Provenance::Divergent,
        }
    }
}

fn end_of_common_epochs(one: &GroupHistory, other: &GroupHistory) -> Option<HistoryPoint> {
    match (one.ancestry(other), other.ancestry(one)) {
        (Ancestry::Forked(Some(end)), _) | (_, Ancestry::Forked(Some(end))) => Some(end),
        _ => None,
    }
}

impl LogDigest {
    /// The history of its state.
    pub fn history(&self) -> &GroupHistory {
        &self.history
    }

    /// Its form on the wire.
    pub fn encode(&self) -> Vec<u8> {
        records::encode(self)
    }

    /// Reads that form.
    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        records::decode(bytes)
    }

    fn remembered_from(&self) -> u64 {
        (self.last + 1).saturating_sub(REMEMBERED_COMMANDS)
    }
}

impl Store {
    /// The digest of this replica of a group, for a comparison with a state that has the `other` history.
    pub fn log_digest(&self, group: u32, other: &GroupHistory) -> Result<LogDigest, StoreError> {
        let Some(view) = self.view(group)? else { return Ok(LogDigest::default()) };
        let staged = self.succession(group)?.map(|known| known.staged).unwrap_or_default();
        let mut digest = LogDigest { history: history::get(&view)?, staged, ..LogDigest::default() };
        digest.last = digest.history.last().index;
        view.scan(&[keys::REMEMBERED], &[keys::REMEMBERED], &mut |key, value| {
            let parts = key.last_chunk().zip(value.split_first_chunk());
            let (id, (index, outcome)) =
                parts.ok_or(StoreError::Damaged("a remembered command is too short"))?;
            let index = u64::from_be_bytes(*index);
            digest.last = digest.last.max(index);
            if !matches!(decode_outcome(outcome), Ok(Err(_))) {
                digest.commands.insert(index, u128::from_be_bytes(*id));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        digest.commands = digest.commands.split_off(&digest.remembered_from());
        let end = end_of_common_epochs(&digest.history, other).map_or(digest.last, |end| end.index);
        let mut next = Some(BodyId(end.saturating_sub(REMEMBERED_COMMANDS)));
        while let Some(from) = next.filter(|from| from.0 <= end) {
            let page = self.body_hashes(group, from)?;
            let hashed = page.bodies.into_iter().filter_map(|(id, _, hash)| Some((id.0, hash?)));
            digest.bodies.extend(hashed.filter(|(index, _)| *index <= end));
            next = page.next;
        }
        Ok(digest)
    }

    /// The groups that have a state here, in ascending order.
    pub fn group_numbers(&self) -> Vec<u32> {
        self.groups().iter().map(|group| group.number).collect()
    }

    /// Whether a restore or a salvage has ever added this queue entry or list post to a group.
    pub fn was_brought_back(&self, group: u32, id: QueueId) -> Result<bool, StoreError> {
        self.view(group)?.map_or(Ok(false), |view| Ok(view.get(&keys::brought_back(id))?.is_some()))
    }
}

#[cfg(test)]
mod tests {
    use Provenance::{Common, Divergent, Uncertain};

    use super::*;

    /// A state whose commands from index 1 on are these letters. Each has a body that still exists. `epochs` has the
    /// proposer of each epoch, and the index before it.
    fn digest(commands: &str, epochs: &[(u64, u64)]) -> LogDigest {
        let (entries, last) = (|| (1..).zip(commands.bytes()), commands.len() as u64);
        LogDigest {
            history: GroupHistory::with_epochs(epochs, last),
            last,
            commands: entries().map(|(index, letter)| (index, letter.into())).collect(),
            bodies: entries().map(|(index, letter)| (index, BodyHash([letter; 16]))).collect(),
            staged: Vec::new(),
        }
    }

    fn provenances(volume: &LogDigest, cluster: &LogDigest) -> Vec<Provenance> {
        let divergence = Divergence::between(volume, cluster);
        (1..=volume.last).map(|index| divergence.provenance(BodyId(index))).collect()
    }

    #[test]
    fn the_histories_part_at_the_first_different_command_even_within_an_epoch() {
        let volume = digest("abcd", &[(7, 0)]);
        for (cluster, common) in [
            (digest("abxyz", &[(7, 0), (8, 2)]), 2),
            (digest("abxyz", &[(7, 0), (8, 4)]), 2),
            (digest("abxy", &[(7, 0)]), 2),
            (digest("a", &[(7, 0)]), 1),
            (digest("abcdx", &[(7, 0), (8, 4)]), 4),
            (LogDigest::default(), 0),
        ] {
            let expected: Vec<_> = (0..4).map(|at| if at < common { Common } else { Divergent }).collect();
            assert_eq!(provenances(&volume, &cluster), expected, "{cluster:?}");
        }
    }

    #[test]
    fn a_command_that_was_retried_in_the_other_history_is_common() {
        let found = provenances(&digest("abcd", &[(7, 0)]), &digest("axyc", &[(7, 0)]));
        assert_eq!(found, [Common, Divergent, Common, Divergent]);
    }

    #[test]
    fn once_the_commands_are_forgotten_only_the_bodies_can_tell() {
        let mut cluster = digest("abcxy", &[(7, 0), (8, 5)]);
        (cluster.last, cluster.commands) = (2 * REMEMBERED_COMMANDS, BTreeMap::new());
        cluster.bodies.retain(|index, _| [2, 5].contains(index));

        let found = provenances(&digest("abcdef", &[(7, 0)]), &cluster);

        assert_eq!(found, [Common, Common, Uncertain, Uncertain, Divergent, Divergent]);
    }

    #[test]
    fn another_cluster_is_unrelated_and_repeated_ids_are_not_inherited() {
        let volume = digest("abcd", &[(7, 0)]);
        assert!(!Divergence::between(&volume, &digest("wxyz", &[(8, 0)])).is_related);
        // In the test, an epoch has as many mailboxes as entries before it.
        let last_mailbox = |cluster| Divergence::between(&volume, &cluster).last_mailbox;
        assert_eq!(last_mailbox(digest("abxyz", &[(7, 0), (8, 2)])), 2);
        assert_eq!(last_mailbox(digest("abxyz", &[(7, 0), (8, 4)])), 0);
    }
}
