//! Every node's part in adding partitions: it accepts requests, follows the [layout](crate::cluster::layout), and
//! founds its replicas of new groups. The coordinator decides the steps (`growth_plan`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use quorumail_proto::peer::GrowRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::cluster::layout::{GrowthMark, Layout};
use crate::cluster::level::GROWTH_LEVEL;
use crate::machine::{GroupId, NodeId};
use crate::node_core::Core;
use crate::replica::quiescence;
use crate::replica::replicas::Replicas;
use crate::requests::propose::Proposer;
use crate::types::Command;

/// The most partitions that a cluster can grow to.
pub const MAX_GROWN_PARTITIONS: u32 = 256;

const DIRECTORY: GroupId = GroupId(0);
/// How long the directory may take to commit a mark or to confirm a read.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Why a request for more partitions failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GrowError {
    /// Partitions cannot be removed. Nothing was changed.
    #[error(
        "the cluster has or is growing to {partitions} partitions, and cannot shrink to {requested}: to use fewer, \
         restore a backup into a new cluster"
    )]
    Fewer {
        /// The number in the request.
        requested: u32,
        /// The number that the cluster has or is growing to.
        partitions: u32,
    },
    /// The number exceeds [`MAX_GROWN_PARTITIONS`]. Nothing was changed.
    #[error("a cluster can grow to at most {MAX_GROWN_PARTITIONS} partitions, not {0}")]
    TooMany(u32),
    /// The cluster is still at this format level. Nothing was changed.
    #[error(
        "adding partitions needs format level {GROWTH_LEVEL}, and the cluster is at level {0}: the level is raised \
         once all mailnodes run a version that supports it"
    )]
    Level(u32),
    /// The request may or may not have been recorded; it can be repeated.
    #[error("the directory is unavailable: {0}")]
    Unavailable(String),
}

/// The number of partitions, as a node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionCount {
    /// The number that the cluster was created with.
    pub initial: u32,
    /// The number in use.
    pub active: u32,
    /// The number that the cluster is growing to; equal to `active` if it is not growing.
    pub target: u32,
    /// The current step of the growth, or what it waits for. Only the directory's leader knows it.
    pub step: Option<String>,
}

/// Follows the layout on this node.
pub(crate) struct Growth {
    core: Arc<Core>,
    proposer: Arc<Proposer>,
    replicas: Arc<Replicas>,
    layouts: watch::Sender<Arc<Layout>>,
    /// The number of partitions in use.
    pub(crate) count: watch::Sender<u32>,
}

impl Growth {
    pub(crate) fn new(core: Arc<Core>, proposer: Arc<Proposer>, replicas: Arc<Replicas>) -> Growth {
        let layout = core.layout();
        let count = watch::Sender::new(layout.active);
        Growth { core, proposer, replicas, layouts: watch::Sender::new(layout), count }
    }

