//! Builds the PodDisruptionBudget, which decides which mailnodes a node drain may evict. Pure.
//!
//! Kubernetes counts ready pods, but a pod is ready while its replicas are still catching up. The budget therefore
//! follows the mailnodes' replication status, and allows no eviction while a replica is missing.

use std::collections::BTreeSet;

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::ResourceExt as _;
use quorumail_crds::MailCluster;
use quorumail_proto::admin::{ClusterStatus, NodeReport};

use super::{
    objects::{REPLICAS, metadata, selector},
    status,
};

/// Which pods may be evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drains {
    /// One at a time: every partition has at most three replicas, of which two must stay.
    One,
    /// Only pods that are not ready. All missing replicas are on one mailnode, whose Kubernetes node may have to be
    /// drained for it to recover.
    Unready,
    /// No pod.
    Nobody,
}

impl Drains {
    /// Derives it from the mailnodes' status. While that is unknown, no pod may be evicted.
    pub fn of(reported: Option<&ClusterStatus>) -> Self {
        let Some(reported) = reported else { return Self::Nobody };
        let staying = reported.nodes.iter().filter(|node| !node.leaving).count();
        let is_ready = |node: &NodeReport| node.reachable && node.status.as_ref().is_some_and(|s| s.ready);
        let mut lacking: BTreeSet<u64> =
            reported.nodes.iter().filter(|node| !is_ready(node)).map(|node| node.node).collect();
        let groups = status::groups(reported);
        for number in 0..=reported.partitions {
            let Some(group) = groups.get(&number).filter(|group| group.leader.is_some()) else {
                return Self::Nobody;
            };
            if group.voters.len() < staying.min(REPLICAS as usize) {
                return Self::Nobody;
            }
            lacking.extend(group.voters.iter().filter(|voter| !group.in_sync.contains(voter)));
        }
        match lacking.len() {
            0 => Self::One,
            1 => Self::Unready,
            _ => Self::Nobody,
        }
    }
}

/// The budget, where there is more than one node.
pub fn budget(cluster: &MailCluster, nodes: u64, drains: Drains) -> Option<PodDisruptionBudget> {
    let (unavailable, unready) = match drains {
        Drains::One => (1, "IfHealthyBudget"),
        Drains::Unready => (0, "AlwaysAllow"),
        Drains::Nobody => (0, "IfHealthyBudget"),
    };
    (nodes > 1).then(|| PodDisruptionBudget {
        metadata: metadata(cluster, &cluster.name_any()),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(unavailable)),
            unhealthy_pod_eviction_policy: Some(unready.to_owned()),
            selector: Some(LabelSelector {
                match_labels: Some(selector(cluster)),
                ..LabelSelector::default()
            }),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    })
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{GroupStatus, NodeStatus};

    use super::*;

    fn group(number: u32, in_sync: &[u64]) -> GroupStatus {
        GroupStatus {
            group: number,
            leader: Some(0),
            voters: vec![0, 1, 2],
            in_sync: in_sync.to_vec(),
            ..GroupStatus::default()
        }
    }

    fn reported(groups: [GroupStatus; 3], unready: &[u64]) -> ClusterStatus {
        let node = |node| NodeReport {
            node,
            reachable: true,
            status: Some(NodeStatus { ready: !unready.contains(&node), ..NodeStatus::default() }),
            ..NodeReport::default()
        };
        ClusterStatus {
            nodes: (0..3).map(node).collect(),
            groups: groups.into(),
            partitions: 2,
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn no_second_node_is_drained_while_replicas_of_the_first_catch_up() {
        let whole = |number| group(number, &[0, 1, 2]);
        let all = [whole(0), whole(1), whole(2)];
        assert_eq!(Drains::of(Some(&reported(all.clone(), &[]))), Drains::One);
        assert_eq!(Drains::of(Some(&reported(all.clone(), &[2]))), Drains::Unready);
        assert_eq!(Drains::of(Some(&reported(all.clone(), &[1, 2]))), Drains::Nobody);
        let catches_up = [whole(0), group(1, &[0, 1]), whole(2)];
        assert_eq!(Drains::of(Some(&reported(catches_up, &[]))), Drains::Unready, "its pod is ready");
        let two = [whole(0), group(1, &[0, 1]), group(2, &[0, 2])];
        assert_eq!(Drains::of(Some(&reported(two, &[]))), Drains::Nobody);
        let leaderless = [whole(0), whole(1), GroupStatus { leader: None, ..whole(2) }];
        assert_eq!(Drains::of(Some(&reported(leaderless, &[]))), Drains::Nobody);
        let alone = [whole(0), whole(1), GroupStatus { voters: vec![0], in_sync: vec![0], ..whole(2) }];
        assert_eq!(
            Drains::of(Some(&reported(alone, &[]))),
            Drains::Nobody,
            "the others are not taken in yet"
        );
        assert_eq!(Drains::of(None), Drains::Nobody);
    }

    #[test]
    fn the_budget_lets_go_what_may_go() {
        let text = "{apiVersion: quorumail.io/v1alpha1, kind: MailCluster, metadata: {name: mc, namespace: ns}, spec: {}}";
        let cluster: MailCluster = serde_yaml::from_str(text).unwrap();
        let made = |nodes, drains| {
            let spec = budget(&cluster, nodes, drains)?.spec?;
            Some((spec.max_unavailable?, spec.unhealthy_pod_eviction_policy?))
        };
        let of = |unavailable, policy: &str| Some((IntOrString::Int(unavailable), policy.to_owned()));
        assert_eq!(made(3, Drains::One), of(1, "IfHealthyBudget"));
        assert_eq!(made(5, Drains::Unready), of(0, "AlwaysAllow"));
        assert_eq!(made(3, Drains::Nobody), of(0, "IfHealthyBudget"));
        assert_eq!(made(1, Drains::Nobody), None);
    }
}
