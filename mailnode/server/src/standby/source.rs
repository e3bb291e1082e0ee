//! Keeps this node's groups close to the state of the source cluster.

use std::{sync::Arc, time::Duration};

use quorumail_access::{disk::Room, groups};
use quorumail_backup::{
    BackupId, Repository, RepositoryError,
    follow::{Cut, Follower, Reload, Timeline},
};
use quorumail_config::standby::{Mode, Standby as Settings};
use quorumail_store::{MovePhase, Timestamp};

use super::{Problem, Standby, proofs::Proofs, seeding::Replicas};

/// The source, as one configuration describes it.
pub(super) struct Source {
    pub(super) settings: Settings,
    pub(super) repository: Repository,
    timeline: Timeline,
    proofs: Option<Proofs>,
}

/// How much of the repository a refresh lists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refresh {
    /// As little as possible; the result may be late.
    Poll,
    /// Everything, because a promotion was requested.
    Complete,
    /// Everything, for the cut of the promotion.
    Final,
}

impl Source {
    pub(super) async fn open(
        settings: Settings,
        repository: Repository,
        holder: &str,
    ) -> Result<Self, Problem> {
        let base = first_base(&settings, &repository, holder).await?;
        let timeline = Timeline::open(repository.clone(), &base, holder).await?;
        Ok(Self { settings, repository, timeline, proofs: None })
    }

    /// Continues with the current credentials. Returns false if the configuration now describes another source.
    pub(super) fn reconnect(&mut self, settings: &Settings, repository: &Repository) -> bool {
        let is_same = self.settings == *settings && self.repository.id() == repository.id();
        if is_same {
            self.repository = repository.clone();
            self.timeline.reconnect(repository.clone());
        }
        is_same
    }

    /// Applies what is new. A problem in a successful result does not stop that; only a gap prevents a promotion.
    pub(super) async fn follow(
        &mut self,
        standby: &Standby,
        replicas: &Replicas,
        room: Room,
    ) -> Result<Option<Problem>, Problem> {
        let how = if standby.state().new_uid_validity.is_some() { Refresh::Complete } else { Refresh::Poll };
        let warning = self.refresh(how).await?;
        let cut = self.timeline.approximate_cut();
        let partitions = cut.base.last_partition();
        {
            let mut observed = standby.observed.lock();
            (observed.backup, observed.partitions) = (cut.base.id.to_string(), partitions);
        }
        replicas.check_partitions(&cut.base)?;
        let reload = match room {
            Room::Enough => Reload::IfNeeded,
            Room::NoNewMail | Room::ReadOnly => Reload::IfOlder,
            Room::Full => return Err(Problem::DiskFull),
        };
        let follower =
            Follower::new(self.repository.clone(), replicas.store.clone(), Arc::clone(&standby.progress));
        let (groups, is_standby) = (replicas.groups(partitions), self.settings.mode == Mode::Standby);
        let proofs = is_standby.then(|| self.proofs.get_or_insert_with(|| Proofs::new(&replicas.store)));
        follower.advance(&cut, &groups, reload).await?;
        standby.observed.lock().complete_until = cut.at.0;
        // A promotion does not wait for digests.
        if let Some(proofs) = proofs.filter(|_| standby.state().new_uid_validity.is_none()) {
            proofs.publish((&self.repository, &standby.holder()), &cut, &groups).await?;
        }
        Ok(warning)
    }

    /// The cut of a promotion, with everything that the source has shipped by now. Fails if a gap hides some of it.
    pub(super) async fn final_cut(&mut self, replicas: &Replicas) -> Result<Cut, Problem> {
        self.refresh(Refresh::Final).await?;
        if let Some(gap) = self.gap() {
            return Err(gap);
        }
        let moves = replicas.store.directory().moves();
        let is_moving =
            moves.iter().any(|record| !matches!(record.phase, MovePhase::Done | MovePhase::Undone));
        Ok(self.timeline.exact_cut(is_moving).await?)
    }

    async fn refresh(&mut self, how: Refresh) -> Result<Option<Problem>, Problem> {
        if self.settings.backup.is_some() {
            if let Some(until) = self.settings.until {
                self.timeline.refresh(Some(Timestamp(until))).await?;
            }
            return Ok(None);
        }
        let is_final = how == Refresh::Final;
        let adopted = if how == Refresh::Poll {
            self.timeline.poll_archive().await?;
            self.timeline.poll_backups().await
        } else {
            self.timeline.refresh(None).await?;
            self.timeline.adopt_newest(is_final).await
        };
        match adopted {
            // The source prunes after each backup.
            Err(RepositoryError::Busy { .. }) if !is_final => {}
            Err(error) if error.is_damage() || !is_final => return Ok(Some(error.into())),
            adopted => adopted?,
        }
        Ok(self.gap())
    }

    /// Gaps after a configured backup or instant do not matter.
    fn gap(&self) -> Option<Problem> {
        self.timeline.end().problem().filter(|_| self.settings.backup.is_none()).map(Problem::ArchiveGap)
    }
}

/// The configured backup, else the one that this node had pinned before it restarted, else the newest.
async fn first_base(settings: &Settings, repository: &Repository, holder: &str) -> Result<BackupId, Problem> {
    let known = match &settings.backup {
        Some(backup) => Some(backup.parse::<BackupId>()?),
        None => repository.pins().await?.into_iter().rfind(|pin| pin.holder == holder).map(|pin| pin.backup),
    };
    if let Some(backup) = known {
        let uid = repository.base_manifest(&backup).await?.cluster.uid;
        if uid == settings.source {
            return Ok(backup);
        }
        if settings.backup.is_some() {
            let reason = format!("backup {backup} is of cluster {uid}, not of {}", settings.source);
            return Err(RepositoryError::BadConfiguration(reason).into());
        }
    }
    let newest = repository.newest(&settings.source).await?;
    newest.map(|newest| newest.id).ok_or_else(|| Problem::NoBackup(settings.source.clone()))
}

/// The time since an instant, which is in milliseconds since the Unix epoch.
pub(super) fn lag(since: i64) -> Duration {
    Duration::from_millis(groups::now().0.saturating_sub(since).try_into().unwrap_or(0))
}
