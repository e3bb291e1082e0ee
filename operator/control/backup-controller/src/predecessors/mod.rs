//! Looks for the predecessors of MailClusters in their repositories, and reports them on the BackupPolicies. ADR 62.

mod search;

use std::{collections::HashMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{ResourceExt as _, runtime::reflector::ObjectRef};
use quorumail_crds::{
    BackupPolicy, MailCluster, START_AFRESH_ANNOTATION, awaits_restore,
    condition::{Observed, find, kind, merge, reason},
    extension::Extended,
    mailcluster::predecessor::CONFIRM_RECOVERY_ANNOTATION,
};
use quorumail_runtime::{
    context::Context,
    observations::predecessors::{Finding, policies, recovered},
};
use tokio::task::{AbortHandle, JoinSet};

use self::search::Search;

/// Between two scans of the watched MailClusters.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps one search running for each MailCluster and BackupPolicy, until it is dropped.
pub(crate) async fn run(context: Arc<Context>) {
    let mut tasks = JoinSet::new();
    let mut running: HashMap<_, AbortHandle> = HashMap::new();
    loop {
        let mut wanted = HashMap::new();
        for cluster in context.stores.extended_clusters.state() {
            for name in policies(&context.stores, &cluster) {
                let reference = ObjectRef::new(&name).within(&cluster.namespace().unwrap_or_default());
                if let Some(policy) = context.stores.policies.get(&reference) {
                    wanted.insert(inputs(&cluster, &policy), (cluster.clone(), policy));
                }
            }
        }
        // An outdated search withdraws its finding, so it must have ended before its replacement starts.
        running.iter().filter(|(inputs, _)| !wanted.contains_key(*inputs)).for_each(|(_, task)| task.abort());
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());
        if running.keys().all(|inputs| wanted.contains_key(inputs)) {
            for (inputs, (cluster, policy)) in wanted {
                let start = || tasks.spawn(Search::new(context.clone(), cluster, policy).run());
                running.entry(inputs).or_insert_with(start);
            }
        }
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

/// Everything that a search depends on.
fn inputs(cluster: &Extended<MailCluster>, policy: &BackupPolicy) -> [Option<String>; 8] {
    [
        cluster.uid(),
        cluster.status_extension.cluster_uid.clone(),
        cluster.spec_extension.recover_from.as_ref().map(|from| from.backup_policy.clone()),
        recovered(cluster).map(|predecessor| predecessor.uid.clone()),
        cluster.annotations().get(START_AFRESH_ANNOTATION).cloned(),
        cluster.annotations().get(CONFIRM_RECOVERY_ANNOTATION).cloned(),
        policy.uid(),
        policy.metadata.generation.map(|generation| generation.to_string()),
    ]
}

/// The condition Predecessor of a policy, if there is one to report.
pub(crate) fn condition(
    context: &Context,
    cluster: &Extended<MailCluster>,
    policy: &BackupPolicy,
    now: Timestamp,
) -> Option<Condition> {
    let old = policy.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let is_restored = awaits_restore(cluster) || cluster.status.as_ref()?.restored_time.is_some();
    // The MailCluster's Ready names the ways on, which differ from these.
    let may_recover =
        cluster.spec_extension.recover_from.is_some() && cluster.status_extension.cluster_uid.is_none();
    let name = cluster.name_any();
    let (reason, text) = match context.stores.predecessors.get(cluster, &policy.name_any()) {
        Some(Finding::Predecessor { uid, backup, .. }) if !is_restored && !may_recover => (
            reason::NOT_RECOVERED,
            format!(
                "the repository holds the earlier cluster {uid}, whose mail MailCluster {name} does not have; its \
                 newest backup is {backup}. Restore it with a MailRestore, or dismiss this by annotating the \
                 MailCluster with {START_AFRESH_ANNOTATION}={uid}"
            ),
        ),
        Some(Finding::Returned(uid)) => (
            reason::RETURNED,
            format!(
                "cluster {uid}, from which MailCluster {name} was recovered, runs again, so both may accept and send \
                 mail. Stop one of them (docs/runbooks/PredecessorReturned.md)"
            ),
        ),
        Some(Finding::Predecessor { .. } | Finding::Nothing) => return None,
        None | Some(Finding::Failed(_)) => return find(old, kind::PREDECESSOR).cloned(),
    };
    merge(old, &[Observed::yes(kind::PREDECESSOR, reason, text)], policy.metadata.generation, now).pop()
}
