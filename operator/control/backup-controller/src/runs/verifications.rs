//! Verifications in a pass: one task for each BackupPolicy, and for each MailCluster without one, reads the results
//! that the mailnodes have stored. The pass reports them, and starts the verification that is due.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::{
    ResourceExt as _,
    runtime::{events::EventType, reflector::ObjectRef},
};
use parking_lot::Mutex;
use quorumail_client::proofs::{Proofs, Verdict};
use quorumail_core::names::{Key, key};
use quorumail_crds::{
    BackupPolicy, MailCluster,
    backup::is_rehearsal,
    backuppolicy::BackupPolicyStatusExtension,
    condition::{Observed, reason},
    extension::Extended,
    is_paused,
    verification::VerificationStatus,
};
use quorumail_restore::verification::Verified;
use quorumail_runtime::run_state::Failure;
use tokio::{task::AbortHandle, time::Instant};

use super::{Ended, Kind, RunProgress, Running, Supervisor};
use crate::{
    backuppolicy::{
        target::place_of,
        verification::{Attempts, Facts, Plan, plan},
    },
    verify_job::Copies,
};

/// Each needs scratch space for the index of one partition.
const MAX_VERIFICATIONS: usize = 1;
const DEADLINE: Duration = Duration::from_secs(24 * 3600);
/// The first format level at which copies can be compared.
const VERIFICATION_LEVEL: u32 = 5;
/// How often the stored results are read.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

