//! Collects the causes of mailnode pods that are missing or not ready.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::ResourceExt as _;

use super::{hosts, pod_trouble, update::PodSeen};
use crate::runtime::{context::Context, pod_problems};

/// The known causes, by the name of the pod. `silent` are the unresponsive Kubernetes nodes.
pub(super) async fn read(
    context: &Context,
    set: Option<&StatefulSet>,
    pods: &[Pod],
    silent: &BTreeSet<String>,
) -> BTreeMap<String, String> {
    let now = Timestamp::now();
    let mut causes = match set {
        Some(set) => pod_problems::of_missing(&context.client, set, pods).await,
        None => BTreeMap::new(),
    };
    for pod in pods {
        let of_mailnode = PodSeen::of(pod, silent, now).and_then(|pod| pod.why());
        let cause = match (hosts::lost(pod, silent, now), of_mailnode) {
            (Some(lost), _) => Some(lost),
            // Before its containers have started, the events of a pod say more than its status.
            (None, Some(cause)) if !pod_problems::is_pending(pod) => Some(cause),
            (None, cause) => pod_problems::of_pod(&context.client, pod).await.or(cause),
        };
        // Only other containers are named.
        causes.extend(cause.map(|cause| (pod.name_any(), cause.replacen("container mailnode: ", "", 1))));
    }
    causes
}

/// The message of a failed update, with a cause that it lacks. The rollback removes the evidence.
pub(super) async fn explain(context: &Context, set: &StatefulSet, pods: &[Pod], message: &str) -> String {
    let causes = read(context, Some(set), pods, &BTreeSet::new()).await;
    let is_missing = |(pod, cause): &(String, String)| {
        pod_trouble::pod_of(message) == Some(pod) && !message.contains(cause.as_str())
    };
    match causes.into_iter().find(is_missing) {
        Some((_, cause)) => format!("{message} ({cause})"),
        None => message.to_owned(),
    }
}
