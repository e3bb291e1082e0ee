//! Improves a plan with what the backup repository has beyond the surviving volumes.

use futures::{StreamExt as _, stream};
use quorumail_backup::{Manifest, Repository, RepositoryError, follow::ArchiveTail};
use quorumail_config::repository::Repositories;
use quorumail_maintenance::mounted::Mounted;
use quorumail_store::{Ancestry, GroupHistory};

use super::{
    Recovery,
    plan::Refusal,
    state::{LostGroup, Plan, Source},
    survey::{Replica, Survey},
};

const GROUPS_AT_ONCE: usize = 8;

impl Recovery {
    /// The mounted repository; `None` if there is none, or it has not been created yet.
    pub(super) async fn repository(&self) -> Result<Option<Repository>, RepositoryError> {
        if self.has_repository().await { open(&self.mounted).await } else { Ok(None) }
    }

    /// Whether one is mounted, or the file that would say so cannot be read.
    pub(super) async fn has_repository(&self) -> bool {
        let file = self.config.file.clone();
        let given = tokio::task::spawn_blocking(move || Repositories::load(&file)).await;
        !matches!(given, Ok(Ok(Repositories { backups: None, source: None, .. })))
    }
}

/// `None` if the repository has not been created yet.
pub(super) async fn open(mounted: &Mounted) -> Result<Option<Repository>, RepositoryError> {
    match mounted.backups().await {
        Err(RepositoryError::NoRepository { .. }) => Ok(None),
        reader => Ok(Some(reader?.repository().clone())),
    }
}

pub(super) async fn improve(
    plan: &mut Plan,
    survey: &Survey,
    repository: &Repository,
) -> Result<(), Refusal> {
    let uid = plan.predecessor.as_str();
    if repository.fence(uid).await?.is_some() {
        return Err(Refusal::Demoted);
    }
    // An earlier recovery from another volume may still be running.
    plan.abandoned.extend(repository.recovery_fence(uid).await?.map(|fence| fence.successor));
    plan.abandoned.sort();
    plan.abandoned.dedup();
    let tips = repository.tips(uid, None).await?;
    if let Some(unknown) = tips.iter().map(|(group, _)| *group).max().filter(|last| *last > plan.partitions) {
        return Err(Refusal::Outdated(unknown));
    }
    let copies = Copies { repository, uid, tips, backup: repository.newest(uid).await? };
    let mut work = Vec::new();
    for lost in &mut plan.groups {
        let best = survey.best(lost.group).map(|(_, replica)| replica);
        work.push(copies.improve(lost, best));
    }
    let results: Vec<_> = stream::iter(work).buffer_unordered(GROUPS_AT_ONCE).collect().await;
    results.into_iter().collect::<Result<(), _>>()?;
    plan.repository = repository.location().to_owned();
    Ok(())
}

/// What the repository has of the cluster that ends.
struct Copies<'a> {
    repository: &'a Repository,
    uid: &'a str,
    tips: Vec<(u32, GroupHistory)>,
    backup: Option<Manifest>,
}

impl Copies<'_> {
    async fn improve(&self, lost: &mut LostGroup, best: Option<&Replica>) -> Result<(), RepositoryError> {
        match (best, &self.backup) {
            (Some(replica), _) => self.continue_replica(lost, replica).await,
            (None, Some(backup)) => self.continue_backup(lost, backup).await,
            (None, None) => Ok(()),
        }
    }

    async fn continue_replica(&self, lost: &mut LostGroup, replica: &Replica) -> Result<(), RepositoryError> {
        let (group, after, mut end) = (lost.group, replica.log.applied, replica.log.last.1);
        let tips = self.tips.iter().filter(|(of, _)| *of == group).map(|(_, tip)| tip);
        let ancestry = tips.max_by_key(|tip| tip.last().index).map(|tip| tip.ancestry(&replica.history));
        // A replica with commands that the repository lacks is ahead of it, or of another history.
        if !matches!(ancestry, Some(Ancestry::Forked(_))) {
            let tail = ArchiveTail::list(self.repository, self.uid, group, after).await?;
            if let Some((last, at)) = tail.end() {
                lost.source = Source::ReplicaAndArchive { after, last };
                (lost.complete_until, end) = (lost.complete_until.max(at.0), end.max(last));
            }
        }
        let is_newer = |backup: &&Manifest| backup.group(group).is_some_and(|copy| copy.log_index > end);
        lost.newer_backup = self.backup.as_ref().filter(is_newer).map(|backup| backup.id.clone());
        Ok(())
    }

    async fn continue_backup(&self, lost: &mut LostGroup, backup: &Manifest) -> Result<(), RepositoryError> {
        // A partition that was added after the backup has only its archive.
        let copy = backup.group(lost.group).map(|copy| (copy.log_index, copy.applied_at));
        let after = copy.map_or(0, |(index, _)| index);
        let tail = ArchiveTail::list(self.repository, self.uid, lost.group, after).await?;
        if let Some((last, at)) = tail.end().or(copy) {
            lost.source = Source::Backup { id: backup.id.clone(), last };
            lost.complete_until = copy.map_or(at, |(_, copied)| copied.max(at)).0;
        }
        Ok(())
    }
}
