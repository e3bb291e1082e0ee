//! The waits of an update that give load balancers time to follow the pods. Pure.

use std::time::Duration;

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::ResourceExt as _;
use quorumail_crds::{Span, mailcluster::update::UpdateExtension};

use super::{
    pod_trouble,
    update::{MAILNODE, Step},
};

/// The default time for which a new pod must be ready before it counts as healthy. A crash-looping pod is ready in
/// between.
pub(super) const MIN_READY: Duration = Duration::from_secs(10);
const MIN_SHUTDOWN_DELAY: Duration = Duration::from_secs(1);
const MAX_SHUTDOWN_DELAY: Duration = Duration::from_secs(3600);

pub(super) fn min_ready(update: Option<&UpdateExtension>) -> Duration {
    update.and_then(|update| update.min_ready.as_ref()).map_or(MIN_READY, Span::duration)
}

fn shutdown_delay(update: Option<&UpdateExtension>) -> Option<Duration> {
    Some(update?.shutdown_delay.as_ref()?.duration().clamp(MIN_SHUTDOWN_DELAY, MAX_SHUTDOWN_DELAY))
}

/// The waits that the spec asks for. They do not count against the progress deadline.
pub(super) fn requested_waits(update: Option<&UpdateExtension>) -> Duration {
    let min_ready = update.and_then(|update| update.min_ready.as_ref()).map(Span::duration);
    min_ready.unwrap_or_default().saturating_add(shutdown_delay(update).unwrap_or_default())
}

/// Applies `spec.update.shutdownDelay` to the mailnode's preStop hook. The grace period includes the hook, and changes
/// with it.
pub(super) fn delay_shutdown(set: &mut StatefulSet, update: Option<&UpdateExtension>) {
    let seconds = shutdown_delay(update).and_then(|delay| i64::try_from(delay.as_secs()).ok());
    let pod = set.spec.as_mut().and_then(|spec| spec.template.spec.as_mut());
    let (Some(seconds), Some(pod)) = (seconds, pod) else { return };
    let mailnode = pod.containers.iter_mut().find(|container| container.name == MAILNODE);
    let sleep =
        mailnode.and_then(|container| container.lifecycle.as_mut()?.pre_stop.as_mut()?.sleep.as_mut());
    if let (Some(sleep), Some(grace)) = (sleep, &mut pod.termination_grace_period_seconds) {
        *grace += seconds - sleep.seconds;
        sleep.seconds = seconds;
    }
}

/// Names the readiness gate that keeps the pod of a step's message unready. The gates are part of a pod's Ready
/// condition, so an update waits for them anyway.
pub(super) fn name_readiness_gate(mut step: Step, pods: &[Pod]) -> Step {
    if let Step::Wait { message, .. } | Step::RollBack(message) | Step::Stuck(message) = &mut step {
        let pod = pods.iter().find(|pod| pod_trouble::pod_of(message) == Some(&pod.name_any()));
        if let Some(gate) = pod.and_then(unmet_gate) {
            *message = format!("{message}; its readiness gate {gate} is not met");
        }
    }
    step
}

/// The first gate that is not met, if the containers are ready.
fn unmet_gate(pod: &Pod) -> Option<&str> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let is_true = |kind: &str| conditions.iter().any(|c| c.type_ == kind && c.status == "True");
    let mut gates =
        pod.spec.as_ref()?.readiness_gates.iter().flatten().map(|gate| gate.condition_type.as_str());
    gates.find(|gate| !is_true(gate)).filter(|_| is_true("ContainersReady"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shutdown_delay_leaves_the_mailnode_its_time_to_stop() {
        let set = |grace: u32, sleep: u32| -> StatefulSet {
            let hooks = serde_json::json!({"preStop": {"sleep": {"seconds": sleep}}});
            let mailnode = serde_json::json!({"name": "mailnode", "lifecycle": hooks});
            let pod = serde_json::json!({"terminationGracePeriodSeconds": grace, "containers": [mailnode]});
            serde_json::from_value(serde_json::json!({"spec": {"selector": {}, "template": {"spec": pod}}}))
                .unwrap()
        };
        for (update, expected, waits) in [
            ("{}", set(60, 3), 0),
            ("{shutdownDelay: 2m, minReady: 3m}", set(177, 120), 300),
            ("{shutdownDelay: 0s}", set(58, 1), 1),
        ] {
            let (update, mut found): (UpdateExtension, _) =
                (serde_yaml::from_str(update).unwrap(), set(60, 3));
            delay_shutdown(&mut found, Some(&update));
            assert_eq!((found, requested_waits(Some(&update)).as_secs()), (expected, waits));
        }
    }

    #[test]
    fn an_update_that_waits_for_a_readiness_gate_names_it() {
        let pod = "{metadata: {name: mc-2}, spec: {containers: [], readinessGates: [{conditionType: lb/smtp}]},
            status: {conditions: [{type: ContainersReady, status: 'True'}, {type: lb/smtp, status: 'False'}]}}";
        let pods: [Pod; 1] = [serde_yaml::from_str(pod).unwrap()];
        let stuck = |message: &str| Step::Stuck(message.to_owned());
        assert_eq!(
            name_readiness_gate(stuck("pod mc-2 is unhealthy"), &pods),
            stuck("pod mc-2 is unhealthy; its readiness gate lb/smtp is not met")
        );
        assert_eq!(
            name_readiness_gate(stuck("pod mc-1 is unhealthy"), &pods),
            stuck("pod mc-1 is unhealthy")
        );
    }
}
