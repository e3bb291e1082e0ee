//! What the nodes hold, as they report it on their admin ports. That works without a quorum, and across histories.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use quorumail_access::groups::{DIRECTORY, Groups};
use quorumail_consensus::{Peer, ReplicaLog};
use quorumail_net::channels;
use quorumail_proto::{
    admin::{GetNodeRecoveryRequest, node_recovery_client::NodeRecoveryClient},
    message,
};
use quorumail_store::{GroupHistory, StoreError};
use serde::{Deserialize, Serialize};
use tonic::Code;

use super::{Plan, Recovery, Stage, State};

pub(super) const PEER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    pub(super) cluster: String,
    pub(super) plan: Option<Plan>,
    pub(super) stage: Stage,
    /// `None` while Raft does not run, or is about to stop.
    pub(super) volume: Option<Volume>,
    /// See [`State::void_fence`].
    #[serde(default)]
    pub(super) void_fence: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Volume {
    /// `None` if the volume is empty. Its replicas do not count then: empty nodes may have founded them again.
    pub(super) founding: Option<u64>,
    pub(super) generation: u32,
    pub(super) level: u32,
    pub(super) partitions: u32,
    pub(super) is_demoted: bool,
    /// See [`Recovery::superseded_by`].
    #[serde(default)]
    pub(super) superseded_by: Option<String>,
    pub(super) replicas: Vec<Replica>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) log: ReplicaLog,
    pub(super) history: GroupHistory,
}

/// A node's reply.
#[derive(Debug, Clone)]
pub(super) enum Answer {
    Report(Report),
    /// It runs a version before 0.5.0, or its report cannot be read.
    OtherVersion,
    Silent,
}

/// The answer of every node in the topology.
#[derive(Debug, Clone)]
pub(super) struct Survey(pub(super) BTreeMap<u64, Answer>);

/// The founding of the local directory replica; 0 in a cluster from before there were any.
pub(super) fn founding(groups: &Groups) -> Option<u64> {
    let directory = groups.directory();
    directory.founding().map(|founding| founding.0).or_else(|| (!directory.domains().is_empty()).then_some(0))
}

fn volume(groups: &Groups, superseded_by: Option<String>) -> Result<Volume, StoreError> {
    let replica = |log: ReplicaLog| -> Result<Replica, StoreError> {
        Ok(Replica { history: groups.store.history(log.group)?.shortened(1), log })
    };
    Ok(Volume {
        founding: founding(groups),
        generation: groups.store.generation(DIRECTORY.0)?,
        level: groups.consensus.level(),
        partitions: groups.partition_count(),
        is_demoted: groups.directory().demotion().is_some_and(|demotion| demotion.is_sealed),
        superseded_by,
        replicas: groups.consensus.replica_logs().into_iter().map(replica).collect::<Result<_, _>>()?,
    })
}

impl Recovery {
    pub(super) async fn report(&self) -> Report {
        let State { plan, stage, void_fence, .. } = self.state();
        let volume = match self.groups.get().filter(|_| !self.restart.is_cancelled()).cloned() {
            Some(groups) => {
                let superseded_by = self.superseded_by(&groups);
                tokio::task::spawn_blocking(move || volume(&groups, superseded_by).ok()).await.ok().flatten()
            }
            None => None,
        };
        Report { cluster: self.config.cluster.clone(), plan, stage, volume, void_fence }
    }

    /// Asks all nodes. A later history is followed as soon as one of them reports it.
    pub(super) async fn survey(&self, groups: &Groups) -> Survey {
        let topology = groups.consensus.watch_topology().borrow().clone();
        let calls: Vec<_> = topology.nodes.iter().map(|peer| self.consult(groups, peer)).collect();
        Survey(join_all(calls).await.into_iter().collect())
    }

    pub(super) async fn consult(&self, groups: &Groups, peer: &Peer) -> (u64, Answer) {
        if peer.id == self.config.node() {
            return (peer.id, Answer::Report(self.report().await));
        }
        let answer = tokio::time::timeout(PEER_TIMEOUT, self.ask(peer)).await.unwrap_or(Answer::Silent);
        if let Answer::Report(Report { plan: Some(plan), stage, .. }) = &answer
            && let Err(error) = self.update(|state| state.follow(plan, *stage, founding(groups).is_some()))
        {
            tracing::error!(%error, "failed to record that the cluster has been recovered");
        }
        (peer.id, answer)
    }

