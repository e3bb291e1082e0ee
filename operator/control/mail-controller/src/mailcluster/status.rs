//! Computes the status of a MailCluster. Pure.
//!
//! Running pods do not make it Ready: a majority of the mailnodes must respond, and report a leader for the directory
//! and every partition. The module `serving` then confirms it from the clients' side.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Pod, Service},
};
use kube::ResourceExt as _;
use quorumail_core::{
    names::{client_host, zone_label},
    scaling::{Shape, Stage},
};
use quorumail_crds::{
    MailCluster, MailClusterStatus,
    condition::{Observed, WAITING, find, kind, merge, reason},
    mailcluster::{Endpoints, NodeStatus, PartitionsStatus, PublicPort},
};
use quorumail_proto::admin::{ClusterStatus, GroupStatus, NodeReport};
use semver::Version;

use super::{
    growth,
    update::{REVISION_LABEL, Step},
    volumes::Volumes,
};
use crate::runtime::observations::block_lists::asked;

/// The observations of one reconciliation.
#[derive(Debug, Default)]
pub struct Observation {
    /// The cluster status that a mailnode reported, or why none could be reached.
    pub told: Option<Result<ClusterStatus, String>>,
    /// The pods of the cluster.
    pub pods: Vec<Pod>,
    /// The StatefulSet after it was applied.
    pub nodes: Option<StatefulSet>,
    /// The Service after it was applied.
    pub service: Option<Service>,
    /// The current and the desired nodes.
    pub shape: Option<Shape>,
    /// The cause and the remedy for each unready pod, if they are known.
    pub unready: BTreeMap<String, String>,
    /// The step of an update that was taken.
    pub step: Option<Step>,
    /// Why the requested update was rolled back.
    pub failed_update: Option<String>,
    /// The volumes, and what keeps them from growing.
    pub volumes: Volumes,
    /// The condition from the block lists, if the cluster names any.
    pub block_listed: Option<Observed>,
    /// Whether the filters that the operator runs are ready, if there are any.
    pub filters: Option<Observed>,
    /// The state of the cert-manager certificate, if one is requested.
    pub certificate: Option<Observed>,
    /// Whether a Kubernetes node holds a majority of a partition's replicas. `None` for a single mailnode, or while
    /// that is unknown.
    pub apart: Option<Observed>,
    /// Why the cluster cannot be created, as a Ready condition.
    pub problem: Option<Observed>,
    /// Why an existing cluster cannot reach its desired state, such as a refusal by the API server, as a Ready
    /// condition.
    pub held_up: Option<Observed>,
    /// Why the PodDisruptionBudget could not be applied.
    pub unguarded: Option<Observed>,
}

impl Observation {
    /// `wrong` is a Ready condition that says why the spec cannot be applied. If the cluster `is_founded`, its
    /// mailnodes keep running unchanged. Before that, any mailnode that responds belongs to an earlier cluster.
    pub fn new(wrong: Option<Observed>, is_founded: bool) -> Self {
        let (problem, held_up) = if is_founded { (None, wrong) } else { (wrong, None) };
        Self { problem, held_up, ..Self::default() }
    }
}

/// The group of the directory; partitions are numbered from 1.
const DIRECTORY_GROUP: u32 = 0;
/// The `disk_room` of a mailnode that accepts new mail.
const ROOM_FOR_MAIL: u32 = 2;

/// Merges the observations into a MailCluster's status.
pub fn status(cluster: &MailCluster, seen: &Observation, now: Timestamp) -> MailClusterStatus {
    let old = cluster.status.clone().unwrap_or_default();
    let told = seen.told.as_ref().and_then(|t| t.as_ref().ok());
    let nodes = nodes(cluster, seen, told);
    let ready_nodes = nodes.iter().filter(|n| n.ready).count();
    let partitions = told.map(|told| partitions(cluster, told));
    let mut observed = vec![
        ready(cluster, seen, told, partitions.as_ref()),
        progressing(cluster, seen),
        degraded(cluster, seen, &nodes, partitions.as_ref()),
    ];
    if observed[0].status == Some(true) {
        observed.extend(unfinished(seen, &observed[1], &observed[2]));
    }
    observed.extend(seen.apart.clone());
    observed.extend(seen.certificate.clone());
    observed.extend(seen.filters.clone());
    observed.extend(seen.block_listed.clone());
    let mut conditions = merge(&old.conditions, &observed, cluster.metadata.generation, now);
    // A condition that cannot be determined now keeps its last value.
    let mut keep = |kind: &str| conditions.extend(find(&old.conditions, kind).cloned());
    if seen.apart.is_none() && cluster.spec.nodes > 1 {
        keep(kind::REPLICAS_APART);
    }
    if seen.block_listed.is_none() && asked(cluster).is_some() {
        keep(kind::BLOCK_LISTED);
    }
    MailClusterStatus {
        observed_generation: cluster.metadata.generation,
        conditions,
        ready_nodes: u32::try_from(ready_nodes).unwrap_or(u32::MAX),
        restored_time: old.restored_time,
        updated_nodes: u32::try_from(updated(seen)).unwrap_or(u32::MAX),
        version: nodes.iter().filter_map(|n| n.version.clone()).min_by_key(|v| Version::parse(v).ok()),
        nodes,
        partitions,
        endpoints: Some(endpoints(cluster, seen.service.as_ref())),
    }
}

