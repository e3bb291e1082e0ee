//! Decides whether a new cluster starts empty, recovers its predecessor, or stays closed. ADR 62.
//!
//! A cluster that has no pods yet stays closed by not getting any. One that has opened before its BackupPolicy could be
//! read loses the endpoints of its Services instead, for as long as it has no mail.

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use quorumail_client::admin::AdminClient;
use quorumail_crds::{
    BackupPolicy, MailCluster, MailRestore, START_AFRESH_ANNOTATION, awaits_restore,
    backup::is_rehearsal,
    condition::{Observed, kind, reason},
    extension::Extended,
    mailcluster::predecessor::{CONFIRM_RECOVERY_ANNOTATION, PredecessorState, PredecessorStatus},
};
use quorumail_proto::admin::{ClusterStatus, NodeReport};

use super::{identity, observe::ObservedCluster};
use crate::runtime::{
    context::Context,
    observations::predecessors::{Finding, Liveness, policies, recovered},
    stores::Stores,
};

/// How long a new cluster waits for a BackupPolicy that is applied together with it.
const POLICY_WAIT: SignedDuration = SignedDuration::from_secs(2);
/// How long a new cluster without `spec.recoverFrom` waits for a repository.
const SEARCH_WAIT: SignedDuration = SignedDuration::from_secs(20);
/// An older cluster is in use although it stores no mail, for example as a relay.
const NEW_FOR: SignedDuration = SignedDuration::from_hours(1);
/// A label that no pod has.
pub(super) const CLOSED_LABEL: &str = "quorumail.io/closed";

/// What is known of the earlier clusters in the repositories.
#[derive(Debug, Default)]
pub(super) struct ObservedPredecessors {
    /// By the name of the BackupPolicy; `None` while the search has no result.
    findings: Vec<(String, Option<Finding>)>,
    /// Whether the policy in `spec.recoverFrom` is missing.
    lacks_policy: bool,
    /// Whether a MailRestore is meant to fill the cluster.
    is_restored: bool,
    /// Whether a cluster that has opened has accepted mail; `None` if that is unknown or does not matter.
    has_mail: Option<bool>,
}

/// The decision.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Start {
    /// Why the cluster is closed, as a Ready condition.
    pub(super) closed: Option<Observed>,
    pub(super) predecessor: Option<PredecessorStatus>,
}

/// What the cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Neither pods nor volumes.
    New,
    /// Volumes, which may hold mail, but no pods that could tell.
    HasVolumes,
    /// Pods.
    Started,
}

impl ObservedPredecessors {
    pub(super) async fn read(
        observed: &ObservedCluster,
        context: &Context,
        admin: Option<&AdminClient>,
    ) -> Self {
        let (cluster, stores) = (&observed.cluster, &context.stores);
        let finding = |policy: String| {
            let finding = stores.predecessors.get(cluster, &policy);
            (policy, finding)
        };
        let lacks = |name: &String| {
            let is_named = |policy: &BackupPolicy| {
                policy.namespace() == cluster.namespace() && policy.name_any() == *name
            };
            stores.policies.find(is_named).is_none()
        };
        let mut found = Self {
            findings: policies(stores, cluster).into_iter().map(finding).collect(),
            lacks_policy: cluster
                .spec_extension
                .recover_from
                .as_ref()
                .is_some_and(|from| lacks(&from.backup_policy)),
            is_restored: is_restored(cluster, stores),
            has_mail: None,
        };
        let may_close = found.first().is_some() && age(cluster, observed.now) < NEW_FOR;
        let is_closed = cluster.status_extension.predecessor.is_some() && recovered(cluster).is_none();
        if let (Some(admin), Some(reported), true) = (admin, observed.reported(), may_close || is_closed) {
            found.has_mail = has_mail(admin, reported).await;
        }
        found
    }

    /// The first predecessor's UID, and the name of the policy whose repository holds it.
    fn first(&self) -> Option<(&str, &str)> {
        self.findings.iter().find_map(|(policy, finding)| match finding {
            Some(Finding::Predecessor { uid, .. }) => Some((uid.as_str(), policy.as_str())),
            _ => None,
        })
    }

    fn is_complete(&self) -> bool {
        self.findings.iter().all(|(_, finding)| !matches!(finding, None | Some(Finding::Failed(_))))
    }
}

