//! Decides which partition of a backup holds a mailbox that has moved. Pure.
//!
//! Each group is copied at its own moment, so the directory's copy may name a partition whose copy has none or only a
//! part of the mailbox. Only the partitions' own [`Residence`] records are reliable: a copy that was taken while its
//! partition served the mailbox has everything that was acknowledged until then.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use quorumail_store::{MailboxId, MoveId, MovePhase, MoveRecord, Residence, ResidenceState};

const DIRECTORY: u32 = 0;

/// What the copies of some groups record about moved mailboxes.
#[derive(Debug, Default)]
pub struct MailboxCopies {
    partitions: BTreeSet<u32>,
    moves: HashMap<MailboxId, MoveRecord>,
    /// By mailbox and partition.
    residences: BTreeMap<MailboxId, BTreeMap<u32, Residence>>,
    /// The gaps behind the last result of [`MailboxCopies::outdated_groups`].
    reported: HashSet<Gap>,
}

/// A mailbox that no partition served at the moment of its copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Gap {
    /// The mailbox.
    pub mailbox: MailboxId,
    /// The latest move that a partition has recorded.
    id: Option<MoveId>,
    /// The partition that should hold the mailbox, or the directory if only a newer copy of it can tell.
    pub group: u32,
    /// Whether that partition had received all of the mailbox and was waiting to be opened.
    pub is_complete: bool,
}

impl MailboxCopies {
    /// Replaces the directory's records.
    pub fn set_moves(&mut self, moves: impl IntoIterator<Item = MoveRecord>) {
        self.moves = moves.into_iter().map(|record| (record.mailbox, record)).collect();
    }

    /// Adds a partition's copy, or updates it from a later one. Residences are never removed.
    pub fn set_residences(
        &mut self,
        partition: u32,
        residences: impl IntoIterator<Item = (MailboxId, Residence)>,
    ) {
        self.partitions.insert(partition);
        for (mailbox, residence) in residences {
            self.residences.entry(mailbox).or_default().insert(partition, residence);
        }
    }

    /// The groups that must be copied again, or for the first time, before every mailbox is whole. The caller copies
    /// and reads them, and repeats this call until it returns none.
    pub fn outdated_groups(&mut self) -> BTreeSet<u32> {
        let gaps = self.gaps();
        // A complete target may stem from a freeze that was given up, unless it was copied after the switch was seen.
        let is_open = |gap: &&Gap| !(gap.is_complete && self.reported.contains(*gap));
        let groups = gaps.iter().filter(is_open).map(|gap| gap.group).collect();
        self.reported = gaps.into_iter().collect();
        groups
    }

    /// The mailboxes that no copy serves.
    pub fn gaps(&self) -> Vec<Gap> {
        let gaps = self.residences.keys().filter_map(|mailbox| self.locate(*mailbox, None).err());
        // If only the target of a first move has recorded anything, the source was copied before that move.
        gaps.filter(|gap| (gap.group, gap.id) != (DIRECTORY, Some(MoveId(1)))).collect()
    }

    /// The partition with the latest whole copy of a mailbox. `assigned` is its partition in the directory, if known.
    pub fn locate(&self, mailbox: MailboxId, assigned: Option<u32>) -> Result<u32, Gap> {
        if let Some((partition, _)) = self.latest(mailbox, ResidenceState::is_readable) {
            return Ok(partition);
        }
        // Without a residence, a partition holds only the mailboxes that were created in it.
        let home = self.moves.get(&mailbox).map(|record| record.home.0).or(assigned);
        if let Some(home) = home
            && self.partitions.contains(&home)
            && self.residence(mailbox, home).is_none()
        {
            return Ok(home);
        }
        let id = self.latest(mailbox, |_| true).map(|(_, residence)| residence.id);
        let group = self.successor(mailbox, id).unwrap_or(DIRECTORY);
        let is_complete = self.residence(mailbox, group).is_some_and(|residence| {
            Some(residence.id) == id
                && matches!(residence.state, ResidenceState::Arriving { is_complete: true, .. })
        });
        Err(Gap { mailbox, id, group, is_complete })
    }

    /// The partition that gave a mailbox away last, and in which move.
    pub fn last_departure(&self, mailbox: MailboxId) -> Option<(u32, MoveId)> {
        self.latest(mailbox, is_away).map(|(partition, residence)| (partition, residence.id))
    }

    /// Where a tombstone or the directory places a mailbox, as of move `id` or later.
    fn successor(&self, mailbox: MailboxId, id: Option<MoveId>) -> Option<u32> {
        if let Some((_, residence)) = self.latest(mailbox, is_away)
            && Some(residence.id) == id
            && let ResidenceState::Away { to } = &residence.state
        {
            return Some(to.0);
        }
        let record = self.moves.get(&mailbox).filter(|record| Some(record.id) >= id)?;
        let is_switched = matches!(record.phase, MovePhase::Switched | MovePhase::Done);
        Some(if is_switched { record.to.0 } else { record.from.0 })
    }

    /// What a partition's copy records about a mailbox.
    pub fn residence(&self, mailbox: MailboxId, partition: u32) -> Option<&Residence> {
        self.residences.get(&mailbox)?.get(&partition)
    }

    /// Of the residences in a wanted state, that of the latest move. Within a move, the opened target follows the
    /// source.
    fn latest(
        &self,
        mailbox: MailboxId,
        is_wanted: fn(&ResidenceState) -> bool,
    ) -> Option<(u32, &Residence)> {
        let wanted = self.residences.get(&mailbox)?.iter().filter(|(_, found)| is_wanted(&found.state));
        let latest = wanted.max_by_key(|(_, found)| (found.id, found.state == ResidenceState::Resident));
        latest.map(|(partition, residence)| (*partition, residence))
    }
}

fn is_away(state: &ResidenceState) -> bool {
    matches!(state, ResidenceState::Away { .. })
}