/// The status of a paused cluster: the last observations, marked as paused.
pub fn paused(cluster: &MailCluster, now: Timestamp) -> MailClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let text = "reconciliation is paused by the annotation quorumail.io/paused; remove it to resume";
    let observed = Observed::yes(kind::PAUSED, reason::BY_ANNOTATION, text);
    let mut paused = merge(&status.conditions, &[observed], cluster.metadata.generation, now);
    status.conditions.retain(|c| c.type_ != kind::PAUSED);
    status.conditions.append(&mut paused);
    status
}

fn nodes(cluster: &MailCluster, seen: &Observation, told: Option<&ClusterStatus>) -> Vec<NodeStatus> {
    let pods: BTreeMap<String, &Pod> = seen.pods.iter().map(|pod| (pod.name_any(), pod)).collect();
    let node = |number: u32| {
        let name = format!("{}-{number}", cluster.name_any());
        let report = told.and_then(|t| t.nodes.iter().find(|n| n.node == u64::from(number)));
        let status = report.filter(|r| r.reachable).and_then(|r| r.status.as_ref());
        NodeStatus {
            ready: status.is_some_and(|s| s.ready),
            version: status.map(|s| s.version.clone()).filter(|v| !v.is_empty()),
            node: pods.get(&name).and_then(|pod| pod.spec.as_ref()?.node_name.clone()),
            zone: report.map(|r| zone_label(&r.zone).to_owned()).filter(|zone| !zone.is_empty()),
            leaving: report.is_some_and(|r| r.leaving),
            replicas: report.map_or(0, |r| r.replicas),
            target_replicas: report.map_or(0, |r| r.target_replicas),
            name,
        }
    };
    let running = seen.shape.map_or(0, |shape| u32::try_from(shape.running).unwrap_or(u32::MAX));
    (0..cluster.spec.nodes.max(running)).map(node).collect()
}

/// The best report on each group. Its leader's is the most complete.
pub fn groups(told: &ClusterStatus) -> BTreeMap<u32, &GroupStatus> {
    let mut groups: BTreeMap<u32, &GroupStatus> = BTreeMap::new();
    for group in &told.groups {
        let better = groups.get(&group.group).is_none_or(|known| {
            (group.term, group.leader.is_some(), group.in_sync.len())
                > (known.term, known.leader.is_some(), known.in_sync.len())
        });
        if better {
            groups.insert(group.group, group);
        }
    }
    groups
}

fn partitions(cluster: &MailCluster, told: &ClusterStatus) -> PartitionsStatus {
    let total = if told.partitions > 0 { told.partitions } else { cluster.spec.partitions };
    let replicas = cluster.spec.nodes.min(3) as usize;
    let groups = groups(told);
    // Leaving nodes are removed only once the remaining replicas are in sync.
    let stays = |voter: &u64| *voter < u64::from(cluster.spec.nodes);
    let lacks = |group: &GroupStatus| {
        let behind = |voter: &u64| stays(voter) && !group.in_sync.contains(voter);
        group.in_sync.len() < replicas || group.voters.iter().any(behind)
    };
    let (mut leaderless, mut under_replicated) = (0, 0);
    for partition in 1..=total {
        match groups.get(&partition).filter(|g| g.leader.is_some()) {
            None => leaderless += 1,
            Some(group) if lacks(group) => under_replicated += 1,
            Some(_) => {}
        }
    }
    PartitionsStatus {
        total,
        available: total - leaderless,
        under_replicated,
        leaderless,
        moving: told.moving,
    }
}

