//! Compares the cluster's history with a repository's, and forks if they differ.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, join_all};
use quorumail_access::groups::{DIRECTORY, Groups};
use quorumail_backup::{Cluster, Lineage, Origin, Repository, RepositoryError};
use quorumail_consensus::GroupId;
use quorumail_store::{Ancestry, Founding, GroupHistory, HISTORY_LEVEL, HistoryStep, Timestamp};
use tokio::time::timeout;

use super::{TIMEOUT, propose, read};
use crate::mounted::Mounted;

/// The position of a group of which the abandoned history has nothing new. It exceeds every log index.
const NOTHING_NEW: u64 = u64::MAX >> 1;

/// The result of [`check`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Checked {
    /// The UID under which the cluster may add to the repository. It is new if a fork was found.
    pub uid: String,
    /// The groups that did not respond, and must not be added.
    pub unchecked: BTreeSet<u32>,
}

type Tips = BTreeMap<u32, Vec<GroupHistory>>;

/// Checks all groups of the cluster with this name, or `only` one.
///
/// # Errors
/// When the repository or the directory is unavailable, or a fork was found and could not be recorded.
pub fn check<'a>(
    groups: &'a Groups,
    name: &'a str,
    repository: &'a Repository,
    only: Option<u32>,
) -> BoxFuture<'a, Result<Checked, RepositoryError>> {
    Box::pin(async move {
        let history = History { groups, name, repository, founding: founding(groups, repository).await? };
        if only.is_none() {
            history.publish_fork().await?;
        }
        // The repository first: a state that is read afterwards includes all that its own history has written.
        let tips = history.tips(only).await?;
        let (mut is_forked, mut unchecked) = (false, BTreeSet::new());
        let comparisons: Vec<_> = tips.iter().map(|(group, tips)| history.is_forked(*group, tips)).collect();
        for (group, result) in tips.keys().zip(join_all(comparisons).await) {
            match result {
                Ok(found) => is_forked |= found,
                Err(reason) => {
                    tracing::info!(group, reason, "the history of a group cannot be checked now");
                    unchecked.insert(*group);
                }
            }
        }
        if !is_forked && (only.is_some() || !history.is_behind_older_version(&tips).await?) {
            return Ok(Checked { uid: history.uid(), unchecked });
        }
        history.fork(is_forked).await?;
        Ok(Checked {
            uid: Cluster::uid_of(name, founding(groups, repository).await?.0),
            ..Checked::default()
        })
    })
}

/// Forks at the administrator's word, if the cluster still has the UID `uid`. With a repository, the place of the fork
/// is recorded there.
///
/// # Errors
/// When the repository or the directory is unavailable.
pub fn abandon<'a>(
    groups: &'a Groups,
    uid: &'a str,
    repository: Option<&'a Repository>,
) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        groups.directory_is_current().await.map_err(|error| error.to_string())?;
        let (name, founding) = (Cluster::name_in(uid), groups.directory().founding().unwrap_or(Founding(0)));
        if Cluster::uid_of(name, founding.0) != uid {
            return Ok(());
        }
        if let Some(repository) = repository {
            let history = History { groups, name, repository, founding };
            return history.fork(true).await.map_err(|error| error.to_string());
        }
        let step = HistoryStep::Fork {
            predecessor: founding,
            successor: Founding(rand::random_range(1..=u64::MAX)),
            generation: groups.store.generation(DIRECTORY.0).map_err(|error| error.to_string())? + 1,
            cut: u64::MAX,
        };
        propose(groups, DIRECTORY, step).await.map(drop).map_err(|error| error.to_string())
    })
}

/// Tries [`abandon`] with the mounted repository for a limited time, because a fork must not wait for a bucket.
pub fn abandon_in_mounted<'a>(groups: &'a Groups, uid: &'a str, mounted: &'a Mounted) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let attempt = async {
            let reader = mounted.backups().await.map_err(|error| error.to_string())?;
            abandon(groups, uid, Some(reader.repository())).await
        };
        if let Err(reason) = timeout(TIMEOUT, attempt).await.unwrap_or(Err("no response".to_owned())) {
            tracing::info!(reason, "no mounted repository has recorded the fork; the next backup will");
        }
    })
}

async fn founding(groups: &Groups, repository: &Repository) -> Result<Founding, RepositoryError> {
    groups.directory_is_current().await.map_err(|error| unavailable(repository, error))?;
    Ok(groups.directory().founding().unwrap_or(Founding(0)))
}

fn unavailable(repository: &Repository, error: impl std::fmt::Display) -> RepositoryError {
    let reason = format!("the cluster's history cannot be compared with it: {error}");
    RepositoryError::Unreachable { location: repository.location().to_owned(), reason }
}

struct History<'a> {
    groups: &'a Groups,
    name: &'a str,
    repository: &'a Repository,
    founding: Founding,
}

