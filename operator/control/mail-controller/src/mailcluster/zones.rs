//! Determines each mailnode's zone from the Kubernetes node that its pod runs on. The decisions are pure.
//!
//! A pod cannot read its node's labels, so the operator sends the zones to the mailnodes in the node list, and they
//! spread each partition's replicas over the zones. An unknown zone, as of an unscheduled pod, keeps its last value. If
//! all mailnodes are in one zone and some share a Kubernetes node, the node's name is appended to the zone.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{Api, ResourceExt as _};
use quorumail_core::{
    names::zone_label,
    scaling::{Shape, Stage},
};
use quorumail_proto::admin::ClusterStatus;

use super::{anti_affinity::Places, objects::REPLICAS};

/// Label of Kubernetes nodes that names the zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The zones of the Kubernetes nodes that pods run on; those without the label, and those that may not be read, are
/// left out. Reads nothing but the metadata of these nodes, and nothing without `nodes`.
pub async fn of_hosts(nodes: Option<&Api<Node>>, pods: &[Pod]) -> BTreeMap<String, String> {
    let Some(nodes) = nodes else { return BTreeMap::new() };
    let hosts: BTreeSet<&str> =
        pods.iter().filter_map(|pod| pod.spec.as_ref()?.node_name.as_deref()).collect();
    let mut zones = BTreeMap::new();
    for host in hosts {
        match nodes.get_metadata_opt(host).await {
            Ok(Some(node)) => {
                let zone = node.labels().get(ZONE_LABEL).cloned();
                zones.extend(zone.map(|zone| (host.to_owned(), zone)));
            }
            Ok(None) => {}
            // Without that permission, replicas are spread over nodes only.
            Err(error) => tracing::debug!(%error, host, "failed to read the zone of a Kubernetes node"),
        }
    }
    zones
}

/// The zone of each mailnode, in order: that of its pod's node, or else its previous one, or else empty.
pub fn of_mailnodes(
    running: u64,
    places: &Places,
    hosts: &BTreeMap<String, String>,
    before: &[String],
) -> Vec<String> {
    let zone = |number: u64| hosts.get(places.get(&number)?).cloned();
    (0..running)
        .map(|number| zone(number).unwrap_or_else(|| zone_label(&at(before, number)).to_owned()))
        .collect()
}

/// Appends a slash and the Kubernetes node to each zone if only the nodes distinguish the mailnodes, so that a
/// partition's replicas go to different nodes. With no more mailnodes than replicas, there is no choice to make. The
/// suffixes are added or updated only once replicas have long shared a node (`lasts`); until then they stay as they
/// were.
pub fn with_hosts(zones: Vec<String>, places: &Places, before: &[String], lasts: bool) -> Vec<String> {
    let host = |number: u64| places.get(&number).map(String::as_str);
    let hosts: Option<BTreeSet<&str>> = (0u64..).zip(&zones).map(|(number, _)| host(number)).collect();
    let differ = zones.iter().any(|zone| *zone != zones[0]);
    let alone = hosts.as_ref().is_some_and(|hosts| hosts.len() == zones.len());
    if differ || alone || zones.len() <= REPLICAS as usize {
        return zones;
    }
    let follows = lasts && hosts.is_some();
    let told = |(number, zone): (u64, String)| match host(number).filter(|_| follows) {
        Some(host) => format!("{zone}/{host}"),
        None => Some(at(before, number)).filter(|before| zone_label(before) == zone).unwrap_or(zone),
    };
    (0u64..).zip(zones).map(told).collect()
}

fn at(zones: &[String], number: u64) -> String {
    usize::try_from(number).ok().and_then(|number| zones.get(number)).cloned().unwrap_or_default()
}