fn ready(
    cluster: &MailCluster,
    seen: &Observation,
    told: Option<&ClusterStatus>,
    partitions: Option<&PartitionsStatus>,
) -> Observed {
    if let Some(problem) = &seen.problem {
        return problem.clone();
    }
    let no = |reason, message: String| Observed::no(kind::READY, reason, message);
    let (Some(told), Some(partitions)) = (told, partitions) else {
        // A cluster that serves mail is Ready, even if it is not in its desired state.
        if let Some(held_up) = &seen.held_up {
            return held_up.clone();
        }
        let why = match &seen.told {
            Some(Err(why)) => format!(": {why}"),
            _ => String::new(),
        };
        return no(reason::NOT_REACHABLE, format!("no mailnode is reachable{why}{}", unready(seen)));
    };
    if let Some(outage) = outage(cluster, told) {
        return Observed { message: format!("{}{}", outage.message, unready(seen)), ..outage };
    }
    let (answering, all) = answering(cluster, told);
    let text = format!(
        "{answering} of {all} mailnodes respond and all {} partitions have a leader",
        partitions.total
    );
    Observed::yes(kind::READY, reason::QUORUM, text)
}

/// The number of mailnodes that respond, and their total. Those that are still joining do not count yet.
fn answering(cluster: &MailCluster, told: &ClusterStatus) -> (usize, usize) {
    let groups = groups(told);
    let voters = groups.get(&DIRECTORY_GROUP).map(|group| group.voters.clone()).unwrap_or_default();
    let counts = |node: u64| voters.is_empty() || voters.contains(&node);
    let answering = told.nodes.iter().filter(|n| n.reachable && counts(n.node)).count();
    (answering, if voters.is_empty() { cluster.spec.nodes as usize } else { voters.len() })
}

/// What a mailnode says about lost volumes, as a suffix for a message.
pub(super) fn lost_volumes(told: &ClusterStatus) -> String {
    let mut reasons = told.nodes.iter().filter_map(|node| Some(node.status.as_ref()?.not_ready()));
    let loss = reasons.find(|reason| reason.is_loss());
    loss.map(|reason| format!("; {reason}")).unwrap_or_default()
}

/// Why mail is not being served, according to the mailnodes.
pub fn outage(cluster: &MailCluster, told: &ClusterStatus) -> Option<Observed> {
    let no = |reason, text: String| Some(Observed::no(kind::READY, reason, text));
    let (answering, all) = answering(cluster, told);
    let loss = lost_volumes(told);
    if answering * 2 <= all {
        return no(
            reason::NO_QUORUM,
            format!("{answering} of {all} mailnodes respond; a majority is needed{loss}"),
        );
    }
    let PartitionsStatus { leaderless, total, .. } = partitions(cluster, told);
    let directory = groups(told).get(&DIRECTORY_GROUP).is_some_and(|group| group.leader.is_some());
    if directory && leaderless == 0 {
        return None;
    }
    let directory = if directory { "" } else { "; the directory has no leader either" };
    no(reason::LEADERLESS, format!("{leaderless} of {total} partitions have no leader{directory}{loss}"))
}

/// Why pods are not ready, as a suffix for a message.
pub(super) fn unready(seen: &Observation) -> String {
    let whys: Vec<String> = seen.unready.iter().map(|(pod, why)| format!("; pod {pod}: {why}")).collect();
    whys.concat()
}

/// The status that the mailnodes have reported.
pub(super) fn reported(seen: &Observation) -> Option<&ClusterStatus> {
    seen.told.as_ref()?.as_ref().ok()
}

/// The number of pods with the StatefulSet's current template.
fn updated(seen: &Observation) -> usize {
    let set = seen.nodes.as_ref();
    let Some(revision) = set.and_then(|set| set.status.as_ref()?.update_revision.as_ref()) else { return 0 };
    seen.pods.iter().filter(|pod| pod.labels().get(REVISION_LABEL) == Some(revision)).count()
}