    async fn ask(&self, peer: &Peer) -> Answer {
        let Ok(channel) = channels::channel(&self.tls, &peer.admin) else { return Answer::Silent };
        let history = Some(self.state.lock().history());
        let (mut client, request) =
            (NodeRecoveryClient::new(channel), message!(GetNodeRecoveryRequest { history }));
        let status = match client.get_node_recovery(request).await {
            Ok(reply) => reply.into_inner(),
            Err(status) if status.code() == Code::Unimplemented => return Answer::OtherVersion,
            Err(_) => return Answer::Silent,
        };
        match serde_json::from_str::<Report>(&status.report) {
            Ok(report) if status.node == peer.id && report.cluster == self.config.cluster => {
                Answer::Report(report)
            }
            // The address belongs to another node by now.
            Ok(_) => Answer::Silent,
            Err(_) => Answer::OtherVersion,
        }
    }
}

impl Survey {
    /// `None` if the node has not reported one.
    pub(super) fn volume(&self, node: u64) -> Option<&Volume> {
        match self.0.get(&node)? {
            Answer::Report(report) => report.volume.as_ref(),
            Answer::OtherVersion | Answer::Silent => None,
        }
    }

    /// The nodes with data.
    pub(super) fn survivors(&self) -> impl Iterator<Item = (u64, &Volume)> {
        let volumes = self.0.keys().filter_map(move |node| Some((*node, self.volume(*node)?)));
        volumes.filter(|(_, volume)| volume.founding.is_some())
    }

    /// The nodes that answer and have no data.
    pub(super) fn empty(&self) -> Vec<u64> {
        let is_empty = |node: &u64| self.volume(*node).is_some_and(|volume| volume.founding.is_none());
        self.0.keys().copied().filter(is_empty).collect()
    }

    pub(super) fn partitions(&self) -> u32 {
        self.survivors().map(|(_, volume)| volume.partitions).max().unwrap_or(0)
    }

    fn replica(&self, node: u64, group: u32) -> Option<&Replica> {
        let volume = self.volume(node).filter(|volume| volume.founding.is_some())?;
        volume.replicas.iter().find(|replica| replica.log.group == group)
    }

    /// The surviving replica with the most recent log, by Raft's rule for elections.
    pub(super) fn best(&self, group: u32) -> Option<(u64, &Replica)> {
        let replicas = self.0.keys().rev().filter_map(|node| Some((*node, self.replica(*node, group)?)));
        replicas.max_by_key(|(_, replica)| replica.log.last)
    }

    /// Whether a majority of the group's voters answers with data, or is a node for which `counts` holds.
    pub(super) fn has_majority(&self, group: u32, counts: impl Fn(u64) -> bool) -> bool {
        let votes = |node: u64| counts(node) || self.replica(node, group).is_some_and(|own| own.log.may_vote);
        let is_enough =
            |voters: &Vec<u64>| voters.iter().filter(|node| votes(**node)).count() > voters.len() / 2;
        self.best(group)
            .is_some_and(|(_, best)| !best.log.voters.is_empty() && best.log.voters.iter().all(is_enough))
    }

    /// The groups that would have no majority even if every silent node returned with its data.
    pub(super) fn lost_groups(&self) -> Vec<u32> {
        let is_unknown = |node: u64| self.volume(node).is_none();
        // A replica in doubt votes again once the silent nodes answer.
        let is_in_doubt =
            |node: u64, group: u32| self.replica(node, group).is_some_and(|own| own.log.is_in_doubt);
        let is_lost = |group: &u32| match self.best(*group) {
            Some(_) => !self.has_majority(*group, |node| is_unknown(node) || is_in_doubt(node, *group)),
            None => self.survivors().next().is_some() && !self.0.keys().copied().any(is_unknown),
        };
        (0..=self.partitions()).filter(is_lost).collect()
    }
}
