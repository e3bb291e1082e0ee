//! Selects the mail that a cluster received after its successor's state ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use quorumail_store::{BodyId, Store, StoreError, Timestamp, Uid};

use super::{missing::Missing, scope::Part};

/// Covers the clock differences between nodes, and the time for which a command is retried.
pub(super) const CLOCK_MARGIN_MILLIS: i64 = 60_000;

/// The end of the state that the target already has. The default has nothing, so all mail is selected.
#[derive(Debug, Clone, Default)]
pub(super) struct Cut {
    /// The last log index, by group.
    pub(super) positions: BTreeMap<u32, u64>,
    /// The target has every change up to this instant.
    pub(super) at: Option<Timestamp>,
    /// By group and id, the earlier bodies that were not yet messages: uploads of MULTIAPPEND, REPLACE or a restore.
    pub(super) staged: Arc<BTreeSet<(u32, u64)>>,
}

impl Cut {
    /// Selects only these bodies of a group.
    pub(super) fn only(group: u32, bodies: impl IntoIterator<Item = BodyId>) -> Self {
        let staged = Arc::new(bodies.into_iter().map(|body| (group, body.0)).collect());
        Self { positions: [(group, u64::MAX)].into(), at: Some(Timestamp(0)), staged }
    }

    /// Whether a body became mail after the cut. Copies and moves between folders keep their body.
    pub(super) fn precedes(&self, group: u32, body: BodyId) -> bool {
        let log_index = body.0 & (u64::MAX >> 1);
        self.positions.get(&group).is_none_or(|last| log_index > *last)
            || self.staged.contains(&(group, body.0))
    }

    /// Whether the target certainly has a change that was made at this time.
    pub(super) fn includes(&self, time: Timestamp) -> bool {
        self.at.is_some_and(|at| time < at.plus_millis(-CLOCK_MARGIN_MILLIS))
    }

    /// The later messages of a mailbox. Blocks.
    pub(super) fn later_messages(&self, store: &Store, part: &Part) -> Result<Missing, StoreError> {
        let (group, mailbox, mut later) = (part.partition.0, part.mailbox, Missing::default());
        let Some(export) = store.export(group)? else { return Ok(later) };
        // A move between partitions gives all bodies new ids, so the save date must decide.
        let last_move = store.directory().mailbox_move(mailbox);
        let saved_since = self.at.map(|at| at.plus_millis(-CLOCK_MARGIN_MILLIS));
        let saved_since = saved_since.filter(|_| {
            last_move.is_some_and(|record| !record.phase.is_finished() || Some(record.changed) > self.at)
        });
        for folder in export.folders(mailbox)? {
            let name = part.target_name(None, &folder.name);
            export.messages(mailbox, folder.id, Uid(1), &mut |message| {
                let uid = message.meta.uid;
                let is_later = match saved_since {
                    Some(since) => export.save_date(mailbox, folder.id, uid)? >= Some(since),
                    None => self.precedes(group, message.body.id()),
                };
                if is_later {
                    later.add(&name, uid.0);
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_that_was_staged_at_the_cut_is_later() {
        let cut = Cut { positions: [(1, 10), (2, 10)].into(), at: None, staged: Arc::new([(1, 7)].into()) };
        let later = [(1, 7), (1, 8), (2, 7)].map(|(group, id)| cut.precedes(group, BodyId(id)));
        assert_eq!(later, [true, false, false]);
    }

    #[test]
    fn a_body_is_later_by_its_log_index_also_if_it_is_shared() {
        let cut = Cut { positions: [(1, 10)].into(), ..Cut::default() };
        let later = [10, 11, (1 << 63) | 10, (1 << 63) | 11].map(|id| cut.precedes(1, BodyId(id)));
        assert_eq!(later, [false, true, false, true]);
        assert!(cut.precedes(2, BodyId(1)), "the partition was added after the cut");
    }
}