fn progressing(cluster: &MailCluster, seen: &Observation) -> Observed {
    let wanted = i32::try_from(cluster.spec.nodes).unwrap_or(i32::MAX);
    let yes = |reason, text: String| Observed::yes(kind::PROGRESSING, reason, text);
    let Some(set) = &seen.nodes else {
        let text = match (&seen.held_up, &seen.problem) {
            (Some(_), _) => "changes are paused; see condition Degraded",
            (_, Some(_)) => "changes are paused; see condition Ready",
            _ => "the StatefulSet has not been created yet",
        };
        return yes(reason::ROLLING_OUT, text.to_owned());
    };
    let count = format!("{} of {wanted} pods are updated", updated(seen));
    match &seen.step {
        Some(Step::Replace { ordinal, .. }) => {
            let text = format!("{count}; replacing pod {}-{ordinal}", cluster.name_any());
            return yes(reason::ROLLING_OUT, text);
        }
        Some(Step::Wait { reason, message, .. }) => return yes(reason, format!("{count}; {message}")),
        Some(Step::RollBack(_)) => {
            return yes(reason::ROLLING_OUT, "rolling the pods back to the previous revision".to_owned());
        }
        Some(Step::Stuck(message)) => {
            return Observed::no(kind::PROGRESSING, reason::UPDATE_FAILED, format!("{count}; {message}"));
        }
        Some(Step::Idle | Step::Settled) | None => {}
    }
    let ready = set.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0);
    if let Some(growing) = reported(seen).and_then(|told| growth::progressing(cluster, told)) {
        return growing;
    }
    if let Some(text) = moving(seen).filter(|_| ready >= wanted) {
        return yes(reason::MOVING, text);
    }
    if ready < wanted {
        return yes(reason::ROLLING_OUT, format!("{ready} of {wanted} pods are ready, {count}"));
    }
    if seen.failed_update.is_some() {
        let text = "all pods are ready, on the revision before the failed update; see condition Degraded";
        return Observed::no(kind::PROGRESSING, reason::UPDATE_FAILED, text);
    }
    if let Some(text) = seen.volumes.growing(&cluster.spec.storage.size) {
        return yes(reason::VOLUMES_GROWING, text);
    }
    Observed::no(kind::PROGRESSING, reason::SETTLED, "all pods are ready and up to date")
}

/// The kstatus condition of a cluster that serves mail but is not in its desired state. A mailnode that is down does
/// not count as a pending change.
fn unfinished(seen: &Observation, progressing: &Observed, degraded: &Observed) -> Option<Observed> {
    let is_held_up = seen.held_up.as_ref().is_some_and(|why| !WAITING.contains(&why.reason));
    let is_refused = [reason::VOLUMES_NOT_GROWN, reason::INVALID_SPEC].contains(&degraded.reason);
    if is_held_up || is_refused || seen.failed_update.is_some() || matches!(seen.step, Some(Step::Stuck(_))) {
        return Some(degraded.stalled());
    }
    let is_replaced = matches!(seen.step, Some(Step::Wait { .. } | Step::Replace { .. }));
    let changes = is_replaced
        || seen.held_up.is_some()
        || is_resized(seen)
        || [reason::VOLUMES_GROWING, reason::ADDING_PARTITIONS, reason::WAITING_FOR_FORMAT_LEVEL]
            .contains(&progressing.reason);
    (changes && progressing.status == Some(true))
        .then(|| Observed { kind: kind::RECONCILING, ..progressing.clone() })
}

/// Whether replicas are still moving after a change of the node count, according to the nodes that respond.
fn is_resized(seen: &Observation) -> bool {
    let (Some(shape), Some(Ok(told))) = (seen.shape, &seen.told) else { return false };
    let answers = || told.nodes.iter().filter_map(|report| report.status.as_ref());
    let is_planned = || {
        answers().any(|status| status.plan.as_ref().is_some_and(|plan| plan.generation == shape.generation))
    };
    shape.generation > 1
        && (shape.running != shape.staying
            || told.moving > 0
            || answers().any(|status| status.generation < shape.generation)
            || !is_planned())
}

/// Describes the moves that a change of the node count has caused.
fn moving(seen: &Observation) -> Option<String> {
    let (shape, told) = (seen.shape?, seen.told.as_ref()?.as_ref().ok()?);
    if shape.generation <= 1 || (shape.stage(told) != Stage::Moving && shape.running == shape.staying) {
        return None;
    }
    let paused = if told.paused.is_empty() { String::new() } else { format!("; paused: {}", told.paused) };
    Some(format!(
        "{} groups are changing membership to run on {} nodes; {} nodes are running{paused}",
        told.moving, shape.staying, shape.running
    ))
}

