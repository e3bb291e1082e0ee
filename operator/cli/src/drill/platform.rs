//! Stops a node: by SIGKILL under `quorumail dev`, and by an eviction on Kubernetes.

use std::{
    fs::{File, TryLockError},
    path::PathBuf,
};

use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Condition};
use kube::{Api, ResourceExt as _, api::EvictParams};
use quorumail_crds::{
    MailCluster,
    condition::{find, kind, reason},
};
use quorumail_dev::process::Process;

use super::refused;
use crate::{
    Failure,
    connect::{Kubernetes, Target, dev_cluster},
};

/// The API server's answer to an eviction that a PodDisruptionBudget forbids.
const TOO_MANY_REQUESTS: u16 = 429;

pub(super) enum Platform {
    Dev {
        dir: PathBuf,
        /// Keeps a second drill from killing a second node. On Kubernetes, the PodDisruptionBudget does.
        _lock: File,
    },
    Kubernetes(Kubernetes),
}

impl Platform {
    pub(super) async fn open(target: &Target) -> Result<Self, Failure> {
        if target.tls_dir.is_some() {
            return Err(Failure::Usage("--admin cannot stop a node: omit it, or use --dev".to_owned()));
        }
        let Some(dir) = target.dev.clone() else { return Ok(Self::Kubernetes(target.kubernetes().await?)) };
        dev_cluster(&dir)?;
        let path = dir.join("drill.lock");
        let failed = |error| refused(format!("failed to lock {}: {error}", path.display()));
        let lock = File::create(&path).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => refused("another drill is running"),
            TryLockError::Error(error) => failed(error),
        })?;
        Ok(Self::Dev { dir, _lock: lock })
    }

    pub(super) fn method(&self) -> &'static str {
        match self {
            Self::Dev { .. } => "kill",
            Self::Kubernetes(_) => "eviction",
        }
    }

    /// What the user must confirm.
    pub(super) fn question(&self) -> Option<String> {
        let Self::Kubernetes(Kubernetes { namespace, cluster, .. }) = self else { return None };
        Some(format!(
            "Evict one pod of MailCluster {namespace}/{cluster}? Its clients must reconnect, and until it is back, the \
             cluster cannot spare another."
        ))
    }

    /// Fails unless a stopped node would come back as it is.
    pub(super) async fn require_settled(&self) -> Result<(), Failure> {
        let obstacle = match self {
            // Node 0 is never removed.
            Self::Dev { dir, .. } => Process::of_node(dir, 0)
                .map_err(refused)?
                .filter(|process| !process.restarts)
                .map(|_| "`quorumail dev --no-restart` would not start it again".to_owned()),
            Self::Kubernetes(Kubernetes { client, namespace, cluster }) => {
                let cluster = Api::<MailCluster>::namespaced(client.clone(), namespace).get(cluster).await?;
                let conditions = cluster.status.as_ref().map_or(&[][..], |status| &status.conditions);
                pending_update(conditions, cluster.metadata.generation)
            }
        };
        obstacle.map_or(Ok(()), |obstacle| Err(refused(obstacle)))
    }

    /// Identifies the process or the pod that runs a node now.
    pub(super) async fn instance(&self, node: u64) -> Result<Option<String>, Failure> {
        match self {
            Self::Dev { dir, .. } => {
                Ok(Process::of_node(dir, node).map_err(refused)?.map(|process| process.pid.to_string()))
            }
            Self::Kubernetes(kubernetes) => {
                let (pods, name) = pod(kubernetes, node);
                Ok(pods.get_opt(&name).await?.and_then(|pod| pod.uid()))
            }
        }
    }

    /// Stops a node, and says how.
    pub(super) async fn stop(&self, node: u64) -> Result<String, Failure> {
        match self {
            Self::Dev { dir, .. } => {
                let process = Process::of_node(dir, node).map_err(refused)?;
                let process = process.ok_or_else(|| refused(format!("node {node} is not running")))?;
                process.kill().map_err(|error| refused(format!("failed to kill node {node}: {error}")))?;
                Ok(format!("killed node {node} with kill -9"))
            }
            Self::Kubernetes(kubernetes) => {
                let (pods, name) = pod(kubernetes, node);
                match pods.evict(&name, &EvictParams::default()).await {
                    Ok(_) => Ok(format!("evicted node {node} (pod {name}), which hands over and shuts down")),
                    Err(kube::Error::Api(status)) if status.code == TOO_MANY_REQUESTS => Err(refused(
                        format!("a PodDisruptionBudget does not allow the eviction of pod {name} now"),
                    )),
                    Err(error) => Err(error.into()),
                }
            }
        }
    }
}

fn pod(kubernetes: &Kubernetes, node: u64) -> (Api<Pod>, String) {
    let Kubernetes { client, namespace, cluster } = kubernetes;
    (Api::namespaced(client.clone(), namespace), format!("{cluster}-{node}"))
}

/// Why a MailCluster may be in the middle of an update.
fn pending_update(conditions: &[Condition], generation: Option<i64>) -> Option<String> {
    if find(conditions, kind::PAUSED).is_some_and(|paused| paused.status == "True") {
        return Some("the MailCluster is paused, so an update may be pending".to_owned());
    }
    let progressing =
        find(conditions, kind::PROGRESSING).filter(|found| found.observed_generation == generation);
    match progressing {
        Some(found) if found.reason == reason::SETTLED => None,
        Some(found) => Some(format!("the cluster is being updated: {}", found.message)),
        None => Some("the cluster is being updated: the operator has not seen its latest spec".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_cluster_that_has_settled_on_its_latest_spec_is_drilled() {
        let condition = |kind: &str, status: &str, reason: &str| -> Condition {
            let fields = json!({"type": kind, "status": status, "reason": reason, "message": "1 of 3 pods",
                "observedGeneration": 2, "lastTransitionTime": "2026-01-01T00:00:00Z"});
            serde_json::from_value(fields).unwrap()
        };
        let settled = || condition(kind::PROGRESSING, "False", reason::SETTLED);
        assert_eq!(pending_update(&[settled()], Some(2)), None);
        for (conditions, generation, words) in [
            (vec![settled()], 3, "latest spec"),
            (vec![], 2, "latest spec"),
            (vec![condition(kind::PROGRESSING, "True", reason::ROLLING_OUT)], 2, "1 of 3 pods"),
            (vec![condition(kind::PROGRESSING, "False", reason::UPDATE_FAILED)], 2, "1 of 3 pods"),
            (vec![settled(), condition(kind::PAUSED, "True", "Annotation")], 2, "paused"),
        ] {
            assert!(pending_update(&conditions, Some(generation)).unwrap().contains(words), "{words}");
        }
    }
}