fn is_restored(cluster: &MailCluster, stores: &Stores) -> bool {
    let fills = |restore: &MailRestore| {
        let has_ended = restore.status.as_ref().is_some_and(|status| status.phase.is_final());
        restore.namespace() == cluster.namespace()
            && restore.spec.target.cluster_ref.as_ref().is_none_or(|named| named.name == cluster.name_any())
            && (!has_ended || restore.creation_timestamp() >= cluster.creation_timestamp())
    };
    awaits_restore(cluster) || stores.restores.find(fills).is_some()
}

/// `None` unless all mailnodes tell. Their counters start again with their processes, so the mailboxes are asked too.
async fn has_mail(admin: &AdminClient, reported: &ClusterStatus) -> Option<bool> {
    let has_counted = |report: &NodeReport| {
        let health = report.status.as_ref()?.health.as_ref()?;
        let outgoing = health.outgoing.as_ref()?;
        let queued: u64 = health.queues.iter().map(|queue| queue.recipients).sum();
        Some(health.stored_messages? + outgoing.delivered + outgoing.failed + queued > 0)
    };
    if reported.nodes.iter().any(|report| has_counted(report) == Some(true)) {
        return Some(true);
    }
    let listing = admin.list_directory_with_deleted().await.ok()?;
    // Without addresses, it returns all mailboxes.
    let mut usage = admin.usage(Vec::new()).await.ok()?;
    usage.retain(|mailbox| !listing.probes.contains(&mailbox.address));
    if !listing.deleted.is_empty() || usage.iter().any(|mailbox| mailbox.messages > 0) {
        return Some(true);
    }
    reported.nodes.iter().all(|report| has_counted(report).is_some()).then_some(false)
}

/// The API server's clock may be ahead of the operator's.
fn age(cluster: &MailCluster, now: Timestamp) -> SignedDuration {
    cluster.creation_timestamp().map_or(SignedDuration::MAX, |created| now.duration_since(created.0).abs())
}

impl Start {
    /// Pure.
    pub(super) fn of(observed: &ObservedCluster) -> Self {
        let cluster = &observed.cluster;
        // Claims without a recorded UID may hold mail too: they may be snapshots, or come from another namespace.
        let has_claims = observed.claims.used.iter().any(|claim| {
            claim.metadata.deletion_timestamp.is_none() && !identity::is_of_predecessor(claim, cluster)
        });
        let stage = match (observed.is_founded(), has_claims || observed.uid().is_some()) {
            (true, _) => Stage::Started,
            (false, true) => Stage::HasVolumes,
            (false, false) => Stage::New,
        };
        Self::decide(cluster, &observed.predecessors, stage, observed.now)
    }

    fn decide(
        cluster: &Extended<MailCluster>,
        found: &ObservedPredecessors,
        stage: Stage,
        now: Timestamp,
    ) -> Self {
        let from = cluster.spec_extension.recover_from.as_ref();
        if let Some(recovered) = recovered(cluster).filter(|_| from.is_some() || stage != Stage::New) {
            return Self { closed: None, predecessor: Some(recovered.clone()) };
        }
        if cluster.spec.source().is_some() || is_rehearsal(cluster) || stage == Stage::HasVolumes {
            return Self::default();
        }
        let waived = cluster.annotations().get(START_AFRESH_ANNOTATION);
        let known = cluster.status_extension.predecessor.as_ref().filter(|known| Some(&known.uid) != waived);
        let from = from.filter(|_| stage == Stage::New);
        if let Some(start) =
            from.and_then(|from| Self::recovering(cluster, &from.backup_policy, found, known))
        {
            return start;
        }
        if found.is_restored {
            return Self::default();
        }
        // A repository that cannot be read just now does not open a cluster that was closed.
        let remembered = known.filter(|_| !found.is_complete()).map(|known| known.uid.as_str());
        let uid = found
            .first()
            .map(|(uid, _)| uid)
            .or(remembered)
            .filter(|uid| waived.is_none_or(|waived| waived != uid));
        let is_closable = stage == Stage::New || found.has_mail.map_or(known.is_some(), |has_mail| !has_mail);
        let wait = if found.is_complete() { POLICY_WAIT } else { SEARCH_WAIT };
        match uid {
            Some(uid) if is_closable => {
                let policy = found.first().map_or("NAME", |(_, policy)| policy);
                let closed =
                    Observed::no(kind::READY, reason::VOLUMES_EMPTY, ways_on(cluster, uid, policy, stage));
                Self {
                    closed: Some(closed),
                    predecessor: Some(PredecessorStatus::new(uid, PredecessorState::Found)),
                }
            }
            None if stage == Stage::New && age(cluster, now) < wait => {
                let text = "looking for backups of an earlier cluster";
                Self { closed: Some(Observed::no(kind::READY, reason::PENDING, text)), predecessor: None }
            }
            _ => Self::default(),
        }
    }

