//! Plans the steps from a cluster's current number of nodes to the desired one. Pure; the same for Kubernetes and for
//! `quorumail dev`.
//!
//! Nodes are numbered from 0, so a count identifies them. To grow, more are listed and started. To shrink, the
//! highest-numbered nodes are marked as leaving, and are unlisted and stopped once they hold no replica.

use quorumail_proto::admin::{ClusterStatus, NodeStatus, Topology, TopologyNode};
use serde::{Deserialize, Serialize};

/// The most nodes of a cluster. The rule on `spec.nodes` has the same number.
pub const MAX_NODES: u64 = 32;

/// The nodes of a cluster, as its configuration lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Shape {
    /// Counts changes. Mailnodes follow the highest generation that they know.
    pub generation: u64,
    /// Number of nodes that founded the cluster.
    pub founders: u64,
    /// Number of nodes that are to stay.
    pub staying: u64,
    /// Number of existing nodes. Those from `staying` up are leaving.
    pub running: u64,
}

/// The mailnodes' progress towards a shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Replicas are being moved.
    Moving,
    /// The leaving nodes hold no replica.
    Emptied,
    /// All replicas are in place.
    Settled,
}

impl Shape {
    /// The shape of a new cluster.
    pub fn founded(nodes: u64) -> Self {
        Self { generation: 1, founders: nodes, staying: nodes, running: nodes }
    }

    /// The next step towards `wanted` nodes; `self` if nothing should change now.
    pub fn next(self, wanted: u64, cluster: Option<&ClusterStatus>) -> Self {
        // Mailnodes share the newest list with each other. Until it is known here, its generation must not be reused
        // for another list.
        let is_newer = |status: &NodeStatus| status.generation > self.generation;
        let mut reports = cluster.iter().flat_map(|cluster| &cluster.nodes);
        if reports.any(|report| report.status.as_ref().is_some_and(is_newer)) {
            return self;
        }
        if wanted != self.staying {
            let running = self.running.max(wanted);
            return Self { generation: self.generation + 1, staying: wanted, running, ..self };
        }
        match cluster.map(|cluster| self.stage(cluster)) {
            Some(Stage::Emptied) => Self { generation: self.generation + 1, running: self.staying, ..self },
            _ => self,
        }
    }

    /// Whether the node is being removed.
    pub fn is_leaving(&self, node: u64) -> bool {
        node >= self.staying
    }

    /// Derives the stage from the mailnodes' status.
    pub fn stage(&self, cluster: &ClusterStatus) -> Stage {
        let known = |node: u64| {
            let report = cluster.nodes.iter().find(|report| report.node == node);
            report.and_then(|report| report.status.as_ref()).is_some_and(|s| s.generation == self.generation)
        };
        let mut plans = cluster.nodes.iter().filter_map(|report| report.status.as_ref()?.plan.as_ref());
        let planned = plans.any(|plan| plan.generation == self.generation);
        if !(0..self.staying).all(known) || !planned || cluster.moving > 0 {
            return Stage::Moving;
        }
        if self.running == self.staying {
            return Stage::Settled;
        }
        // A node without a report may still hold replicas.
        let is_empty =
            |node: u64| cluster.nodes.iter().any(|report| report.node == node && report.replicas == 0);
        if (self.staying..self.running).all(is_empty) { Stage::Emptied } else { Stage::Moving }
    }

    /// Converts the shape for the admin API. `addresses` has the peer and admin address of each node, and `zones` its
    /// zone. Nodes beyond the end of `zones` have none.
    pub fn topology(&self, addresses: impl Iterator<Item = (String, String)>, zones: &[String]) -> Topology {
        let zones = zones.iter().cloned().chain(std::iter::repeat(String::new()));
        let node = |(node, ((address, admin), zone)): (u64, ((String, String), String))| TopologyNode {
            node,
            address,
            admin,
            zone,
            leaving: self.is_leaving(node),
        };
        Topology {
            generation: self.generation,
            founders: (0..self.founders).collect(),
            nodes: (0..self.running).zip(addresses.zip(zones)).map(node).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{NodeReport, Plan};

    use super::*;

    fn cluster(replicas: &[u32], generation: u64, moving: u32) -> ClusterStatus {
        let plan = Plan { generation, ..Plan::default() };
        let report = |(node, replicas): (usize, &u32)| NodeReport {
            node: node as u64,
            replicas: *replicas,
            status: Some(NodeStatus {
                generation,
                plan: (node == 0).then(|| plan.clone()),
                ..NodeStatus::default()
            }),
            ..NodeReport::default()
        };
        let nodes = replicas.iter().enumerate().map(report).collect();
        ClusterStatus { nodes, moving, ..ClusterStatus::default() }
    }

    #[test]
    fn more_nodes_are_listed_at_once_and_fewer_only_when_those_that_leave_are_empty() {
        let one = Shape::founded(1);
        assert_eq!(one.next(1, None), one);
        let three = one.next(3, None);
        assert_eq!(three, Shape { generation: 2, founders: 1, staying: 3, running: 3 });
        let leaving = three.next(1, Some(&cluster(&[2, 2, 2], 2, 0)));
        assert_eq!(leaving, Shape { generation: 3, founders: 1, staying: 1, running: 3 });
        assert_eq!(leaving.next(1, Some(&cluster(&[2, 2, 0], 3, 1))), leaving, "replicas move");
        assert_eq!(leaving.next(1, Some(&cluster(&[2, 1, 0], 3, 0))), leaving, "a replica is left");
        assert_eq!(leaving.next(1, Some(&cluster(&[2, 0, 0], 2, 0))), leaving, "of the time before");
        assert_eq!(leaving.next(1, None), leaving, "nobody can be asked");
        assert_eq!(
            leaving.next(1, Some(&cluster(&[2, 0], 3, 0))),
            leaving,
            "nobody tells of one that leaves"
        );
        let gone = leaving.next(1, Some(&cluster(&[2, 0, 0], 3, 0)));
        assert_eq!(gone, Shape { generation: 4, founders: 1, staying: 1, running: 1 });
    }

    #[test]
    fn no_list_is_made_while_a_mailnode_has_a_newer_one_than_is_known() {
        let three = Shape::founded(3);
        assert_eq!(three.next(5, Some(&cluster(&[2, 2, 2], 2, 0))), three);
        assert_eq!(three.next(5, Some(&cluster(&[2, 2, 2], 1, 0))).generation, 2);
    }

    #[test]
    fn nodes_leave_only_once_the_one_that_stays_answers() {
        let leaving = Shape { generation: 2, founders: 3, staying: 1, running: 3 };
        let mut lost = cluster(&[0, 0, 0], 2, 0);
        lost.nodes[0].status = None;
        lost.nodes[1].status.as_mut().unwrap().plan = Some(Plan { generation: 2, ..Plan::default() });
        assert_eq!(leaving.next(1, Some(&lost)), leaving);
        assert_eq!(leaving.next(3, Some(&lost)).staying, 3, "but one may think better of it");
    }

    #[test]
    fn a_change_of_mind_keeps_the_nodes_that_are_still_there() {
        let leaving = Shape { generation: 3, founders: 3, staying: 3, running: 5 };
        assert_eq!(leaving.next(5, None), Shape { generation: 4, founders: 3, staying: 5, running: 5 });
    }
}
