//! Detects lost Kubernetes nodes, and their effect on pods. The decisions are pure.
//!
//! A pod on a lost node is not at fault, so it is not replaced, and its template is not rolled back. The Pod usually
//! shows the loss by itself; for one that was still starting, the operator must be allowed to read Nodes.

use std::collections::BTreeSet;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, Pod, PodCondition, PodStatus, Taint, Toleration};
use kube::Api;

use super::update::passed;

/// How long a pod may outlast its deletion time before its node counts as lost.
const TERMINATION_GRACE: std::time::Duration = std::time::Duration::from_secs(60);
/// Taints that Kubernetes sets on nodes that are lost or being drained, as the scheduler names them.
const TAINTS: [&str; 4] = [
    "node.kubernetes.io/unreachable",
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/out-of-service",
    "node.kubernetes.io/unschedulable",
];

/// The Kubernetes nodes of unready pods that are gone or not Ready. Nodes that cannot be read are omitted, and so are
/// all without `nodes`.
pub async fn silent(nodes: Option<&Api<Node>>, pods: &[Pod]) -> BTreeSet<String> {
    let Some(nodes) = nodes else { return BTreeSet::new() };
    let unready = pods.iter().filter(|pod| !is(&status(pod), "Ready", "True"));
    let hosts: BTreeSet<&str> = unready.filter_map(|pod| pod.spec.as_ref()?.node_name.as_deref()).collect();
    let mut silent = BTreeSet::new();
    for host in hosts {
        match nodes.get_opt(host).await {
            Ok(node) => {
                if !node.is_some_and(|node| says_ready(&node)) {
                    silent.insert(host.to_owned());
                }
            }
            Err(error) => tracing::debug!(%error, host, "failed to read a Kubernetes node"),
        }
    }
    silent
}

fn says_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True")
}

/// Whether any of these Kubernetes nodes is schedulable for pods with these tolerations. Nodes that cannot be read do
/// not count, nor does any without `nodes`.
pub async fn take_pods(
    nodes: Option<&Api<Node>>,
    names: &BTreeSet<&str>,
    tolerations: &[Toleration],
) -> bool {
    let Some(nodes) = nodes else { return false };
    for host in names {
        match nodes.get_opt(host).await {
            Ok(node) if node.as_ref().is_some_and(|node| takes_pods(node, tolerations)) => return true,
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, host, "failed to read a Kubernetes node"),
        }
    }
    false
}

fn takes_pods(node: &Node, tolerations: &[Toleration]) -> bool {
    let spec = node.spec.clone().unwrap_or_default();
    let tolerated = |taint: &Taint| tolerations.iter().any(|toleration| tolerates(toleration, taint));
    let mut taints = spec.taints.iter().flatten().filter(|taint| taint.effect != "PreferNoSchedule");
    says_ready(node) && spec.unschedulable != Some(true) && taints.all(tolerated)
}

/// Matches as Kubernetes does: an empty key or effect in the toleration matches any.
fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let fits =
        |wish: &Option<String>, has: &str| wish.as_deref().is_none_or(|wish| wish.is_empty() || wish == has);
    let value = |value: &Option<String>| value.clone().unwrap_or_default();
    fits(&toleration.effect, &taint.effect)
        && fits(&toleration.key, &taint.key)
        && (toleration.operator.as_deref() == Some("Exists")
            || value(&toleration.value) == value(&taint.value))
}

fn status(pod: &Pod) -> PodStatus {
    pod.status.clone().unwrap_or_default()
}

fn condition<'a>(status: &'a PodStatus, kind: &str) -> Option<&'a PodCondition> {
    status.conditions.as_ref()?.iter().find(|c| c.type_ == kind)
}

fn is(status: &PodStatus, kind: &str, value: &str) -> bool {
    condition(status, kind).is_some_and(|c| c.status == value)
}

/// If a pod is unready because of its Kubernetes node: a message with the cause and the remedy.
pub fn lost(pod: &Pod, silent: &BTreeSet<String>, now: Timestamp) -> Option<String> {
    let status = status(pod);
    if is(&status, "Ready", "True") && pod.metadata.deletion_timestamp.is_none() {
        return None;
    }
    let Some(host) = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) else {
        return waits_for_lost_node(&status);
    };
    // When a node is lost, Kubernetes sets its pods' Ready condition to false on the kubelet's behalf, and changes
    // nothing else.
    let gates = pod.spec.as_ref().is_some_and(|s| s.readiness_gates.as_ref().is_some_and(|g| !g.is_empty()));
    let marked = !gates && is(&status, "Ready", "False") && is(&status, "ContainersReady", "True");
    let overdue =
        pod.metadata.deletion_timestamp.as_ref().is_some_and(|time| passed(time.0, now, TERMINATION_GRACE));
    let told = status.reason.as_deref() == Some("NodeLost");
    (silent.contains(host) || marked || overdue || told).then(|| {
        format!(
            "Kubernetes node {host} is not responding; if it is permanently down, run: kubectl taint nodes {host} \
             node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
        )
    })
}

