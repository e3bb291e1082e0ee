//! Keeps a policy from reporting the results of a deleted MailCluster for the one that has replaced it.
//!
//! No backup starts for that reason: the new cluster may be empty and waiting for a restore from the newest backup.

use jiff::Timestamp;
use kube::ResourceExt as _;
use quorumail_crds::{
    BackupPolicy, BackupPolicyStatus, MailCluster,
    condition::{Observed, kind, merge, reason},
    extension::Extended,
};

/// Withdraws the successes in the status if the last backup is older than the cluster's data.
pub(crate) fn withdraw_results(
    status: &mut BackupPolicyStatus,
    policy: &BackupPolicy,
    cluster: &Extended<MailCluster>,
    now: Timestamp,
) {
    let (uid, cluster) = (&cluster.status_extension.cluster_uid, &cluster.resource);
    // A MailCluster that has adopted the volumes of an earlier one continues under that one's UID.
    let is_founder = uid.is_some() && *uid == cluster.metadata.uid;
    let last = &status.last_successful_time;
    if !is_founder || last.is_none() || *last >= cluster.metadata.creation_timestamp {
        return;
    }
    let text = format!(
        "MailCluster {} has no backup yet: the last one is of an earlier cluster. Create a MailBackup, or wait for \
         the schedule",
        cluster.name_any()
    );
    let old = policy.status.as_ref().map_or(&[][..], |status| &status.conditions);
    for kind in [kind::LAST_BACKUP_SUCCEEDED, kind::COPIES_VERIFIED] {
        if let Some(success) =
            status.conditions.iter_mut().find(|one| one.type_ == kind && one.status == "True")
        {
            let unknown = Observed::unknown(kind, reason::NOT_YET, text.clone());
            *success = merge(old, &[unknown], policy.metadata.generation, now).swap_remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_cluster_with_new_data_has_no_backup() {
        let policy: BackupPolicy = serde_yaml::from_str(
            "{metadata: {name: p}, spec: {schedule: '@daily', target: {volume: {size: 1Gi}}, \
             encryptionKeySecretRef: {name: k}}}",
        )
        .unwrap();
        for (created, data, expected) in
            [("03", "own", "Unknown"), ("03", "adopted", "True"), ("01", "own", "True")]
        {
            let created = format!("2026-01-{created}T00:00:00Z");
            let metadata = json!({"name": "mail", "uid": "own", "creationTimestamp": created});
            let cluster = json!({"metadata": metadata, "spec": {}, "status": {"clusterUid": data}});
            let (now, success) =
                (Timestamp::now(), Observed::yes(kind::LAST_BACKUP_SUCCEEDED, reason::SUCCEEDED, "stored"));
            let mut status = BackupPolicyStatus {
                conditions: merge(&[], &[success], None, now),
                last_successful_time: serde_json::from_value(json!("2026-01-02T00:00:00Z")).unwrap(),
                ..BackupPolicyStatus::default()
            };
            withdraw_results(&mut status, &policy, &serde_json::from_value(cluster).unwrap(), now);
            assert_eq!(status.conditions[0].status, expected, "{created} {data}");
        }
    }
}