impl History<'_> {
    fn uid(&self) -> String {
        Cluster::uid_of(self.name, self.founding.0)
    }

    async fn tips(&self, only: Option<u32>) -> Result<Tips, RepositoryError> {
        let mut tips = Tips::new();
        for (group, tip) in self.repository.tips(&self.uid(), only).await? {
            tips.entry(group).or_default().push(tip);
        }
        Ok(tips)
    }

    /// A standby of another repository than the one that revealed the fork must learn of it too.
    async fn publish_fork(&self) -> Result<(), RepositoryError> {
        let Some(fork) = self.groups.directory().fork() else { return Ok(()) };
        let uid = self.uid();
        if self.repository.lineages().await?.iter().all(|known| known.successor != uid) {
            let abandoned = History { founding: fork.predecessor, ..*self };
            let mut draft = Lineage::new(&abandoned.uid(), &uid, Origin::Fork);
            let tips = abandoned.tips(None).await?;
            // A partition that does not respond must not hold up the backup of the others.
            if !tips.is_empty()
                && let Err(reason) = abandoned.locate(&tips, &mut draft).await
            {
                tracing::warn!(reason, "failed to find the place of the fork");
            }
            self.repository.record_lineage(draft, fork.generation.saturating_sub(1)).await?;
        }
        Ok(())
    }

    async fn is_forked(&self, group: u32, tips: &[GroupHistory]) -> Result<bool, String> {
        if group > self.groups.partition_count() {
            self.groups.directory_is_current().await.map_err(|error| error.to_string())?;
            if group > self.groups.partition_count() {
                return Ok(true);
            }
        }
        let ours = read(self.groups, GroupId(group)).await?;
        Ok(tips.iter().any(|tip| matches!(ours.ancestry(tip), Ancestry::Forked(_))))
    }

    /// Versions before 0.4.0 recorded no tips. Their backups and runs reveal a rollback only while the log is behind them.
    async fn is_behind_older_version(&self, tips: &Tips) -> Result<bool, RepositoryError> {
        let (consensus, uid) = (&self.groups.consensus, self.uid());
        let mut held: Vec<GroupId> = consensus.status().into_iter().map(|status| status.group).collect();
        held.retain(|group| !tips.contains_key(&group.0));
        if held.is_empty() {
            return Ok(false);
        }
        let Some(newest) = self.repository.newest(&uid).await? else { return Ok(false) };
        for group in held {
            let shipped =
                self.repository.archive_next(&uid, group.0, None).await?.unwrap_or(1).saturating_sub(1);
            let written = shipped.max(newest.group(group.0).map_or(0, |copy| copy.log_index));
            let applied =
                || consensus.status().into_iter().find(|status| status.group == group)?.applied_index;
            let is_behind = || applied().is_some_and(|applied| applied < written);
            if is_behind() && consensus.catch_up(group, TIMEOUT).await.is_ok() && is_behind() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `has_tips` is false if an older version wrote the abandoned history, so that the place of the fork is unknown.
    async fn fork(&self, has_tips: bool) -> Result<(), RepositoryError> {
        let (groups, repository, uid) = (self.groups, self.repository, self.uid());
        if let Some(fence) = repository.fence(&uid).await? {
            return Err(RepositoryError::BadConfiguration(format!(
                "the volumes were rolled back, and cluster {} has taken over; back this one up to another repository",
                fence.successor
            )));
        }
        if groups.consensus.level() < HISTORY_LEVEL {
            let reason =
                format!("the volumes were rolled back; finish the upgrade to format level {HISTORY_LEVEL}");
            return Err(unavailable(repository, reason));
        }
        let successor = Founding(rand::random_range(1..=u64::MAX));
        let mut draft = Lineage::new(&uid, &Cluster::uid_of(self.name, successor.0), Origin::Fork);
        if has_tips {
            let tips = self.tips(None).await?;
            self.locate(&tips, &mut draft).await.map_err(|reason| unavailable(repository, reason))?;
        }
        // Another node may have been faster.
        if founding(groups, repository).await? != self.founding {
            return Ok(());
        }
        let lineage = repository.record_lineage(draft, groups.store.generation(DIRECTORY.0)?).await?;
        let cut = lineage.positions.as_ref().and_then(|positions| positions.get(&DIRECTORY.0)).copied();
        let (predecessor, generation) = (self.founding, lineage.generation);
        let step = HistoryStep::Fork { predecessor, successor, generation, cut: cut.unwrap_or(u64::MAX) };
        propose(groups, DIRECTORY, step).await.map_err(|error| unavailable(repository, error))?;
        tracing::error!(
            abandoned = uid,
            "volumes were rolled back; the cluster continues under a new UID. Take a backup, and run `quorumail \
             standby salvage` to get the missing mail back"
        );
        Ok(())
    }

    /// Finds the last command of each group that both histories have.
    async fn locate(&self, tips: &Tips, draft: &mut Lineage) -> Result<(), String> {
        let (mut positions, mut common, mut last) = (Some(BTreeMap::new()), None, None);
        for group in 0..=self.groups.partition_count() {
            // It opens an epoch, which records where the state of the rollback ended.
            let mark = HistoryStep::Mark { id: rand::random() };
            propose(self.groups, GroupId(group), mark).await.map_err(|error| error.to_string())?;
            let (ours, tips) = (read(self.groups, GroupId(group)).await?, tips.get(&group));
            let mut cut = Some(NOTHING_NEW);
            // The tips are of one history, so the last one decides.
            if let Some(tip) = tips.and_then(|tips| tips.iter().max_by_key(|tip| tip.last().index)) {
                last = last.max(Some(tip.last().at));
                match ours.ancestry(tip) {
                    Ancestry::Forked(point) => {
                        cut = point.map(|point| point.index);
                        common = common.max(point.map(|point| point.at));
                    }
                    _ => cut = Some(tip.last().index),
                }
            }
            positions = positions.zip(cut).map(|(mut positions, cut)| {
                positions.insert(group, cut);
                positions
            });
        }
        draft.positions = positions;
        draft.abandoned = last.map(|last| (Timestamp(common.unwrap_or(0)), Timestamp(last)));
        Ok(())
    }
}