    /// The decision for a new cluster with `spec.recoverFrom`; `None` if that repository holds no predecessor.
    fn recovering(
        cluster: &MailCluster,
        policy: &str,
        found: &ObservedPredecessors,
        known: Option<&PredecessorStatus>,
    ) -> Option<Self> {
        let finding =
            found.findings.iter().find(|(name, _)| name == policy).and_then(|(_, finding)| finding.as_ref());
        let undecided = |reason, text: String| {
            Some(Self { closed: Some(Observed::no(kind::READY, reason, text)), predecessor: known.cloned() })
        };
        let waived = cluster.annotations().get(START_AFRESH_ANNOTATION);
        match finding {
            _ if found.lacks_policy => undecided(
                reason::POLICY_NOT_FOUND,
                format!("spec.recoverFrom names BackupPolicy {policy}, which does not exist; create it"),
            ),
            Some(Finding::Nothing) => None,
            Some(Finding::Failed(failure)) => undecided(
                failure.reason,
                format!(
                    "the cluster stays closed until BackupPolicy {policy} shows whether it has a predecessor: {}",
                    failure.message
                ),
            ),
            Some(Finding::Predecessor { uid, backup, liveness }) if Some(uid) != waived => {
                // Under any UID, because production gets a new one with each recovery.
                let has_run = known.is_some_and(|known| known.state == PredecessorState::Running);
                let is_confirmed = cluster.annotations().get(CONFIRM_RECOVERY_ANNOTATION) == Some(uid);
                // A staging copy must not take the place of production during a later outage.
                let liveness = if has_run && !is_confirmed { &Liveness::Running } else { liveness };
                Some(Self::with_predecessor(cluster, uid, backup, liveness))
            }
            _ => undecided(
                reason::PENDING,
                format!("looking for a predecessor in the repository of BackupPolicy {policy}"),
            ),
        }
    }

    fn with_predecessor(cluster: &MailCluster, uid: &str, backup: &str, liveness: &Liveness) -> Self {
        let confirm = annotate(cluster, CONFIRM_RECOVERY_ANNOTATION, uid);
        let (state, reason, text) = match liveness {
            Liveness::Unknown => (
                PredecessorState::Found,
                reason::PENDING,
                format!(
                    "cluster {uid} is recovered if it reports no progress for three times continuous.maxLag"
                ),
            ),
            Liveness::Running => (
                PredecessorState::Running,
                reason::PREDECESSOR_RUNNING,
                format!(
                    "cluster {uid} has archived to this repository since this one was created, so this one stays \
                     closed. For a separate service, such as staging, give the BackupPolicy another prefix. To \
                     replace that cluster, stop it and run {confirm}"
                ),
            ),
            Liveness::NeedsConfirmation(why) => (
                PredecessorState::Found,
                reason::NOT_CONFIRMED,
                format!(
                    "the repository holds cluster {uid} with backup {backup}, but {why}. If it is lost, recover it \
                     with {confirm}. For a separate service, give the BackupPolicy another prefix"
                ),
            ),
            Liveness::Lost => {
                (PredecessorState::Recovered, reason::PENDING, format!("recovering cluster {uid}"))
            }
        };
        let mut predecessor = PredecessorStatus::new(uid, state);
        predecessor.backup = (state == PredecessorState::Recovered).then(|| backup.to_owned());
        Self { closed: Some(Observed::no(kind::READY, reason, text)), predecessor: Some(predecessor) }
    }
}

fn annotate(cluster: &MailCluster, annotation: &str, uid: &str) -> String {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    format!("`kubectl -n {namespace} annotate --overwrite mailcluster {name} {annotation}={uid}`")
}

fn ways_on(cluster: &MailCluster, uid: &str, policy: &str, stage: Stage) -> String {
    let recreate = match stage {
        Stage::New => "",
        Stage::HasVolumes | Stage::Started => {
            "delete this MailCluster with its claims and generated Secrets, and "
        }
    };
    format!(
        "the backups hold the earlier cluster {uid}, so this empty one stays closed and senders retry. To recover it, \
         {recreate}set `recoverFrom: {{backupPolicy: {policy}}}` in the spec (docs/how-to/disaster-recovery.md). To \
         restore it logically, create a MailRestore. To start afresh without its mail, run {}",
        annotate(cluster, START_AFRESH_ANNOTATION, uid)
    )
}

#[cfg(test)]
#[path = "fresh_start_tests.rs"]
mod tests;