/// Detects an unscheduled pod that waits for its previous node, because its volume is there.
fn waits_for_lost_node(status: &PodStatus) -> Option<String> {
    let scheduled = condition(status, "PodScheduled").filter(|c| c.status == "False")?;
    let words = scheduled.message.as_deref()?;
    let volume = words.contains("PersistentVolume's node affinity") || words.contains("volume node affinity");
    let template = words.contains("Pod's node affinity");
    let waits = TAINTS.iter().any(|taint| words.contains(taint)) || (volume && !template);
    waits.then(|| {
        format!(
            "it is waiting for a Kubernetes node ({words}); if its volume was lost with a node, delete its \
             PersistentVolumeClaim and the pod"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(text: &str) -> Pod {
        serde_yaml::from_str(text).unwrap()
    }

    fn running(ready: &str, containers: &str) -> Pod {
        pod(&format!(
            "{{metadata: {{name: mc-1}}, spec: {{nodeName: n2, containers: []}}, status: {{conditions: [
              {{type: Ready, status: '{ready}'}}, {{type: ContainersReady, status: '{containers}'}}]}}}}"
        ))
    }

    fn unplaced(words: &str) -> Pod {
        pod(&format!(
            "{{metadata: {{name: mc-1}}, spec: {{containers: []}}, status: {{conditions: [
              {{type: PodScheduled, status: 'False', message: \"{words}\"}}]}}}}"
        ))
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_pod_alone_tells_that_its_node_is_lost() {
        let lost = |pod: &Pod| lost(pod, &BTreeSet::new(), at(0));
        let words = lost(&running("False", "True")).unwrap();
        assert!(words.contains("node n2 is not responding"), "{words}");
        assert!(
            words.contains("kubectl taint nodes n2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
        );
        assert_eq!(lost(&running("True", "True")), None);
        assert_eq!(lost(&running("False", "False")), None, "its own readiness failed");
        let mut told = running("False", "False");
        told.status.as_mut().unwrap().reason = Some("NodeLost".to_owned());
        assert!(lost(&told).is_some());
    }

    #[test]
    fn a_pod_that_does_not_end_is_on_a_node_that_is_lost() {
        let mut ending = running("True", "True");
        ending.metadata.deletion_timestamp =
            Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(at(100)));
        assert_eq!(lost(&ending, &BTreeSet::new(), at(159)), None);
        assert!(lost(&ending, &BTreeSet::new(), at(160)).is_some());
    }

    #[test]
    fn a_node_that_can_be_read_tells_of_a_pod_that_was_still_starting() {
        let starting = running("False", "False");
        assert!(lost(&starting, &["n2".to_owned()].into(), at(0)).is_some());
        assert_eq!(lost(&starting, &["n3".to_owned()].into(), at(0)), None);
        let node = |ready: &str| -> Node {
            serde_yaml::from_str(&format!("{{status: {{conditions: [{{type: Ready, status: '{ready}'}}]}}}}"))
                .unwrap()
        };
        assert!(says_ready(&node("True")) && !says_ready(&node("Unknown")) && !says_ready(&node("False")));
    }

    #[test]
    fn a_node_takes_pods_when_it_is_ready_and_nothing_keeps_them_off() {
        let tolerations: Vec<Toleration> = serde_yaml::from_str(
            "[{key: mail, value: only, effect: NoSchedule}, {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute}]",
        )
        .unwrap();
        let takes = |ready: &str, spec: &str| {
            let text =
                format!("{{spec: {spec}, status: {{conditions: [{{type: Ready, status: '{ready}'}}]}}}}");
            takes_pods(&serde_yaml::from_str(&text).unwrap(), &tolerations)
        };
        assert!(takes("True", "{}") && !takes("Unknown", "{}"));
        assert!(!takes("True", "{unschedulable: true}"), "it is drained");
        let taint = |taint: &str| takes("True", &format!("{{taints: [{{{taint}}}]}}"));
        assert!(taint("key: mail, value: only, effect: NoSchedule"));
        assert!(!taint("key: mail, value: never, effect: NoSchedule"));
        assert!(!taint("key: node.kubernetes.io/not-ready, effect: NoSchedule"), "it was only just started");
        assert!(!taint("key: node.kubernetes.io/out-of-service, value: nodeshutdown, effect: NoExecute"));
        assert!(taint("key: old, effect: PreferNoSchedule"));
    }

    #[test]
    fn a_pod_that_waits_for_the_node_of_its_volume_is_not_the_templates_fault() {
        let lost = |words: &str| lost(&unplaced(words), &BTreeSet::new(), at(0)).is_some();
        assert!(lost(
            "0/3 nodes are available: 1 node(s) had untolerated taint {node.kubernetes.io/unreachable: }, 2 node(s) didn't match PersistentVolume's node affinity."
        ));
        assert!(lost(
            "0/3 nodes are available: 1 node(s) had untolerated taint {node.kubernetes.io/unschedulable: }."
        ));
        assert!(lost("0/2 nodes are available: 2 node(s) didn't match PersistentVolume's node affinity."));
        assert!(!lost("0/3 nodes are available: 3 Insufficient cpu."));
        assert!(!lost(
            "0/3 nodes are available: 1 node(s) didn't match PersistentVolume's node affinity, 2 node(s) didn't match Pod's node affinity/selector."
        ));
    }
}
