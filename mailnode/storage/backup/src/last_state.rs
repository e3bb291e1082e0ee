//! Loads everything that a cluster has archived. Unlike a restore, each group ends at its own instant.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
};

use quorumail_store::{PartitionId, Timestamp};

use crate::{
    LoadedMailboxes, Manifest, ReplayEnd, Repository, RepositoryError,
    archive::{Point, chain},
    moves::copies_of,
};

impl Repository {
    /// Loads all groups of a backup, each as far as its archive leads. Also returns the groups whose archive continues
    /// after a gap.
    ///
    /// # Errors
    /// As [`Repository::load`].
    pub async fn load_last_state(
        &self,
        manifest: Manifest,
        dir: &Path,
    ) -> Result<(LoadedMailboxes, Vec<u32>), RepositoryError> {
        let manifest = self.with_added_partitions(manifest, Timestamp(i64::MAX)).await?;
        let from = manifest.groups.iter().map(|group| (group.group, group.log_index)).collect();
        let mut archived = self.runs_of_groups(&manifest.cluster.uid, from).await?;
        let (mut ends, mut gaps) = (BTreeMap::new(), Vec::new());
        for group in &manifest.groups {
            let runs = archived.remove(&group.group).unwrap_or_default();
            let chain = chain(Point { log_index: group.log_index, at: group.applied_at }, &runs);
            ends.insert(
                group.group,
                chain.iter().map(|run| run.last_at).fold(group.applied_at, Timestamp::max),
            );
            let last = chain.last().map_or(group.log_index, |run| run.last);
            if runs.iter().any(|run| run.last > last) {
                gaps.push(group.group);
            }
        }
        let backup = self
            .load_at(&manifest, &[], ends.values().copied().max().map(ReplayEnd::Instant), &ends, None, dir)
            .await?;
        let directory = backup.store().directory();
        let copies = copies_of(&backup, &directory, (1..=manifest.last_partition()).collect()).await?;
        let mut partitions = HashMap::new();
        for record in directory.mailboxes() {
            let holder = match copies.locate(record.id, Some(record.partition.0)) {
                Ok(partition) => partition,
                Err(gap) if gap.is_complete => gap.group,
                Err(_) => continue,
            };
            partitions.insert(record.id, PartitionId(holder));
        }
        Ok((LoadedMailboxes { backup, partitions }, gaps))
    }
}
