//! Turns the followed groups into Raft replicas. Every step can be repeated after a crash.

use std::sync::Arc;

use quorumail_backup::{
    Fence, Manifest,
    follow::{Cut, Follower, Reload},
};
use quorumail_consensus::{Config, GroupId, RecoveredLog, Seed};
use quorumail_journal::Journal;
use quorumail_store::{Base, Store, StoreError};

use super::{Problem, Standby};

/// The storage of this node, and the settings with which Raft will start on it.
pub(super) struct Replicas {
    pub(super) store: Store,
    pub(super) journal: Journal,
    pub(super) consensus: Config,
}

pub(super) fn partitions(plan: &Fence) -> u32 {
    plan.positions.keys().next_back().copied().unwrap_or(0)
}

impl Replicas {
    pub(super) fn placement(&self, partitions: u32) -> Seed {
        Seed::new(&self.consensus, partitions, self.consensus.levels.max)
    }

    pub(super) fn groups(&self, partitions: u32) -> Vec<u32> {
        self.placement(partitions).groups().into_iter().map(|group| group.0).collect()
    }

    pub(super) fn check_partitions(&self, base: &Manifest) -> Result<(), Problem> {
        let (initial, configured) = (base.initial_partitions(), self.consensus.partitions);
        if initial == configured { Ok(()) } else { Err(Problem::PartitionMismatch { initial, configured }) }
    }

    /// Brings each group to the plan's cut, and starts its log there.
    pub(super) async fn seed(
        &self,
        standby: &Standby,
        plan: &Fence,
        recovered: &mut RecoveredLog,
    ) -> Result<(), Problem> {
        self.consensus.levels.check(plan.level)?;
        let seed = Seed::new(&self.consensus, partitions(plan), plan.level);
        // Logs are started only once all states are durable.
        if recovered.is_empty() {
            self.finish_states(standby, plan, &seed).await?;
        }
        Ok(seed.start_logs(&self.journal, recovered, &plan.positions).await?)
    }

    async fn finish_states(&self, standby: &Standby, plan: &Fence, seed: &Seed) -> Result<(), Problem> {
        let repository = standby.mounted.source().await?.repository().clone();
        let cut = Cut::of_fence(plan, repository.share_pin(&plan.base, &plan.successor).await?);
        self.check_partitions(&cut.base)?;
        let (held, backup) = (self.groups(partitions(plan)), plan.base.to_string());
        let (mut groups, mut records) = (Vec::new(), Vec::new());
        for group in cut.base.groups.iter().filter(|group| held.contains(&group.group)) {
            let position = seed.position(GroupId(group.group), plan.positions[&group.group]);
            if self.store.position(group.group)?.as_ref() != Some(&position) {
                groups.push(group.group);
                records
                    .push((Base::new(repository.id(), &backup, group.log_index, group.applied_at), position));
            }
        }
        let follower = Follower::new(repository, self.store.clone(), Arc::clone(&standby.progress));
        follower.advance(&cut, &groups, Reload::IfAhead).await?;
        self.write(move |store| {
            store.retain_groups(&held)?;
            for (group, (base, position)) in groups.into_iter().zip(records) {
                store.adopt_base(group, base)?;
                store.apply(group, Vec::new(), &position)?;
            }
            store.checkpoint()
        })
        .await
    }

    /// Deletes what was loaded, so that the node joins like one that has lost its disk.
    pub(super) async fn discard(&self) -> Result<(), Problem> {
        tracing::info!("the cluster runs without this data directory; joining it with empty replicas");
        self.write(|store| store.retain_groups(&[])).await
    }

    async fn write(
        &self,
        work: impl FnOnce(&Store) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), Problem> {
        let store = self.store.clone();
        Ok(tokio::task::spawn_blocking(move || work(&store)).await.map_err(std::io::Error::other)??)
    }
}
