//! Applies commands that come from another cluster's archive, and are therefore in no log of this node.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{BodyId, Command, LogCommand, Store, StoreError};

impl Store {
    /// Stores commands durably as kept records, and then applies them together with `position`. Each has its log index.
    /// `level` is a format level that the log had reached before the first of them.
    pub fn replay(
        &self,
        group: u32,
        level: u32,
        commands: Vec<(u64, Bytes)>,
        position: &[u8],
    ) -> Result<(), StoreError> {
        // Compaction must not recycle the records before the index refers to them.
        let mut pinned = BTreeSet::new();
        let records = commands.iter().map(|(index, command)| (BodyId(*index), command.clone())).collect();
        let kept = self.0.pins.keep(&mut pinned, || self.0.bodies.keep(group, records));
        let batch = commands.into_iter().zip(kept.map_err(StoreError::Bodies)?);
        let batch = batch.map(|((index, command), place)| {
            let level = level.max(Command::level(&command));
            (level, LogCommand { index, command, record: place.record, offset: place.offset })
        });
        let applied = self.apply_at_levels(group, batch.collect(), position);
        self.0.pins.release(&pinned);
        applied.map(drop)
    }

    /// Durably deletes the state of all groups except `wanted`.
    pub fn retain_groups(&self, wanted: &[u32]) -> Result<(), StoreError> {
        let numbers = self.groups().into_iter().map(|group| group.number);
        numbers.filter(|number| !wanted.contains(number)).try_for_each(|number| self.remove(number))
    }
}
