//! Keeps a MailBackup or a MailRestore from running twice after its namespace has been restored.
//!
//! Velero restores labels and annotations, but neither the UID, the status nor the owners. So a run that has started is
//! also recorded in an annotation, and its status is recovered from there.

use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{
    Api, Client, Resource as _, ResourceExt as _,
    api::{Patch, PatchParams},
    core::object::HasStatus,
};
use quorumail_core::names::FIELD_MANAGER;
use quorumail_crds::{
    BackupPolicy, MailBackup,
    backup::{Phase, SCHEDULED_ANNOTATION},
    condition::reason,
};
use quorumail_runtime::{
    run_state::{Failure, RunStatus},
    status::Ours,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;

use crate::backuppolicy::volume::is_orphan_of;

/// Holds a [`Record`].
const ANNOTATION: &str = "quorumail.io/run";
/// Velero sets it on everything that it restores.
const VELERO_LABEL: &str = "velero.io/restore-name";

/// A MailBackup or a MailRestore.
pub(super) trait RunResource:
    Ours + HasStatus<Status: RunStatus + Clone + Serialize + DeserializeOwned>
{
}

impl<K: Ours + HasStatus<Status: RunStatus + Clone + Serialize + DeserializeOwned>> RunResource for K {}

#[derive(Serialize, Deserialize)]
struct Record<S> {
    /// A copy under another name is a new run.
    name: String,
    uid: Option<String>,
    /// `None` until the run has ended.
    status: Option<S>,
}

fn phase<K: RunResource>(run: &K) -> Phase {
    run.status().cloned().map_or(Phase::Pending, |mut status| *status.head().phase)
}

/// The outcome of a run that has lost its status; `None` if it has not.
pub(super) fn recall<K: RunResource>(run: &K) -> Option<Result<K::Status, Failure>> {
    if phase(run) != Phase::Pending {
        return None;
    }
    let record =
        run.annotations().get(ANNOTATION).map(|text| serde_json::from_str::<Record<K::Status>>(text));
    let status = match record {
        Some(Ok(record)) if record.name != run.name_any() || record.uid == run.uid() => return None,
        Some(record) => record.ok().and_then(|record| record.status),
        // Operators before 0.4.0 kept no record.
        None if run.labels().contains_key(VELERO_LABEL) => None,
        None => return None,
    };
    Some(status.ok_or_else(|| {
        let text = format!(
            "this object was restored without its status, and may have run before; it is not repeated. If it is \
             still needed, create another {} without its labels and annotations",
            K::kind(&())
        );
        Failure::new(reason::INTERRUPTED, text)
    }))
}

/// The value of the annotation, once the run has started.
fn record<K: RunResource>(run: &K) -> Option<String> {
    let phase = Some(phase(run)).filter(|phase| *phase != Phase::Pending)?;
    let status = run.status().filter(|_| phase.is_final());
    serde_json::to_string(&Record { name: run.name_any(), uid: run.uid(), status }).ok()
}

/// The policy of a scheduled MailBackup that has lost its owner, and would otherwise never be deleted.
pub(super) fn lost_owner(backup: &MailBackup, policies: &[Arc<BackupPolicy>]) -> Option<OwnerReference> {
    let is_owner = |policy: &&Arc<BackupPolicy>| {
        policy.namespace() == backup.namespace()
            && policy.metadata.deletion_timestamp.is_none()
            && backup.annotations().contains_key(SCHEDULED_ANNOTATION)
            && is_orphan_of(policy, &backup.metadata)
    };
    policies.iter().find(is_owner)?.controller_owner_ref(&())
}

/// Updates the annotations, and adds the `lost_owner`. Skips the runs whose status is still `unwritten`, by UID.
pub(super) async fn write<K: RunResource>(
    client: &Client,
    runs: &[Arc<K>],
    unwritten: &BTreeSet<String>,
    lost_owner: impl Fn(&K) -> Option<OwnerReference>,
) -> Result<(), kube::Error> {
    for run in runs.iter().filter(|run| run.uid().is_some_and(|uid| !unwritten.contains(&uid))) {
        let Some(record) = record(&**run) else { continue };
        let owner = lost_owner(run);
        if run.annotations().get(ANNOTATION) == Some(&record) && owner.is_none() {
            continue;
        }
        let mut metadata = json!({"uid": run.uid(), "annotations": {ANNOTATION: record}});
        if let Some(owner) = owner {
            metadata["ownerReferences"] = json!([owner]);
        }
        let api: Api<K> = Api::namespaced(client.clone(), &run.namespace().unwrap_or_default());
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        match api.patch_metadata(&run.name_any(), &params, &Patch::Merge(json!({"metadata": metadata}))).await
        {
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            patched => drop(patched?),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorumail_crds::{MailBackupSpec, MailBackupStatus, backup::PolicyRef};

    use super::*;

    /// A MailBackup that was in this phase when its namespace was backed up.
    fn restored(phase: Phase) -> MailBackup {
        let mut backup = MailBackup::new("b", MailBackupSpec { policy_ref: PolicyRef { name: "p".into() } });
        backup.metadata.uid = Some("before".to_owned());
        backup.status = Some(MailBackupStatus { phase, id: Some("id".to_owned()), ..Default::default() });
        backup.metadata.annotations = record(&backup).map(|record| [(ANNOTATION.to_owned(), record)].into());
        assert!(recall(&backup).is_none(), "it has its status");
        (backup.metadata.uid, backup.status) = (Some("after".to_owned()), None);
        backup
    }

    #[test]
    fn a_restored_run_is_not_repeated() {
        for phase in [Phase::Succeeded, Phase::Failed] {
            let status = recall(&restored(phase)).unwrap().unwrap();
            assert_eq!((status.phase, status.id.as_deref()), (phase, Some("id")));
        }
        assert_eq!(recall(&restored(Phase::Running)).unwrap().unwrap_err().reason, reason::INTERRUPTED);
        let mut unrecorded = restored(Phase::Pending);
        unrecorded.labels_mut().insert(VELERO_LABEL.to_owned(), "r".to_owned());
        assert!(recall(&unrecorded).unwrap().is_err());
    }

    #[test]
    fn a_run_that_never_started_or_a_renamed_copy_runs() {
        assert!(recall(&restored(Phase::Pending)).is_none());
        let mut copy = restored(Phase::Succeeded);
        copy.metadata.name = Some("again".to_owned());
        assert!(recall(&copy).is_none());
    }
}