fn degraded(
    cluster: &MailCluster,
    seen: &Observation,
    nodes: &[NodeStatus],
    partitions: Option<&PartitionsStatus>,
) -> Observed {
    let all = cluster.spec.nodes as usize;
    if let Some(held_up) = &seen.held_up {
        return Observed { kind: kind::DEGRADED, status: Some(true), ..held_up.clone() };
    }
    if let Some(why) = &seen.failed_update {
        let text = format!(
            "the update was rolled back because {why}; the pods stay on the previous revision until you correct \
             the spec"
        );
        return Observed::yes(kind::DEGRADED, reason::UPDATE_FAILED, text);
    }
    if let Some(Step::Stuck(why)) = &seen.step {
        return Observed::yes(kind::DEGRADED, reason::UPDATE_FAILED, format!("the update is stuck: {why}"));
    }
    if let Some(Step::Wait { message, overdue: true, .. }) = &seen.step {
        let text = format!("the update has exceeded its progress deadline and is still waiting: {message}");
        return Observed::yes(kind::DEGRADED, reason::UPDATE_PAUSED, text);
    }
    let Some(partitions) = partitions else {
        return Observed::unknown(kind::DEGRADED, reason::NOT_REACHABLE, "no mailnode is reachable");
    };
    if let Some(full) = full_disks(cluster, seen) {
        return full;
    }
    // A mailnode that works is still out of the Service while its pod is not ready, as with a broken sidecar.
    let is_unready = |node: &&NodeStatus| !node.ready || seen.unready.contains_key(&node.name);
    let unready_nodes = nodes.iter().take(all).filter(is_unready).count();
    if unready_nodes > 0 {
        let mut text = format!("{unready_nodes} of {all} mailnodes are not ready{}", unready(seen));
        let there = nodes.len();
        if there > all {
            text.push_str(&format!(
                "; the {} surplus nodes are removed only once all replicas are on the remaining nodes: make those \
                 ready, or set spec.nodes back to {there}",
                there - all
            ));
        }
        return Observed::yes(kind::DEGRADED, reason::NODES_NOT_READY, text);
    }
    let lacking = partitions.under_replicated + partitions.leaderless;
    if lacking > 0 {
        let mut text = format!("{lacking} of {} partitions are missing an in-sync replica", partitions.total);
        if let Some(unguarded) = &seen.unguarded {
            text.push_str(&format!("; do not drain any node until they recover: {}", unguarded.message));
        }
        return Observed::yes(kind::DEGRADED, reason::UNDER_REPLICATED, text);
    }
    if let Some(foreign) = seen.unguarded.as_ref().filter(|why| why.reason == reason::CONFLICT) {
        return Observed::yes(kind::DEGRADED, reason::CONFLICT, foreign.message.clone());
    }
    if let Some(observed) = reported(seen).and_then(|told| growth::degraded(cluster, told)) {
        return observed;
    }
    if let Some(observed) = seen.volumes.degraded(&cluster.spec.storage.size) {
        return observed;
    }
    Observed::no(
        kind::DEGRADED,
        reason::ALL_HEALTHY,
        "every mailnode is ready and every partition fully replicated",
    )
}

/// The condition Degraded if mailnodes refuse new mail for lack of space.
fn full_disks(cluster: &MailCluster, seen: &Observation) -> Option<Observed> {
    let is_full = |report: &&NodeReport| {
        let health = report.status.as_ref().and_then(|status| status.health.as_ref());
        health.is_some_and(|health| health.disk_size_bytes > 0 && health.disk_room < ROOM_FOR_MAIL)
    };
    let full = reported(seen)?.nodes.iter().filter(is_full);
    let names: Vec<String> = full.map(|report| format!("{}-{}", cluster.name_any(), report.node)).collect();
    let remedy = seen.volumes.degraded(&cluster.spec.storage.size).map(|refused| refused.message);
    let text = format!(
        "the disk of {} is full, and no new mail is accepted there; {}{}",
        names.join(", "),
        remedy.as_deref().unwrap_or("raise spec.storage.size, or delete mail"),
        unready(seen)
    );
    (!names.is_empty()).then(|| Observed::yes(kind::DEGRADED, reason::DISK_FULL, text))
}

fn endpoints(cluster: &MailCluster, service: Option<&Service>) -> Endpoints {
    let endpoint = |port: PublicPort| format!("{}:{}", client_host(cluster, port), port.number());
    let ingress =
        service.and_then(|s| s.status.as_ref()?.load_balancer.as_ref()?.ingress.clone()).unwrap_or_default();
    let fixed = service.and_then(|s| s.spec.as_ref()?.external_ips.clone()).unwrap_or_default();
    Endpoints {
        smtp: endpoint(PublicPort::Smtp),
        submissions: endpoint(PublicPort::Submissions),
        imaps: endpoint(PublicPort::Imaps),
        external: ingress.into_iter().filter_map(|i| i.hostname.or(i.ip)).chain(fixed).collect(),
    }
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
