//! Remembers that a MailCluster has had mail, so that it stays closed if all its volumes are empty. ADR 23. Pure.
//!
//! The cluster UID is kept in three places. The status outlasts everything that the operator created, the ConfigMap a
//! restore of the namespace, and the claims the MailCluster. The mailnodes read the ConfigMap and enforce it.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::{Resource, ResourceExt as _};
use quorumail_core::names::CLUSTER_LABEL;
use quorumail_crds::{
    AWAITS_RESTORE_ANNOTATION, MailCluster, START_AFRESH_ANNOTATION,
    condition::{Observed, find, kind, reason},
};
use quorumail_proto::admin::ClusterStatus;
use quorumail_types::NotReady;

use super::status;

/// The key in the ConfigMap. Its value is empty for a new cluster.
pub(super) const FILE: &str = "cluster-uid";
/// The key that keeps mailnodes from founding an empty cluster in place of a recovery or a standby.
pub(super) const AWAITS_SOURCE_FILE: &str = "awaits-source";
/// The annotation of claims.
pub(super) const ANNOTATION: &str = "quorumail.io/cluster-uid";

/// The places where a cluster UID may be found, in order of precedence.
#[derive(Debug, Default)]
pub(super) struct Sources<'a> {
    pub(super) reported: Option<&'a str>,
    pub(super) status: Option<&'a str>,
    pub(super) config: Option<&'a ConfigMap>,
    pub(super) claims: &'a [PersistentVolumeClaim],
}

/// The cluster UID to remember; `None` for a cluster that may start empty.
pub(super) fn uid(cluster: &MailCluster, sources: &Sources<'_>) -> Option<String> {
    let config = sources.config.filter(|config| !is_of_predecessor(*config, cluster));
    let config = config.and_then(|config| config.data.as_ref()?.get(FILE));
    // A recovery or a standby is meant to fill empty volumes.
    let claims = sources.claims.iter().filter(|claim| {
        cluster.spec.source().is_none()
            && claim.metadata.deletion_timestamp.is_none()
            && !is_of_predecessor(*claim, cluster)
    });
    let stored = config.into_iter().chain(claims.filter_map(|claim| claim.annotations().get(ANNOTATION)));
    let mut all = sources.reported.into_iter().chain(sources.status).chain(stored.map(String::as_str));
    let newest = all.find(|uid| !uid.is_empty())?.to_owned();
    // The annotation names one cluster, so it can stay without waiving the next loss.
    (cluster.annotations().get(START_AFRESH_ANNOTATION) != Some(&newest)).then_some(newest)
}

/// Whether the object is about to be garbage-collected with a deleted MailCluster of the same name.
pub(super) fn is_of_predecessor(object: &impl Resource, cluster: &MailCluster) -> bool {
    object.owner_references().iter().any(|owner| {
        owner.kind == MailCluster::kind(&())
            && owner.name == cluster.name_any()
            && Some(&owner.uid) != cluster.metadata.uid.as_ref()
    })
}

/// The condition Ready of a cluster whose mailnodes are closed, or may be.
pub(super) fn closed(cluster: &MailCluster, uid: Option<&str>, reported: &ClusterStatus) -> Option<Observed> {
    let nodes = || reported.nodes.iter().filter_map(|node| node.status.as_ref());
    let no = |reason, text: String| Some(Observed::no(kind::READY, reason, text));
    match (uid, nodes().any(|node| matches!(node.not_ready(), NotReady::EmptyVolumes(_)))) {
        (Some(uid), true) if reported.cluster.is_empty() => no(
            reason::VOLUMES_EMPTY,
            format!(
                "cluster {uid} had mail, but all its volumes are empty, so it stays closed and senders retry. Restore \
                 the volumes, or recover from a backup: set spec.recoverFrom, delete this MailCluster and its empty \
                 claims, and apply it again (docs/how-to/disaster-recovery.md). To start afresh without that mail, \
                 run `kubectl -n {} annotate --overwrite mailcluster {} {START_AFRESH_ANNOTATION}={uid}`; \
                 for a logical restore, add {AWAITS_RESTORE_ANNOTATION}=true",
                cluster.namespace().unwrap_or_default(),
                cluster.name_any()
            ),
        ),
        (None, true) if cluster.spec.source().is_some() => no(
            reason::VOLUMES_EMPTY,
            format!(
                "nothing was loaded, because mailnodes have started on these empty volumes before. Delete the claims \
                 and pods with `kubectl -n {} delete pvc,pod -l {CLUSTER_LABEL}={},app.kubernetes.io/name=mailnode`; \
                 the new ones load the source",
                cluster.namespace().unwrap_or_default(),
                cluster.name_any()
            ),
        ),
        (None, true) => no(
            reason::PENDING,
            "starting afresh; the kubelet can take two minutes to update the mailnodes' files".to_owned(),
        ),
        // Empty nodes elect leaders a moment before they report that they are closed.
        (Some(_), false)
            if reported.cluster.is_empty()
                && !nodes().any(|node| node.ready)
                && status::outage(cluster, reported).is_none() =>
        {
            no(reason::PENDING, "waiting for the mailnodes to report their cluster UID".to_owned())
        }
        _ => None,
    }
}