/// The node list for the mailnodes: `next` with the current zones. `known` is the list that they have. A change of
/// zones alone creates a new list only while no replica moves, so a new cluster founds its partitions first.
pub fn told(
    known: (Shape, &[String]),
    next: Shape,
    zones: Vec<String>,
    status: Option<&ClusterStatus>,
) -> (Shape, Vec<String>) {
    let (shape, before) = known;
    let before: Vec<String> = (0..next.running).map(|number| at(before, number)).collect();
    if next.generation != shape.generation {
        return (next, zones);
    }
    let settled = status.is_some_and(|status| next.stage(status) == Stage::Settled);
    if zones == before || !settled {
        return (next, before);
    }
    (Shape { generation: next.generation + 1, ..next }, zones)
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{NodeReport, NodeStatus, Plan};

    use super::*;

    fn owned(zones: &[&str]) -> Vec<String> {
        zones.iter().map(|zone| (*zone).to_owned()).collect()
    }

    fn status(generation: u64, nodes: u64, moving: u32) -> ClusterStatus {
        let plan = Some(Plan { generation, ..Plan::default() });
        let report = |node| NodeReport {
            node,
            status: Some(NodeStatus { generation, plan: plan.clone(), ..NodeStatus::default() }),
            ..NodeReport::default()
        };
        ClusterStatus { nodes: (0..nodes).map(report).collect(), moving, ..ClusterStatus::default() }
    }

    #[test]
    fn a_mailnode_is_where_its_pod_runs_and_stays_there_while_it_does_not() {
        let hosts =
            [("h1", "west"), ("h2", "east")].map(|(host, zone)| (host.to_owned(), zone.to_owned())).into();
        let places: Places =
            [(0, "h1"), (1, "h2"), (4, "unlabelled")].map(|(number, host)| (number, host.to_owned())).into();
        let before = owned(&["east", "east", "north", "south"]);
        let zones = of_mailnodes(5, &places, &hosts, &before);
        assert_eq!(zones, ["west", "east", "north", "south", ""]);
        assert_eq!(of_mailnodes(2, &Places::new(), &hosts, &[]), ["", ""]);
    }

    #[test]
    fn kubernetes_nodes_tell_mailnodes_apart_where_zones_do_not_and_some_share_one_for_long() {
        let on = |hosts: &[&str]| -> Places { (0..).zip(owned(hosts)).collect() };
        let told = |zones: &[&str], hosts: &[&str], before: &[&str], lasts| {
            with_hosts(owned(zones), &on(hosts), &owned(before), lasts)
        };
        let (none, west) = ([""; 5], ["west"; 5]);
        let (shared, apart) = (["a", "b", "c", "a", "b"], ["a", "b", "c", "d", "e"]);
        let named = ["/a", "/b", "/c", "/a", "/b"];
        assert_eq!(told(&none, &shared, &[], false), none, "a node may be drained for a while");
        assert_eq!(told(&none, &shared, &[], true), named);
        assert_eq!(told(&west, &shared, &west, true)[3], "west/a");
        assert_eq!(told(&none, &shared, &named, false), named, "what keeps them apart stays");
        assert_eq!(told(&none, &["a", "b", "b", "a", "b"], &named, false), named);
        assert_eq!(told(&west, &shared, &named, false), west, "they are of other zones now");
        assert_eq!(told(&none, &shared[..4], &named, true), named, "one is on none");
        assert_eq!(told(&none, &apart, &named, true), none, "nobody shares one any more");
        assert_eq!(told(&["", "", ""], &["a", "a", "b"], &[], true), ["", "", ""], "each has all there is");
        let zones = ["east", "west", "west", "west", "west"];
        assert_eq!(told(&zones, &shared, &[], true), zones);
        let before = owned(&["west/a", "/b"]);
        assert_eq!(of_mailnodes(2, &Places::new(), &BTreeMap::new(), &before), ["west", ""]);
    }

    #[test]
    fn zones_make_a_new_list_once_nothing_moves() {
        let (shape, zones) = (Shape::founded(3), owned(&["a", "b", "c"]));
        let none = owned(&["", "", ""]);
        let next = |status: Option<ClusterStatus>| told((shape, &[]), shape, zones.clone(), status.as_ref());
        assert_eq!(next(None), (shape, none.clone()), "nobody can be asked");
        assert_eq!(next(Some(status(1, 3, 2))), (shape, none.clone()), "partitions are being founded");
        let second = Shape { generation: 2, ..shape };
        assert_eq!(next(Some(status(1, 3, 0))), (second, zones.clone()));
        let settled = status(2, 3, 0);
        assert_eq!(told((second, &zones), second, zones.clone(), Some(&settled)), (second, zones.clone()));
        assert_eq!(
            told((shape, &[]), shape, none.clone(), Some(&status(1, 3, 0))),
            (shape, none),
            "no labels"
        );
    }

    #[test]
    fn a_change_of_the_number_of_nodes_takes_the_zones_along() {
        let shape = Shape { generation: 4, founders: 1, staying: 3, running: 3 };
        let (more, zones) = (shape.next(5, None), owned(&["a", "b", "c", "", ""]));
        assert_eq!(told((shape, &owned(&["a", "b", "x"])), more, zones.clone(), None), (more, zones));
    }
}
