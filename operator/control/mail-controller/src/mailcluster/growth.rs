//! More partitions for a running MailCluster.
//!
//! The mailnodes' configuration must keep the number of partitions that the cluster was created with. The ConfigMap
//! records it, and so do the volume claims, which outlive the MailCluster.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt as _;
use quorumail_core::growth::Growth;
use quorumail_crds::{
    MailCluster,
    condition::{Observed, kind, reason},
};
use quorumail_proto::admin::ClusterStatus;
use serde::Deserialize;

use crate::runtime::clients::Connection;

/// Annotation with the number of partitions that a cluster was created with: on its claims, and on the copy of the
/// MailCluster that [`resolved`] returns.
pub(super) const INITIAL_PARTITIONS: &str = "quorumail.io/initial-partitions";

/// The number of partitions in a file of the ConfigMap. Its other keys may be those of another version.
pub(super) fn configured(map: Option<&ConfigMap>, file: &str) -> Option<u32> {
    #[derive(Deserialize)]
    struct Partitions {
        partitions: u32,
    }
    let text = map?.data.as_ref()?.get(file)?;
    serde_yaml::from_str::<Partitions>(text).ok().map(|config| config.partitions)
}

/// A copy of the MailCluster that knows its initial number of partitions. Without a record, it is a new cluster.
pub(super) fn resolved(cluster: &MailCluster, recorded: Option<u32>) -> MailCluster {
    // The spec never shrinks, so a larger number is left over from an earlier MailCluster of this name.
    let initial = recorded.filter(|initial| (1..=cluster.spec.partitions).contains(initial));
    let initial = initial.unwrap_or(cluster.spec.partitions);
    let mut cluster = cluster.clone();
    cluster.annotations_mut().insert(INITIAL_PARTITIONS.to_owned(), initial.to_string());
    cluster
}

/// The number of partitions for the mailnodes' configuration.
pub(super) fn initial(cluster: &MailCluster) -> u32 {
    let recorded = cluster.annotations().get(INITIAL_PARTITIONS).and_then(|text| text.parse().ok());
    recorded.unwrap_or(cluster.spec.partitions)
}

/// Requests the partitions of the spec, if that is due. The next reconciliation repeats a request that fails.
pub(super) async fn request(cluster: &MailCluster, client: &Connection, status: &ClusterStatus) {
    let partitions = cluster.spec.partitions;
    if Growth::of(partitions, status) != Growth::Due {
        return;
    }
    match client.admin.grow_partitions(partitions).await {
        Ok(()) => tracing::info!(cluster = cluster.name_any(), partitions, "requested more partitions"),
        Err(error) => {
            tracing::warn!(%error, cluster = cluster.name_any(), "failed to request more partitions")
        }
    }
}

/// The Progressing condition of a cluster that has fewer partitions than its spec.
pub(super) fn progressing(cluster: &MailCluster, status: &ClusterStatus) -> Option<Observed> {
    let growth = Growth::of(cluster.spec.partitions, status);
    let reason = match growth {
        Growth::Due | Growth::InProgress => reason::ADDING_PARTITIONS,
        Growth::WaitsForLevel(_) => reason::WAITING_FOR_FORMAT_LEVEL,
        Growth::Complete | Growth::Refused(_) => return None,
    };
    Some(Observed::yes(kind::PROGRESSING, reason, growth.message(cluster.spec.partitions, status)?))
}

/// The Degraded condition of a cluster that has more partitions than its spec.
pub(super) fn degraded(cluster: &MailCluster, status: &ClusterStatus) -> Option<Observed> {
    let growth @ Growth::Refused(_) = Growth::of(cluster.spec.partitions, status) else { return None };
    Some(Observed::yes(
        kind::DEGRADED,
        reason::INVALID_SPEC,
        growth.message(cluster.spec.partitions, status)?,
    ))
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::{NodeReport, NodeStatus};

    use super::*;

    fn cluster(partitions: u32) -> MailCluster {
        let head = "apiVersion: quorumail.io/v1alpha1, kind: MailCluster, metadata: {name: mc}";
        serde_yaml::from_str(&format!("{{{head}, spec: {{partitions: {partitions}}}}}")).unwrap()
    }

    #[test]
    fn the_configuration_keeps_the_initial_number() {
        let data = [("mailnode.yaml".to_owned(), "partitions: 4\nunknown: key\n".to_owned())].into();
        let map = ConfigMap { data: Some(data), ..ConfigMap::default() };
        let recorded = configured(Some(&map), "mailnode.yaml");
        assert_eq!(initial(&resolved(&cluster(8), recorded)), 4);
        assert_eq!(initial(&resolved(&cluster(8), None)), 8, "a new cluster");
        assert_eq!(initial(&resolved(&cluster(2), recorded)), 2, "the ConfigMap of an earlier cluster");
    }

    #[test]
    fn the_conditions_say_why_the_partitions_differ_from_the_spec() {
        let status = |level| {
            let status = Some(NodeStatus { level, ..NodeStatus::default() });
            let nodes = vec![NodeReport { status, ..NodeReport::default() }];
            ClusterStatus { nodes, partitions: 4, ..ClusterStatus::default() }
        };
        let waits = progressing(&cluster(8), &status(2)).unwrap();
        assert_eq!(waits.reason, reason::WAITING_FOR_FORMAT_LEVEL);
        assert!(waits.message.contains("waits for format level 3"), "{}", waits.message);
        assert_eq!(progressing(&cluster(8), &status(3)).unwrap().reason, reason::ADDING_PARTITIONS);
        assert_eq!((progressing(&cluster(4), &status(3)), degraded(&cluster(4), &status(3))), (None, None));
        assert!(degraded(&cluster(2), &status(3)).unwrap().message.contains("cannot shrink"));
    }
}
