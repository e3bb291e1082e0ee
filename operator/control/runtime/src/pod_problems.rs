//! Finds out why a pod does not exist, does not start or is not ready, for the status of the resource that wants it.
//!
//! Kubernetes spreads the causes. A refusal by a quota, a LimitRange, Pod Security or an admission policy is an event
//! of the pod's controller. Scheduling, images and crashes are in the pod's status. Volumes and Secrets that cannot be
//! mounted are events of the pod, and a volume that cannot be provisioned is an event of its claim. What cannot be read
//! is left out: an explanation must not fail a reconciliation.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        batch::v1::Job,
        core::v1::{ContainerState, ContainerStatus, Event, PersistentVolumeClaim, Pod, PodCondition},
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::{Api, Client, Resource, ResourceExt as _, api::ListParams};

/// The waiting reason of a container that keeps crashing.
pub const CRASH_LOOP: &str = "CrashLoopBackOff";
/// The waiting reasons of a container that will not start without intervention.
const BROKEN: [&str; 8] = [
    CRASH_LOOP,
    "ImagePullBackOff",
    "ErrImagePull",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];
const FAILED_CREATE: &str = "FailedCreate";
/// The events of a younger pod are not read: most pods start within this time.
const START_TIME: SignedDuration = SignedDuration::from_secs(5);
/// The most events of one object that are read. Kubernetes merges repeated ones.
const MAX_EVENTS: u32 = 200;
/// The most characters of a cause.
const MAX_CAUSE: usize = 600;

/// Why a container does not run. If its pod cannot be set up, for lack of a Secret or with a tiny memory limit,
/// Kubernetes reports ContainerCreating indefinitely, with the cause only in events. So any reason counts once it has
/// lasted `long`.
pub fn waiting_reason(state: &ContainerState, long: bool) -> Option<String> {
    let waiting = state.waiting.as_ref()?;
    let reason = waiting.reason.clone().filter(|reason| long || BROKEN.contains(&reason.as_str()))?;
    // During an image pull backoff, the error of the last attempt follows this prefix.
    let pulls = |message: &str| {
        let (_, last) = message.strip_prefix("Back-off pulling image ")?.split_once("\": ")?;
        Some(last.to_owned())
    };
    Some(match &waiting.message {
        Some(message) => pulls(message).unwrap_or_else(|| format!("{reason}: {message}")),
        None if long => format!("{reason}; see `kubectl describe pod`"),
        None => reason,
    })
}

/// Why a container's process exited.
pub fn exit_reason(state: &ContainerState) -> Option<String> {
    let ended = state.terminated.as_ref()?;
    let last = ended.message.as_deref().and_then(|m| m.lines().rev().find(|line| !line.trim().is_empty()));
    let why = ended.reason.as_deref().unwrap_or("Error");
    Some(match last {
        Some(line) => {
            format!(
                "its process exited with {} ({why}), last log line: {}",
                ended.exit_code,
                log_message(line)
            )
        }
        None => format!("its process exited with {} ({why})", ended.exit_code),
    })
}

/// Extracts the message from a mailnode's log line, without its time. Any other line is returned as it is.
fn log_message(line: &str) -> String {
    let record: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let fields = ["message", "error"].into_iter().filter_map(|name| record["fields"][name].as_str());
    let parts: Vec<&str> = fields.collect();
    if parts.is_empty() { line.trim().to_owned() } else { parts.join(": ") }
}

fn condition<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(|found| found.type_ == kind)
}

fn holds(pod: &Pod, kind: &str) -> bool {
    condition(pod, kind).is_some_and(|found| found.status == "True")
}

/// Whether Services route to a pod.
pub fn is_ready(pod: &Pod) -> bool {
    holds(pod, "Ready") && pod.metadata.deletion_timestamp.is_none()
}

/// Whether a pod's containers have not all been started yet.
pub fn is_pending(pod: &Pod) -> bool {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Pending")
}