    /// Asks the directory's leader to record a request for this many partitions.
    pub(crate) async fn request(&self, requested: u32, within: Duration) -> Result<(), GrowError> {
        let deadline = Instant::now() + within;
        let current = self.proposer.catch_up(DIRECTORY, within).await;
        current.map_err(|error| GrowError::Unavailable(error.to_string()))?;
        if !self.needs_growth(requested)? {
            return Ok(());
        }
        loop {
            let reason = match timeout_at(deadline, self.ask_leader(requested)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(reason)) => reason,
                Err(_) => "its leader did not respond in time".to_owned(),
            };
            if Instant::now() + RETRY_INTERVAL >= deadline {
                return Err(GrowError::Unavailable(reason));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn needs_growth(&self, requested: u32) -> Result<bool, GrowError> {
        let partitions = self.core.layout().target;
        let level = self.core.group(DIRECTORY).map_or(0, |directory| directory.level());
        if requested == partitions {
            Ok(false)
        } else if requested < partitions {
            Err(GrowError::Fewer { requested, partitions })
        } else if requested > MAX_GROWN_PARTITIONS {
            Err(GrowError::TooMany(requested))
        } else if level < GROWTH_LEVEL {
            Err(GrowError::Level(level))
        } else {
            Ok(true)
        }
    }

    async fn ask_leader(&self, partitions: u32) -> Result<(), String> {
        let leader = self.proposer.leader_of(DIRECTORY).ok_or("it has no leader")?;
        if leader == self.core.config.node {
            return self.request_here(partitions).await;
        }
        let link = self.core.links.get(leader).ok_or_else(|| format!("node {leader} is not configured"))?;
        let mut client = link.client()?;
        match timeout(DIRECTORY_TIMEOUT, client.grow(GrowRequest { partitions })).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(link.failed(&status)),
            Err(_) => Err(format!("no response from node {leader}")),
        }
    }

    /// Records a request, if this node leads the directory.
    pub(crate) async fn request_here(&self, target: u32) -> Result<(), String> {
        match self.needs_growth(target) {
            Ok(true) => {
                let initial = self.core.config.partitions;
                append_mark(&self.core, GrowthMark::Request { initial, target }).await?;
                self.core.growth_requested.notify_one();
                Ok(())
            }
            // A concurrent request for more partitions includes this one.
            Ok(false) | Err(GrowError::Fewer { .. }) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Announces the layout of this node's directory replica, if it has changed.
    ///
    /// # Errors
    /// If the configuration contradicts it. The node must not serve then: it would look for hashed keys in the wrong
    /// partitions.
    pub(crate) fn publish(&self) -> Result<(), String> {
        let (layout, configured) = (self.core.layout(), self.core.config.partitions);
        if layout.initial != configured {
            return Err(format!(
                "the configuration has {configured} partitions, but the cluster was created with {0} (and has {1} \
                 now): configure {0}; partitions that were added later are not part of the configuration",
                layout.initial, layout.active
            ));
        }
        if *self.layouts.borrow() == layout {
            return Ok(());
        }
        let active = layout.active;
        self.layouts.send_replace(layout);
        self.count.send_if_modified(|count| {
            let has_grown = *count < active;
            *count = active.max(*count);
            has_grown
        });
        self.core.publish_leadership();
        Ok(())
    }

    /// Publishes every change of the layout.
    pub(crate) async fn follow(self: Arc<Self>) {
        loop {
            // A node that joins the cluster gets its directory replica while it runs.
            let mut applied = self.core.group(DIRECTORY).map(|directory| directory.applied.clone());
            while let Some(changes) = &mut applied {
                if let Err(reason) = self.publish() {
                    return self.core.fatal.report(reason);
                }
                if changes.changed().await.is_err() {
                    applied = None;
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Founds this node's replicas of every new batch of partitions.
    pub(crate) async fn found_replicas(self: Arc<Self>) {
        let mut layouts = self.layouts.subscribe();
        loop {
            if let Err(reason) = self.found_batch().await {
                tracing::debug!(%reason, "failed to found the replicas of new partitions");
                sleep(RETRY_INTERVAL).await;
            } else if layouts.changed().await.is_err() {
                return;
            }
        }
    }

    async fn found_batch(&self) -> Result<(), String> {
        if self.unfounded().is_empty() {
            return Ok(());
        }
        // The local layout may be years old: this node may be replaying the directory's log onto an empty disk. If a
        // linearizable read shows that elections have not started, no earlier disk of this node can have voted or
        // acknowledged anything in these groups. Only then may an empty replica vote.
        self.proposer.catch_up(DIRECTORY, DIRECTORY_TIMEOUT).await.map_err(|error| error.to_string())?;
        try_join_all(self.unfounded().into_iter().map(|(id, voters)| self.found(id, voters))).await?;
        Ok(())
    }

    /// The new groups that have not started and wait for this node's replica, with their voters.
    fn unfounded(&self) -> Vec<(GroupId, Vec<NodeId>)> {
        let layout = self.core.layout();
        let is_founded = |id: GroupId| self.core.group(id).is_some_and(|group| group.log.is_proven());
        let waiting = layout.pending().filter(|(id, voters)| {
            !layout.started && voters.contains(&self.core.config.node) && !is_founded(*id)
        });
        waiting.map(|(id, voters)| (id, voters.to_vec())).collect()
    }

    /// Every voter writes the same first log entry, so that any majority of them can elect a leader.
    async fn found(&self, id: GroupId, voters: Vec<NodeId>) -> Result<(), String> {
        self.replicas.prepare(id, self.core.topology().generation).await?;
        let group = self.core.group(id).ok_or("the replica was removed")?;
        if !group.log.is_initialised() {
            let members: BTreeMap<NodeId, openraft::EmptyNode> =
                voters.iter().map(|voter| (*voter, openraft::EmptyNode {})).collect();
            group.raft.initialize(members).await.map_err(|error| error.to_string())?;
        }
        group.log.prove().await;
        self.core.let_elect(&group);
        tracing::info!(group = id.0, ?voters, "founded the replica of a new partition");
        Ok(())
    }
}

/// Commits a mark, if this node leads the directory.
pub(crate) async fn append_mark(core: &Core, mark: GrowthMark) -> Result<(), String> {
    let directory = core.group(DIRECTORY).ok_or("this node has no replica of the directory")?;
    if !directory.leads(core.config.lease()) || core.availability.is_read_only() {
        return Err("this node does not lead the directory, or is read-only".into());
    }
    quiescence::note_activity(core, &directory).await;
    match timeout(DIRECTORY_TIMEOUT, directory.raft.client_write(Command::Growth(mark))).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("the mark is not committed after {DIRECTORY_TIMEOUT:?}")),
    }
}
