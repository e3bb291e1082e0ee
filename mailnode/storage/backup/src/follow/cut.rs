//! Chooses a log index in each group, so that all groups show the same instant.

use std::collections::BTreeMap;

use quorumail_store::Timestamp;

use super::runs;
use crate::{
    Counts, Fence, GroupManifest, Manifest, Repository, RepositoryError, archive::RunInfo, inventory::Runs,
};

/// A state of a cluster: a backup, and the archive up to a log index in each group.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Cut {
    /// The backup, without its list of packs, and with an empty group for each partition that was added later.
    pub base: Manifest,
    /// The last log index of every group; never below that of the base.
    pub positions: BTreeMap<u32, u64>,
    /// The instant up to which the source's changes are complete.
    pub at: Timestamp,
}

impl Cut {
    /// The cut that a fence records. `base` is the manifest of its backup.
    pub fn of_fence(fence: &Fence, base: Manifest) -> Self {
        let mut base = base.without_packs();
        add_empty_groups(&mut base, fence.positions.keys().copied(), fence.cut);
        Self { base, positions: fence.positions.clone(), at: fence.cut }
    }

    /// The backup without its list of packs, and with an empty group for each later partition up to `partitions`.
    pub(super) fn with_partitions(base: Manifest, partitions: u32) -> Manifest {
        let (started, mut base) = (base.started, base.without_packs());
        add_empty_groups(&mut base, 1..=partitions, started);
        base
    }

    /// The backup alone.
    pub(super) fn of_backup(base: &Manifest) -> Self {
        let positions = base.groups.iter().map(|group| (group.group, group.log_index)).collect();
        Self { base: base.clone(), positions, at: copy_times(base).min().unwrap_or(base.started) }
    }

    /// The backup, and each group up to its last run that ends by `until`. A command from a clock that is far ahead
    /// thus does not hold back the runs after it.
    pub(super) fn of_whole_runs(base: &Manifest, archive: &Runs, until: Timestamp) -> Self {
        let mut cut = Self { at: until, ..Self::of_backup(base) };
        for (group, index) in &mut cut.positions {
            let chain = runs::after(*index, of_group(archive, *group));
            // A run without commands has no time.
            if let Some(run) = chain.into_iter().rfind(|run| (1..=until.0).contains(&run.last_at.0)) {
                *index = run.last;
            }
        }
        cut
    }

    /// Extends each group up to its first command that is stamped later than the cut.
    pub(super) async fn extend(
        &mut self,
        repository: &Repository,
        archive: &Runs,
    ) -> Result<(), RepositoryError> {
        let until = self.at;
        for (group, index) in &mut self.positions {
            for run in runs::after(*index, of_group(archive, *group)) {
                if run.first > *index && run.first_at > until {
                    break;
                }
                let entries = runs::read(repository.clone(), run.clone()).await?;
                let later = entries.iter().find(|entry| entry.index > *index && entry.at > until);
                *index = later.map_or(run.last, |entry| entry.index - 1);
                if later.is_some() {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Adds those of the ascending `groups` that follow the backup's last partition.
fn add_empty_groups(base: &mut Manifest, groups: impl Iterator<Item = u32>, applied_at: Timestamp) {
    let last = base.last_partition();
    for group in groups.filter(|group| *group > last) {
        base.groups.push(GroupManifest {
            group,
            cluster_uid: base.cluster.uid.clone(),
            position: Vec::new(),
            log_index: 0,
            applied_at,
            root: None,
            counts: Counts::default(),
            packs: Vec::new(),
            uploaded_bytes: 0,
        });
    }
}

pub(super) fn of_group(archive: &Runs, group: u32) -> &[RunInfo] {
    archive.get(&group).map_or(&[], Vec::as_slice)
}

/// When each group of a backup was copied, except the partitions that were added later.
pub(super) fn copy_times(base: &Manifest) -> impl Iterator<Item = Timestamp> {
    base.groups.iter().filter(|group| !group.position.is_empty()).map(|group| group.applied_at)
}