/// Why a pod is not ready, as far as its status shows that. Injected containers count like our own.
pub fn of_status(pod: &Pod) -> Option<String> {
    let status =
        pod.status.as_ref().filter(|_| !holds(pod, "Ready") && pod.metadata.deletion_timestamp.is_none())?;
    if let Some(refused) = condition(pod, "PodScheduled").filter(|found| found.status == "False") {
        let why = refused.message.as_ref().or(refused.reason.as_ref())?;
        return Some(format!("it cannot be scheduled: {why}"));
    }
    // The kubelet has rejected or evicted it.
    if let (Some(reason), Some(message)) = (&status.reason, &status.message) {
        return Some(format!("{reason}: {message}"));
    }
    let initial = status.init_container_statuses.as_deref().unwrap_or_default();
    let regular = status.container_statuses.as_deref().unwrap_or_default();
    let unready = || initial.iter().chain(regular).filter(|container| !container.ready);
    if let Some(cause) = unready().find_map(of_container) {
        return Some(cause);
    }
    let runs = |container: &ContainerStatus| container.state.as_ref().is_some_and(|s| s.running.is_some());
    // A sole container that is not ready reports the reason by other means.
    let holds_up_others = regular.iter().any(|container| container.ready) || !regular.iter().any(runs);
    if let Some(container) = unready().find(|container| holds_up_others && runs(container)) {
        return Some(format!("container {} is running, but not ready", container.name));
    }
    let gates = pod.spec.as_ref()?.readiness_gates.as_ref().filter(|_| holds(pod, "ContainersReady"))?;
    let gate = gates.iter().find(|gate| !holds(pod, &gate.condition_type))?;
    Some(format!("its readiness gate {} is not met", gate.condition_type))
}

fn of_container(container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref()?;
    let has_failed = state.terminated.as_ref().is_some_and(|ended| ended.exit_code != 0);
    let exit =
        if has_failed { exit_reason(state) } else { container.last_state.as_ref().and_then(exit_reason) };
    // The process runs briefly between two backoffs, and its exit is explanation enough.
    let waiting = waiting_reason(state, false).filter(|why| exit.is_none() || !why.starts_with(CRASH_LOOP));
    Some(format!("container {}: {}", container.name, waiting.or(exit)?))
}

/// Why a pod is not ready, from its status, its events and those of its claims.
pub async fn of_pod(client: &Client, pod: &Pod) -> Option<String> {
    let shown = of_status(pod);
    let age = pod.creation_timestamp().map(|created| Timestamp::now().duration_since(created.0));
    let is_late = is_pending(pod)
        && pod.metadata.deletion_timestamp.is_none()
        && age.is_some_and(|age| age >= START_TIME);
    let is_placed = pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some());
    let reported = match (is_late, is_placed) {
        (true, false) => of_claims(client, pod).await,
        (true, true) if shown.is_none() => warning(&events(client, pod).await),
        _ => None,
    };
    let causes: Vec<String> = reported.into_iter().chain(shown).collect();
    (!causes.is_empty()).then(|| bounded(&causes.join("; ")))
}

async fn of_claims(client: &Client, pod: &Pod) -> Option<String> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &pod.namespace()?);
    for volume in pod.spec.as_ref()?.volumes.as_ref()? {
        let Some(source) = &volume.persistent_volume_claim else { continue };
        let Ok(claim) = claims.get(&source.claim_name).await else { continue };
        if claim.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Bound")
            && let Some(why) = warning(&events(client, &claim).await)
        {
            return Some(format!("PersistentVolumeClaim {}: {why}", source.claim_name));
        }
    }
    None
}

/// Why Kubernetes has not created pods of a StatefulSet, by their names. `pods` are those that exist.
pub async fn of_missing(client: &Client, set: &StatefulSet, pods: &[Pod]) -> BTreeMap<String, String> {
    let replicas = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or_default();
    let mut missing: Vec<String> =
        (0..replicas).map(|number| format!("{}-{number}", set.name_any())).collect();
    missing.retain(|name| pods.iter().all(|pod| pod.name_any() != *name));
    if missing.is_empty() {
        return BTreeMap::new();
    }
    let events = events(client, set).await;
    let mut causes = BTreeMap::new();
    for name in missing {
        let cause = taken(client, set, &name).await.or_else(|| not_created(&events, &format!("Pod {name} ")));
        causes.extend(cause.map(|cause| (name, cause)));
    }
    causes
}

