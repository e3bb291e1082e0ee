//! Partitions that were added to a cluster after a backup.
//!
//! No backup holds such a partition yet, so the archive holds its log from the beginning, and a restore replays that
//! onto an empty group. The archive *announces* the partition with a run that covers only log index 0 and has no
//! command. The directory's leader ships it before any entry of the directory that could refer to the partition. From
//! then on, an earlier backup leads only as far as the archive of that partition does.

use quorumail_store::Timestamp;

use crate::{
    Counts, GroupManifest, Manifest, Repository, RepositoryError,
    archive::{Point, RunBuilder, RunInfo, chain, runs_below},
    inventory::Runs,
};

impl RunInfo {
    /// Whether it announces a partition, possibly joined with the runs after it.
    pub(crate) fn is_announcement(&self) -> bool {
        self.first == 0
    }
}

impl Manifest {
    /// The highest partition in the backup.
    pub fn last_partition(&self) -> u32 {
        self.groups.iter().map(|group| group.group).max().unwrap_or(0)
    }
}

/// The last instant to which the archive holds all partitions that were added after a backup; none if there are none.
pub(crate) fn added_until(manifest: &Manifest, runs: &Runs) -> Option<Timestamp> {
    let latest = |group: u32| {
        let runs = runs.get(&group)?;
        let announced = runs.iter().find(|run| run.is_announcement())?.last_at;
        let from = Point { log_index: 0, at: announced };
        Some(chain(from, runs).iter().map(|run| run.last_at).fold(announced, Timestamp::max))
    };
    (manifest.last_partition().saturating_add(1)..u32::MAX).map_while(latest).min()
}

impl Repository {
    /// Announces a new partition, unless that has been done. It had no command up to `empty_until`.
    ///
    /// # Errors
    /// Those of listing and of [`Repository::ship`].
    pub async fn announce_partition(
        &self,
        cluster_uid: &str,
        group: u32,
        empty_until: Timestamp,
    ) -> Result<(), RepositoryError> {
        if self.announcement(cluster_uid, group).await?.is_none() {
            let mut run = RunBuilder::new(cluster_uid, group, 0)?;
            run.push(0, None)?;
            self.ship(run.finish(empty_until)).await?;
        }
        Ok(())
    }

    /// The run that announces a partition. Its name sorts before those of all other runs.
    pub(crate) async fn announcement(
        &self,
        cluster_uid: &str,
        group: u32,
    ) -> Result<Option<RunInfo>, RepositoryError> {
        Ok(self.first_run(cluster_uid, group).await?.filter(RunInfo::is_announcement))
    }

    pub(crate) async fn first_run(
        &self,
        cluster_uid: &str,
        group: u32,
    ) -> Result<Option<RunInfo>, RepositoryError> {
        let page = self.0.objects.page(&runs_below(cluster_uid, group), None).await?;
        Ok(page.objects.iter().find_map(|found| RunInfo::from_object(&found.name, found.bytes)))
    }

    /// A backup with an empty group for every partition that was added later, so that [`Repository::load`] replays
    /// their archives as well, up to `until`.
    ///
    /// # Errors
    /// When the archive cannot be listed.
    pub async fn with_added_partitions(
        &self,
        mut manifest: Manifest,
        until: Timestamp,
    ) -> Result<Manifest, RepositoryError> {
        let cluster_uid = manifest.cluster.uid.clone();
        for group in manifest.last_partition().saturating_add(1)..u32::MAX {
            let Some(announcement) = self.announcement(&cluster_uid, group).await? else { break };
            manifest.groups.push(GroupManifest {
                group,
                cluster_uid: cluster_uid.clone(),
                position: Vec::new(),
                log_index: 0,
                applied_at: announcement.last_at.min(until),
                root: None,
                counts: Counts::default(),
                packs: Vec::new(),
                uploaded_bytes: 0,
            });
        }
        Ok(manifest)
    }
}