/// What is known about the verifications of a policy or a cluster.
pub(super) struct Watch {
    cluster: Key,
    /// Empty for a cluster without a policy.
    policy: String,
    /// The generation of the policy and the uid of the cluster for which `task` reads.
    version: (Option<i64>, Option<String>),
    task: AbortHandle,
    since: Timestamp,
    /// `None` until they were read once.
    proofs: Arc<Mutex<Option<Proofs>>>,
    attempts: Attempts,
    /// What was reported last.
    status: Option<VerificationStatus>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Watch {
    /// When the cluster found its last fork.
    pub(super) fn forked_at(&self) -> Option<Timestamp> {
        Some(self.proofs.lock().as_ref()?.fork.as_ref()?.found_at)
    }

    fn keep(&mut self, is_full: bool, result: Result<Box<Verified>, Failure>) {
        let attempts = &mut self.attempts;
        attempts.ended = Some(Timestamp::now());
        attempts.full_ended = attempts.ended.filter(|_| is_full).or(attempts.full_ended);
        let has_succeeded = result.as_ref().is_ok_and(|verified| {
            verified.result == Verdict::Equal
                || (verified.is_out_of_time && verified.result == Verdict::Unknown)
        });
        attempts.failures = if has_succeeded { 0 } else { attempts.failures.saturating_add(1) };
        attempts.error = match result {
            Ok(verified) => {
                let Verified { copies, not_recorded, unfinished, .. } = *verified;
                let mut known = self.proofs.lock();
                let proofs = known.get_or_insert_default();
                (proofs.copies, proofs.unfinished) = (copies, unfinished);
                not_recorded.map(|reason| format!("it could not be stored: {reason}"))
            }
            Err(failure) => Some(failure.message),
        };
    }
}

async fn poll(copies: Copies, proofs: Arc<Mutex<Option<Proofs>>>) {
    let mut location = None;
    loop {
        if location.is_none() {
            location = copies.location().await.ok();
        }
        if let Some(location) = &location {
            let before = proofs.lock().clone();
            match copies.stored(location).await {
                Ok(stored) => {
                    // A verification that ended meanwhile has newer results.
                    let mut known = proofs.lock();
                    if *known == before {
                        *known = Some(stored);
                    }
                }
                Err(failure) => tracing::debug!(error = failure.message, "failed to read the proven copies"),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Supervisor {
    /// The policy with its additional fields.
    pub(super) fn extended(&self, policy: &BackupPolicy) -> Option<Arc<Extended<BackupPolicy>>> {
        let reference = ObjectRef::new(&policy.name_any()).within(&policy.namespace().unwrap_or_default());
        self.context.stores.extended_policies.get(&reference)
    }

    /// The cluster with its additional fields.
    pub(super) fn extended_cluster(&self, cluster: &MailCluster) -> Option<Arc<Extended<MailCluster>>> {
        let reference = ObjectRef::new(&cluster.name_any()).within(&cluster.namespace().unwrap_or_default());
        self.context.stores.extended_clusters.get(&reference)
    }

    /// The additional fields for the status of a policy. They keep their values until the results have been read.
    pub(super) fn status_extension(&self, policy: &BackupPolicy) -> BackupPolicyStatusExtension {
        let mut extension = self.extended(policy).map(|all| all.status_extension.clone()).unwrap_or_default();
        let watch = self.verifications.get(&policy.uid().unwrap_or_default());
        extension.verification = watch.and_then(|watch| watch.status.clone()).or(extension.verification);
        extension
    }

    /// The condition of a policy and the time of its next verification; `None` while its results are not known.
    pub(super) async fn verification(
        &mut self,
        policy: &Arc<BackupPolicy>,
        last_backup: Option<Timestamp>,
        may_begin: bool,
    ) -> Option<(Observed, Option<Timestamp>)> {
        let cluster = self.context.stores.cluster_for(policy).ok()?;
        let before = self.status_extension(policy).verification;
        let uid = policy.uid().unwrap_or_default();
        let plan = self.verify_when_due(&uid, cluster, Some(policy), last_backup, may_begin)?;
        if before.as_ref() != Some(&plan.status) {
            self.unwritten.insert(uid);
        }
        if let Some(fork) = &plan.status.fork
            && before.is_none_or(|before| before.fork.as_ref() != Some(fork))
        {
            self.context.events.publish(&**policy, EventType::Warning, "HistoryForked", fork).await;
        }
        Some((plan.observed, plan.status.next.map(|next| next.0).filter(|_| !plan.is_due)))
    }

    /// Verifies the replicas of the clusters that have no policy, and forgets what no longer exists.
    pub(super) fn verify_other_clusters(&mut self, policies: &[Arc<BackupPolicy>]) {
        let stores = self.context.stores.clone();
        let mut wanted: BTreeSet<String> = super::uids_there(policies).collect();
        let with_policy: BTreeSet<Key> =
            policies.iter().filter_map(|policy| Some(key(&*stores.cluster_for(policy).ok()?))).collect();
        for cluster in stores.clusters.state() {
            let is_other = !with_policy.contains(&key(&*cluster)) && !is_rehearsal(&cluster);
            if let Some(uid) =
                cluster.uid().filter(|_| is_other && cluster.metadata.deletion_timestamp.is_none())
            {
                let is_ready = super::reconcile::ready(Ok(cluster.clone())).is_ok();
                self.verify_when_due(&uid, cluster, None, None, is_ready);
                wanted.insert(uid);
            }
        }
        // The results come back with the next pass if another watch has the same labels.
        self.verifications.retain(|uid, watch| {
            if !wanted.contains(uid) {
                self.context.metrics.verifications.set(&watch.cluster, &watch.policy, &[], None);
            }
            wanted.contains(uid)
        });
    }

    /// Whether the cluster has yet to rise to the level that verifications need, such as with `keepRollback`.
    fn waits_for_level(&self, cluster: &MailCluster) -> bool {
        let extended = self.extended_cluster(cluster);
        let rollback = extended.as_ref().and_then(|extended| extended.status_extension.rollback.as_ref());
        rollback.is_some_and(|rollback| {
            rollback.format_level < VERIFICATION_LEVEL && rollback.pending_format_level.is_some()
        })
    }

    fn verify_when_due(
        &mut self,
        uid: &str,
        cluster: Arc<MailCluster>,
        policy: Option<&Arc<BackupPolicy>>,
        last_backup: Option<Timestamp>,
        may_begin: bool,
    ) -> Option<Plan> {
        let now = Timestamp::now();
        let spec = policy.and_then(|policy| self.extended(policy)?.spec_extension.verification.clone());
        let metadata = policy.map_or(&cluster.metadata, |policy| &policy.metadata);
        let created = metadata.creation_timestamp.as_ref().map_or(now, |time| time.0);
        let is_suspended = cluster.spec.is_standby()
            || self.waits_for_level(&cluster)
            || is_paused(&*cluster)
            || self.context.stores.extended(&cluster).is_hibernating()
            || policy.is_some_and(|policy| policy.spec.suspend || is_paused(&**policy));
        let (client, clients) = (self.context.client.clone(), self.context.clients.clone());
        let copies = Copies { client, clients, cluster, policy: policy.cloned() };
        self.watch(uid, &copies);
        let run = (Kind::Verification, uid.to_owned());
        let watch = self.verifications.get_mut(uid)?;
        if let Some(Ended::Verification(is_full, result)) = self.ended.remove(&run) {
            watch.keep(is_full, result);
        }
        let proofs = watch.proofs.lock().clone()?;
        let plan = plan(&Facts {
            spec: &spec.unwrap_or_default(),
            time_zone: policy.map_or("UTC", |policy| &policy.spec.time_zone),
            created,
            watched_since: watch.since,
            has_policy: policy.is_some(),
            is_suspended,
            last_backup,
            proofs: &proofs,
            attempts: &watch.attempts,
            now,
        });
        let metrics = &self.context.metrics.verifications;
        metrics.set(&watch.cluster, &watch.policy, &plan.status.copies, watch.forked_at());
        watch.status = Some(plan.status.clone());
        let place = policy.map(|policy| place_of(policy)).unwrap_or_default();
        // Retention removes what a verification reads, a backup outdates it, and a rehearsal ends with its own.
        let is_busy = self.running.values().any(|run| run.place == place)
            || self.under_way(Kind::Verification).count() >= MAX_VERIFICATIONS;
        if plan.is_due && may_begin && !is_busy {
            self.begin_verification(run, copies, place, plan.is_full);
        }
        Some(plan)
    }

    /// Starts to read the results, or starts again if the policy or the cluster has changed.
    fn watch(&mut self, uid: &str, copies: &Copies) {
        let policy = copies.policy.as_ref();
        let version = (policy.and_then(|policy| policy.metadata.generation), copies.cluster.uid());
        if self.verifications.get(uid).is_some_and(|watch| watch.version == version) {
            return;
        }
        let old = self.verifications.remove(uid);
        let proofs = Arc::new(Mutex::new(None));
        let watch = Watch {
            cluster: key(&*copies.cluster),
            policy: policy.map(|policy| policy.name_any()).unwrap_or_default(),
            version,
            task: tokio::spawn(poll(copies.clone(), proofs.clone())).abort_handle(),
            since: old.as_ref().map_or_else(Timestamp::now, |old| old.since),
            proofs,
            attempts: old.as_ref().map(|old| old.attempts.clone()).unwrap_or_default(),
            status: old.and_then(|old| old.status.clone()),
        };
        self.verifications.insert(uid.to_owned(), watch);
    }

    fn begin_verification(&mut self, run: super::Run, copies: Copies, place: String, is_full: bool) {
        let cluster = key(&*copies.cluster);
        let name = format!("the verification of MailCluster {}", cluster.1);
        let abort = self.jobs.spawn(async move {
            let result = tokio::time::timeout(DEADLINE, copies.verify(is_full)).await.unwrap_or_else(|_| {
                Err(Failure::new(
                    reason::DEADLINE_EXCEEDED,
                    "it did not finish within 24 hours; the next one continues its reading",
                ))
            });
            Ended::Verification(is_full, result.map(Box::new))
        });
        let told = RunProgress::Verification(is_full);
        self.running.insert(run, Running { name, cluster, place, abort, told, reported_at: Instant::now() });
    }
}
