use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use quorumail_core::{remote_bodies::RemoteSummary, scaling::Shape, standby::StandbySummary};
use quorumail_crds::condition::find;
use quorumail_proto::admin::{ClusterStatus, NodeReport, NodeStatus, RemoteStatus, StandbyStatus};

use super::*;
use crate::mailcluster::{repositories::MountState, standby::has_finished, status::status};

fn cluster(spec: &str) -> MailCluster {
    MailCluster::new("mc", serde_yaml::from_str(spec).unwrap())
}

/// The first `responding` of three nodes are in this phase.
fn observed(cluster: &MailCluster, phase: StandbyPhase, responding: usize) -> ObservedStandby {
    let mut mount = MountState::default();
    mount.source_partitions = Some(4);
    let node = StandbyStatus {
        phase: phase.into(),
        source: "mail/main".to_owned(),
        complete_until: 5000,
        ..StandbyStatus::default()
    };
    let mut responses = vec![Ok(node); responding];
    responses.resize(3, Err(()));
    let mut standby = ObservedStandby::new(cluster, Some(mount));
    standby.summary = StandbySummary::of(&responses);
    standby.is_closed &= phase != StandbyPhase::Active;
    standby
}

fn amended(
    cluster: &MailCluster,
    standby: &ObservedStandby,
    told: Option<ClusterStatus>,
) -> MailClusterStatus {
    let observation =
        Observation { shape: Some(Shape::founded(3)), told: told.map(Ok), ..Observation::default() };
    let mut status = status(cluster, &observation, Timestamp::UNIX_EPOCH);
    amend(&mut status, cluster, &observation, standby, Timestamp::UNIX_EPOCH);
    status
}

fn brief(status: &MailClusterStatus, kind: &str) -> String {
    find(&status.conditions, kind).map(|one| format!("{} {}", one.status, one.reason)).unwrap_or_default()
}

#[test]
fn no_pod_starts_before_the_source_is_resolved() {
    let cluster = cluster("recovery: {source: {}}");
    assert!(ObservedStandby::new(&cluster, None).blocker(&cluster).is_some());
    let mut mount = MountState::default();
    mount.problem = Some(("WrongKey".to_owned(), "use another".to_owned()));
    let standby = ObservedStandby::new(&cluster, Some(mount));
    assert!(standby.blocker(&cluster).is_some());
    let status = amended(&cluster, &standby, None);
    assert_eq!(
        [kind::READY, kind::STALLED].map(|kind| brief(&status, kind)),
        ["False WrongKey", "True WrongKey"]
    );
    assert!(observed(&cluster, StandbyPhase::Loading, 0).blocker(&cluster).is_none());
}

#[test]
fn a_healthy_standby_is_neither_ready_nor_stalled() {
    let cluster = cluster("standby: {source: {}}");
    let status = amended(&cluster, &observed(&cluster, StandbyPhase::Following, 3), None);
    assert_eq!(
        [kind::READY, kind::STANDBY, kind::DEGRADED, kind::STALLED].map(|kind| brief(&status, kind)),
        ["False Standby", "True Following", "False AllHealthy", ""]
    );
    assert_eq!(status.ready_nodes, 3);
}

#[test]
fn a_promoted_cluster_keeps_its_cut_and_is_no_standby_during_an_outage() {
    let mut cluster = cluster("standby: {source: {}, promote: true}");
    for responding in [2, 3] {
        cluster.status = Some(amended(&cluster, &observed(&cluster, StandbyPhase::Active, responding), None));
        assert_eq!(has_finished(&cluster), responding == 3);
        let status = amended(&cluster, &observed(&cluster, StandbyPhase::Loading, 0), None);
        let standby = find(&status.conditions, kind::STANDBY).unwrap();
        assert!(standby.status == "False" && standby.message.ends_with("00:00:05Z"), "{standby:?}");
    }
}

#[test]
fn an_update_of_a_standby_stops_at_the_first_pod_that_does_not_return() {
    let cluster = cluster("standby: {source: {}}");
    let set: StatefulSet = serde_yaml::from_str("status: {replicas: 3, updateRevision: new}").unwrap();
    let pod = |(number, revision): (usize, &str)| -> Pod {
        let labels = format!("{{controller-revision-hash: {revision}}}");
        serde_yaml::from_str(&format!("metadata: {{name: mc-{number}, labels: {labels}}}")).unwrap()
    };
    for (last, responding, next) in
        [("old", 3, Some(2)), ("new", 2, None), ("new", 3, Some(1)), ("bad", 2, Some(2))]
    {
        let pods: Vec<Pod> = ["old", "old", last].into_iter().enumerate().map(pod).collect();
        assert_eq!(observed(&cluster, StandbyPhase::Following, responding).outdated_pod(&set, &pods), next);
    }
}

#[test]
fn mail_is_all_local_only_when_every_node_says_so() {
    for (counted, remote_bytes, pending_bytes, expected) in [
        (false, 0, 0, "Unknown Pending"),
        (true, 9, 1, "True CopyingBack"),
        (true, 9, 0, "True ColdStorage"),
        (true, 0, 0, "False AllLocal"),
    ] {
        let node = RemoteStatus { counted, remote_bytes, pending_bytes, ..RemoteStatus::default() };
        let standby =
            ObservedStandby { remote: Some(RemoteSummary::of::<()>(&[Ok(node)])), ..Default::default() };
        assert_eq!(brief(&amended(&cluster("{}"), &standby, None), kind::REMOTE_BODIES), expected);
    }
}

#[test]
fn a_fenced_primary_is_not_ready() {
    let status =
        Some(NodeStatus { reason: "fenced: cluster b has taken over".to_owned(), ..Default::default() });
    let told =
        ClusterStatus { nodes: vec![NodeReport { status, ..Default::default() }], ..Default::default() };
    assert_eq!(
        brief(&amended(&cluster("{}"), &ObservedStandby::default(), Some(told)), kind::READY),
        "False Fenced"
    );
}