/// The cause if a foreign pod has the name. The StatefulSet controller records no event for that.
async fn taken(client: &Client, set: &StatefulSet, name: &str) -> Option<String> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &set.namespace()?);
    let named = ListParams::default().fields(&format!("metadata.name={name}"));
    let pod = pods.list_metadata(&named).await.ok()?.items.pop()?;
    let mut selector = set.spec.as_ref()?.selector.match_labels.iter().flatten();
    selector.any(|(label, value)| pod.labels().get(label) != Some(value)).then(|| {
        "a pod of this name already exists and was not created by the operator; delete it, or use another name"
            .to_owned()
    })
}

/// Why a pod of a Deployment is missing or not ready.
pub async fn of_deployment(client: &Client, deployment: &Deployment) -> Option<String> {
    // The Deployment controller copies this condition from the ReplicaSet, whose events say the same.
    let conditions = deployment.status.as_ref().and_then(|status| status.conditions.as_deref());
    let failure = conditions.unwrap_or_default().iter().find(|found| {
        found.type_ == "ReplicaFailure"
            && found.reason.as_deref() == Some(FAILED_CREATE)
            && found.status == "True"
    });
    if let Some(message) = failure.and_then(|failure| failure.message.as_deref()) {
        return Some(refused(message));
    }
    let pods = selected(client, &deployment.namespace()?, &deployment.spec.as_ref()?.selector).await?;
    of_first(client, &pods).await
}

/// Why the pod of a Job is missing or not ready.
pub async fn of_job(client: &Client, job: &Job) -> Option<String> {
    let pods = selected(client, &job.namespace()?, job.spec.as_ref()?.selector.as_ref()?).await?;
    if pods.is_empty() {
        return not_created(&events(client, job).await, "");
    }
    if pods.iter().any(is_ready) {
        return None;
    }
    of_first(client, &pods).await
}

async fn of_first(client: &Client, pods: &[Pod]) -> Option<String> {
    for pod in pods {
        if let Some(cause) = of_pod(client, pod).await {
            return Some(format!("pod {}: {cause}", pod.name_any()));
        }
    }
    None
}

async fn selected(client: &Client, namespace: &str, selector: &LabelSelector) -> Option<Vec<Pod>> {
    let labels: Vec<String> =
        selector.match_labels.as_ref()?.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let params = ListParams::default().labels(&labels.join(","));
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let found = pods.list(&params).await;
    found.inspect_err(|error| tracing::debug!(%error, "failed to list pods")).ok().map(|found| found.items)
}

/// The events of this object, and not of an earlier one with its name.
async fn events<K: Resource + Sync>(client: &Client, object: &K) -> Vec<Event> {
    let (Some(namespace), Some(uid)) = (object.namespace(), object.uid()) else { return Vec::new() };
    let params = ListParams::default().fields(&format!("involvedObject.uid={uid}")).limit(MAX_EVENTS);
    let events: Api<Event> = Api::namespaced(client.clone(), &namespace);
    let found = events.list(&params).await;
    found
        .inspect_err(|error| tracing::debug!(%error, "failed to list events"))
        .map(|found| found.items)
        .unwrap_or_default()
}

fn last_seen(event: &Event) -> Option<Timestamp> {
    let repeated = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let precise = repeated.or(event.event_time.as_ref()).map(|time| time.0);
    precise.max(event.last_timestamp.as_ref().map(|time| time.0))
}

/// The newest complaint about a pod that has a node, or about a claim.
fn warning(events: &[Event]) -> Option<String> {
    let complains = |event: &&Event| match event.reason.as_deref() {
        Some("FailedScheduling") => false,
        // A claim without a StorageClass gets only this event, of type Normal.
        Some("FailedBinding") => true,
        _ => event.type_.as_deref() == Some("Warning"),
    };
    let newest = events.iter().filter(complains).max_by_key(|event| last_seen(event))?;
    Some(format!("{}: {}", newest.reason.as_ref()?, newest.message.as_ref()?))
}

/// The refusal in a controller's events that mention `subject`, unless a later attempt succeeded.
fn not_created(events: &[Event], subject: &str) -> Option<String> {
    let is_failure = |event: &Event| event.reason.as_deref() == Some(FAILED_CREATE);
    let attempts = events.iter().filter(|event| {
        (is_failure(event) || event.reason.as_deref() == Some("SuccessfulCreate"))
            && event.message.as_ref().is_some_and(|message| message.contains(subject))
    });
    // Times are in seconds, and a claim is created just before its pod is refused.
    let newest = attempts.max_by_key(|event| (last_seen(event), is_failure(event)))?;
    let message = newest.message.as_deref().filter(|_| is_failure(newest))?;
    // The prefixes of the StatefulSet controller and of the Job controller.
    let cause = message.split_once(" failed error: ").or_else(|| message.split_once("Error creating: "));
    Some(refused(cause.map_or(message, |(_, cause)| cause)))
}