/// Whether the status says that all volumes are empty.
pub(crate) fn is_closed(cluster: &MailCluster) -> bool {
    let ready = cluster.status.as_ref().and_then(|status| find(&status.conditions, kind::READY));
    ready.is_some_and(|ready| ready.reason == reason::VOLUMES_EMPTY)
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{GroupStatus, NodeReport, NodeStatus};

    use super::*;

    fn cluster(metadata: &str) -> MailCluster {
        let text = format!(
            "{{apiVersion: quorumail.io/v1alpha1, kind: MailCluster, spec: {{nodes: 1, partitions: 1}},
              metadata: {{name: mc, namespace: mail, uid: new, {metadata}}}}}"
        );
        serde_yaml::from_str(&text).unwrap()
    }

    fn config(metadata: &str, uid: &str) -> ConfigMap {
        serde_yaml::from_str(&format!("{{metadata: {{{metadata}}}, data: {{{FILE}: '{uid}'}}}}")).unwrap()
    }

    #[test]
    fn any_one_place_remembers_the_cluster_and_the_mailnodes_have_the_last_word() {
        let (mc, map) = (cluster(""), config("", "a"));
        let claims =
            [serde_yaml::from_str(&format!("metadata: {{annotations: {{{ANNOTATION}: a}}}}")).unwrap()];
        for sources in [
            Sources { status: Some("a"), reported: Some(""), ..Sources::default() },
            Sources { config: Some(&map), ..Sources::default() },
            Sources { config: Some(&config("", "")), claims: &claims, ..Sources::default() },
        ] {
            assert_eq!(uid(&mc, &sources).as_deref(), Some("a"), "{sources:?}");
            let afresh = cluster(&format!("annotations: {{{START_AFRESH_ANNOTATION}: a}}"));
            assert_eq!(uid(&afresh, &sources), None);
            let forked = Sources { reported: Some("b"), ..sources };
            assert_eq!([uid(&mc, &forked).unwrap(), uid(&afresh, &forked).unwrap()], ["b", "b"]);
        }
    }

    #[test]
    fn a_deleted_cluster_does_not_close_its_successor() {
        let map = config("ownerReferences: [{apiVersion: v, kind: MailCluster, name: mc, uid: old}]", "a");
        assert_eq!(uid(&cluster(""), &Sources { config: Some(&map), ..Sources::default() }), None);
    }

    #[test]
    fn a_cluster_without_a_uid_is_never_ready_in_place_of_one_that_had_mail() {
        let ready = |uid, reported: &str, why: &str| {
            let status =
                NodeStatus { ready: why.is_empty(), reason: why.to_owned(), ..NodeStatus::default() };
            let reported = ClusterStatus {
                cluster: reported.to_owned(),
                nodes: vec![NodeReport { reachable: true, status: Some(status), ..NodeReport::default() }],
                groups: [0, 1]
                    .map(|group| GroupStatus { group, leader: Some(0), ..Default::default() })
                    .into(),
                ..ClusterStatus::default()
            };
            closed(&cluster(""), uid, &reported)
        };
        let lost = ready(Some("a"), "", "empty volumes: ...").unwrap();
        assert_eq!(lost.reason, reason::VOLUMES_EMPTY);
        assert!(lost.message.contains("mailcluster mc quorumail.io/start-afresh=a`"), "{}", lost.message);
        assert_eq!(ready(Some("a"), "", "replaying the log").unwrap().reason, reason::PENDING);
        assert_eq!(ready(None, "", "empty volumes: ...").unwrap().reason, reason::PENDING);
        assert_eq!((ready(Some("a"), "b", ""), ready(None, "", "replaying the log")), (None, None));
    }
}