fn refused(message: &str) -> String {
    bounded(&format!("Kubernetes refuses to create the pod: {message}"))
}

fn bounded(cause: &str) -> String {
    cause.chars().take(MAX_CAUSE).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn container(name: &str, ready: bool, state: Value) -> Value {
        json!({"name": name, "image": "i", "imageID": "", "ready": ready, "restartCount": 0, "state": state})
    }

    fn event(second: u32, type_: &str, reason: &str, message: &str) -> Event {
        let time = format!("2026-01-01T00:00:{second:02}Z");
        serde_json::from_value(json!({
            "metadata": {}, "involvedObject": {}, "type": type_, "reason": reason, "message": message,
            "lastTimestamp": time,
        }))
        .unwrap()
    }

    #[test]
    fn injected_containers_and_readiness_gates_are_named() {
        let cause = |status: Value| {
            let spec = json!({"containers": [], "readinessGates": [{"conditionType": "lb"}]});
            of_status(&serde_json::from_value(json!({"spec": spec, "status": status})).unwrap())
        };
        let running = |name: &str, ready: bool| container(name, ready, json!({"running": {}}));
        let waiting =
            |name: &str, reason: &str| container(name, false, json!({"waiting": {"reason": reason}}));
        for (status, expected) in [
            (json!({"containerStatuses": [running("mailnode", false)]}), None),
            (json!({"containerStatuses": [waiting("mailnode", "ContainerCreating")]}), None),
            (
                json!({"containerStatuses": [running("mailnode", true), running("mesh", false)]}),
                Some("container mesh is running, but not ready"),
            ),
            (
                json!({"containerStatuses": [running("mailnode", true), waiting("mesh", "ErrImagePull")]}),
                Some("container mesh: ErrImagePull"),
            ),
            (
                json!({"initContainerStatuses": [running("vault", false)],
                       "containerStatuses": [waiting("mailnode", "PodInitializing")]}),
                Some("container vault is running, but not ready"),
            ),
            (
                json!({"conditions": [{"type": "ContainersReady", "status": "True"}]}),
                Some("its readiness gate lb is not met"),
            ),
            (json!({"conditions": [{"type": "Ready", "status": "True"}]}), None),
        ] {
            assert_eq!(cause(status.clone()).as_deref(), expected, "{status}");
        }
    }

    #[test]
    fn a_refusal_counts_until_the_same_pod_has_been_created() {
        let failed = "create Pod mc-1 in StatefulSet mc failed error: failed quota: must specify limits.cpu";
        let created = |second: u32, message: &str| event(second, "Normal", "SuccessfulCreate", message);
        let mut events = vec![
            event(5, "Warning", FAILED_CREATE, failed),
            created(5, "create Claim data-mc-1 Pod mc-1 in StatefulSet mc success"),
            created(9, "create Pod mc-10 in StatefulSet mc successful"),
        ];
        assert_eq!(
            not_created(&events, "Pod mc-1 ").as_deref(),
            Some("Kubernetes refuses to create the pod: failed quota: must specify limits.cpu")
        );
        assert_eq!(not_created(&events, "Pod mc-0 "), None);
        events.push(created(6, "create Pod mc-1 in StatefulSet mc successful"));
        assert_eq!(not_created(&events, "Pod mc-1 "), None);
    }

    #[test]
    fn a_pod_that_has_a_node_is_not_explained_by_its_scheduling() {
        let events = [
            event(1, "Warning", "FailedMount", "secret \"tls\" not found"),
            event(2, "Warning", "FailedScheduling", "0/3 nodes are available"),
            event(3, "Normal", "Scheduled", "assigned"),
        ];
        assert_eq!(warning(&events).as_deref(), Some("FailedMount: secret \"tls\" not found"));
        assert_eq!(warning(&events[1..]), None);
    }
}
